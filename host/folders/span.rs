//! Ids of increments, and sets of them.

use serde::{Deserialize, Serialize};

/// Low bits of an id that are random, so that a sender which is restored from a backup repeats
/// none.
const RANDOM_BITS: u32 = 20;

/// The place of an increment in its folder's history. `last` is its id, and `first` is one more
/// than the id of its predecessor. So the spans of an unbroken history form one range.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IncrementSpan {
    pub first: u64,
    pub last: u64,
}

impl IncrementSpan {
    /// Returns a span with a new id, which is greater than `newest`.
    pub(crate) fn after(predecessor: Option<u64>, newest: u64, now_ms: u64, random: u64) -> Self {
        let least = newest.max(predecessor.unwrap_or(0)).max(now_ms << RANDOM_BITS);
        let last = least.saturating_add(2 + random % (1 << RANDOM_BITS));
        Self { first: predecessor.map_or(last, |id| id.saturating_add(1)), last }
    }

    pub(crate) const fn of_id(id: u64) -> Self {
        Self { first: id, last: id }
    }

    /// Returns whether the increment has no predecessor.
    pub(crate) const fn is_first(&self) -> bool {
        self.first == self.last
    }

    /// An increment without changes has the id of its predecessor. Its purpose is the reply.
    pub const fn is_empty(&self) -> bool {
        self.first > self.last
    }
}

/// Ranges of ids in ascending order, with gaps between them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<IncrementSpan>")]
pub struct SpanSet(Vec<IncrementSpan>);

impl SpanSet {
    pub fn insert(&mut self, span: IncrementSpan) {
        if span.is_empty() {
            return;
        }
        let start = self.0.partition_point(|it| it.last.saturating_add(1) < span.first);
        let end = self.0.partition_point(|it| it.first <= span.last.saturating_add(1));
        let joined = self.0[start..end].iter().fold(span, |all, it| IncrementSpan {
            first: all.first.min(it.first),
            last: all.last.max(it.last),
        });
        self.0.splice(start..end, [joined]);
    }

    pub fn contains(&self, id: u64) -> bool {
        self.covers(&IncrementSpan::of_id(id))
    }

    pub fn covers(&self, span: &IncrementSpan) -> bool {
        self.0.iter().any(|it| it.first <= span.first && span.last <= it.last)
    }

    /// Returns the parts of `span` that the set lacks.
    pub fn gaps_in(&self, mut span: IncrementSpan) -> Vec<IncrementSpan> {
        let mut gaps = Vec::new();
        let start = self.0.partition_point(|it| it.last < span.first);
        for range in self.0[start..].iter().take_while(move |it| it.first <= span.last) {
            if span.first < range.first {
                gaps.push(IncrementSpan { first: span.first, last: range.first - 1 });
            }
            span.first = range.last.saturating_add(1);
        }
        gaps.extend((!span.is_empty()).then_some(span));
        gaps
    }

    pub fn ranges(&self) -> &[IncrementSpan] {
        &self.0
    }

    /// Returns the greatest id, or 0.
    pub fn newest(&self) -> u64 {
        self.0.last().map_or(0, |range| range.last)
    }

    /// Removes the oldest ranges, so that at most `count` remain.
    pub fn shrink_to(&mut self, count: usize) {
        self.0.drain(..self.0.len().saturating_sub(count));
    }

    /// Closes the oldest gaps, so that at most `count` ranges remain.
    pub fn widen_to(&mut self, count: usize) {
        let Some(&oldest) = self.0.first() else { return };
        self.shrink_to(count);
        self.0[0].first = oldest.first;
    }
}

impl From<Vec<IncrementSpan>> for SpanSet {
    fn from(spans: Vec<IncrementSpan>) -> Self {
        let mut set = Self::default();
        spans.into_iter().for_each(|span| set.insert(span));
        set
    }
}
