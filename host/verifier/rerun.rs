//! `Rerunner`: chooses the jobs of a proof that run again, and finds their inputs.

use std::collections::BTreeSet;
use std::path::Path;

use crate::batch::{HeldInputs, ProofEngines};
use crate::evidence::{ClaimedJob, Evidence, EvidenceKind};
use crate::job_parts::JobParts;
use crate::report::fault;
use compute_files::assets::read_asset;
use compute_layout::Verdict;
use compute_proof::SliceProof;
use compute_remote::SampleSize;
use compute_rerun::{AnswerCheck, JobInputs, Verifier};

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
    /// Returns the indices of the jobs that run again, and the numbers of the sampled ones.
    pub(crate) fn choose(&self, evidence: &Evidence) -> (Vec<usize>, Vec<usize>) {
        let (optional, mut chosen): (Vec<_>, Vec<_>) =
            (0..evidence.jobs.len()).partition(|index| evidence.jobs[*index].step.is_sampled());
        let all = || (0..optional.len()).collect();
        let sample: BTreeSet<usize> = match self.step {
            Some(step) => (0..optional.len()).filter(|index| index + 1 == step).collect(),
            None => self.sample.map_or_else(all, |it| it.choose(optional.len())),
        };
        chosen.extend(sample.iter().map(|index| optional[*index]));
        (chosen, sample.iter().map(|index| index + 1).collect())
    }

    pub(crate) fn inputs(
        &self,
        evidence: &Evidence,
        job: &ClaimedJob,
    ) -> Result<HeldInputs, Verdict> {
        let settings = self.parts.settings(evidence, job)?;
        let missing = || Verdict::Unverifiable("its slice is missing".into());
        let slice = job.slice.clone().ok_or_else(missing)?;
        Ok(HeldInputs { slice, settings, timeout_ms: self.parts.given.inputs.limits.timeout_ms })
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
        Ok((&job.proof, self.inputs(evidence, job)?.open()?.0))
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
