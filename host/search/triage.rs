//! Triage: leaves one input for each cause, and shrinks it while that cause stays.

use compute_compare::{BatchTest, ShrinkBudget, shrink};

use crate::cause::{FindingCause, FindingKind, SuspectRank, UsualPaths};
use crate::guests::ProbedGuests;
use crate::messages::{InputProposal, NumberedInput};
use crate::trial::ProbedTrial;

/// The budget for shrinking all inputs: about half a minute.
const TOTAL_GAS: u64 = 40_000_000_000;

/// The budget for one input: about a second, within these numbers of runs.
const SHRINK_GAS: u64 = 2_000_000_000;
const SHRINK_RUNS_MIN: u64 = 50;
const SHRINK_RUNS_MAX: u64 = 5_000;

struct TriagedInput {
    input: NumberedInput,
    trial: ProbedTrial,
    cause: FindingCause,
    rank: SuspectRank,
}

impl TriagedInput {
    fn explains(&self, other: &Self) -> bool {
        let FindingCause { kind, outcomes, place, turning_blocks } = &self.cause;
        let has_same_turn = turning_blocks.iter().any(|block| other.trial.reaches(*block));
        if *kind != other.cause.kind || *place != other.cause.place {
            // With more gas, a stopped run would only show this difference again.
            return has_same_turn && *kind == FindingKind::Difference && other.trial.is_stopped();
        }
        let has_same_complaint = *kind == FindingKind::Difference
            && *outcomes == other.cause.outcomes
            && !self.trial.complaint.is_empty()
            && self.trial.complaint == other.trial.complaint;
        self.cause == other.cause || has_same_complaint || has_same_turn
    }
}

pub struct SuspectTriage<'a, 'b> {
    pub guests: &'a mut ProbedGuests<'b>,
    pub usual: UsualPaths,
    pub gas_max: Option<&'a [u64]>,
}

impl SuspectTriage<'_, '_> {
    pub fn run(mut self, suspects: Vec<NumberedInput>) -> Vec<InputProposal> {
        let mut inputs: Vec<_> = self.distinct(suspects).into_iter().map(|it| it.input).collect();
        let mut gas_left = TOTAL_GAS;
        for input in &mut inputs {
            input.bytes = self.shrunk(std::mem::take(&mut input.bytes), &mut gas_left);
        }
        let proposal = |TriagedInput { input, trial, cause, rank }| InputProposal {
            cause: Some((cause, rank)),
            ..trial.proposal(input)
        };
        self.distinct(inputs).into_iter().map(proposal).collect()
    }

    /// Each input that is not suspect shows that its blocks are no cause.
    fn trial(&mut self, input: &[u8]) -> ProbedTrial {
        let trial = self.guests.run(input, self.gas_max);
        trial.visits.iter().for_each(|(block, _)| self.usual.add(*block, trial.status));
        trial
    }

    fn cause(&self, trial: &ProbedTrial, bytes: usize) -> Option<(FindingCause, SuspectRank)> {
        trial.cause(bytes, &self.usual, &self.guests.setup.map)
    }

    /// Leaves out each input that a better one explains.
    fn distinct(&mut self, inputs: Vec<NumberedInput>) -> Vec<TriagedInput> {
        let mut ranked = Vec::new();
        for input in inputs {
            let trial = self.trial(&input.bytes);
            if let Some((cause, rank)) = self.cause(&trial, input.bytes.len()) {
                ranked.push(TriagedInput { input, trial, cause, rank });
            }
        }
        ranked.sort_by_key(|it| (it.cause.kind, it.rank));
        let mut distinct: Vec<TriagedInput> = Vec::new();
        for next in ranked {
            match distinct.iter_mut().find(|better| better.explains(&next)) {
                Some(better) => better.input.number = better.input.number.min(next.input.number),
                None => distinct.push(next),
            }
        }
        distinct
    }

    fn shrunk(&mut self, input: Vec<u8>, gas_left: &mut u64) -> Vec<u8> {
        let mut best = self.trial(&input);
        let runs = (SHRINK_GAS / best.gas.max(1)).clamp(SHRINK_RUNS_MIN, SHRINK_RUNS_MAX);
        let runs = runs.min(*gas_left / best.gas.max(1));
        let mut keeps_cause = |candidate: &Vec<u8>| {
            if *gas_left == 0 {
                return false;
            }
            let trial = self.trial(candidate);
            *gas_left = gas_left.saturating_sub(trial.gas);
            let causes = self.cause(&trial, 0).zip(self.cause(&best, 0));
            let is_kept = causes.is_some_and(|((new, rank), (old, max))| new == old && rank <= max);
            if is_kept {
                best = trial;
            }
            is_kept
        };
        let test = |candidates: &[Vec<u8>]| {
            let first_failing = candidates.iter().position(&mut keeps_cause);
            BatchTest { first_failing, ..BatchTest::default() }
        };
        shrink(input, ShrinkBudget::of_runs(runs as usize), test).bytes
    }
}
