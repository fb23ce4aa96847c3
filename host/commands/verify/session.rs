//! `node verify DIR` for a session: follows the chain of its steps, and runs each again.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::ensure;
use compute_interface::terminal::progress_bar;
use serde_json::json;

use super::recheck::{claimed_guest, rerun};
use super::{BAR, ProofChecker, ShownVerdict, status_of};
use crate::proof;
use compute_agents::{FileDigests, Journal, RecordedStep, Runtimes, StepOutput};
use compute_base::digest::Digest;
use compute_sandbox::{OutputSource, ROOT_TREE};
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
    from_outside: Vec<OutsideChange>,
}

/// A file that is not as the previous step left it.
struct OutsideChange {
    /// The step that has found it; none after the last one.
    step: Option<u64>,
    path: String,
    was_computed: bool,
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
    let outside = chain.from_outside.iter().map(|it| json!({ "step": it.step, "path": it.path }));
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
    // Another program could ignore the code of a step, and still have a true proof.
    let runtimes = Runtimes::in_state(&checker.session.state).list()?;
    for number in 1..=steps {
        let proof = journal.proof(number)?;
        if !runtimes.iter().any(|(_, runtime)| runtime.is_of_step(proof.job())) {
            return Ok(Verdict::Unverifiable(format!(
                "step {number}: its runtime is not stored here; `node module get python-data` or \
                `node runtime add` stores it"
            )));
        }
    }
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
                return Ok(Verdict::Unverifiable(of_step(why)));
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
        let world = &proof.job().world;
        ensure!(
            world.asset_names == [ROOT_TREE] && world.output == OutputSource::Tree.to_string(),
            "its proof is of another kind of job, which need not have run its code"
        );
        ensure!(
            world.environment == Digest::of(b""),
            "its job has environment variables, which can change what its code does"
        );
        ensure!(*previous == self.last, "it does not follow the step before it");
        ensure!(Digest::of(output) == proof.output().blake3, "its output is not that of its proof");
        let paths: BTreeSet<&String> = files.keys().chain(self.files.keys()).collect();
        for path in paths.into_iter().filter(|path| files.get(*path) != self.files.get(*path)) {
            let was_computed = self.computed.remove(path);
            let change = OutsideChange { step: Some(number), path: path.clone(), was_computed };
            self.from_outside.extend((!path.ends_with('/')).then_some(change));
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

    /// Notes the changes since the last step. Fails if something else replaces a computed file.
    fn compare(&mut self, directory: &Path) -> Result<(), String> {
        for (path, digest) in self.files.iter().filter(|(path, _)| !path.ends_with('/')) {
            let file = directory.join(path);
            let found = file.symlink_metadata();
            let is_file = found.as_ref().is_ok_and(|it| it.is_file());
            if is_file && proof::digest_at(&file).ok() == Some(*digest) {
                continue;
            }
            let was_computed = self.computed.contains(path);
            if was_computed && found.is_ok() {
                return Err(format!("`{}` is not what the session has computed", file.display()));
            }
            self.from_outside.push(OutsideChange { step: None, path: path.clone(), was_computed });
        }
        Ok(())
    }

    fn summary(&self, steps: u64) -> String {
        let last = self.last.map(|digest| digest.to_string()).unwrap_or_default();
        let mut text = format!("the chain is complete up to step {steps}, proof {last}");
        // Many inputs must not hide a changed result.
        let mut changes: Vec<_> = self.from_outside.iter().collect();
        changes.sort_by_key(|it| (!it.was_computed, it.step == Some(1)));
        let shown = changes.into_iter().map(|OutsideChange { step, path, .. }| match step {
            Some(step) => format!("`{path}` (step {step})"),
            None => format!("`{path}` (after the last step)"),
        });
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
