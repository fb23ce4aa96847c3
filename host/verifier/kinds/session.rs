//! A session: each step names the one before it, and reads the files that the earlier ones left.

use std::collections::{BTreeSet, HashSet};
use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use anyhow::ensure;

use crate::evidence::{
    ClaimedJob, Evidence, EvidenceKind, HeldFiles, HeldSlice, OutsideChange, StepKind,
};
use crate::files::{blob_at, has_digest, walk};
use crate::report::{CheckedPart, PartRole, PartStatus, fault};
use compute_agents::{FileDigests, Journal, StepHead, StepOutput};
use compute_base::digest::Digest;
use compute_proof::Blob;
use compute_sandbox::{OutputSource, ROOT_TREE};
use compute_slices::verify::Verdict;

/// The state of a session after the steps that are read so far.
#[derive(Default)]
struct StepChain {
    jobs: Vec<ClaimedJob>,
    files: FileDigests,
    /// Files whose content is that of a step's output.
    computed: BTreeSet<String>,
    from_outside: Vec<OutsideChange>,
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
    let add =
        |number| chain.add(journal, number).map_err(|it| it.context(format!("step {number}")));
    let links = match (1..=steps).try_for_each(add) {
        Ok(()) => chain.compare(directory),
        Err(error) => vec![CheckedPart::of(PartRole::Link, verdict_of(error), "")],
    };
    let StepChain { jobs, from_outside, mut records, .. } = chain;
    records.extend(Some(journal.count_path()).filter(|path| path.exists()));
    let mut signers: Vec<_> = jobs.iter().rev().map(|job| job.proof.signer()).collect();
    signers.dedup();
    let evidence = Evidence::new(EvidenceKind::Session { steps, from_outside }, held);
    Ok(Evidence { jobs, signers, links, records, ..evidence })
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
        let head = StepHead::read(&journal.read_part(number, "json")?)?;
        let world = &proof.job().world;
        ensure!(
            world.asset_names == [ROOT_TREE] && world.output == OutputSource::Tree.to_string(),
            "its proof is of another kind of job, which need not have run its code"
        );
        ensure!(
            world.environment == Digest::of(b""),
            "its job has environment variables, which can change what its code does"
        );
        let previous = self.jobs.last().map(|job| job.proof.claim_digest());
        ensure!(head.previous == previous, "it does not follow the step before it");
        let output = journal.read_part(number, "output")?;
        ensure!(
            Digest::of(&output) == proof.output().blake3,
            "its output is not that of its proof"
        );
        let slice = Some(self.slice_of(journal, number, &head)?);

        let files = head.digests();
        let paths: BTreeSet<&String> = files.keys().chain(self.files.keys()).collect();
        for path in paths.into_iter().filter(|path| files.get(*path) != self.files.get(*path)) {
            let was_computed = self.computed.remove(path);
            let change = OutsideChange { step: Some(number), path: path.clone(), was_computed };
            self.from_outside.extend((!path.ends_with('/')).then_some(change));
        }
        self.files = files;
        // Without such an output, the step has changed nothing.
        if let (true, Ok(output)) = (proof.outcome().is_done(), StepOutput::read(&output)) {
            output.apply_to(&mut self.files);
            self.computed.extend(output.files.into_iter().map(|(path, _)| path));
        }
        self.records.extend(["json", "output", "proof"].map(|it| journal.path(number, it)));
        let job = ClaimedJob::new(&proof, StepKind::OfSession, format!("step {number}"));
        self.jobs.push(ClaimedJob { slice, ..job });
        Ok(())
    }

    /// Checks the journal's copies of a step's files. Its slice is its head, followed by them.
    fn slice_of(
        &mut self,
        journal: &Journal,
        number: u64,
        head: &StepHead,
    ) -> anyhow::Result<HeldSlice> {
        let mut pieces = vec![journal.path(number, "json")];
        // An empty content is not kept.
        for file in head.files.iter().filter(|it| it.bytes > 0 || it.blake3 != Digest::of(b"")) {
            let copy = journal.copy_path(&file.blake3);
            if self.kept.insert((file.blake3, file.bytes)) {
                let named = Blob { blake3: file.blake3, bytes: file.bytes };
                let matches = copy.try_exists()? && blob_at(&copy)? == named;
                ensure!(
                    matches,
                    "its `{}` is missing or changed in `{}`",
                    file.path,
                    copy.display()
                );
                self.records.push(copy.clone());
            }
            pieces.push(copy);
        }
        let write = move |to: &mut dyn Write| {
            pieces.iter().try_for_each(|piece| io::copy(&mut File::open(piece)?, to).map(drop))
        };
        let other = "its code or its list of files is not that of its proof";
        Ok(HeldSlice::Made(Box::new(write), Verdict::Disagree(other.into())))
    }

    /// Compares the directory with the state after the last step.
    fn compare(&mut self, directory: &Path) -> Vec<CheckedPart> {
        let mut parts = vec![
            CheckedPart::of(PartRole::Link, Verdict::Agree, "each step follows the one before it"),
            CheckedPart::of(PartRole::Output, Verdict::Agree, "that of each step, in the journal"),
        ];
        for (name, digest) in self.files.iter().filter(|(name, _)| !name.ends_with('/')) {
            let (path, was_computed) = (directory.join(name), self.computed.contains(name));
            let found = path.symlink_metadata();
            let is_file = found.as_ref().is_ok_and(|it| it.is_file());
            let verdict = match if is_file { has_digest(&path, *digest) } else { Ok(false) } {
                Ok(true) => Verdict::Agree,
                Err(error) => fault(error),
                Ok(false) if was_computed && found.is_ok() => Verdict::Disagree(format!(
                    "`{}` is not what the session has computed",
                    path.display()
                )),
                Ok(false) => {
                    let change = OutsideChange { step: None, path: name.clone(), was_computed };
                    self.from_outside.push(change);
                    let why = format!("`{}` has been removed", path.display());
                    let removed = CheckedPart::new(PartRole::Output, PartStatus::Skipped, why);
                    parts.extend(was_computed.then_some(removed));
                    continue;
                }
            };
            let role = if was_computed { PartRole::Output } else { PartRole::Input };
            parts.push(CheckedPart::of_file(role, &path, verdict));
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
}
