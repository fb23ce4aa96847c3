//! Triage: leaves one input for each cause, and shrinks it while that cause stays. An accepted
//! finding takes the place of the inputs that it explains.

use compute_compare::{BatchTest, ShrinkBudget, shrink};

use crate::cause::{FindingCause, FindingKind, SuspectRank, UsualPaths};
use crate::guests::ProbedGuests;
use crate::messages::{CorpusChange, MutationCount, NumberedInput, SuspectGroup, TriageInputs};
use crate::trial::ProbedTrial;

/// The budget for shrinking all inputs: about half a minute.
const TOTAL_GAS: u64 = 40_000_000_000;

/// The budget for one input: about a second, within these numbers of runs.
const SHRINK_GAS: u64 = 2_000_000_000;
const SHRINK_RUNS_MIN: u64 = 50;
const SHRINK_RUNS_MAX: u64 = 5_000;

struct TriagedInput {
    group: SuspectGroup,
    trial: ProbedTrial,
    rank: SuspectRank,
}

impl TriagedInput {
    fn explains(&self, other: &Self, is_narrow: bool) -> bool {
        let own = &self.group.cause;
        let theirs = &other.group.cause;
        let is_difference = own.kind == FindingKind::Difference;
        let has_same_turn = own.turning_blocks.iter().any(|block| other.trial.reaches(*block));
        if own.kind != theirs.kind || own.place != theirs.place {
            // With more gas, a stopped run would only show this difference again.
            return has_same_turn && is_difference && other.trial.is_stopped();
        }
        let has_same_complaint = is_difference
            && own.outcomes == theirs.outcomes
            && !self.trial.complaint.is_empty()
            && self.trial.complaint == other.trial.complaint;
        own == theirs || !is_narrow && (has_same_complaint || has_same_turn)
    }
}

pub struct SuspectTriage<'a, 'b> {
    pub guests: &'a mut ProbedGuests<'b>,
    pub usual: UsualPaths,
    pub gas_max: Option<&'a [u64]>,
}

impl SuspectTriage<'_, '_> {
    pub fn run(mut self, inputs: TriageInputs) -> Vec<SuspectGroup> {
        let mut groups = Vec::new();
        for (index, bytes) in inputs.accepted.into_iter().enumerate() {
            let finding = self.examined(NumberedInput { number: 0, bytes });
            groups.extend(finding.map(|it| SuspectGroup { accepted: Some(index), ..it.group }));
        }
        groups.extend(inputs.suspects);
        let mut groups: Vec<_> = self.distinct(groups).into_iter().map(|it| it.group).collect();
        let mut gas_left = TOTAL_GAS;
        for SuspectGroup { example, .. } in groups.iter_mut().filter(|it| it.accepted.is_none()) {
            example.bytes = self.shrunk(std::mem::take(&mut example.bytes), &mut gas_left);
        }
        let mut findings = self.distinct(groups);
        for file in inputs.changed {
            self.add_changed(file, &mut findings);
        }
        findings.into_iter().map(|it| it.group).collect()
    }

    /// The file is not shrunk, because it could become the accepted finding with its cause.
    fn add_changed(&mut self, file: CorpusChange, findings: &mut Vec<TriagedInput>) {
        let Some(next) = self.examined(NumberedInput { number: 0, bytes: file.bytes }) else {
            return;
        };
        let explains = |finding: &TriagedInput| {
            finding.group.accepted.is_none_or(|index| !file.agreed_beside[index])
                && finding.explains(&next, self.guests.setup.has_narrow_causes)
        };
        if !findings.iter().any(explains) {
            findings.push(next);
        }
    }

    /// Returns `None` unless the input is suspect.
    fn examined(&mut self, example: NumberedInput) -> Option<TriagedInput> {
        let trial = self.trial(&example.bytes);
        let (cause, rank) = self.cause(&trial, example.bytes.len())?;
        let mutations = MutationCount::default();
        let group = SuspectGroup { cause, example, mutations, accepted: None };
        Some(TriagedInput { group, trial, rank })
    }

    /// Each input that is not suspect shows that its blocks are no cause.
    fn trial(&mut self, input: &[u8]) -> ProbedTrial {
        let trial = self.guests.run(input, self.gas_max);
        trial.visits.iter().for_each(|(block, _)| self.usual.add(*block, trial.status));
        trial
    }

    fn cause(&self, trial: &ProbedTrial, bytes: usize) -> Option<(FindingCause, SuspectRank)> {
        trial.cause(bytes, &self.usual, self.guests.setup)
    }

    /// Merges each group into a better one that explains it.
    fn distinct(&mut self, groups: Vec<SuspectGroup>) -> Vec<TriagedInput> {
        let mut ranked = Vec::new();
        for SuspectGroup { example, mutations, accepted, .. } in groups {
            if let Some(mut input) = self.examined(example) {
                input.group = SuspectGroup { mutations, accepted, ..input.group };
                ranked.push(input);
            }
        }
        // One fault without a branch can have many causes, which must not displace the others.
        ranked.sort_by_key(|TriagedInput { group, rank, .. }| {
            (group.accepted.is_none(), group.cause.kind, !group.cause.contrasts.is_empty(), *rank)
        });
        let is_narrow = self.guests.setup.has_narrow_causes;
        let mut distinct: Vec<TriagedInput> = Vec::new();
        for next in ranked {
            match distinct
                .iter_mut()
                .find(|it| next.group.accepted.is_none() && it.explains(&next, is_narrow))
            {
                Some(TriagedInput { group, .. }) => {
                    group.example.number = group.example.number.min(next.group.example.number);
                    group.mutations.add(next.group.mutations);
                }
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
