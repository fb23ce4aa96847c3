//! The price of an evaluation. Like the other matrix prices, it is not in the meter's table; a
//! change needs a new version of the gas schedule.

use std::ops::Range;

use crate::attention::AttentionLayer;
use crate::format::GROUP;
use crate::graph::{Graph, GraphNode, GraphOperator};
use crate::matmul::{BATCH_TOKENS, TASK_ROWS};

impl Graph {
    /// Returns the gas for the tokens at the `new` positions, of which the last are `outputs`.
    pub fn gas(&self, new: Range<usize>, outputs: usize) -> u64 {
        let (body, head) = self.nodes.split_at(self.head);
        let body = body.iter().map(|node| node.gas(new.clone()));
        let head = head.iter().map(|node| node.gas(new.end - outputs..new.end));
        u64::try_from(body.chain(head).sum::<u128>()).unwrap_or(u64::MAX)
    }
}

impl GraphNode {
    fn gas(&self, positions: Range<usize>) -> u128 {
        let (tokens, width) = (positions.len() as u128, self.width as u128);
        let work = match &self.operator {
            GraphOperator::Embedding(_) => 8 * width * tokens,
            GraphOperator::RmsNorm { size, .. } => 32 * width / *size as u128 * tokens,
            GraphOperator::Rotations(_) => 64 * width * tokens,
            GraphOperator::Matmul { matrix, .. } => {
                let (block, block_bytes) = matrix.format.block();
                let columns = matrix.columns.next_multiple_of(GROUP) as u128;
                let weights = matrix.rows.next_multiple_of(TASK_ROWS) as u128 * columns;
                let product = weights / if matrix.format.zero().is_some() { 32 } else { 16 };
                let read = weights / block as u128 * block_bytes as u128 / 8;
                (columns + product) * tokens + read * tokens.div_ceil(BATCH_TOKENS as u128)
            }
            GraphOperator::Attention { layer, .. } => {
                let seen = layer.seen_before(positions.end) - layer.seen_before(positions.start);
                let (q_heads, kv_heads) = (layer.q_heads as u128, layer.kv_heads as u128);
                let each_dimension = 64 * kv_heads * tokens + q_heads * (seen + 64 * tokens);
                layer.padded_dim() as u128 / 4 * each_dimension
            }
            _ => 0,
        };
        (64 + width) * tokens + work
    }
}

impl AttentionLayer {
    /// Returns how many tokens those before a position see in all.
    fn seen_before(&self, position: usize) -> u128 {
        let growing = position.min(self.window) as u128;
        growing * (growing + 1) / 2 + (position as u128 - growing) * self.window as u128
    }
}
