//! The claim of a proof: which program ran with which arguments, and how it ended.

use serde_json::{Value, json};

use crate::evidence::{ClaimedJob, Evidence};
use crate::job_parts::JobParts;
use compute_layout::{JobWording, assets_of, split_texts};
use compute_proof::SliceProof;

/// Consecutive jobs of one program that have ended alike, for people and for programs.
pub struct StepSummary {
    pub line: String,
    pub object: Value,
}

impl StepSummary {
    pub fn all(evidence: &Evidence, parts: &JobParts) -> Vec<Self> {
        let key = |job: &ClaimedJob| (job.step, job.proof.job().module, job.proof.outcome());
        let steps = evidence.jobs.chunk_by(|one, other| key(one) == key(other));
        steps.map(|jobs| Self::of(&jobs[0], jobs.len(), evidence, parts)).collect()
    }

    fn of(first: &ClaimedJob, count: usize, evidence: &Evidence, parts: &JobParts) -> Self {
        let (proof, job) = (&first.proof, first.proof.job());
        let wording = parts.wording(evidence, first);
        let args = parts.args(evidence, first).ok();
        let assets: Vec<&str> = assets_of(job).map(|(name, _)| name).collect();
        let mut line = wording.claim(proof);
        if !first.name.is_empty() {
            let others = if count > 1 { format!(", the first of {count}") } else { String::new() };
            line = format!("{}{others}: {line}", first.name);
        }
        let object = json!({
            "jobs": count, "module": job.module, "program": wording.program,
            "args": args.as_deref().map(split_texts), "assets": assets,
            "script": wording.script(), "variables": wording.variables(),
            "output_from": job.world.output, "outcome": proof.outcome().code().0,
        });
        Self { line, object }
    }
}

/// Describes what the module read and wrote.
pub fn describe_run(proof: &SliceProof, program: Option<&str>, args: Option<&[u8]>) -> String {
    let mut wording = JobWording::new(proof.job(), args);
    wording.program = program.or(wording.program);
    wording.run(proof)
}
