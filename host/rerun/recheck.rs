//! Comparison of a proof's claim with a new run. First, the digests of all inputs are compared with
//! those in the proof.

use std::sync::Arc;

use super::JobInputs;
use super::guest::NamedGuest;
use super::messages::{EngineJob, EngineResult, EngineRun};
use super::verifier::Verifier;
use crate::Verdict;
use crate::digest::Digest;
use crate::job::Workload;
use crate::proof::{Blob, FoundResult, Job, JobLimits, SliceProof, world_of};
use crate::sandbox::meter::QUANTUM;
use crate::sandbox::{Claimed, ClaimedAmount, EngineKind};

/// Runs the job of `proof` again on each of `engines`, until one has a different result. The digest
/// of the slice is computed where the slice is run.
pub fn recheck(
    verifier: &Verifier,
    proof: &SliceProof,
    guest: &NamedGuest,
    inputs: &JobInputs,
    engines: &[EngineKind],
) -> Verdict {
    match rerun(verifier, proof, guest, inputs, engines) {
        Ok(Some(_)) => Verdict::Agree,
        Ok(None) => Verdict::Unverifiable("no engine is named".to_owned()),
        Err(verdict) => verdict,
    }
}

/// Does the same, and returns the last engine's run if all agree.
pub fn rerun(
    verifier: &Verifier,
    proof: &SliceProof,
    guest: &NamedGuest,
    inputs: &JobInputs,
    engines: &[EngineKind],
) -> Result<Option<Box<EngineRun>>, Verdict> {
    if let Some(why) = other_job(proof, guest.digest, inputs) {
        return Err(Verdict::NotComparable(why));
    }
    let inputs = in_its_world(proof, inputs).map_err(Verdict::NotComparable)?;
    let mut last = None;
    let (named, output) = (proof.job().input, proof.output());
    let claimed = Claimed { gas: proof.claim().gas(), output_bytes: output.bytes };
    for engine in engines {
        let random_key = Some(proof.job().digest());
        let job = EngineJob { random_key, ..EngineJob::new(*engine, &guest.module, &inputs, 1) };
        let what = match verifier.run(&checked(named, claimed, job)).pop() {
            Some((EngineResult::Found(found), _)) => differs(proof, last.insert(found)),
            Some((EngineResult::Beyond(ClaimedAmount::Gas), _)) => Some(format!(
                "more than {} gas (claimed: {})",
                claimed.gas.saturating_add(QUANTUM - 1),
                claimed.gas
            )),
            Some((EngineResult::Beyond(ClaimedAmount::Output), _)) => Some(format!(
                "an output of more than {} bytes (claimed: {})",
                output.bytes, output.bytes
            )),
            Some((EngineResult::OtherSlice(has), _)) => {
                return Err(Verdict::NotComparable(format!(
                    "the proof is of the slice {} ({} bytes), and this is {} ({} bytes)",
                    named.blake3, named.bytes, has.blake3, has.bytes
                )));
            }
            Some((EngineResult::Failed { message, .. }, _)) => {
                return Err(Verdict::Unverifiable(format!("{engine}: {message}")));
            }
            None => return Err(Verdict::Unverifiable(format!("{engine} did not respond"))),
        };
        if let Some(what) = what {
            return Err(Verdict::Disagree(format!("{engine} gives {what}")));
        }
    }
    Ok(last)
}

/// Returns the job for a run that is compared with a claim. It takes no checkpoints, because a
/// claim has none to compare.
fn checked(output: Blob, claimed: Claimed, job: EngineJob) -> EngineJob {
    EngineJob { window: None, claimed: Some((output, claimed)), ..job }
}

/// Returns the inputs in the world of the proof, or the reason why that is impossible.
pub fn in_its_world(proof: &SliceProof, inputs: &JobInputs) -> Result<JobInputs, String> {
    let rules = proof.job().profile;
    let version = world_of(&rules).ok_or_else(|| {
        format!("the proof names the execution profile {rules}, which this program does not know")
    })?;
    let mut inputs = inputs.clone();
    Arc::make_mut(&mut inputs.settings.world).version = version;
    Ok(inputs)
}

/// Returns the reason why these inputs are not the ones that the proof names.
pub fn other_job(proof: &SliceProof, module: Digest, inputs: &JobInputs) -> Option<String> {
    let job = proof.job();
    let has = Job {
        limits: job.limits,
        profile: job.profile,
        ..inputs.settings.job(&job.workload, module, job.input)
    };
    if let Some(what) = job.difference(&has) {
        return Some(what);
    }
    if job.limits != JobLimits::from(inputs.settings.limits) {
        return Some(
            "the proof names the limits of its job; leave --gas and --memory out".to_owned(),
        );
    }
    let named = Workload::named(&job.workload);
    match named {
        Some(workload) if workload.digest() != module => {
            Some(format!("the proof calls its module `{}`, which is another", job.workload))
        }
        _ => None,
    }
}

/// Returns the difference between a run and the claim.
fn differs(proof: &SliceProof, found: &EngineRun) -> Option<String> {
    let Some(outcome) = found.outcome() else { return Some("what is no outcome".to_owned()) };
    let EngineRun { proof: hash, output, gas, .. } = *found;
    proof.claim().difference(&FoundResult { outcome, proof: hash, output, gas })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::job::RunSettings;
    use crate::limits::Limits;
    use crate::{GuestModule, SliceSource};

    #[test]
    fn a_false_claim_costs_its_gas_and_one_quantum() {
        let blob = Blob { blake3: Digest::of(b""), bytes: 0 };
        for gas_max in [0, 7, 1_000_000_000, 1 << 63, u64::MAX] {
            let inputs = JobInputs {
                slice: SliceSource::Bytes(Arc::default()),
                settings: RunSettings {
                    limits: Limits { gas: gas_max, ..Limits::DEFAULT },
                    ..RunSettings::default()
                },
                timeout_ms: None,
            };
            for gas in [0, 7, QUANTUM, u64::MAX] {
                let claimed = Claimed { gas, output_bytes: 0 };
                let job =
                    EngineJob::new(EngineKind::Wasmi, &GuestModule::from_metered(&[]), &inputs, 1);
                let job = checked(blob, claimed, job);
                assert_eq!(job.gas_max(), gas.saturating_add(QUANTUM).min(gas_max));
                assert!(job.window.is_none(), "nothing is hashed that nothing compares");
            }
        }
    }
}
