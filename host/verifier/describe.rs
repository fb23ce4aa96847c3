//! The claim of a proof: which program ran with which arguments, and how it ended.

use indicatif::{HumanBytes, HumanCount};
use serde_json::{Value, json};

use crate::evidence::{ClaimedJob, Evidence};
use crate::job_parts::{JobParts, assets_of, workload_of};
use compute_base::time::timestamp;
use compute_proof::SliceProof;

/// Digits of a digest that distinguish it for people.
const SHORT: usize = 16;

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
        let (program, args) = (parts.program_name(job), parts.args(evidence, first).ok());
        // The values may be secrets.
        let variables = texts(&parts.world(evidence, job).environment);
        let variables: Vec<_> = variables.iter().filter_map(|it| it.split('=').next()).collect();
        let assets: Vec<&str> = assets_of(job).map(|(name, _)| name).collect();
        let mut line = describe_run(proof, program, args.as_deref());
        if !first.name.is_empty() {
            let others = if count > 1 { format!(", the first of {count}") } else { String::new() };
            line = format!("{}{others}: {line}", first.name);
        }
        let source = Vec::from_iter(job.world.output.strip_prefix("file:"));
        for (what, names) in [("Assets", &assets), ("Variables", &variables), ("Output", &source)] {
            if !names.is_empty() {
                line += &format!(" {what}: `{}`.", names.join("`, `"));
            }
        }
        let object = json!({
            "jobs": count, "module": job.module, "program": program,
            "args": args.as_deref().map(texts), "assets": assets, "variables": variables,
            "output_from": job.world.output, "outcome": proof.outcome().code().0,
        });
        Self { line, object }
    }
}

/// Splits arguments or variables at their zero bytes.
fn texts(joined: &[u8]) -> Vec<String> {
    let texts = joined.split(|byte| *byte == 0).filter(|_| !joined.is_empty());
    texts.map(|text| String::from_utf8_lossy(text).into_owned()).collect()
}

/// Describes what the module read and wrote.
pub fn describe_run(proof: &SliceProof, program: Option<&str>, args: Option<&[u8]>) -> String {
    let job = proof.job();
    let module = match program.or_else(|| Some(workload_of(job)?.name)) {
        Some(name) => format!("The program `{name}`"),
        None if job.workload == "module" => {
            format!("The module {:.SHORT$}…", job.module.to_string())
        }
        None => format!("The workload `{}`", job.workload),
    };
    let with = match args.map(String::from_utf8_lossy) {
        Some(args) if !args.is_empty() => format!(", given `{}`,", args.replace('\0', "` and `")),
        _ => String::new(),
    };
    let (read, wrote) = (HumanBytes(job.input.bytes), HumanBytes(proof.output().bytes));
    let started = timestamp(proof.observed().started_unix_ms);
    let gas = HumanCount(proof.claim().gas());
    let end = match proof.outcome().is_done() {
        true => format!("wrote {wrote}"),
        false => format!("failed: {}", proof.outcome()),
    };
    format!("{module}{with} read {read} and {end}, with {gas} gas, on {started}.")
}
