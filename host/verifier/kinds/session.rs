//! A session: each step names the one before it, and reads the files and the state that the
//! earlier ones left.

use std::collections::HashSet;
use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::ensure;
use tempfile::{NamedTempFile, TempPath};

use crate::evidence::{ClaimedJob, Evidence, EvidenceKind, HeldFiles, HeldSlice, StepKind};
use crate::files::{blob_at, has_digest, walk};
use crate::outputs::held_path;
use crate::report::{CheckedPart, PartRole, PartStatus, fault};
use compute_agents::{
    FileHistory, Journal, OTHER_INPUT, OutsideChangeKind, StateLayer, StepHead, StepLinks,
};
use compute_base::digest::Digest;
use compute_layout::Verdict;
use compute_proof::Blob;

/// The state of a session after the steps that are read so far.
#[derive(Default)]
struct StepChain {
    jobs: Vec<ClaimedJob>,
    history: FileHistory,
    links: StepLinks,
    /// The journal's copies of files that have been compared.
    kept: HashSet<(Digest, u64)>,
    /// The journal's files that belong to the chain.
    records: Vec<PathBuf>,
}

pub fn read(journal: &Journal, held: HeldFiles) -> anyhow::Result<Evidence> {
    let directory = &held.proof;
    ensure!(
        held.inputs.is_empty() && held.outputs.is_empty(),
        "the session `{}` has all its files; name no others",
        directory.display()
    );
    let steps = journal.steps()?;
    ensure!(steps > 0, "the session in `{}` has no step yet", directory.display());
    let mut chain = StepChain::default();
    let add = |number| {
        chain.add(journal, number).map_err(|it| it.context(format!("step {number}")))?;
        let next = (number < steps).then_some(number + 1);
        chain.history.restore(next, journal.restored_after(number)?);
        chain.records.extend(Some(journal.restored_path(number)).filter(|path| path.exists()));
        Ok(())
    };
    let links = match (1..=steps).try_for_each(add) {
        Ok(()) => {
            let links = chain.compare(directory);
            let differs = chain.history.changes.iter().any(|change| change.step.is_none());
            if differs && journal.is_interrupted()? {
                let why = "the session was interrupted while it wrote its files; its next call \
                    writes the rest";
                vec![CheckedPart::of(PartRole::Link, Verdict::Unverifiable(why.into()), "")]
            } else {
                links
            }
        }
        Err(error) => vec![CheckedPart::of(PartRole::Link, verdict_of(error), "")],
    };
    let StepChain { jobs, history, mut records, .. } = chain;
    let from_outside = history.changes;
    records.extend(Some(journal.count_path()).filter(|path| path.exists()));
    let mut signers: Vec<_> = jobs.iter().rev().map(|job| job.proof.signer()).collect();
    signers.dedup();
    let evidence = Evidence::new(EvidenceKind::Session { steps, from_outside }, held);
    Ok(Evidence { jobs, signers, links, records, ..evidence })
}

/// Joins the output of a step, which its journal has in parts. Returns `None` for another proof,
/// and for a damaged step, whose `.output` then differs from its proof.
pub fn whole_output(proof: &Path) -> io::Result<Option<TempPath>> {
    let Some((journal, number)) = Journal::of_proof(proof) else { return Ok(None) };
    let Ok(step) = journal.step(number) else { return Ok(None) };
    let mut file = NamedTempFile::with_prefix(format!("output-of-step-{number}-"))?;
    file.write_all(&step.archive)?;
    Ok(Some(file.into_temp_path()))
}

/// A record that is missing or wrong refutes a session. One that cannot be read here does not.
fn verdict_of(error: anyhow::Error) -> Verdict {
    match error.downcast_ref::<io::Error>() {
        Some(cause) if cause.kind() != io::ErrorKind::NotFound => fault(error),
        _ => Verdict::Disagree(format!("{error:#}")),
    }
}

impl StepChain {
    fn add(&mut self, journal: &Journal, number: u64) -> anyhow::Result<()> {
        let proof = journal.proof(number)?;
        StepLinks::check_job(proof.job())?;
        let step = journal.step(number)?;
        let head = &step.head;
        let output = step.output();
        self.links.follow(&proof, head, output.as_ref())?;
        for content in &step.contents {
            self.kept_copy(journal, *content, "output")?;
        }
        let slice = Some(self.slice_of(journal, number, head)?);

        self.history.add(number, head.digests(), output.as_ref());
        self.records.extend(["json", "output", "proof"].map(|it| journal.path(number, it)));
        let job = ClaimedJob::new(&proof, StepKind::OfSession, format!("step {number}"));
        self.jobs.push(ClaimedJob { slice, ..job });
        Ok(())
    }

    /// Checks the journal's copy of a content, and returns its path.
    fn kept_copy(
        &mut self,
        journal: &Journal,
        content: Blob,
        name: &str,
    ) -> anyhow::Result<PathBuf> {
        let copy = journal.copy_path(&content.blake3);
        if self.kept.insert((content.blake3, content.bytes)) {
            let matches = copy.try_exists()? && blob_at(&copy)? == content;
            ensure!(matches, "its {name} is missing or changed in `{}`", copy.display());
            self.records.push(copy.clone());
        }
        Ok(copy)
    }

    /// Returns the slice of a step: its layers, its head, and its files.
    fn slice_of(
        &mut self,
        journal: &Journal,
        number: u64,
        head: &StepHead,
    ) -> anyhow::Result<HeldSlice> {
        let mut pieces = Vec::new();
        for &StateLayer { bytes, blake3 } in &head.state {
            pieces.push(self.kept_copy(journal, Blob { blake3, bytes }, "state")?);
        }
        pieces.push(journal.path(number, "json"));
        // An empty content is not kept.
        for file in head.files.iter().filter(|it| it.bytes > 0 || it.blake3 != Digest::of(b"")) {
            let content = Blob { blake3: file.blake3, bytes: file.bytes };
            pieces.push(self.kept_copy(journal, content, &format!("`{}`", file.path))?);
        }
        let write = move |to: &mut dyn Write| {
            pieces.iter().try_for_each(|piece| io::copy(&mut File::open(piece)?, to).map(drop))
        };
        Ok(HeldSlice::Made(Arc::new(write), Verdict::Disagree(OTHER_INPUT.into())))
    }

    /// Compares the directory with the state after the last step.
    fn compare(&mut self, directory: &Path) -> Vec<CheckedPart> {
        let mut parts = vec![
            CheckedPart::of(PartRole::Link, Verdict::Agree, "each step follows the one before it"),
            CheckedPart::of(PartRole::Output, Verdict::Agree, "that of each step, in the journal"),
        ];
        let mut computed = self.history.computed_digests();
        for (name, digest) in self.history.files.clone() {
            if !name.ends_with('/') {
                parts.extend(self.compare_file(directory, &name, digest, computed.remove(&name)));
            }
        }
        // The last step did not get these files, and they may be back.
        for (name, digest) in computed {
            let path = held_path(directory, name.as_ref());
            if path.is_file() && matches!(is_file_with(&path, digest), Ok(false)) {
                self.history.record(None, &name, OutsideChangeKind::Edited);
            }
        }
        let compared: HashSet<PathBuf> = parts.iter().filter_map(|it| it.file.clone()).collect();
        for (name, kind) in walk(directory).unwrap_or_default() {
            let is_hidden = name.iter().any(|part| part.as_encoded_bytes().starts_with(b"."));
            let path = directory.join(name);
            if !kind.is_dir() && !is_hidden && !compared.contains(&path) {
                parts.push(CheckedPart::uncovered(&path, PartStatus::Skipped));
            }
        }
        parts
    }

    /// Compares a file with the `digest` after the last step. An earlier one wrote `computed`.
    fn compare_file(
        &mut self,
        directory: &Path,
        name: &str,
        digest: Digest,
        computed: Option<Digest>,
    ) -> Option<CheckedPart> {
        let path = held_path(directory, name.as_ref());
        let is_output = self.history.is_output(name);
        let verdict = match is_file_with(&path, digest) {
            Ok(true) => Verdict::Agree,
            Err(error) => fault(error),
            Ok(false) if path.symlink_metadata().is_err() => {
                self.history.record(None, name, OutsideChangeKind::Removed);
                let why = format!("`{}` has been removed", path.display());
                return is_output
                    .then(|| CheckedPart::new(PartRole::Output, PartStatus::Skipped, why));
            }
            Ok(false) => {
                let kind = match computed.map(|digest| is_file_with(&path, digest)) {
                    Some(Ok(true)) => OutsideChangeKind::PutBack,
                    _ => OutsideChangeKind::Edited,
                };
                self.history.record(None, name, kind);
                if !is_output {
                    return None;
                }
                Verdict::Disagree(format!(
                    "`{}` is not what the session has computed",
                    path.display()
                ))
            }
        };
        let role = if is_output { PartRole::Output } else { PartRole::Input };
        let mut part = CheckedPart::of_file(role, &path, verdict);
        if computed.is_some_and(|computed| computed != digest) {
            part.detail += " (as edited, not as computed)";
        }
        Some(part)
    }
}

fn is_file_with(path: &Path, digest: Digest) -> anyhow::Result<bool> {
    Ok(path.symlink_metadata().is_ok_and(|it| it.is_file()) && has_digest(path, digest)?)
}
