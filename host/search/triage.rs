//! Triage: leaves one input for each cause, and shrinks it while that cause stays. An accepted
//! finding takes the place of the reviewed inputs that it explains.

use compute_compare::{BatchTest, ShrinkBudget, shrink};

use crate::cause::{FINDINGS_MAX, FindingCause, FindingKind, SuspectRank, UsualPaths};
use crate::guests::ProbedGuests;
use crate::messages::{MutationCount, NumberedInput, SuspectGroup};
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
    fn explains(&self, other: &Self) -> bool {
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
        let has_same_path = (&own.outcomes, &own.turning_blocks, &own.contrasts)
            == (&theirs.outcomes, &theirs.turning_blocks, &theirs.contrasts);
        has_same_path || has_same_complaint || has_same_turn
    }
}

pub struct SuspectTriage<'a, 'b> {
    pub guests: &'a mut ProbedGuests<'b>,
    pub usual: UsualPaths,
    pub gas_max: Option<&'a [u64]>,
}

impl SuspectTriage<'_, '_> {
    pub fn run(mut self, suspects: Vec<SuspectGroup>) -> Vec<SuspectGroup> {
        let mut groups = Vec::new();
        for bytes in self.guests.setup.review.iter().flat_map(|it| &it.accepted) {
            let finding = self.examined(NumberedInput { number: 0, bytes: bytes.clone() });
            groups.extend(finding.map(|it| SuspectGroup { is_accepted: true, ..it.group }));
        }
        groups.extend(suspects);
        let (findings, variants) = self.distinct(groups);
        let mut groups: Vec<_> = findings.into_iter().map(|it| it.group).collect();
        let mut gas_left = TOTAL_GAS;
        for SuspectGroup { example, .. } in groups.iter_mut().filter(|it| !it.is_accepted) {
            let bytes = std::mem::take(&mut example.bytes);
            example.bytes = self.shrunk(bytes, FindingCause::without_results, &mut gas_left);
        }
        let mut groups: Vec<_> = self.distinct(groups).0.into_iter().map(|it| it.group).collect();
        // Other results are findings of their own, in the room that the causes leave.
        for mut variant in variants {
            let new = || groups.iter().filter(|it| !it.is_accepted);
            if new().count() < FINDINGS_MAX
                && new().all(|it| it.cause.results != variant.cause.results)
            {
                let bytes = variant.example.bytes;
                variant.example.bytes = self.shrunk(bytes, FindingCause::clone, &mut gas_left);
                groups.push(variant);
            }
        }
        groups
    }

    /// Returns `None` unless the input is suspect.
    fn examined(&mut self, example: NumberedInput) -> Option<TriagedInput> {
        let trial = self.trial(&example.bytes);
        let (cause, rank) = self.cause(&trial, example.bytes.len())?;
        let mutations = MutationCount::default();
        let group = SuspectGroup { cause, example, mutations, is_accepted: false };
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

    /// Merges each group into a better one that explains it. Also returns all groups whose results
    /// need a review, the best first.
    fn distinct(&mut self, groups: Vec<SuspectGroup>) -> (Vec<TriagedInput>, Vec<SuspectGroup>) {
        let mut ranked = Vec::new();
        for SuspectGroup { example, mutations, is_accepted, .. } in groups {
            if let Some(mut input) = self.examined(example) {
                input.group = SuspectGroup { mutations, is_accepted, ..input.group };
                ranked.push(input);
            }
        }
        // One fault without a branch can have many causes, which must not displace the others.
        ranked.sort_by_key(|TriagedInput { group, rank, .. }| {
            (!group.is_accepted, group.cause.kind, !group.cause.contrasts.is_empty(), *rank)
        });
        let may_stand_for = |finding: &TriagedInput, next: &TriagedInput| {
            !finding.group.is_accepted || next.trial.is_reviewed
        };
        let mut distinct: Vec<TriagedInput> = Vec::new();
        let mut variants = Vec::new();
        for next in ranked {
            let better = distinct.iter_mut().find(|it| {
                !next.group.is_accepted && it.explains(&next) && may_stand_for(it, &next)
            });
            let is_excused = better.as_ref().is_some_and(|it| it.group.is_accepted);
            if !is_excused && next.group.cause.results.is_some() {
                variants.push(next.group.clone());
            }
            match better {
                Some(TriagedInput { group, .. }) => {
                    group.example.number = group.example.number.min(next.group.example.number);
                    group.mutations.add(next.group.mutations);
                }
                None => distinct.push(next),
            }
        }
        (distinct, variants)
    }

    /// Keeps the `part` of the input's cause.
    fn shrunk(
        &mut self,
        input: Vec<u8>,
        part: fn(&FindingCause) -> FindingCause,
        gas_left: &mut u64,
    ) -> Vec<u8> {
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
            let is_kept = causes
                .is_some_and(|((new, rank), (old, max))| part(&new) == part(&old) && rank <= max);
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
