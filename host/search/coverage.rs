//! `SearchCoverage`: the code of the guests' authors that no input has reached.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use compute_interface::figures::{count, counted};
use compute_rerun::NamedFunction;
use serde::Serialize;

use crate::code_map::{BlockSet, CodeMap};

/// Functions that the text names for each guest.
const SHOWN_MAX: usize = 10;

#[derive(Serialize)]
pub struct SearchCoverage {
    #[serde(rename = "coverage")]
    guests: Vec<GuestCoverage>,
    /// `None` for a single guest.
    changes: Option<ChangedCode>,
}

#[derive(Serialize)]
struct GuestCoverage {
    guest: String,
    #[serde(flatten)]
    total: BlockCounts,
    /// Those with unreached blocks, the most first. Instances of a generic function count as one.
    functions: Vec<FunctionCoverage>,
    #[serde(skip)]
    reached_functions: u64,
}

/// The functions of the last guest that another one lacks.
#[derive(Serialize)]
struct ChangedCode {
    changed_functions: u64,
    nearly_all: bool,
    has_changed_data: bool,
    #[serde(flatten)]
    coverage: GuestCoverage,
}

#[derive(Clone, Copy, Default, Serialize)]
struct BlockCounts {
    blocks: u64,
    unreached: u64,
}

#[derive(Serialize)]
struct FunctionCoverage {
    name: String,
    source: Option<String>,
    #[serde(flatten)]
    counts: BlockCounts,
}

impl SearchCoverage {
    pub(crate) fn of(names: &[String], map: &CodeMap, reached: &BlockSet) -> Self {
        let guests = || names.iter().zip(map.guests.clone());
        let changes = guests().skip(1).next_back().map(|(name, blocks)| {
            let changed = blocks.filter(|block| map.blocks[*block as usize].is_changed);
            let coverage = GuestCoverage::of(name, changed, map, reached);
            ChangedCode {
                changed_functions: coverage.reached_functions + coverage.functions.len() as u64,
                nearly_all: map.is_port,
                has_changed_data: !map.changed_words.is_empty(),
                coverage,
            }
        });
        let guests = guests().map(|(name, blocks)| GuestCoverage::of(name, blocks, map, reached));
        Self { guests: guests.collect(), changes }
    }

    /// Returns rows of the report. An upgrade has its unchanged code there only if `shows_all`.
    pub fn rows(&self, shows_all: bool) -> [(&'static str, Vec<String>); 2] {
        let shows_all = shows_all || self.changes.as_ref().is_none_or(|it| it.nearly_all);
        let shown = self.guests.iter().filter(|_| shows_all);
        [
            ("unreached", shown.flat_map(GuestCoverage::lines).collect()),
            ("changed", self.changes.iter().flat_map(ChangedCode::lines).collect()),
        ]
    }
}

impl GuestCoverage {
    fn of(
        guest: &str,
        blocks: impl Iterator<Item = u32>,
        map: &CodeMap,
        reached: &BlockSet,
    ) -> Self {
        let mut total = BlockCounts::default();
        let mut by_name = BTreeMap::new();
        for block in blocks.filter(|block| map.is_authors(*block)) {
            let NamedFunction { name, source, .. } = map.function_of(block);
            let function = by_name.entry(name).or_insert_with(|| FunctionCoverage {
                name: name.clone(),
                source: source.clone(),
                counts: BlockCounts::default(),
            });
            for counts in [&mut total, &mut function.counts] {
                counts.blocks += 1;
                counts.unreached += u64::from(!reached.contains(block));
            }
        }
        let (mut functions, whole): (Vec<_>, _) =
            by_name.into_values().partition(|function| function.counts.unreached > 0);
        functions.sort_by_key(|function| Reverse(function.counts.unreached));
        Self { guest: guest.to_owned(), total, functions, reached_functions: whole.len() as u64 }
    }

    fn lines(&self) -> Vec<String> {
        let BlockCounts { blocks, unreached } = self.total;
        let first = format!("{}: {} of {}", self.guest, count(unreached), counted(blocks, "block"));
        self.function_lines(first, "")
    }

    /// Returns `first`, and a line for each function, with `unit` behind its counts.
    fn function_lines(&self, first: String, unit: &str) -> Vec<String> {
        let mut lines = vec![first];
        for FunctionCoverage { name, source, counts } in self.functions.iter().take(SHOWN_MAX) {
            let source = source.as_ref().map(|it| format!(", at {it}")).unwrap_or_default();
            lines
                .push(format!("- {name}: {} of {}{unit}{source}", counts.unreached, counts.blocks));
        }
        if let more @ 1.. = self.functions.len().saturating_sub(SHOWN_MAX) {
            lines.push(format!("- {}, which --json names", counted(more as u64, "more function")));
        }
        lines
    }
}

impl ChangedCode {
    fn lines(&self) -> Vec<String> {
        let reached = match self.coverage.reached_functions {
            0 => "each has code that no input reaches".to_owned(),
            some => format!("the inputs reach all code of {}", count(some)),
        };
        let first = match self.changed_functions {
            _ if self.nearly_all => {
                return vec!["nearly all functions differ, as in a port".to_owned()];
            }
            0 => "no function outside the standard library has changed".to_owned(),
            1 => format!("1 function has changed; {reached}"),
            many => format!("{} functions have changed; {reached}", count(many)),
        };
        let mut lines = self.coverage.function_lines(first, " blocks unreached");
        if self.has_changed_data {
            lines.push("tables or strings have changed, which have no coverage".to_owned());
        }
        lines
    }
}
