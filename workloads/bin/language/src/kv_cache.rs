//! The KV cache, and the attention kernel that reads it.
//!
//! Every score and every output element is summed in ascending order, so the result for one query
//! does not depend on the rest of the batch.

use crate::math::{add, exp, max, sum};
use crate::matmul_f32::{TILE, matmul_add, transpose};

/// Keys and values in blocks of [`TILE`] tokens. A block has the keys and then the values of each
/// head. Keys are stored transposed, one row for each dimension. Values are stored token by token,
/// in panels of at most [`TILE`] dimensions.
#[derive(Clone, Debug)]
pub struct KvCache {
    heads: usize,
    head_dim: usize,
    blocks: Vec<f32>,
    tokens: usize,
}

/// The mask and the bias of one query.
#[derive(Clone, Copy, Debug)]
pub struct QueryMask<'a> {
    /// The query attends to this many tokens, counted from the first.
    pub tokens: usize,
    /// The position bias for each key.
    pub bias: Option<&'a [f32]>,
}

impl KvCache {
    pub const fn new(heads: usize, head_dim: usize) -> Self {
        Self { heads, head_dim, blocks: vec![], tokens: 0 }
    }

    pub const fn tokens(&self) -> usize {
        self.tokens
    }

    /// Number of elements in one head's keys, or values, of a block.
    const fn half_block(&self) -> usize {
        self.head_dim * TILE
    }

    pub fn push(&mut self, keys: &[f32], values: &[f32]) {
        let (half, slot) = (self.half_block(), self.tokens % TILE);
        let start = self.tokens / TILE * self.heads * 2 * half;
        self.blocks.resize(self.blocks.len().max(start + self.heads * 2 * half), 0.0);
        let heads = self.blocks[start..].chunks_exact_mut(2 * half);
        let each = keys.chunks_exact(self.head_dim).zip(values.chunks_exact(self.head_dim));
        for (head, (key, value)) in heads.zip(each) {
            let (keys, values) = head.split_at_mut(half);
            let keys = keys[slot..].iter_mut().step_by(TILE);
            keys.zip(key).for_each(|(to, element)| *to = *element);
            let panels = values.chunks_mut(TILE * TILE).zip(value.chunks(TILE));
            panels
                .for_each(|(to, part)| to[slot * part.len()..][..part.len()].copy_from_slice(part));
        }
        self.tokens += 1;
    }

    /// Keeps only the first `tokens` tokens.
    pub fn truncate(&mut self, tokens: usize) {
        self.tokens = tokens.min(self.tokens);
    }

    /// Returns the keys and values of a head in each block.
    fn head_blocks(&self, head: usize) -> impl Iterator<Item = (&[f32], &[f32])> {
        let half = self.half_block();
        let blocks = self.blocks.chunks_exact(self.heads * 2 * half);
        blocks.map(move |block| block[head * 2 * half..][..2 * half].split_at(half))
    }

    /// Returns the dot product of a query with each key of a head.
    pub fn scores(&self, head: usize, query: &[f32]) -> Vec<f32> {
        let mut scores = vec![0.0; self.tokens.next_multiple_of(TILE)];
        for (scores, (keys, _)) in scores.chunks_exact_mut(TILE).zip(self.head_blocks(head)) {
            matmul_add(self.head_dim, query, keys, scores);
        }
        scores.truncate(self.tokens);
        scores
    }

    /// Returns softmax(QK^T + bias) V for the queries of one head.
    pub fn attend(&self, head: usize, queries: &[f32], masks: &[QueryMask<'_>]) -> Vec<f32> {
        let tiles = queries.chunks(TILE * self.head_dim).zip(masks.chunks(TILE));
        tiles.flat_map(|(queries, masks)| self.attend_tile(head, queries, masks)).collect()
    }

    fn attend_tile(&self, head: usize, queries: &[f32], masks: &[QueryMask<'_>]) -> Vec<f32> {
        let rows = masks.len();
        let visible = masks.iter().map(|mask| mask.tokens).max().unwrap_or(0);
        let queries = transpose(queries, self.head_dim);
        // A block has a row of scores for each query.
        let mut scores = vec![[0.0; TILE]; visible.div_ceil(TILE) * rows];
        for (scores, (keys, _)) in scores.chunks_exact_mut(rows).zip(self.head_blocks(head)) {
            matmul_add(self.head_dim, &queries, keys, scores.as_flattened_mut());
        }
        let exponentiate =
            |(row, mask): (usize, &QueryMask<'_>)| mask.exponentiate(&mut scores[row..], rows);
        let totals: Vec<f32> = masks.iter().enumerate().map(exponentiate).collect();
        let mut sums = vec![0.0; rows * self.head_dim];
        for (block, (scores, (_, values))) in
            scores.chunks_exact(rows).zip(self.head_blocks(head)).enumerate()
        {
            let tokens = TILE.min(visible - block * TILE);
            let weights = transpose(scores.as_flattened(), TILE);
            let panels = values.chunks(TILE * TILE).zip(sums.chunks_mut(rows * TILE));
            for (values, sums) in panels {
                let columns = values.len() / TILE;
                matmul_add(tokens, &weights[..tokens * rows], &values[..tokens * columns], sums);
            }
        }
        let panels = || sums.chunks(rows * TILE).map(|panel| (panel, panel.len() / rows));
        let each = totals.iter().enumerate().flat_map(|(row, total)| {
            panels().flat_map(move |(panel, columns)| {
                panel[row * columns..][..columns].iter().map(move |sum| sum / total)
            })
        });
        each.collect()
    }
}

impl QueryMask<'_> {
    /// Turns scores into unnormalized softmax weights, and returns their sum. The scores of
    /// consecutive blocks are `stride` rows apart.
    fn exponentiate(&self, scores: &mut [[f32; TILE]], stride: usize) -> f32 {
        let visible = |block| self.tokens.saturating_sub(block * TILE).min(TILE);
        let mut row_max = f32::MIN;
        for (block, scores) in scores.iter_mut().step_by(stride).enumerate() {
            if let Some(bias) = self.bias.and_then(|bias| bias.get(block * TILE..)) {
                add(scores, bias);
            }
            scores[visible(block)..].fill(f32::MIN);
            let block_max = max(scores, |score| score);
            row_max = if block_max > row_max { block_max } else { row_max };
        }
        let mut total = 0.0;
        for (block, scores) in scores.iter_mut().step_by(stride).enumerate() {
            scores.iter_mut().for_each(|score| *score = exp(*score - row_max));
            scores[visible(block)..].fill(0.0);
            total += sum(scores, |weight| weight);
        }
        total
    }
}
