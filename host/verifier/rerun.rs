//! `Rerunner`: runs the jobs of a proof again, all or a sample.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt as _;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;
use tempfile::NamedTempFile;

use crate::evidence::{ClaimedJob, Evidence, EvidenceKind, HeldSlice, StepKind};
use crate::job_parts::JobParts;
use crate::outputs::TreeFiles;
use crate::report::{CheckedPart, PartRole, PartStatus, VerifyReport, fault};
use crate::v8::{V8, recheck_in_v8};
use compute_base::process::cores;
use compute_files::assets::read_asset;
use compute_interface::terminal::progress_bar;
use compute_layout::Verdict;
use compute_proof::SliceProof;
use compute_remote::SampleSize;
use compute_rerun::{AnswerCheck, JobInputs, SliceSource, Verifier};
use compute_sandbox::EngineKind;

/// Engines that check a proof.
#[derive(Clone)]
pub struct ProofEngines {
    pub own: Vec<EngineKind>,
    pub v8: bool,
}

type RefutedJobHandler<'a> = dyn Fn(&SliceProof, &JobInputs) -> anyhow::Result<()> + Sync + 'a;

#[derive(Clone, Copy)]
pub struct Rerunner<'a> {
    pub parts: &'a JobParts,
    pub verifier: &'a Verifier,
    /// `None` for the engine that is ready soonest.
    pub engines: Option<&'a ProofEngines>,
    pub sample: Option<SampleSize>,
    /// The number of the only step that runs again, instead of a sample.
    pub step: Option<usize>,
    /// Gets each job whose proof is false. The other jobs still run.
    pub on_refuted: Option<&'a RefutedJobHandler<'a>>,
}

impl Rerunner<'_> {
    /// Adds the result of the reruns to a report. Returns the files of a resulting tree.
    pub(crate) fn run(&self, evidence: &Evidence, report: &mut VerifyReport) -> Option<TreeFiles> {
        let (optional, mut chosen): (Vec<_>, Vec<_>) =
            evidence.jobs.iter().partition(|job| job.step.is_sampled());
        let all = || (0..optional.len()).collect();
        let sample: BTreeSet<usize> = match self.step {
            Some(step) => (0..optional.len()).filter(|index| index + 1 == step).collect(),
            None => self.sample.map_or_else(all, |it| it.choose(optional.len())),
        };
        chosen.extend(sample.iter().map(|index| optional[*index]));
        report.sample = sample.iter().map(|index| index + 1).collect();

        let (engines, tree) = (Mutex::default(), Mutex::default());
        let bar = progress_bar(chosen.len() as u64, "{bar:30} {pos}/{len} {elapsed}");
        let run = |job: &&ClaimedJob| {
            let files = self.run_job(evidence, job, &engines).map_err(|it| job.name_in(it))?;
            if job.step != StepKind::Part {
                *tree.lock() = files;
            }
            bar.inc(1);
            Ok(())
        };
        // The first job runs alone, so that its module is compiled once.
        let (first, others) = chosen.split_first()?;
        let result = run(first).and_then(|()| try_in_parallel(others, run));
        bar.finish_and_clear();

        report.engines = engines.into_inner();
        let (ran, total) = (chosen.len(), evidence.jobs.len());
        let jobs = if total == 1 { "the job".into() } else { format!("{ran} of {total} jobs") };
        let detail = format!("{jobs} ran again on {}", report.engines.join(", "));
        let verdict = result.err().unwrap_or(Verdict::Agree);
        report.parts.push(CheckedPart::of(PartRole::Run, verdict, detail));
        if ran < total {
            let why = format!("the sample leaves out {} of {total} jobs", total - ran);
            report.parts.push(CheckedPart::new(PartRole::Run, PartStatus::Skipped, why));
        }
        tree.into_inner()
    }

    fn run_job(
        &self,
        evidence: &Evidence,
        job: &ClaimedJob,
        used: &Mutex<Vec<&'static str>>,
    ) -> Result<Option<TreeFiles>, Verdict> {
        let guest = self.parts.guest(job.proof.job())?;
        let (inputs, _slice) = self.inputs(evidence, job)?;
        let default = || ProofEngines { own: vec![self.verifier.engine_for(&guest)], v8: false };
        let ProofEngines { own, v8 } = self.engines.cloned().unwrap_or_else(default);
        for name in own.iter().map(|engine| engine.name()).chain(v8.then_some(V8)) {
            let mut used = used.lock();
            if !used.contains(&name) {
                used.push(name);
            }
        }
        let result = compute_rerun::rerun(self.verifier, &job.proof, &guest, &inputs, &own);
        if let (Err(Verdict::Disagree(_)), Some(handle)) = (&result, self.on_refuted) {
            return handle(&job.proof, &inputs).map(|()| None).map_err(fault);
        }
        let path = |(name, digest)| (OsString::from_vec(name).into(), digest);
        let tree = result?.map(|run| run.files.into_iter().map(path).collect());
        match v8.then(|| recheck_in_v8(&job.proof, guest.wasm(), &inputs).unwrap_or_else(fault)) {
            None | Some(Verdict::Agree) => Ok(tree),
            Some(verdict) => Err(verdict),
        }
    }

    /// Returns the inputs of a job, and the temporary file of its slice if it needs one.
    fn inputs(
        &self,
        evidence: &Evidence,
        job: &ClaimedJob,
    ) -> Result<(JobInputs, Option<NamedTempFile>), Verdict> {
        let settings = self.parts.settings(evidence, job)?;
        let (path, copy) = match &job.slice {
            None => return Err(Verdict::Unverifiable("its slice is missing".into())),
            Some(HeldSlice::File(path)) => (path.clone(), None),
            Some(HeldSlice::Made(write, _)) => {
                let mut copy = NamedTempFile::new().map_err(fault)?;
                write(&mut copy).map_err(fault)?;
                (copy.path().to_owned(), Some(copy))
            }
        };
        let timeout_ms = self.parts.given.inputs.limits.timeout_ms;
        Ok((JobInputs { slice: SliceSource::File(path), settings, timeout_ms }, copy))
    }

    /// Returns the proof and the inputs of a single job, for a run elsewhere.
    pub fn only_job<'e>(
        &self,
        evidence: &'e Evidence,
    ) -> Result<(&'e SliceProof, JobInputs), Verdict> {
        let (EvidenceKind::Job { .. }, [job]) = (&evidence.kind, &*evidence.jobs) else {
            return Err(Verdict::NotComparable("the proof is not of a single job".into()));
        };
        self.parts.compare(evidence)?;
        Ok((&job.proof, self.inputs(evidence, job)?.0))
    }

    /// Checks completions in one forward pass each, with one prefix cache for all.
    pub fn score(&self, completions: &[(&Evidence, &Path)]) -> Vec<Verdict> {
        let mut checks = Vec::new();
        let prepare = |(evidence, answer): &(&Evidence, &Path)| {
            let (proof, inputs) = self.only_job(evidence)?;
            let answer = read_asset("answer", answer).map_err(fault)?;
            let check = AnswerCheck::new(proof, &self.parts.guest(proof.job())?, &inputs, answer);
            checks.push(check.map_err(Verdict::NotComparable)?);
            Ok(checks.len() - 1)
        };
        let indices: Vec<Result<usize, Verdict>> = completions.iter().map(prepare).collect();
        let verdicts = AnswerCheck::run_all(self.verifier, &checks);
        let verdict = |index: usize| verdicts[index].clone();
        indices.into_iter().map(|index| index.map_or_else(|early| early, verdict)).collect()
    }
}

/// Checks items on all cores. Returns the objection to the first item, whichever thread ends first.
pub fn try_in_parallel<T: Sync>(
    items: &[T],
    check: impl Fn(&T) -> Result<(), Verdict> + Sync,
) -> Result<(), Verdict> {
    let (next, objections) = (AtomicUsize::new(0), Mutex::new(BTreeMap::new()));
    let work = || {
        while objections.lock().is_empty() {
            let index = next.fetch_add(1, Ordering::Relaxed);
            let Some(item) = items.get(index) else { return };
            if let Err(verdict) = check(item) {
                objections.lock().insert(index, verdict);
            }
        }
    };
    std::thread::scope(|scope| {
        // This thread does the work of those that cannot start.
        for _ in 1..cores().min(items.len()) {
            drop(std::thread::Builder::new().spawn_scoped(scope, work));
        }
        work();
    });
    objections.into_inner().into_values().next().map_or(Ok(()), Err)
}
