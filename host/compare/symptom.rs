//! `Symptom`: the kind of fault that a trial shows, and the search for a short input with the same.

use anyhow::{Context as _, bail};
use compute_rerun::{Detail, EngineJob, SliceSource};
use compute_sandbox::Outcome;

use crate::comparison::{Comparison, Trial, TrialRecord};
use crate::guest::{ComparedGuest, run_jobs};
use crate::result::{RunClass, SideResult};
use crate::rules::Aspect;
use crate::shrink::{BatchTest, ShrinkBudget, ShrunkBytes, shrink};
use crate::variations::Dependence;

/// Longest input that is shrunk. It is in memory several times.
pub const SHRUNK_BYTES_MAX: u64 = 1 << 30;

/// A candidate may send a guest into an endless loop, so it gets little more gas than the input.
const CANDIDATE_GAS_FACTOR: u64 = 4;
const CANDIDATE_GAS_MIN: u64 = 100_000_000;

/// Attempts with ever more gas, to tell a slow guest from one that does not end.
const ATTEMPTS_MAX: usize = 4;

/// A short input, and the results of its sides.
pub type ShrunkResults = (ShrunkBytes, Vec<SideResult>);

#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Symptom {
    /// One or two.
    pub sides: Vec<usize>,
    /// `None` for a stopped run.
    pub outcomes: Vec<Option<Outcome>>,
    /// Empty unless two results differ.
    pub aspects: Vec<Aspect>,
}

impl Comparison<'_> {
    /// Returns each difference of a trial, or else its stop or trap.
    pub(crate) fn symptoms(&self, record: &TrialRecord) -> Vec<Symptom> {
        let symptom = |sides: &[usize], aspects: &[Aspect]| Symptom {
            sides: sides.to_vec(),
            outcomes: sides.iter().map(|side| Some(record.sides[*side]?.outcome)).collect(),
            aspects: aspects.to_vec(),
        };
        let mismatches = &record.judgement.mismatches;
        if !mismatches.is_empty() || record.judgement.is_ignored {
            return mismatches.iter().map(|it| symptom(&it.sides, &it.aspects)).collect();
        }
        let guests = || self.guest_sides().map(|(side, _)| side);
        let traps =
            |side: &usize| record.sides[*side].is_some_and(|it| it.class == RunClass::Trapped);
        let Some(faulty) = self.stopped_side(record).or(guests().find(traps)) else {
            return Vec::new();
        };
        let mut sides = vec![faulty];
        sides.extend(guests().find(|side| *side != faulty));
        sides.sort_unstable();
        vec![symptom(&sides, &[])]
    }

    /// Returns a short input with the same symptom, and the results of its sides.
    pub(crate) fn shrink(
        &self,
        record: &TrialRecord,
        symptom: &Symptom,
        budget: ShrinkBudget,
    ) -> anyhow::Result<ShrunkResults> {
        self.shrink_trials(record, [record.trial; 2], symptom, budget)
    }

    /// Does the same for a dependence, whose sides are the usual run and the varied one.
    pub(crate) fn shrink_dependence(
        &self,
        record: &TrialRecord,
        Dependence { side, trial, .. }: Dependence,
        budget: ShrinkBudget,
    ) -> anyhow::Result<ShrunkResults> {
        let trials = [Trial::first(trial.input), trial];
        let [Some(Ok(usual)), Some(Ok(varied))] = trials.map(|it| self.rerun(side, it)) else {
            bail!("a run of it has no result any more");
        };
        let symptom = Symptom {
            sides: vec![side; 2],
            outcomes: vec![Some(usual.outcome), Some(varied.outcome)],
            aspects: usual.differences(&varied, &self.rules),
        };
        self.shrink_trials(record, trials, &symptom, budget)
    }

    /// `trials` has that of each side.
    fn shrink_trials(
        &self,
        record: &TrialRecord,
        trials: [Trial; 2],
        symptom: &Symptom,
        budget: ShrinkBudget,
    ) -> anyhow::Result<ShrunkResults> {
        let guests: Option<Vec<_>> = symptom.sides.iter().map(|it| self.guest_of(*it)).collect();
        let guests = guests.context(
            "an expected result is of one input only; name the guest that has computed it",
        )?;
        let bytes = self.inputs[record.trial.input].read(SHRUNK_BYTES_MAX)?;
        let mut gas = record.sides.iter().flatten().filter_map(|side| side.gas).max().unwrap_or(0);
        let detail = self.rules.detail();
        for _ in 0..ATTEMPTS_MAX {
            gas = gas.saturating_mul(CANDIDATE_GAS_FACTOR).max(CANDIDATE_GAS_MIN);
            let runs = CandidateRuns { of: self, guests: &guests, trials, symptom };
            let shrunk = shrink(bytes.clone(), budget, |inputs| runs.test(inputs, gas, detail).0);
            let (confirmed, mut results) =
                runs.test(std::slice::from_ref(&shrunk.bytes), u64::MAX, Detail::Contents);
            if confirmed.first_failing.is_some() {
                return Ok((shrunk, results.remove(0)));
            }
            gas = results[0].iter().flatten().filter_map(|result| result.gas).fold(gas, u64::max);
        }
        bail!("the shorter inputs are costly, but within the limits; lower --gas")
    }
}

struct CandidateRuns<'a> {
    of: &'a Comparison<'a>,
    guests: &'a [&'a ComparedGuest],
    trials: [Trial; 2],
    symptom: &'a Symptom,
}

impl CandidateRuns<'_> {
    /// Also returns the results of each input.
    fn test(
        &self,
        inputs: &[Vec<u8>],
        gas_max: u64,
        detail: Detail,
    ) -> (BatchTest, Vec<Vec<SideResult>>) {
        let mut results: Vec<Vec<_>> = inputs.iter().map(|_| Vec::new()).collect();
        let mut test = BatchTest::default();
        for (guest, trial) in self.guests.iter().zip(self.trials) {
            let job = |bytes: &Vec<u8>| {
                let mut job = EngineJob { observes: Some(detail), ..self.of.job(guest, trial) };
                job.inputs.slice = SliceSource::Bytes(bytes[..].into());
                job.inputs.settings.limits.gas = guest.settings.limits.gas.min(gas_max);
                job
            };
            let series = run_jobs(self.of.verifier, &inputs.iter().map(job).collect::<Vec<_>>());
            test.candidate_time += series.run_time;
            results.iter_mut().zip(series.results).for_each(|(all, result)| all.push(result));
        }
        test.first_failing = results.iter().position(|results| self.has_symptom(results));
        (test, results)
    }

    fn has_symptom(&self, results: &[SideResult]) -> bool {
        let outcomes = results.iter().map(|result| result.as_ref().ok().map(|it| it.outcome));
        let aspects = match results {
            [Ok(one), Ok(other)] => one.differences(other, &self.of.rules),
            _ => Vec::new(),
        };
        outcomes.eq(self.symptom.outcomes.iter().copied()) && aspects == self.symptom.aspects
    }
}
