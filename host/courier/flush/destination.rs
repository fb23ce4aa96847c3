//! Queue of one destination during a flush: its pending receipts, and its attempts in progress.

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;

use super::FlushMode;
use super::window::{UploadWindow, WindowSlot};
use crate::Peer;
use crate::attempt::{AttemptOutcome, EndedAttempt, IN_MEMORY_BYTES_MAX};
use crate::circuit_breaker::{AttemptKind, CircuitBreaker};
use crate::store::{BreakerRecord, DestinationTag};
use crate::wire::group::{GROUP_BUNDLES_MAX, GROUP_BYTES_MAX};
use crate::wire::{CourierFileId, Receipt, ReceiptId};

/// Most receipts in flight when a group begins. They are in memory.
const IN_FLIGHT_MAX: usize = 3 * GROUP_BUNDLES_MAX;

/// So many receipts go alone for each that got no reply in its group. That bounds the waste behind
/// a proxy that refuses groups.
const ALONE_PER_UNGROUPED: usize = 8;

/// The receipts of an attempt that is about to start.
pub(super) struct ReceiptGroup {
    pub(super) receipts: Vec<Receipt>,
    /// True while it may take another receipt.
    pub(super) is_open: bool,
    kind: AttemptKind,
    may_have_several: bool,
    bytes: u64,
}

impl ReceiptGroup {
    pub(super) fn new(kind: AttemptKind, takes_groups: bool) -> Self {
        let may_have_several = takes_groups && kind == AttemptKind::Regular;
        Self { receipts: Vec::new(), is_open: true, kind, may_have_several, bytes: 0 }
    }
}

pub(super) struct DestinationQueue {
    pub(super) tag: DestinationTag,
    pub(super) to: Peer,
    pub(super) breaker: Arc<Mutex<CircuitBreaker>>,
    /// Position of the first pass, in [`FlushMode::All`] and [`FlushMode::Once`]; `None` after that
    /// pass.
    pub(super) cursor: Option<Option<(u64, ReceiptId)>>,
    pub(super) page: VecDeque<Receipt>,
    pub(super) in_flight: HashMap<ReceiptId, (AttemptKind, WindowSlot)>,
    /// The number of attempts that have these receipts.
    pub(super) attempts: usize,
    /// The number of receipts that are to go without a group next.
    alone: usize,
    window: UploadWindow,
    /// The files of these attempts. Their versions go one by one, because an increment needs the
    /// earlier ones.
    files: HashSet<CourierFileId>,
    /// Time of the next check for receipts; 0 means at once, and `u64::MAX` never.
    pub(super) check_at_ms: u64,
}

impl DestinationQueue {
    pub(super) fn new(
        tag: DestinationTag,
        to: Peer,
        breaker: BreakerRecord,
        mode: FlushMode,
    ) -> Self {
        let cursor = match mode {
            FlushMode::All { .. } | FlushMode::Once => Some(None),
            FlushMode::Due => None,
        };
        Self {
            tag,
            to,
            breaker: Arc::new(Mutex::new(CircuitBreaker::new(breaker))),
            cursor,
            page: VecDeque::new(),
            in_flight: HashMap::new(),
            attempts: 0,
            alone: 0,
            window: UploadWindow::default(),
            files: HashSet::new(),
            check_at_ms: 0,
        }
    }

    /// Adds the next receipt to a group, or puts it back and closes the group.
    pub(super) fn add(&mut self, receipt: Receipt, group: &mut ReceiptGroup) {
        let bytes = receipt.bundle.bytes;
        let may_share = group.may_have_several
            && self.alone == 0
            && bytes <= IN_MEMORY_BYTES_MAX
            && receipt.increment.is_none();
        let fits = match group.receipts.is_empty() {
            true => !may_share || self.in_flight.len() <= IN_FLIGHT_MAX,
            false => may_share && group.bytes + bytes <= GROUP_BYTES_MAX,
        };
        if !(fits && self.begin(&receipt, group.kind)) {
            self.page.push_front(receipt);
            group.is_open = false;
            return;
        }
        self.alone = self.alone.saturating_sub(1);
        group.bytes += bytes;
        group.receipts.push(receipt);
        group.is_open = may_share && group.receipts.len() < GROUP_BUNDLES_MAX;
    }

    pub(super) fn retry_alone(&mut self, receipt: Receipt) {
        self.alone += ALONE_PER_UNGROUPED;
        self.page.push_front(receipt);
    }

    /// Records that a receipt is in flight, or returns false if it must wait for another one.
    fn begin(&mut self, receipt: &Receipt, kind: AttemptKind) -> bool {
        let file = receipt.version.map(|version| version.file);
        let is_free = !self.in_flight.contains_key(&receipt.id)
            && file.is_none_or(|file| !self.files.contains(&file));
        let Some(slot) = is_free.then(|| self.window.begin(receipt.bundle.bytes)).flatten() else {
            return false;
        };
        self.files.extend(file);
        self.in_flight.insert(receipt.id, (kind, slot));
        true
    }

    /// Records the result of a receipt, and returns the kind of its attempt.
    pub(super) fn end(&mut self, ended: &EndedAttempt) -> Option<AttemptKind> {
        let receipt = &ended.receipt;
        if let Some(version) = receipt.version {
            self.files.remove(&version.file);
        }
        // Check again for receipts that were postponed.
        self.check_at_ms = 0;
        let (kind, slot) = self.in_flight.remove(&receipt.id)?;
        let has_arrived = matches!(ended.outcome, AttemptOutcome::Forwarded { .. });
        self.window.end(slot, has_arrived.then_some(ended.took));
        Some(kind)
    }

    /// Returns the kind of an attempt that may start now, if any. There is none if the breaker's
    /// wait ends after the deadline, even if a slow disk or another destination prolongs the flush.
    pub(super) fn next_attempt(
        &self,
        now_ms: u64,
        deadline_ms: Option<u64>,
    ) -> Option<AttemptKind> {
        if self.check_at_ms > now_ms {
            return None;
        }
        let at_ms = deadline_ms.map_or(now_ms, |deadline_ms| deadline_ms.min(now_ms));
        self.breaker.lock().admit(at_ms, self.in_flight.len())
    }

    /// Returns the time of the next attempt. While attempts are `running`, that is a time in the
    /// future: they decide about earlier ones.
    pub(super) fn wake_ms(&self, now_ms: u64, running: usize) -> Option<u64> {
        let check_at_ms = if self.page.is_empty() { self.check_at_ms } else { 0 };
        let wake_ms = self.breaker.lock().retry_at_ms().max(check_at_ms);
        (check_at_ms < u64::MAX && (wake_ms > now_ms || running == 0)).then_some(wake_ms)
    }
}
