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

/// The last engine's run if all agree with a proof; `None` without an engine.
pub type RerunResult = Result<Option<Box<EngineRun>>, Verdict>;

/// Runs the job of `proof` again on each of `engines`, until one has a different result. The digest
/// of the slice is computed where the slice is run.
pub fn recheck(
    verifier: &Verifier,
    proof: &SliceProof,
    guest: &NamedGuest,
    inputs: &JobInputs,
    engines: &[EngineKind],
) -> Verdict {
    match rerun_series(verifier, guest, &[(proof, inputs)], engines).remove(0) {
        Ok(Some(_)) => Verdict::Agree,
        Ok(None) => Verdict::Unverifiable("no engine is named".to_owned()),
        Err(verdict) => verdict,
    }
}

/// Does the same for proofs of one guest, in one process for each engine. Returns the result of
/// each proof.
pub fn rerun_series(
    verifier: &Verifier,
    guest: &NamedGuest,
    proofs: &[(&SliceProof, &JobInputs)],
    engines: &[EngineKind],
) -> Vec<RerunResult> {
    let mut results = vec![Ok(None); proofs.len()];
    let mut agreeing = Vec::new();
    for (index, (proof, inputs)) in proofs.iter().enumerate() {
        match other_job(proof, guest.digest, inputs)
            .map_or_else(|| in_its_world(proof, inputs), Err)
        {
            Ok(inputs) => agreeing.push((index, *proof, inputs)),
            Err(why) => results[index] = Err(Verdict::NotComparable(why)),
        }
    }
    for engine in engines {
        let mut jobs = Vec::new();
        for (_, proof, inputs) in &agreeing {
            let claimed = Claimed { gas: proof.claim().gas(), output_bytes: proof.output().bytes };
            let random_key = Some(proof.job().digest());
            let job = EngineJob { random_key, ..EngineJob::new(*engine, &guest.module, inputs, 1) };
            jobs.push(checked(proof.job().input, claimed, job));
        }
        let mut answers = verifier.run_series(&jobs).into_iter().map(|(answer, _)| answer);
        agreeing.retain(|(index, proof, _)| {
            results[*index] = confirming_run(proof, *engine, answers.next()).map(Some);
            results[*index].is_ok()
        });
    }
    results
}

/// Returns the run in an engine's answer if it confirms the proof.
fn confirming_run(
    proof: &SliceProof,
    engine: EngineKind,
    answer: Option<EngineResult>,
) -> Result<Box<EngineRun>, Verdict> {
    let (named, gas, bytes) = (proof.job().input, proof.claim().gas(), proof.output().bytes);
    let what = match answer {
        Some(EngineResult::Found(found)) => match differs(proof, &found) {
            Some(what) => what,
            None => return Ok(found),
        },
        Some(EngineResult::Beyond(ClaimedAmount::Gas)) => {
            format!("more than {} gas (claimed: {gas})", gas.saturating_add(QUANTUM - 1))
        }
        Some(EngineResult::Beyond(ClaimedAmount::Output)) => {
            format!("an output of more than {bytes} bytes (claimed: {bytes})")
        }
        Some(EngineResult::OtherSlice(has)) => {
            return Err(Verdict::NotComparable(format!(
                "the proof is of the slice {} ({} bytes), and this is {} ({} bytes)",
                named.blake3, named.bytes, has.blake3, has.bytes
            )));
        }
        Some(EngineResult::Failed { message, .. }) => {
            return Err(Verdict::Unverifiable(format!("{engine}: {message}")));
        }
        None => return Err(Verdict::Unverifiable(format!("{engine} did not respond"))),
    };
    Err(Verdict::Disagree(format!("{engine} gives {what}")))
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
