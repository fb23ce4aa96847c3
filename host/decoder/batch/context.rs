//! The operators of a batch that see earlier tokens, through the KV cache or the recurrent state.

use std::sync::atomic::Ordering;

use super::{TASK_ELEMENTS, TokenBatch};
use crate::attention::{HeadQuery, KvPage, TILE_QUERIES};
use crate::graph::{AssetMatrix, AttentionNode, DeltaNode};
use crate::recurrence::{self, DeltaInputs, PANEL, StateLayout, StateLine, to_panel};
use crate::simd::{Simd, Vectorized};
use crate::threads::DisjointParts;

impl TokenBatch<'_> {
    pub(super) fn store(&self, pages: &mut [KvPage], node: &AttentionNode) {
        let AttentionNode { stored: Some(nodes), layer, .. } = node else { return };
        for token in 0..self.tokens.len() {
            let rows = nodes.map(|node| self.rows(node).row(token));
            if !layer.store(pages, self.position + token, rows) {
                self.is_out_of_range.store(true, Ordering::Relaxed);
            }
        }
    }

    pub(super) fn attend(&self, pages: &[KvPage], node: &AttentionNode) -> Vec<f32> {
        let layer = &node.layer;
        let mut values = vec![0.0; self.tokens.len() * self.rows(node.q).width];
        let (batch, to) = (self, &DisjointParts::new(&mut values));
        let tiles = (self.tokens.len() * layer.q_heads / layer.kv_heads).div_ceil(TILE_QUERIES);
        parallel!(self.evaluator, for task in 0..layer.kv_heads * tiles, <S> [
            batch: &'t TokenBatch<'t>, pages: &'t [KvPage], node: &'t AttentionNode,
            to: &'t DisjointParts<'t, f32>, tiles: usize
        ] {
            let layer = &node.layer;
            // The queries of a key-value head are numbered token by token.
            let (head, first) = (task / tiles, task % tiles * TILE_QUERIES);
            let (group, dim) = (layer.q_heads / layer.kv_heads, layer.head_dim);
            let queries = batch.rows(node.q);
            let count = TILE_QUERIES.min(batch.tokens.len() * group - first);
            let place = |index: usize| {
                let query = first + index.min(count - 1);
                (query / group, (head * group + query % group) * dim)
            };
            let query = |index: usize| {
                let (token, start) = place(index);
                let values = &queries.row(token)[start..][..dim];
                let sink = node.sinks.map(|sinks| batch.rows(sinks).row(token)[start / dim]);
                HeadQuery { values, position: batch.position + token, sink }
            };
            let mut outputs = match count {
                1 => layer.attend::<S, 1>(pages, head, [query(0)]),
                _ => layer.attend::<S, TILE_QUERIES>(pages, head, std::array::from_fn(query)),
            };
            for (index, output) in outputs.chunks_mut(layer.padded_dim()).take(count).enumerate() {
                batch.settle(&mut output[..dim]);
                let start = place(index).0 * queries.width + place(index).1;
                // SAFETY: each query belongs to one task.
                unsafe { to.part(start..start + dim) }.copy_from_slice(&output[..dim]);
            }
        });
        values
    }

    pub(super) fn convolve(
        &self,
        state: &mut [StateLine],
        layout: StateLayout,
        x: usize,
        matrix: &AssetMatrix,
    ) -> Vec<f32> {
        let mut values = vec![0.0; self.tokens.len() * matrix.rows];
        let (batch, to) = (self, &DisjointParts::new(&mut values));
        let state = &DisjointParts::new(state);
        let step = (TASK_ELEMENTS / PANEL).div_ceil(matrix.columns * self.tokens.len());
        parallel!(self.evaluator, for task in 0..layout.panels.div_ceil(step), <S> [
            batch: &'t TokenBatch<'t>, matrix: &'t AssetMatrix, layout: StateLayout,
            state: &'t DisjointParts<'t, StateLine>, to: &'t DisjointParts<'t, f32>,
            x: usize, step: usize
        ] {
            let x = batch.rows(x);
            let all = matrix.weights(batch.evaluator.assets, 0);
            for panel in task * step..layout.panels.min((task + 1) * step) {
                let own = panel * PANEL..x.width.min((panel + 1) * PANEL);
                let rows = &all.bytes[own.start * all.row_bytes..own.end * all.row_bytes];
                let weights = recurrence::convolution_weights(rows, matrix.columns);
                // SAFETY: each panel belongs to one task.
                let window = unsafe { state.part(layout.lines_of(panel)) };
                for token in 0..batch.tokens.len() {
                    let inputs = to_panel(&x.row(token)[own.clone()]);
                    let outputs = &mut recurrence::convolve(window, &weights, inputs)[..own.len()];
                    batch.settle(outputs);
                    let start = token * x.width + own.start;
                    // SAFETY: as above.
                    unsafe { to.part(start..start + own.len()) }.copy_from_slice(outputs);
                }
            }
        });
        values
    }

    pub(super) fn apply_delta_rule(&self, state: &mut [StateLine], node: &DeltaNode) -> Vec<f32> {
        let mut values = vec![0.0; self.tokens.len() * self.rows(node.v).width];
        let (batch, to) = (self, &DisjointParts::new(&mut values));
        let state = &DisjointParts::new(state);
        parallel!(self.evaluator, for panel in 0..node.state.panels, <S> [
            batch: &'t TokenBatch<'t>, node: &'t DeltaNode,
            state: &'t DisjointParts<'t, StateLine>, to: &'t DisjointParts<'t, f32>
        ] {
            let layer = &node.layer;
            let head_panels = layer.value_dim.div_ceil(PANEL);
            let head = panel / head_panels;
            let first = head * layer.value_dim + panel % head_panels * PANEL;
            let own = first..(first + PANEL).min((head + 1) * layer.value_dim);
            let keys = layer.key_elements(head);
            let operands = [node.q, node.k, node.v, node.g, node.beta];
            let [q, k, v, g, beta] = operands.map(|operand| batch.rows(operand));
            // SAFETY: each panel belongs to one task.
            let state = unsafe { state.part(node.state.lines_of(panel)) };
            for token in 0..batch.tokens.len() {
                let inputs = DeltaInputs {
                    query: &q.row(token)[keys.clone()],
                    key: &k.row(token)[keys.clone()],
                    values: to_panel(&v.row(token)[own.clone()]),
                    log_decay: g.row(token)[head],
                    beta: beta.row(token)[head],
                };
                let outputs = &mut recurrence::delta_rule(state, &inputs)[..own.len()];
                batch.settle(outputs);
                let start = token * v.width + first;
                // SAFETY: as above.
                unsafe { to.part(start..start + own.len()) }.copy_from_slice(outputs);
            }
        });
        values
    }
}
