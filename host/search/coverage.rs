//! `GuestCoverage`: the code of a guest's author that no input has reached.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;

use compute_interface::figures::{count, counted};
use serde::Serialize;

use crate::code_map::{BlockSet, CodeMap};

/// Functions that the text names for each guest.
const SHOWN_MAX: usize = 10;

#[derive(Serialize)]
pub struct GuestCoverage {
    guest: String,
    #[serde(flatten)]
    total: BlockCounts,
    /// The most unreached blocks first. Instances of a generic function count as one.
    functions: Vec<FunctionCoverage>,
}

#[derive(Clone, Copy, Default, Serialize)]
struct BlockCounts {
    blocks: u64,
    unreached: u64,
}

#[derive(Serialize)]
struct FunctionCoverage {
    name: String,
    #[serde(flatten)]
    counts: BlockCounts,
}

impl GuestCoverage {
    pub(crate) fn of(guest: &str, blocks: Range<u32>, map: &CodeMap, reached: &BlockSet) -> Self {
        let mut total = BlockCounts::default();
        let mut by_name: BTreeMap<&str, BlockCounts> = BTreeMap::new();
        for block in blocks {
            let function = &map.functions[map.blocks[block as usize].function as usize];
            if function.is_authors {
                for counts in [&mut total, by_name.entry(&function.name).or_default()] {
                    counts.blocks += 1;
                    counts.unreached += u64::from(!reached.contains(block));
                }
            }
        }
        let lacking = by_name.into_iter().filter(|(_, counts)| counts.unreached > 0);
        let mut functions: Vec<_> =
            lacking.map(|(name, counts)| FunctionCoverage { name: name.into(), counts }).collect();
        functions.sort_by_key(|function| Reverse(function.counts.unreached));
        Self { guest: guest.to_owned(), total, functions }
    }

    pub fn lines(&self) -> Vec<String> {
        let mut lines = vec![format!(
            "{}: {} of {}",
            self.guest,
            count(self.total.unreached),
            counted(self.total.blocks, "block")
        )];
        for FunctionCoverage { name, counts } in self.functions.iter().take(SHOWN_MAX) {
            lines.push(format!("- {name}: {} of {}", counts.unreached, counts.blocks));
        }
        if let more @ 1.. = self.functions.len().saturating_sub(SHOWN_MAX) {
            lines.push(format!("- {}, which --json names", counted(more as u64, "more function")));
        }
        lines
    }
}
