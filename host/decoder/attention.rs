//! The pages of the KV cache, and the attention that reads them.

use std::ops::Range;
use std::sync::Arc;

use compute_matmul::exp;

use crate::math::{highest, largest_bits, sum, to_f16};
use crate::simd::Simd;

/// Tokens of a page, and dimensions of a panel of values.
pub const PAGE_TOKENS: usize = 32;

/// Queries that share one pass over keys and values.
pub const TILE_QUERIES: usize = 4;

/// The least magnitude that rounds to an infinite `f16`.
const F16_LIMIT: f32 = 65_520.0;

type PageLine = [u16; PAGE_TOKENS];

/// The keys and values of [`PAGE_TOKENS`] tokens, as `f16`: in all sliding layers, or in all
/// others. Sequences share the pages of a common prefix. Each head has a line of all tokens for
/// each dimension of its keys, and then for each panel of its values a line for each token.
pub type KvPage = Arc<[PageLine]>;

#[derive(Clone, Copy, Debug)]
pub struct AttentionLayer {
    pub q_heads: usize,
    pub kv_heads: usize,
    pub head_dim: usize,
    /// The most tokens that a token sees.
    pub window: usize,
    /// Whether the KV cache may evict the tokens before the window.
    pub is_sliding: bool,
    /// The layer's first line in each page.
    pub first_line: usize,
}

/// The query of one head and token.
#[derive(Clone, Copy)]
pub struct HeadQuery<'a> {
    pub values: &'a [f32],
    pub position: usize,
    /// A score without a value.
    pub sink: Option<f32>,
}

impl AttentionLayer {
    pub const fn padded_dim(&self) -> usize {
        self.head_dim.next_multiple_of(PAGE_TOKENS)
    }

    /// Returns the layer's lines in a page.
    pub const fn lines(&self) -> usize {
        2 * self.padded_dim() * self.kv_heads
    }

    fn head_lines(&self, head: usize) -> Range<usize> {
        let start = self.first_line + 2 * self.padded_dim() * head;
        start..start + 2 * self.padded_dim()
    }

    /// Stores the keys and values of a token. Returns whether they are in range.
    #[inline(always)]
    pub fn store(
        &self,
        pages: &mut [KvPage],
        position: usize,
        [keys, values]: [&[f32]; 2],
    ) -> bool {
        if largest_bits(keys).max(largest_bits(values)) >= F16_LIMIT.to_bits() {
            return false;
        }
        let page = Arc::make_mut(&mut pages[position / PAGE_TOKENS]);
        let slot = position % PAGE_TOKENS;
        let heads = keys.chunks_exact(self.head_dim).zip(values.chunks_exact(self.head_dim));
        for (head, (key, value)) in heads.enumerate() {
            let (keys, values) = page[self.head_lines(head)].split_at_mut(self.padded_dim());
            let panels = keys.chunks_mut(PAGE_TOKENS).zip(values.chunks_mut(PAGE_TOKENS));
            let parts = key.chunks(PAGE_TOKENS).zip(value.chunks(PAGE_TOKENS));
            for ((keys, values), (key, value)) in panels.zip(parts) {
                values[slot] = to_line(value);
                for (line, element) in keys.iter_mut().zip(to_line(key)) {
                    line[slot] = element;
                }
            }
        }
        true
    }

    /// Returns the outputs of queries that share the key-value head `head`, and whose positions
    /// ascend. Each has [`Self::padded_dim`] elements.
    #[inline(always)]
    pub fn attend<S: Simd, const N: usize>(
        &self,
        pages: &[KvPage],
        head: usize,
        queries: [HeadQuery<'_>; N],
    ) -> Vec<f32> {
        let first_seen = |position: usize| (position + 1).saturating_sub(self.window);
        let start = first_seen(queries[0].position) / PAGE_TOKENS * PAGE_TOKENS;
        let end = queries[N - 1].position + 1;
        let pages = &pages[start / PAGE_TOKENS..end.div_ceil(PAGE_TOKENS)];
        let (lines, dim) = (self.head_lines(head), self.padded_dim());
        let length = pages.len() * PAGE_TOKENS;

        // The CPU does not foresee the next page.
        let next = |index: usize, line: usize| &pages[(index + 1).min(pages.len() - 1)][line..];

        let mut weights = vec![0.0; N * length];
        for (index, page) in pages.iter().enumerate() {
            let keys = &page[lines.start..][..self.head_dim];
            for column in (0..PAGE_TOKENS).step_by(2 * S::LANES) {
                let mut tile = ScoreTile::<S, N>::new(column);
                tile.add_product(queries.map(|query| query.values), keys, next(index, lines.start));
                tile.store(&mut weights, length, index * PAGE_TOKENS);
            }
        }
        let mut totals = [0.0; N];
        for (index, weights) in weights.chunks_exact_mut(length).enumerate() {
            let HeadQuery { position, sink, .. } = queries[index];
            let seen = first_seen(position) - start..position + 1 - start;
            totals[index] = exponentiate(weights, seen, sink);
        }
        let mut outputs = vec![0.0; N * dim];
        for element in (0..dim).step_by(2 * S::LANES) {
            let panel = element / PAGE_TOKENS * PAGE_TOKENS;
            let mut tile = ScoreTile::<S, N>::new(element - panel);
            for (index, page) in pages.iter().enumerate() {
                let first = index * PAGE_TOKENS;
                let line = lines.start + dim + panel;
                let values = &page[line..][..PAGE_TOKENS.min(end - start - first)];
                let rows = std::array::from_fn(|query| &weights[query * length + first..]);
                tile.add_product(rows, values, next(index, line));
            }
            tile.store(&mut outputs, dim, panel);
        }
        for (outputs, total) in outputs.chunks_exact_mut(dim).zip(totals) {
            for output in outputs {
                *output /= total;
            }
        }
        outputs
    }
}

#[inline(always)]
fn to_line(values: &[f32]) -> PageLine {
    let mut line = [0; PAGE_TOKENS];
    for (to, value) in line.iter_mut().zip(values) {
        *to = to_f16(*value);
    }
    line
}

/// Turns the scores of the `seen` tokens into weights, and all others into 0. Returns their sum,
/// with the weight of the sink.
#[inline(always)]
fn exponentiate(scores: &mut [f32], seen: Range<usize>, sink: Option<f32>) -> f32 {
    let highest = highest(&scores[seen.clone()]).max(sink.unwrap_or(f32::NEG_INFINITY));
    for score in &mut *scores {
        *score = exp(*score - highest);
    }
    scores[..seen.start].fill(0.0);
    scores[seen.end..].fill(0.0);
    sum(scores, |weight| weight) + sink.map_or(0.0, |sink| exp(sink - highest))
}

/// Dot products of `N` rows with as many columns of some lines as two registers hold.
struct ScoreTile<S: Simd, const N: usize> {
    sums: [[S::Floats; 2]; N],
    column: usize,
}

impl<S: Simd, const N: usize> ScoreTile<S, N> {
    #[inline(always)]
    fn new(column: usize) -> Self {
        Self { sums: [[S::floats(0.0); 2]; N], column }
    }

    /// Also prefetches as many of the `next` lines.
    #[inline(always)]
    fn add_product(&mut self, mut rows: [&[f32]; N], lines: &[PageLine], next: &[PageLine]) {
        for row in &mut rows {
            *row = &row[..lines.len()];
        }
        for (index, line) in lines.iter().enumerate() {
            S::prefetch(next.as_ptr().wrapping_add(index).cast());
            let line = &line[self.column..][..2 * S::LANES];
            let (left, right) = (S::load_f16(line), S::load_f16(&line[S::LANES..]));
            for (sums, row) in self.sums.iter_mut().zip(rows) {
                let factor = S::floats(row[index]);
                sums[0] = S::add(sums[0], S::mul(factor, left));
                sums[1] = S::add(sums[1], S::mul(factor, right));
            }
        }
    }

    /// Writes the sums to rows of `width` elements, in which the lines begin at `start`.
    #[inline(always)]
    fn store(self, to: &mut [f32], width: usize, start: usize) {
        for (row, [left, right]) in self.sums.into_iter().enumerate() {
            let to = &mut to[row * width + start + self.column..];
            S::store(left, to);
            S::store(right, &mut to[S::LANES..]);
        }
    }
}
