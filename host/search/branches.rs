//! `BranchCases`: the values of a `match` that a compiler has turned into a `br_table`. The index
//! of that table is the value minus its least case, and may be masked.

use serde::{Deserialize, Serialize};
use wasmparser::Operator;

const CASES_MAX: usize = 32;

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct BranchCases {
    least: i32,
    /// The bits that a mask has cleared.
    cleared: i32,
    /// The first index of each target, except for the default.
    indices: Vec<i32>,
}

impl BranchCases {
    /// Returns the operands of the comparisons that the table stands for, if it has got `index`.
    pub fn operands(&self, index: u64) -> impl Iterator<Item = [u64; 2]> {
        let value = |index: i32| i64::from(index.wrapping_add(self.least) & !self.cleared) as u64;
        let others = self.indices.iter().filter(move |case| **case != index as i32);
        others.map(move |case| [value(index as i32), value(*case)])
    }
}

/// Follows the operators of a function that compute the index of a table.
#[derive(Default)]
pub struct CaseReader(BranchCases);

impl CaseReader {
    /// Returns the cases if `operator` is a `br_table`.
    pub fn read(
        &mut self,
        previous: Option<&Operator<'_>>,
        operator: &Operator<'_>,
    ) -> wasmparser::Result<Option<BranchCases>> {
        use Operator::*;
        let of_least = |least| BranchCases { least, ..BranchCases::default() };
        match (previous, operator) {
            (Some(I32Const { value }), I32Add) => self.0 = of_least(value.wrapping_neg()),
            (Some(I32Const { value }), I32Sub) => self.0 = of_least(*value),
            (Some(I32Const { value }), I32And) => self.0.cleared = !value,
            (_, BrTable { targets: table }) => {
                let mut cases = std::mem::take(&mut self.0);
                let mut targets = vec![table.default()];
                for (index, target) in (0..).zip(table.targets()) {
                    let target = target?;
                    if targets.len() <= CASES_MAX && !targets.contains(&target) {
                        targets.push(target);
                        cases.indices.push(index);
                    }
                }
                return Ok(Some(cases));
            }
            // A check of the range may precede the table.
            (_, I32Const { .. } | LocalTee { .. } | I32GtU | I32GeU | BrIf { .. })
            | (Some(BrIf { .. }), LocalGet { .. }) => {}
            _ => self.0 = BranchCases::default(),
        }
        Ok(None)
    }
}
