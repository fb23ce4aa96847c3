//! `FindingCause`: the key by which suspect inputs are grouped. A block is *rare* if only suspect
//! inputs have reached it, and the *turning block* of a run is the rare one at which it leaves the
//! usual paths.

use std::collections::BTreeSet;

use compute_compare::RunClass;
use serde::{Deserialize, Serialize};

use crate::code_map::BlockSet;
use crate::features::InputStatus;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum FindingKind {
    Trap,
    Difference,
    /// A guest has met a limit of the search, or of its job.
    Costly,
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
            Self::Costly => "costly",
        }
    }
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FindingCause {
    pub kind: FindingKind,
    /// The outcome of each guest that has trapped, was stopped, or for a difference has rejected
    /// the input.
    pub outcomes: Vec<Option<String>>,
    /// The block of a trap, or the first of the function in which a stopped run was most.
    pub place: Option<u32>,
    /// The turning block of each guest that has one.
    pub turning_blocks: Vec<u32>,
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

    /// A wrong result does not show if the input is rejected later, but a trap or a stop does.
    pub fn is_rare(&self, block: u32, kind: FindingKind) -> bool {
        match kind {
            FindingKind::Difference => !self.answered.contains(block),
            _ => !self.answered.contains(block) && !self.rejected.contains(block),
        }
    }

    /// Returns whether a cause is still what it was.
    pub fn confirms(&self, cause: &FindingCause) -> bool {
        cause.turning_blocks.iter().all(|block| self.is_rare(*block, cause.kind))
    }
}

/// The lesser of two inputs for a cause is the better. With fewer rare blocks, it has fewer other
/// causes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SuspectRank {
    pub rare_blocks: usize,
    pub bytes: usize,
}
