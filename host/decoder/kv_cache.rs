//! The pages of a sequence's keys and values. Sliding layers have pages of their own, of which
//! only a bounded number is kept.

use std::iter::repeat_n;
use std::ops::Range;

use crate::attention::{AttentionLayer, KvPage, PAGE_TOKENS};
use crate::matmul::BATCH_TOKENS;

/// The last tokens of a prompt in which the next turn of a chat can differ, and still continue it.
const PROMPT_SLACK_TOKENS: usize = 128;

/// The size of the pages of a graph.
#[derive(Clone, Copy, Debug, Default)]
pub struct KvLayout {
    /// Lines of a page of the layers that keep all tokens.
    pub full_lines: u64,
    pub sliding_lines: u64,
    /// The largest window of the sliding layers, if there are any.
    pub window: Option<usize>,
}

/// The keys and values of a sequence. A clone shares the pages.
#[derive(Clone, Debug, Default)]
pub struct KvCache {
    layout: KvLayout,
    full: Vec<KvPage>,
    /// An evicted page is empty.
    sliding: Vec<KvPage>,
}

impl KvLayout {
    pub fn bytes(self, tokens: usize) -> u64 {
        let pages = tokens.div_ceil(PAGE_TOKENS);
        let sliding = self.sliding_lines * pages.min(self.sliding_pages_max()) as u64;
        let lines = self.full_lines.saturating_mul(pages as u64).saturating_add(sliding);
        lines.saturating_mul(2 * PAGE_TOKENS as u64)
    }

    /// Returns the pages for two windows: one with a batch, and one with the prompt's slack. Each
    /// can begin within a page.
    fn sliding_pages_max(self) -> usize {
        let pages = |slack: usize, window: usize| (window + slack).div_ceil(PAGE_TOKENS) + 1;
        self.window.map_or(0, |it| pages(BATCH_TOKENS, it) + pages(PROMPT_SLACK_TOKENS, it))
    }

    /// Returns the sliding pages that are needed to continue after each of these lengths.
    fn needed_pages(self, shortest: usize, longest: usize) -> Range<usize> {
        self.window.map_or(0..0, |window| {
            (shortest + 1).saturating_sub(window) / PAGE_TOKENS..longest.div_ceil(PAGE_TOKENS)
        })
    }
}

impl KvCache {
    pub fn pages_of(&mut self, layer: &AttentionLayer) -> &mut [KvPage] {
        if layer.is_sliding { &mut self.sliding } else { &mut self.full }
    }

    pub fn pages(&self) -> impl Iterator<Item = &KvPage> {
        self.full.iter().chain(&self.sliding)
    }

    /// Returns the most tokens, up to `length`, whose last window is kept.
    pub fn usable_prefix(&self, mut length: usize) -> usize {
        let is_evicted = |index: &usize| self.sliding[*index].is_empty();
        while let Some(index) = self.layout.needed_pages(length, length).rfind(is_evicted) {
            length = index * PAGE_TOKENS;
        }
        length
    }

    /// Returns whether this cache has evicted a page that the one of a prefix keeps.
    pub fn lacks_pages_of(&self, prefix: &Self) -> bool {
        let mut pairs = self.sliding.iter().zip(&prefix.sliding);
        pairs.any(|(own, other)| own.is_empty() && !other.is_empty())
    }

    pub fn truncate(&mut self, length: usize) {
        self.full.truncate(length.div_ceil(PAGE_TOKENS));
        self.sliding.truncate(length.div_ceil(PAGE_TOKENS));
    }

    /// Adds the pages for a batch. Above their limit, it first evicts the oldest sliding pages that
    /// neither the batch nor the end of the `prompt` needs.
    pub fn extend(&mut self, layout: KvLayout, batch: Range<usize>, prompt: usize) {
        let page = |lines: u64| repeat_n([0; PAGE_TOKENS], lines as usize).collect();
        let count = batch.end.div_ceil(PAGE_TOKENS);
        self.layout = layout;
        self.full.resize_with(count, || page(layout.full_lines));
        if layout.window.is_none() || count <= self.sliding.len() {
            return;
        }
        let evicted = self.sliding.iter().filter(|page| page.is_empty()).count();
        let excess = (count - evicted).saturating_sub(layout.sliding_pages_max());
        let of_prompt = layout.needed_pages(prompt.saturating_sub(PROMPT_SLACK_TOKENS), prompt);
        let older = &mut self.sliding[..layout.needed_pages(batch.start, batch.end).start];
        let spare = older.iter_mut().enumerate();
        let spare = spare.filter(|(index, page)| !page.is_empty() && !of_prompt.contains(index));
        spare.take(excess).for_each(|(_, page)| *page = KvPage::default());
        self.sliding.resize_with(count, || page(layout.sliding_lines));
    }
}
