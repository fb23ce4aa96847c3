//! Cheap verification of a language model's completion: one forward pass over prompt and completion
//! shows whether the model would generate the same tokens.

use compute_built_in::BUILT_IN;

use super::guest::NamedGuest;
use super::messages::{EngineJob, EngineResult};
use super::recheck::in_its_world;
use super::verifier::Verifier;
use super::{JobInputs, other_job};
use crate::Verdict;
use crate::digest::Digest;
use crate::job::Asset;
use crate::proof::{Blob, SliceProof};
use crate::sandbox::{Claimed, EngineKind, Outcome};

/// Argument and asset by which the workload `language` checks a completion.
const CHECK: &[u8] = b"check";
const ANSWER: &str = "answer";

/// Output of the workload if the model generates the completion, and the limit of any other output.
const IS_ANSWER: &[u8] = b"{\"is_answer\":true}\n";
const OUTPUT_BYTES_MAX: u64 = 1 << 16;

/// The check that a model generates the completion that a proof claims. The run is not repeated, so
/// its gas is not checked.
pub struct AnswerCheck {
    job: EngineJob,
    guest: NamedGuest,
    prompt_bytes: u64,
}

impl AnswerCheck {
    /// Prepares the check, or returns why `answer` is not comparable with the proof.
    pub fn new(
        proof: &SliceProof,
        guest: &NamedGuest,
        inputs: &JobInputs,
        answer: Vec<u8>,
    ) -> Result<Self, String> {
        if let Some(why) = other_job(proof, guest.digest, inputs) {
            return Err(why);
        }
        let workload = BUILT_IN.into_iter().find(|module| module.has_version(&guest.digest));
        if !workload.is_some_and(|module| module.conventions.completes_prompts) {
            let why = "only outputs of the workload `language` can be checked without a run; \
                       leave --answer out";
            return Err(why.to_owned());
        }
        let found = Blob { blake3: Digest::of(&answer), bytes: answer.len() as u64 };
        if proof.outcome() != Outcome::Done || proof.output() != found {
            return Err("the proof is of another completion".to_owned());
        }
        let mut inputs = in_its_world(proof, inputs)?;
        let settings = &mut inputs.settings;
        let separator: &[u8] = if settings.args.is_empty() { b"" } else { b"\0" };
        settings.args = [&*settings.args, separator, CHECK].concat().into();
        settings.assets.push(Asset::new(answer).named(ANSWER));
        let claimed = Claimed { gas: u64::MAX, output_bytes: OUTPUT_BYTES_MAX };
        let job = EngineJob {
            random_key: Some(proof.job().digest()),
            window: None,
            claimed: Some((proof.job().input, claimed)),
            ..EngineJob::new(EngineKind::Cranelift, &guest.module, &inputs, 1)
        };
        Ok(Self { job, guest: guest.clone(), prompt_bytes: proof.job().input.bytes })
    }

    /// Returns the verdict of each check. Shorter prompts run first, so that each turn of a
    /// conversation finds the earlier ones in the prefix cache.
    pub fn run_all(verifier: &Verifier, checks: &[Self]) -> Vec<Verdict> {
        let mut sorted: Vec<_> = checks.iter().enumerate().collect();
        sorted.sort_by_key(|(_, check)| (check.guest.digest, check.prompt_bytes));
        let mut verdicts = vec![verdict_of(None); checks.len()];
        for series in sorted.chunk_by(|(_, one), (_, other)| one.guest.digest == other.guest.digest)
        {
            let engine = verifier.engine_for(&series[0].1.guest);
            let jobs = series.iter().map(|(_, check)| EngineJob { engine, ..check.job.clone() });
            let jobs: Vec<_> = jobs.collect();
            let results = verifier.run_series(&jobs);
            for ((index, _), (result, _)) in series.iter().zip(results) {
                verdicts[*index] = verdict_of(Some(result));
            }
        }
        verdicts
    }
}

fn verdict_of(result: Option<EngineResult>) -> Verdict {
    match result {
        Some(EngineResult::Found(found)) => match found.outcome() {
            Some(Outcome::Done) if found.output.blake3 == Digest::of(IS_ANSWER) => Verdict::Agree,
            Some(Outcome::Done) => Verdict::Disagree(
                "the model generates another completion for this prompt".to_owned(),
            ),
            _ => Verdict::Unverifiable(
                "this model has no output that can be checked without a run; leave --answer out"
                    .to_owned(),
            ),
        },
        Some(EngineResult::OtherSlice(_)) => {
            Verdict::NotComparable("the proof is of another prompt".to_owned())
        }
        Some(EngineResult::Failed { message, .. }) => Verdict::Unverifiable(message),
        Some(EngineResult::Beyond(_)) | None => {
            Verdict::Unverifiable("the check did not respond".to_owned())
        }
    }
}
