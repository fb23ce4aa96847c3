//! Queue of one destination during a flush: its pending receipts, and its attempts in progress.

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;

use super::FlushMode;
use super::window::{UploadWindow, WindowSlot};
use crate::Peer;
use crate::attempt::{AttemptOutcome, EndedAttempt};
use crate::circuit_breaker::{AttemptKind, CircuitBreaker};
use crate::store::{BreakerRecord, DestinationTag};
use crate::wire::{CourierFileId, Receipt, ReceiptId};

pub(super) struct DestinationQueue {
    pub(super) tag: DestinationTag,
    pub(super) to: Peer,
    pub(super) breaker: Arc<Mutex<CircuitBreaker>>,
    /// Position of the first pass, in [`FlushMode::All`] and [`FlushMode::Once`]; `None` after that
    /// pass.
    pub(super) cursor: Option<Option<(u64, ReceiptId)>>,
    pub(super) page: VecDeque<Receipt>,
    pub(super) in_flight: HashMap<ReceiptId, (AttemptKind, WindowSlot)>,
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
            window: UploadWindow::default(),
            files: HashSet::new(),
            check_at_ms: 0,
        }
    }

    /// Records the start of an attempt, or returns false if the receipt must wait for another one.
    pub(super) fn begin(&mut self, receipt: &Receipt, kind: AttemptKind) -> bool {
        let file = receipt.version.map(|version| version.file);
        let is_free = !self.in_flight.contains_key(&receipt.id)
            && file.is_none_or(|file| !self.files.contains(&file));
        let Some(slot) = is_free.then(|| self.window.begin(receipt.bundle.bytes)).flatten() else {
            self.page.push_front(receipt.clone());
            return false;
        };
        self.files.extend(file);
        self.in_flight.insert(receipt.id, (kind, slot));
        true
    }

    /// Records the end of an attempt, and returns its kind.
    pub(super) fn end(&mut self, receipt: &Receipt, ended: &EndedAttempt) -> Option<AttemptKind> {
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
