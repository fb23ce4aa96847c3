//! `ProbedTrial`: the runs of one input with their coverage, and the cause of a suspect one.

use std::ops::Range;

use compute_compare::{ComparisonRules, GuestResult, NoResult, RunClass};
use compute_sandbox::digest::Digest;

use crate::cause::{FindingCause, FindingKind, SuspectRank, UsualPaths};
use crate::code_map::CodeMap;
use crate::features::InputStatus;
use crate::messages::{InputProposal, InputTally, NumberedInput, WorkerSetup};

pub struct ProbedRun {
    pub class: RunClass,
    pub outcome: &'static str,
    pub gas: Option<u64>,
    pub output: Vec<u8>,
    /// Its part of the visits.
    pub visits: Range<usize>,
}

pub struct ProbedTrial {
    pub status: InputStatus,
    pub kind: Option<FindingKind>,
    /// Whether it has the results of the reviewed builds, or is an accepted finding, whose name
    /// pins its results.
    pub is_reviewed: bool,
    pub tally: InputTally,
    /// The logs of the guests that have not succeeded.
    pub complaint: Vec<u8>,
    pub runs: Vec<ProbedRun>,
    pub results: Vec<Result<GuestResult, NoResult>>,
    /// Each reached block with its count.
    pub visits: Vec<(u32, u32)>,
    /// Includes that of stopped runs.
    pub gas: u64,
}

impl ProbedTrial {
    pub fn reaches(&self, block: u32) -> bool {
        self.visits.iter().any(|(reached, _)| *reached == block)
    }

    pub fn is_stopped(&self) -> bool {
        self.runs.iter().any(|run| run.class == RunClass::Stopped)
    }

    /// Returns `None` unless the input, which has so many `bytes`, is suspect.
    pub fn cause(
        &self,
        bytes: usize,
        usual: &UsualPaths,
        WorkerSetup { map, review, rules, .. }: &WorkerSetup,
    ) -> Option<(FindingCause, SuspectRank)> {
        let kind = self.kind?;
        let affected = match kind {
            FindingKind::Trap => RunClass::Trapped,
            FindingKind::Difference | FindingKind::Dependence => RunClass::Rejected,
            FindingKind::Costly => RunClass::Stopped,
        };
        // If all reject the input, the rejection is no part of their difference.
        let all_reject = self.runs.iter().all(|run| run.class == RunClass::Rejected);
        let is_of_answer = kind == FindingKind::Difference && !all_reject;
        let outcome = |run: &ProbedRun| {
            (run.class == affected && !all_reject).then(|| run.outcome.to_owned())
        };
        let outcomes = self.runs.iter().map(outcome).collect();
        let needs_review = review.is_some() && !self.is_reviewed && kind != FindingKind::Costly;
        let mut cause = FindingCause {
            kind,
            outcomes,
            place: None,
            turning_blocks: Vec::new(),
            contrasts: Vec::new(),
            is_reviewed: self.is_reviewed,
            results: needs_review.then(|| self.results_digest(rules)),
        };
        let mut rank = SuspectRank { rare_blocks: 0, bytes };
        for run in
            self.runs.iter().filter(|it| it.class == affected || kind == FindingKind::Difference)
        {
            let visits = &self.visits[run.visits.clone()];
            let blocks = visits.iter().map(|(block, _)| *block);
            let rare = blocks.clone().filter(|block| usual.is_rare(*block, is_of_answer));
            let trap = blocks.clone().next_back().filter(|_| kind == FindingKind::Trap);
            let is_panic = trap.is_some_and(|block| !map.is_authors(block));
            let is_last = is_panic || kind == FindingKind::Costly;
            cause.turning_blocks.extend(turning_block(rare.clone(), is_last, map));
            rank.rare_blocks += rare.count();
            cause.place = cause.place.or(match kind {
                FindingKind::Costly => hottest_function(visits, map),
                _ => trap,
            });
        }
        if kind == FindingKind::Difference && cause.turning_blocks.is_empty() {
            cause.contrasts = self.runs.windows(2).map(|it| it[0].output < it[1].output).collect();
        }
        Some((cause, rank))
    }

    fn results_digest(&self, rules: &ComparisonRules) -> Digest {
        let results =
            self.results.iter().map(|it| it.as_ref().ok().map(|it| it.fingerprint(rules)));
        Digest::of(format!("{:?}", Vec::from_iter(results)).as_bytes())
    }

    /// Returns a proposal that has no reason yet.
    pub fn proposal(&self, input: NumberedInput) -> InputProposal {
        let gas = self.runs.iter().map(|run| run.gas).collect();
        InputProposal {
            input,
            status: self.status,
            is_reviewed: self.is_reviewed,
            gas,
            features: Vec::new(),
            cause: None,
        }
    }
}

/// Returns the rare block that says most about a cause. A helper or a library may serve several.
fn turning_block(
    rare: impl DoubleEndedIterator<Item = u32> + Clone,
    is_last: bool,
    map: &CodeMap,
) -> Option<u32> {
    let last = rare.clone().rfind(|block| is_last && map.is_authors(*block));
    let relevance = |block: &u32| (map.blocks[*block as usize].is_changed, map.is_authors(*block));
    last.or_else(|| rare.rev().max_by_key(relevance))
}

/// Returns the first block of the author's function with the greatest count.
fn hottest_function(visits: &[(u32, u32)], map: &CodeMap) -> Option<u32> {
    let function_of = |block: u32| map.blocks[block as usize].function;
    let (hottest, _) =
        visits.iter().max_by_key(|(block, count)| (map.is_authors(*block), *count))?;
    Some(map.blocks.partition_point(|block| block.function < function_of(*hottest)) as u32)
}
