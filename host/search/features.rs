//! Features: the properties of runs for which the corpus keeps the shortest input.

use serde::{Deserialize, Serialize};

/// Level 0 is any count of a block, and level `n` a count of `n` bits.
const LEVELS: u32 = 20;

/// The comparison of all runs of one input.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum InputStatus {
    Answered,
    Rejected,
    /// A difference, a trap or a stop.
    Suspect,
}

/// A parser rejects most mutations, so each status has a coverage of its own.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct CoverageFeature {
    pub status: InputStatus,
    pub level: u8,
    pub block: u32,
}

impl CoverageFeature {
    pub const fn is_valid(self, blocks: usize) -> bool {
        (self.block as usize) < blocks && (self.level as u32) < LEVELS
    }
}

/// A worker's record of the shortest input that it has seen for each feature.
pub struct SeenFeatures {
    blocks: usize,
    /// The complement of each length. So 0 stands for none, and takes no memory.
    shortness: Vec<u32>,
}

impl SeenFeatures {
    pub fn new(blocks: usize) -> Self {
        let statuses = InputStatus::Suspect as usize + 1;
        Self { blocks, shortness: vec![0; statuses * LEVELS as usize * blocks] }
    }

    /// Adds the blocks and counts of an input, and returns the features for which it is the
    /// shortest.
    pub fn add(
        &mut self,
        visits: &[(u32, u32)],
        status: InputStatus,
        bytes: usize,
    ) -> Vec<CoverageFeature> {
        let shortness = !(bytes as u32);
        let of_status = &mut self.shortness[status as usize * LEVELS as usize * self.blocks..];
        let mut improved = Vec::new();
        for &(block, count) in visits {
            let bits = (u32::BITS - count.leading_zeros()).min(LEVELS - 1);
            // The input of level 0 is at least as short as that of any other.
            for level in [if status == InputStatus::Suspect { 0 } else { bits }, 0] {
                let best = &mut of_status[level as usize * self.blocks + block as usize];
                if shortness <= *best {
                    break;
                }
                *best = shortness;
                improved.push(CoverageFeature { status, level: level as u8, block });
            }
        }
        improved
    }
}
