//! The increments that a destination has, and what their sender concludes from that.

use serde::{Deserialize, Serialize};

use crate::span::{IncrementSpan, SpanSet};

/// Limits on the ranges of a report, which travels in a header. Beyond them it claims less than the
/// destination has, and some files are sent again.
const HELD_RANGES_MAX: usize = 48;
const OTHER_RANGES_MAX: usize = 16;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FolderReport {
    /// The increments that have arrived, and were not lost since.
    held: SpanSet,
    /// Those of them whose content is neither in the store nor in the inbox.
    pruned: SpanSet,
    /// Those of them that refer to content which is not held.
    incomplete: SpanSet,
    /// The newest increment that the sender of a later one did not know, or that a lost inbox had.
    forked: u64,
}

impl FolderReport {
    /// Adds an increment, in any order.
    pub fn add(&mut self, span: IncrementSpan) {
        self.held.insert(span);
    }

    /// States that the sender must not refer to the content of an increment.
    pub fn add_removed(&mut self, span: IncrementSpan) {
        self.pruned.insert(span);
    }

    /// States that an increment needs the content of the increment `lacks`.
    pub fn add_incomplete(&mut self, span: IncrementSpan, lacks: u64) {
        self.incomplete.insert(span);
        // The spans of a fork cover ids that never arrived.
        if self.held.contains(lacks) {
            self.pruned.insert(IncrementSpan::of_id(lacks));
        }
    }

    /// Lets the sender list the entries of the increments up to `id` again.
    pub fn add_fork(&mut self, id: u64) {
        self.forked = self.forked.max(id);
    }

    /// Shortens the report for its way to the sender.
    pub fn limit(&mut self) {
        self.held.shrink_to(HELD_RANGES_MAX);
        self.pruned.widen_to(OTHER_RANGES_MAX);
        self.incomplete.widen_to(OTHER_RANGES_MAX);
    }

    pub fn holds(&self, span: IncrementSpan) -> bool {
        span.is_empty() || self.held.contains(span.last)
    }

    pub fn is_incomplete(&self, span: IncrementSpan) -> bool {
        !span.is_empty() && self.incomplete.contains(span.last)
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        postcard::to_vec(self).expect("a report has only numbers")
    }

    /// Returns the rest of the bytes too.
    pub fn from_bytes(bytes: &[u8]) -> Option<(Self, &[u8])> {
        let (mut report, rest) = postcard::take_from_bytes::<Self>(bytes).ok()?;
        report.limit();
        // The sender's next ids must be greater.
        i64::try_from(report.held.newest().max(report.forked)).is_ok().then_some((report, rest))
    }
}

/// A carrier's record of one folder on one destination.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SentFolder {
    /// The last one that has arrived.
    pub report: FolderReport,
    /// The increments on which the last scan has relied, and its own.
    expected: SpanSet,
    /// Something else may have replaced the entries of the increments up to this one.
    stale: u64,
}

impl SentFolder {
    /// Prepares a scan. Each increment that is neither reported nor `undelivered` counts as lost.
    pub fn begin(&mut self, undelivered: impl IntoIterator<Item = IncrementSpan>) {
        self.stale = self.stale.max(self.foreign());
        self.expected = self.report.held.clone();
        undelivered.into_iter().for_each(|span| self.expect(span));
    }

    pub fn expect(&mut self, span: IncrementSpan) {
        self.expected.insert(span);
        self.expected.shrink_to(2 * HELD_RANGES_MAX);
    }

    /// Lets the next scan list all entries again.
    pub fn set_stale(&mut self) {
        self.stale = self.newest();
    }

    /// Returns whether the destination has all that the last scan has relied on, and nothing that
    /// may have replaced it.
    pub fn is_current(&self) -> bool {
        let oldest =
            self.expected.ranges().first().map_or(0, |range| range.first.saturating_sub(1));
        self.foreign() <= self.stale.max(oldest)
            && self.expected.ranges().iter().all(|range| self.report.held.covers(range))
    }

    /// Returns the newest increment of a history that this node has lost, or 0.
    fn foreign(&self) -> u64 {
        let newest = self.report.held.newest();
        if newest > self.expected.newest() { newest } else { self.report.forked }
    }

    pub(crate) fn newest(&self) -> u64 {
        self.expected.newest().max(self.stale)
    }

    /// Returns whether a new entry may refer to the content of this increment.
    pub(crate) fn has_content(&self, id: u64) -> bool {
        self.expected.contains(id) && !self.report.pruned.contains(id)
    }

    /// Returns whether an entry arrives, if it needs these increments. The last one lists it.
    pub(crate) fn delivers(&self, needs: &[u64]) -> bool {
        match needs {
            [_, .., listed] if self.report.incomplete.contains(*listed) => {
                needs.iter().all(|id| self.has_content(*id))
            }
            _ => needs.iter().all(|id| self.expected.contains(*id)),
        }
    }

    /// Returns whether such an entry must be listed again.
    pub(crate) fn doubts(&self, needs: &[u64]) -> bool {
        match needs {
            [.., listed] if *listed <= self.stale => true,
            [_, .., listed] if self.report.incomplete.contains(*listed) => true,
            _ => !self.delivers(needs),
        }
    }
}
