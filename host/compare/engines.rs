//! Runs of a sample on the other engines. The budget counts gas and bytes, not time, so that each
//! machine takes the same sample.

use std::collections::BTreeMap;
use std::time::Duration;

use compute_rerun::EngineJob;
use compute_sandbox::EngineKind;
use compute_sandbox::digest::Digest;

use crate::comparison::{Comparison, TrialRecord};
use crate::guest::{ComparedGuest, run_jobs};
use crate::result::NoResult;
use crate::schedule::{CHUNK_ITEMS_MAX, in_chunks, spread};

/// Estimated time that one engine may take to compile a guest, and to run it.
const COMPILE_BUDGET_MS: u64 = 3_000;
const RUN_BUDGET_MS: u64 = 100;
/// A long comparison gives each engine this fraction of the guest's time instead.
const SHARE_DIVISOR: u64 = 10;
/// Both budgets if there is only one side. The engines are then all that is compared.
const ONLY_GUEST_BUDGET_MS: u64 = 20_000;

/// Rough costs of an engine, for the budget alone.
struct EngineSpeed {
    compiled_bytes_per_ms: u64,
    gas_per_ms: u64,
}

const fn speed_of(engine: EngineKind) -> EngineSpeed {
    let (compiled_bytes_per_ms, gas_per_ms) = match engine {
        EngineKind::Cranelift => (500, 2_000_000),
        EngineKind::Winch => (5_000, 1_000_000),
        EngineKind::Pulley => (500, 100_000),
        EngineKind::Wasmi => (5_000, 200_000),
    };
    EngineSpeed { compiled_bytes_per_ms, gas_per_ms }
}

/// The runs of one guest on another engine.
pub struct EngineSample {
    pub side: usize,
    pub engine: EngineKind,
    /// Empty if the budget allows no run.
    pub inputs: Vec<usize>,
    /// The reason why a run has no result.
    pub failure: Option<String>,
}

/// An input on which the engines give one guest different results or gas.
pub struct EngineFault {
    pub side: usize,
    pub input: usize,
    /// The engines by their results, the largest group first.
    pub groups: Vec<Vec<EngineKind>>,
}

impl EngineFault {
    pub fn sentence(&self, guest: &str) -> String {
        let names = |engines: &[EngineKind]| {
            engines.iter().map(|engine| engine.name()).collect::<Vec<_>>().join(", ")
        };
        let odd = names(&self.groups[1..].concat());
        format!("{guest} has another result or gas on {odd} than on {}", names(&self.groups[0]))
    }
}

/// The fingerprint and the gas of a run.
type EngineVote = (Digest, Option<u64>);

fn groups_of(mut votes: Vec<(EngineVote, EngineKind)>) -> Vec<Vec<EngineKind>> {
    votes.sort_by_key(|(vote, _)| *vote);
    let mut groups: Vec<Vec<EngineKind>> = Vec::new();
    for group in votes.chunk_by(|one, other| one.0 == other.0) {
        groups.push(group.iter().map(|(_, engine)| *engine).collect());
    }
    groups.sort_by_key(|group| std::cmp::Reverse(group.len()));
    groups
}

impl Comparison<'_> {
    /// Runs up to `sample` inputs on the `named` engines, or else on all within the budget.
    pub(crate) fn cross_check(
        &self,
        records: &[TrialRecord],
        named: Option<&[EngineKind]>,
        sample: usize,
    ) -> (Vec<EngineSample>, Vec<EngineFault>) {
        let mut samples = Vec::new();
        let mut series: Vec<Vec<EngineJob>> = Vec::new();
        for (side, guest) in self.guest_sides() {
            let run = |record: &TrialRecord| Some((record.sides[side]?.gas?, record.trial.input));
            let runs: Vec<_> = records.iter().filter_map(run).collect();
            for &engine in named.unwrap_or(&EngineKind::ALL) {
                if engine == guest.engine || runs.is_empty() {
                    continue;
                }
                let gas = named.map_or_else(|| self.gas_budget(guest, engine, &runs), |_| u64::MAX);
                let inputs = affordable(runs.clone(), sample, gas);
                let job = |input: &usize| {
                    let mut job = EngineJob { engine, ..self.job(guest, records[*input].trial) };
                    // An interpreter is slow, and the gas bounds its run.
                    job.inputs.timeout_ms = None;
                    job
                };
                series.push(inputs.iter().map(job).collect());
                samples.push(EngineSample { side, engine, inputs, failure: None });
            }
        }
        self.begin_phase("other engines", series.len());
        let results = in_chunks(&series, self.threads, |chunk| {
            let run = |jobs: &[EngineJob]| run_jobs(self.verifier, jobs).results;
            let mut results: Vec<Vec<_>> = Vec::new();
            for jobs in chunk {
                results.push(jobs.chunks(CHUNK_ITEMS_MAX).flat_map(run).collect());
                self.bar.inc(1);
            }
            (results, Duration::ZERO)
        });
        let mut votes: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (sample, results) in samples.iter_mut().zip(results) {
            for (input, result) in sample.inputs.iter().zip(results) {
                let vote = match result {
                    Ok(result) => (result.fingerprint(&self.rules), result.gas),
                    // The first engine has met no limit.
                    Err(NoResult::AtLimit(why)) => (Digest::of(why.as_bytes()), None),
                    Err(NoResult::Failed(why)) => {
                        sample.failure = Some(why);
                        continue;
                    }
                };
                votes.entry((*input, sample.side)).or_default().push((vote, sample.engine));
            }
        }
        let mut faults = Vec::new();
        for ((input, side), mut votes) in votes {
            if let (Some(first), Some(guest)) = (records[input].sides[side], self.guest_of(side)) {
                votes.insert(0, ((first.fingerprint, first.gas), guest.engine));
            }
            let groups = groups_of(votes);
            if groups.len() > 1 {
                faults.push(EngineFault { side, input, groups });
            }
        }
        (samples, faults)
    }

    /// `runs` has the gas and the index of each input.
    fn gas_budget(&self, guest: &ComparedGuest, engine: EngineKind, runs: &[(u64, usize)]) -> u64 {
        let gas = runs.iter().map(|(gas, _)| *gas).fold(0, u64::saturating_add);
        let mut share_ms = gas / speed_of(EngineKind::Cranelift).gas_per_ms / SHARE_DIVISOR;
        if self.side_names().len() == 1 {
            share_ms = share_ms.max(ONLY_GUEST_BUDGET_MS);
        }
        let speed = speed_of(engine);
        let compile_ms = guest.code_bytes() / speed.compiled_bytes_per_ms;
        if compile_ms > share_ms.max(COMPILE_BUDGET_MS) {
            return 0;
        }
        share_ms.max(RUN_BUDGET_MS).saturating_mul(speed.gas_per_ms)
    }
}

/// Returns the inputs of a sample of `runs` whose gas is within `gas_left` in all.
fn affordable(mut runs: Vec<(u64, usize)>, sample: usize, mut gas_left: u64) -> Vec<usize> {
    runs.retain(|(gas, _)| *gas <= gas_left);
    let mut inputs = Vec::new();
    for (gas, input) in spread(runs, sample) {
        if gas <= gas_left {
            gas_left -= gas;
            inputs.push(input);
        }
    }
    inputs
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_odd_engine_is_named() {
        let usual = (Digest::of(b"usual"), Some(7));
        for wrong in [(Digest::of(b"odd"), Some(7)), (usual.0, Some(6)), (usual.0, Some(8))] {
            for odd in EngineKind::ALL {
                let votes = EngineKind::ALL.map(|it| (if it == odd { wrong } else { usual }, it));
                let fault = EngineFault { side: 0, input: 0, groups: groups_of(votes.to_vec()) };
                assert!(fault.sentence("a").contains(&format!(" on {odd} than on ")));
            }
        }
    }

    #[test]
    fn a_sample_stays_within_its_gas() {
        assert_eq!(affordable(vec![(5, 0), (60, 1), (70, 2), (900, 3)], 3, 100), [2, 0]);
    }
}
