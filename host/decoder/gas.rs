//! The price of an evaluation. Like the other matrix prices, it is not in the meter's table; a
//! change needs a new version of the gas schedule.

use std::ops::Range;

use crate::attention::AttentionLayer;
use crate::format::GROUP;
use crate::graph::{AssetMatrix, AttentionNode, DeltaNode, Graph, GraphNode, GraphOperator};
use crate::matmul::{BATCH_TOKENS, TASK_ROWS};
use crate::recurrence::PANEL;

impl Graph {
    /// Returns the gas for the tokens at the `new` positions, of which the last are `outputs`.
    pub fn gas(&self, new: Range<usize>, outputs: usize) -> u64 {
        let (body, head) = self.nodes.split_at(self.head);
        let split = new.end - self.revocable(outputs);
        let body = body.iter().map(|node| node.gas(new.start..split) + node.gas(split..new.end));
        let head = head.iter().map(|node| node.gas(new.end - outputs..new.end));
        let state = u128::from(self.state_bytes() / 8);
        u64::try_from(state + body.chain(head).sum::<u128>()).unwrap_or(u64::MAX)
    }
}

impl GraphNode {
    fn gas(&self, positions: Range<usize>) -> u128 {
        let (tokens, width) = (positions.len() as u128, self.width as u128);
        let work = match &self.operator {
            GraphOperator::Embedding(_) => 8 * width * tokens,
            GraphOperator::RmsNorm { size, .. } => 32 * width / *size as u128 * tokens,
            GraphOperator::Rotations(_) => 64 * width * tokens,
            GraphOperator::Matmul { route: None, matrix, .. } => matrix.gas(tokens, 1),
            GraphOperator::Matmul { route: Some(_), matrix, .. } => {
                let selected = width / matrix.rows as u128;
                256 * selected * tokens + matrix.gas(tokens, selected)
            }
            GraphOperator::Slice { part, .. } => 8 * width / part.len() as u128 * tokens,
            GraphOperator::Softplus { .. }
            | GraphOperator::Softmax { .. }
            | GraphOperator::Gather { .. } => 4 * width * tokens,
            GraphOperator::Route { experts, .. } => 2 * *experts as u128 * (width + 1) * tokens,
            GraphOperator::ExpertEmbedding { matrix, .. } => {
                (8 * width + 256 * width / matrix.columns as u128) * tokens
            }
            GraphOperator::WeightedSum { parts, .. } => (width + 8) * *parts as u128 * tokens,
            GraphOperator::Convolution { state, .. } => {
                2 * PANEL as u128 * u128::from(state.lines()) * tokens
            }
            GraphOperator::DeltaRule(DeltaNode { state, .. }) => {
                (PANEL as u128 / 2 * u128::from(state.lines()) + 256 * state.panels as u128)
                    * tokens
            }
            GraphOperator::Attention(AttentionNode { layer, .. }) => {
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

impl AssetMatrix {
    /// Returns the gas for the products of each token with `selected` of the matrices.
    fn gas(&self, tokens: u128, selected: u128) -> u128 {
        // These formats are small, but take as long to decode as the largest quantized ones.
        let (block, block_bytes) =
            if self.format.is_of_version_2() { (1, 1) } else { self.format.block() };
        let columns = self.columns.next_multiple_of(GROUP) as u128;
        let weights = self.rows.next_multiple_of(TASK_ROWS) as u128 * columns;
        let product = weights / if self.format.zero().is_some() { 32 } else { 16 };
        let read = weights / block as u128 * block_bytes as u128 / 8;
        let batch = BATCH_TOKENS as u128;
        let reads_of = |tokens: u128| (selected * tokens).min(self.experts as u128);
        let reads = tokens / batch * reads_of(batch) + reads_of(tokens % batch);
        (columns + product) * selected * tokens + read * reads
    }
}

impl AttentionLayer {
    /// Returns how many tokens those before a position see in all.
    fn seen_before(&self, position: usize) -> u128 {
        let growing = position.min(self.window) as u128;
        growing * (growing + 1) / 2 + (position as u128 - growing) * self.window as u128
    }
}
