//! Inner loops: those without a call or another loop. A call of `refill` at the head of one
//! would make the compiler keep its values on the stack, although the call is rare. So the call
//! stands behind the loop, and the iteration begins again after it:
//!
//! ```text
//! block $done
//!   loop $again
//!     block $overdrawn
//!       loop
//!         br_if $overdrawn (gas < cost); state -= cost
//!         ...
//!       end
//!       br $done
//!     end
//!     state = refill(state - cost) + cost; br $again
//!   end
//! end
//! ```
//!
//! `refill` sees the same state as at any other poll point, and the iteration continues with its
//! result.

use wasm_encoder::BlockType;
use wasmparser::Operator;

use super::BodyWriter;
use crate::error::MeterError;
use crate::live_across_call::Preserved;

/// Labels around the loop: `$overdrawn`, `$again` and `$done`.
const ADDED_LABELS: u32 = 3;

/// The inner loop that is being written.
pub struct InnerLoop {
    /// Open blocks of the module's own code, with the loop.
    depth: u32,
    /// Gas of the charge at its head.
    cost: i64,
    preserved: Preserved,
}

/// Returns whether the first operator begins an inner loop without operands. The search ends at the
/// next loop, so that all searches of a body read each operator once.
pub fn is_inner_loop(operators: &[Operator<'_>]) -> bool {
    let [Operator::Loop { blockty: wasmparser::BlockType::Empty }, body @ ..] = operators else {
        return false;
    };
    let mut depth = 0;
    for operator in body {
        match operator {
            Operator::Loop { .. } | Operator::Call { .. } | Operator::CallIndirect { .. } => break,
            Operator::Block { .. } | Operator::If { .. } => depth += 1,
            Operator::End if depth == 0 => return true,
            Operator::End => depth -= 1,
            _ => {}
        }
    }
    false
}

impl BodyWriter<'_> {
    /// Writes the operator `loop` with the blocks around it, and the charge at its head.
    pub(super) fn begin_inner_loop(&mut self, cost: u64, preserved: Preserved) {
        let (cost, empty) = (cost as i64, BlockType::Empty);
        self.sink().block(empty).loop_(empty).block(empty).loop_(empty);
        self.lacks(cost);
        self.hints.push((self.bytes.len(), 0));
        self.sink().br_if(1);
        self.subtract(cost);
        self.inner_loop = Some(InnerLoop { depth: self.depth, cost, preserved });
    }

    /// Writes the refill, if the last operator has ended an inner loop.
    pub(super) fn end_inner_loop(&mut self) {
        let Some(ended) = self.inner_loop.take_if(|open| open.depth > self.depth) else { return };
        self.sink().br(2).end();
        self.refill_for(ended.cost, ended.preserved);
        self.sink().br(0).end().end();
    }

    /// Returns the label that one of the module has here.
    pub(super) fn label(&self, label: u32) -> u32 {
        let leaves = |open: &InnerLoop| label > self.depth - open.depth;
        if self.inner_loop.as_ref().is_some_and(leaves) { label + ADDED_LABELS } else { label }
    }

    /// Writes a branch in an inner loop. Returns `false` if the operator stays as it is.
    pub(super) fn relabel(&mut self, branch: &Operator<'_>) -> Result<bool, MeterError> {
        match branch {
            _ if self.inner_loop.is_none() => return Ok(false),
            Operator::Br { relative_depth } => {
                let label = self.label(*relative_depth);
                self.sink().br(label);
            }
            Operator::BrIf { relative_depth } => {
                let label = self.label(*relative_depth);
                self.sink().br_if(label);
            }
            Operator::BrTable { targets } => {
                let labels = targets.targets().map(|label| label.map(|label| self.label(label)));
                let labels: Vec<u32> = labels.collect::<Result<_, _>>()?;
                let default = self.label(targets.default());
                self.sink().br_table(labels, default);
            }
            _ => return Ok(false),
        }
        Ok(true)
    }
}
