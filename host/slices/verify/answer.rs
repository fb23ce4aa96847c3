//! Cheap verification of a language model's completion: one forward pass over prompt and completion
//! shows whether the model would generate the same tokens.

use std::sync::Arc;

use super::guest::NamedGuest;
use super::job::{EngineJob, EngineResult, JobInputs};
use super::recheck::{Verdict, in_its_world, other_job};
use super::verifier::Verifier;
use crate::base::process::cores;
use crate::digest::Digest;
use crate::job::{Asset, Conventions};
use crate::proof::{Blob, SliceProof};
use crate::sandbox::{Claimed, DecoderResources, EngineKind, Outcome};

/// Argument and asset by which the workload `language` checks a completion.
const CHECK: &[u8] = b"check";
const ANSWER: &str = "answer";

/// Output of the workload if the model generates the completion, and the limit of any other output.
const IS_ANSWER: &[u8] = b"{\"is_answer\":true}\n";
const OUTPUT_BYTES_MAX: u64 = 1 << 16;

/// Checks that `answer` is the completion that `proof` claims, and that the model generates it. The
/// run is not repeated, so its gas is not checked.
pub fn check_answer(
    verifier: &Verifier,
    proof: &SliceProof,
    guest: &NamedGuest,
    inputs: &JobInputs,
    answer: Vec<u8>,
) -> Verdict {
    if let Some(why) = other_job(proof, guest.digest, inputs) {
        return Verdict::NotComparable(why);
    }
    if !Conventions::of(&guest.digest).completes_prompts {
        let why = "only outputs of the workload `language` can be checked without a run; leave \
                   --answer out";
        return Verdict::NotComparable(why.to_owned());
    }
    let found = Blob { blake3: Digest::of(&answer), bytes: answer.len() as u64 };
    if proof.outcome() != Outcome::Done || proof.output() != found {
        return Verdict::NotComparable("the proof is of another completion".to_owned());
    }
    let mut inputs = match in_its_world(proof, inputs) {
        Ok(inputs) => inputs,
        Err(why) => return Verdict::NotComparable(why),
    };
    let settings = &mut inputs.settings;
    let separator: &[u8] = if settings.args.is_empty() { b"" } else { b"\0" };
    settings.args = [&*settings.args, separator, CHECK].concat().into();
    settings.assets.push(Asset::new(answer));
    Arc::make_mut(&mut settings.world).asset_names.push(ANSWER.to_owned());
    let claimed = Claimed { gas: u64::MAX, output_bytes: OUTPUT_BYTES_MAX };
    let job = EngineJob {
        random_key: Some(proof.job().digest()),
        window: None,
        threads: cores().min(DecoderResources::THREADS_MAX),
        claimed: Some((proof.job().input, claimed)),
        ..EngineJob::new(EngineKind::Cranelift, &guest.module, &inputs, 1)
    };
    match verifier.run(&job).pop() {
        Some((EngineResult::Found(found), _)) => match found.outcome() {
            Some(Outcome::Done) if found.output.blake3 == Digest::of(IS_ANSWER) => Verdict::Agree,
            Some(Outcome::Done) => Verdict::Disagree(
                "the model generates another completion for this prompt".to_owned(),
            ),
            _ => Verdict::Unverifiable(
                "this model has no output that can be checked without a run; leave --answer out"
                    .to_owned(),
            ),
        },
        Some((EngineResult::OtherSlice(_), _)) => {
            Verdict::NotComparable("the proof is of another prompt".to_owned())
        }
        Some((EngineResult::Failed { message, .. }, _)) => Verdict::Unverifiable(message),
        Some((EngineResult::Beyond(_), _)) | None => {
            Verdict::Unverifiable("the check did not respond".to_owned())
        }
    }
}
