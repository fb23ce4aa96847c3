//! Keys and values of tokens, and the sums that queries make of them.
//!
//! Each score, and each number of a result, is one sum in ascending order. So a query finds the
//! same bits alone and beside others.

use crate::attention::Heads;
use crate::blocks::{SIDE_MAX, add_product, turned};
use crate::float::{add, exp, most, sum};

/// The tokens to which others attend, in blocks of [`SIDE_MAX`]. A block has the keys and then the
/// values of each head. Keys are stored by number, with a row of all tokens for each. Values are
/// stored by token, in panels of up to [`SIDE_MAX`] numbers.
#[derive(Clone, Debug)]
pub struct Seen {
    /// Number and width of the heads.
    heads: usize,
    width: usize,
    blocks: Vec<f32>,
    tokens: usize,
}

/// What a query sees.
#[derive(Clone, Copy, Debug)]
pub struct View<'a> {
    /// The number of tokens, from the first one on.
    pub tokens: usize,
    /// What is added to the score of each, if anything is.
    pub nearby: Option<&'a [f32]>,
}

impl Seen {
    pub const fn new(heads: &Heads) -> Self {
        Self { heads: heads.keys, width: heads.width, blocks: vec![], tokens: 0 }
    }

    pub const fn tokens(&self) -> usize {
        self.tokens
    }

    /// Numbers of a head's keys in a block, and of its values.
    const fn half(&self) -> usize {
        self.width * SIDE_MAX
    }

    pub fn push(&mut self, keys: &[f32], values: &[f32]) {
        let (half, place) = (self.half(), self.tokens % SIDE_MAX);
        let start = self.tokens / SIDE_MAX * self.heads * 2 * half;
        self.blocks.resize(self.blocks.len().max(start + self.heads * 2 * half), 0.0);
        let heads = self.blocks[start..].chunks_exact_mut(2 * half);
        let each = keys.chunks_exact(self.width).zip(values.chunks_exact(self.width));
        for (head, (key, value)) in heads.zip(each) {
            let (keys, values) = head.split_at_mut(half);
            let keys = keys[place..].iter_mut().step_by(SIDE_MAX);
            keys.zip(key).for_each(|(to, number)| *to = *number);
            let panels = values.chunks_mut(SIDE_MAX * SIDE_MAX).zip(value.chunks(SIDE_MAX));
            panels.for_each(|(to, part)| {
                to[place * part.len()..][..part.len()].copy_from_slice(part)
            });
        }
        self.tokens += 1;
    }

    /// Forgets the last tokens.
    pub fn truncate(&mut self, tokens: usize) {
        self.tokens = tokens.min(self.tokens);
    }

    /// Returns the keys and values of a head in each block.
    fn of_head(&self, head: usize) -> impl Iterator<Item = (&[f32], &[f32])> {
        let half = self.half();
        let blocks = self.blocks.chunks_exact(self.heads * 2 * half);
        blocks.map(move |block| block[head * 2 * half..][..2 * half].split_at(half))
    }

    /// Returns for each query the sum of the values that it sees, each as much as its key fits.
    pub fn sums(&self, head: usize, queries: &[f32], views: &[View<'_>]) -> Vec<f32> {
        let parts = queries.chunks(SIDE_MAX * self.width).zip(views.chunks(SIDE_MAX));
        parts.flat_map(|(queries, views)| self.sums_of_part(head, queries, views)).collect()
    }

    fn sums_of_part(&self, head: usize, queries: &[f32], views: &[View<'_>]) -> Vec<f32> {
        let rows = views.len();
        let visible = views.iter().map(|view| view.tokens).max().unwrap_or(0);
        let queries = turned(queries, self.width);
        // A block has a row of scores for each query.
        let mut scores = vec![[0.0; SIDE_MAX]; visible.div_ceil(SIDE_MAX) * rows];
        for (scores, (keys, _)) in scores.chunks_exact_mut(rows).zip(self.of_head(head)) {
            add_product(self.width, &queries, keys, scores.as_flattened_mut());
        }
        let weigh = |(row, view): (usize, &View<'_>)| view.weigh(&mut scores[row..], rows);
        let totals: Vec<f32> = views.iter().enumerate().map(weigh).collect();
        let mut sums = vec![0.0; rows * self.width];
        for (block, (scores, (_, values))) in
            scores.chunks_exact(rows).zip(self.of_head(head)).enumerate()
        {
            let tokens = SIDE_MAX.min(visible - block * SIDE_MAX);
            let weights = turned(scores.as_flattened(), SIDE_MAX);
            let panels = values.chunks(SIDE_MAX * SIDE_MAX).zip(sums.chunks_mut(rows * SIDE_MAX));
            for (values, sums) in panels {
                let columns = values.len() / SIDE_MAX;
                add_product(tokens, &weights[..tokens * rows], &values[..tokens * columns], sums);
            }
        }
        let panels = || sums.chunks(rows * SIDE_MAX).map(|panel| (panel, panel.len() / rows));
        let each = totals.iter().enumerate().flat_map(|(row, total)| {
            panels().flat_map(move |(panel, columns)| {
                panel[row * columns..][..columns].iter().map(move |sum| sum / total)
            })
        });
        each.collect()
    }
}

impl View<'_> {
    /// Turns scores into weights, and returns their sum. `scores` has those of each block, `step`
    /// rows apart.
    fn weigh(&self, scores: &mut [[f32; SIDE_MAX]], step: usize) -> f32 {
        let visible = |block| self.tokens.saturating_sub(block * SIDE_MAX).min(SIDE_MAX);
        let mut highest = f32::MIN;
        for (block, scores) in scores.iter_mut().step_by(step).enumerate() {
            if let Some(nearby) = self.nearby.and_then(|nearby| nearby.get(block * SIDE_MAX..)) {
                add(scores, nearby);
            }
            scores[visible(block)..].fill(f32::MIN);
            let here = most(scores, |score| score);
            highest = if here > highest { here } else { highest };
        }
        let mut total = 0.0;
        for (block, scores) in scores.iter_mut().step_by(step).enumerate() {
            scores.iter_mut().for_each(|score| *score = exp(*score - highest));
            scores[visible(block)..].fill(0.0);
            total += sum(scores, |weight| weight);
        }
        total
    }
}
