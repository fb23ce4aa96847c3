//! `node verify DIR` for a session: follows the chain of its steps, and runs each again.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::ensure;
use compute_interface::terminal::progress_bar;
use serde_json::json;

use super::recheck::{claimed_guest, rerun};
use super::{BAR, ProofChecker, ShownVerdict, status_of};
use crate::proof;
use compute_agents::{FileDigests, Journal, RecordedStep, StepOutput};
use compute_base::digest::Digest;
use compute_slices::verify::Verdict;

/// Most files that the verdict's line names.
const NAMED_MAX: usize = 10;

/// The state of a session after the steps that are checked so far.
#[derive(Default)]
struct CheckedChain {
    last: Option<Digest>,
    files: FileDigests,
    /// Files whose content is that of a step's output.
    computed: BTreeSet<String>,
    /// Files that a step has found otherwise than the previous one left them.
    from_outside: Vec<(u64, String)>,
}

pub(super) fn check(
    checker: &ProofChecker,
    journal: &Journal,
    directory: &Path,
) -> anyhow::Result<ShownVerdict> {
    let steps = journal.steps()?;
    ensure!(steps > 0, "the session in `{}` has no step yet", directory.display());
    // The links come first, because they cost no run.
    let mut chain = CheckedChain::default();
    let link = |number| {
        let added = journal.step(number).and_then(|step| chain.add(number, &step));
        added.map_err(|error| format!("step {number}: {error:#}"))
    };
    let linked = (1..=steps).try_for_each(link).and_then(|()| chain.compare(directory));
    let verdict = match linked {
        Ok(()) => rerun_all(checker, journal, steps)?,
        Err(why) => Verdict::Disagree(why),
    };
    let outside =
        chain.from_outside.iter().map(|(step, path)| json!({ "step": step, "path": path }));
    let object = json!({
        "verdict": verdict.word(), "why": verdict.why(), "steps": steps, "claim": chain.last,
        "from_outside": outside.collect::<Vec<_>>(),
    });
    let why = verdict.why().map_or_else(|| chain.summary(steps), str::to_owned);
    Ok(ShownVerdict {
        status: status_of(&verdict),
        object,
        line: format!("{}: {why}", verdict.word()),
    })
}

fn rerun_all(checker: &ProofChecker, journal: &Journal, steps: u64) -> anyhow::Result<Verdict> {
    let count = steps as usize;
    let chosen =
        checker.args.sample.map_or_else(|| (0..count).collect(), |size| size.choose(count));
    let bar = progress_bar(chosen.len() as u64, BAR);
    for number in chosen.into_iter().map(|index| index as u64 + 1) {
        let RecordedStep { proof, slice, .. } = journal.step(number)?;
        let module = claimed_guest(checker, &proof)?;
        let of_step = |why| format!("step {number}: {why}");
        match rerun(checker, &proof, &module, slice.path())? {
            Verdict::Agree => bar.inc(1),
            Verdict::Disagree(why) => return Ok(Verdict::Disagree(of_step(why))),
            Verdict::NotComparable(why) | Verdict::Unverifiable(why) => {
                let remedy = "the session's runtime must be stored here";
                return Ok(Verdict::Unverifiable(format!("{}; {remedy}", of_step(why))));
            }
        }
    }
    bar.finish_and_clear();
    Ok(Verdict::Agree)
}

impl CheckedChain {
    fn add(&mut self, number: u64, step: &RecordedStep) -> anyhow::Result<()> {
        let RecordedStep { proof, previous, files, output, slice } = step;
        let is_input = proof::digest_at(slice.path())? == proof.job().input.blake3;
        ensure!(is_input, "its code or its list of files is not that of its proof");
        ensure!(*previous == self.last, "it does not follow the step before it");
        ensure!(Digest::of(output) == proof.output().blake3, "its output is not that of its proof");
        let paths: BTreeSet<&String> = files.keys().chain(self.files.keys()).collect();
        for path in paths.into_iter().filter(|path| files.get(*path) != self.files.get(*path)) {
            self.computed.remove(path);
            self.from_outside.extend((!path.ends_with('/')).then(|| (number, path.clone())));
        }
        self.files.clone_from(files);
        // Without such an output, the step has changed nothing.
        if let (true, Ok(output)) = (proof.outcome().is_done(), StepOutput::read(output)) {
            output.apply_to(&mut self.files);
            self.computed.extend(output.files.into_iter().map(|(path, _)| path));
        }
        self.last = Some(proof.claim_digest());
        Ok(())
    }

    /// Finds a computed file that the directory has with other bytes.
    fn compare(&self, directory: &Path) -> Result<(), String> {
        for (path, digest) in self.files.iter().filter(|(path, _)| self.computed.contains(*path)) {
            let file = directory.join(path);
            let is_file = file.symlink_metadata().is_ok_and(|it| it.is_file());
            if is_file && proof::digest_at(&file).ok() != Some(*digest) {
                return Err(format!("`{}` is not what the session has computed", file.display()));
            }
        }
        Ok(())
    }

    fn summary(&self, steps: u64) -> String {
        let last = self.last.map(|digest| digest.to_string()).unwrap_or_default();
        let mut text = format!("the chain is complete up to step {steps}, proof {last}");
        let shown = self.from_outside.iter().map(|(step, path)| format!("`{path}` (step {step})"));
        let shown: Vec<String> = shown.take(NAMED_MAX).collect();
        if !shown.is_empty() {
            text += &format!("; changed from outside: {}", shown.join(", "));
        }
        if shown.len() < self.from_outside.len() {
            text += &format!(", and {} more", self.from_outside.len() - shown.len());
        }
        text
    }
}
