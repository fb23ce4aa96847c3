//! `FindingCause`: the key by which suspect inputs are grouped. A block is *rare* if only suspect
//! inputs have reached it, and the *turning block* of a run is the rare one at which it leaves the
//! usual paths.

use std::collections::BTreeSet;

use compute_compare::{COSTLY, RunClass};
use compute_sandbox::digest::Digest;
use serde::{Deserialize, Serialize};

use crate::code_map::BlockSet;
use crate::features::InputStatus;

/// Limit on the findings that are saved and explained.
pub const FINDINGS_MAX: usize = 10;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum FindingKind {
    Trap,
    Difference,
    /// A guest has met a limit of the search, or of its job.
    Costly,
    /// A guest's result depends on an open choice.
    Dependence,
}

impl FindingKind {
    pub const fn of(class: RunClass) -> Self {
        match class {
            RunClass::Trapped => Self::Trap,
            RunClass::Stopped => Self::Costly,
            _ => Self::Difference,
        }
    }

    pub const fn name(self) -> &'static str {
        match self {
            Self::Trap => "trap",
            Self::Difference => "difference",
            Self::Costly => COSTLY,
            Self::Dependence => "dependence",
        }
    }
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FindingCause {
    pub kind: FindingKind,
    /// The outcome of each guest that has trapped, was stopped, or for a difference has rejected
    /// the input while another has not.
    pub outcomes: Vec<Option<String>>,
    /// The block of a trap, or the first of the function in which a stopped run was most.
    pub place: Option<u32>,
    /// The turning block of each guest that has one.
    pub turning_blocks: Vec<u32>,
    /// For a difference without any, whether each output sorts before the next guest's. That tells
    /// a wrong `true` from a wrong `false`.
    pub contrasts: Vec<bool>,
    /// Whether the input is an accepted finding, or has the results of the reviewed builds.
    pub is_reviewed: bool,
    /// With `--accept`, the digest of all results that need a review. This field is the last, so
    /// the *variants* of a cause, which differ only here, sort together.
    pub results: Option<Digest>,
}

impl FindingCause {
    pub fn without_results(&self) -> Self {
        Self { results: None, ..self.clone() }
    }
}

/// The blocks of the inputs that are not suspect, and the costly causes so far.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct UsualPaths {
    answered: BlockSet,
    rejected: BlockSet,
    pub costly: BTreeSet<FindingCause>,
}

impl UsualPaths {
    pub fn add(&mut self, block: u32, status: InputStatus) {
        match status {
            InputStatus::Answered => self.answered.insert(block),
            InputStatus::Rejected => self.rejected.insert(block),
            InputStatus::Suspect => {}
        }
    }

    /// A wrong answer does not show if the input is rejected later, but a trap or a stop does.
    pub fn is_rare(&self, block: u32, is_of_answer: bool) -> bool {
        !self.answered.contains(block) && (is_of_answer || !self.rejected.contains(block))
    }

    /// Returns whether a cause is still what it was.
    pub fn confirms(&self, cause: &FindingCause) -> bool {
        let is_difference = cause.kind == FindingKind::Difference;
        cause.turning_blocks.iter().all(|block| self.is_rare(*block, is_difference))
    }
}

/// The lesser of two inputs for a cause is the better. With fewer rare blocks, it has fewer other
/// causes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SuspectRank {
    pub rare_blocks: usize,
    pub bytes: usize,
}
