//! Backtraces of failed guests. Code for runs records no stack, so the job runs again on code that
//! does.

use super::guest::NamedGuest;
use super::messages::{EngineJob, EngineResult, EngineRun};
use super::recheck::in_its_world;
use super::verifier::Verifier;
use super::{JobInputs, other_job};
use crate::base::text::printable;
use crate::proof::SliceProof;
use crate::sandbox::examine::SectionBytes;
use crate::sandbox::{Claimed, EngineKind, Outcome};

/// Code that compiles, and gas that is used, within a few seconds each.
const QUICK_CODE_BYTES_MAX: u64 = 3 << 20;
const QUICK_GAS_MAX: u64 = 5_000_000_000;

const OTHER_END: &str = "the rerun does not end as the proof says; `node verify` checks the proof";

/// Returns whether an outcome is a fault at one place in the guest's code.
pub const fn has_backtrace(outcome: Outcome) -> bool {
    matches!(
        outcome,
        Outcome::Trap(_)
            | Outcome::PointerOutOfRange
            | Outcome::InputRange
            | Outcome::NoSuchAsset
            | Outcome::SecondCommit
    )
}

/// Returns whether the backtrace of a run that used `gas` takes only seconds.
pub fn is_backtrace_quick(wasm: &[u8], gas: u64) -> bool {
    gas <= QUICK_GAS_MAX && SectionBytes::of(wasm).code <= QUICK_CODE_BYTES_MAX
}

/// Repeats the run of a proof, and returns the calls in which it ended, the last one first, as
/// lines for a terminal. A guest that returned has none. `Err` says why there is no result.
pub fn backtrace_of_proof(
    verifier: &Verifier,
    proof: &SliceProof,
    guest: &NamedGuest,
    inputs: &JobInputs,
) -> Result<Vec<String>, String> {
    if let Some(why) = other_job(proof, guest.digest, inputs) {
        return Err(why);
    }
    let claimed = Claimed { gas: proof.claim().gas(), output_bytes: proof.output().bytes };
    let job = EngineJob {
        random_key: Some(proof.job().digest()),
        claimed: Some((proof.job().input, claimed)),
        ..job_of(guest, &in_its_world(proof, inputs)?)
    };
    let run = run(verifier, job)?;
    if run.outcome() != Some(proof.outcome()) {
        return Err(OTHER_END.to_owned());
    }
    Ok(lines_of(&run))
}

/// Does the same for a job without a proof. If its variation has a stop, the only line is the place
/// in the author's code, such as `at main.rs:12, in collect`.
pub fn backtrace_of_job(verifier: &Verifier, job: EngineJob) -> Result<Vec<String>, String> {
    let job = EngineJob { engine: EngineKind::Winch, observes: None, ..job };
    run(verifier, job).map(|run| lines_of(&run))
}

/// Winch compiles fastest, and keeps the order of the operators.
fn job_of(guest: &NamedGuest, inputs: &JobInputs) -> EngineJob {
    EngineJob { window: None, ..EngineJob::new(EngineKind::Winch, &guest.module, inputs, 1) }
}

fn run(verifier: &Verifier, job: EngineJob) -> Result<Box<EngineRun>, String> {
    match verifier.run_for_backtrace(&job) {
        Some(EngineResult::Found(run)) => Ok(run),
        // Winch lacks some CPUs, and some operators on others.
        Some(EngineResult::Failed { code, .. })
            if job.engine == EngineKind::Winch
                && matches!(&*code, "not_compilable" | "sandbox") =>
        {
            run(verifier, EngineJob { engine: EngineKind::Cranelift, ..job })
        }
        Some(EngineResult::Failed { message, .. }) => Err(message),
        Some(EngineResult::OtherSlice(_)) => Err("the slice has changed since the run".to_owned()),
        Some(EngineResult::Beyond(_)) => Err(OTHER_END.to_owned()),
        None => Err("the engine sent no result".to_owned()),
    }
}

fn lines_of(run: &EngineRun) -> Vec<String> {
    run.backtrace.iter().map(|line| printable(line)).collect()
}
