//! Circuit breaker of one destination, as in Michael Nygard's "Release It!" (2007). A destination
//! that fails gets no attempt for a while, and then a single probe. After a success, its deliveries
//! run concurrently. This module has no clock and no randomness: the caller passes both.

use std::time::Duration;

use super::backoff;
use super::store::BreakerRecord;
use crate::base::time::millis;

/// A circuit breaker during a flush. All attempts for the destination share it.
pub struct CircuitBreaker {
    /// Stored part, which survives the flush.
    record: BreakerRecord,
    /// True from a success in this flush until the next failure.
    is_closed: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BreakerState {
    /// The destination works: several attempts may run at once.
    Closed,
    /// The destination has not been tested yet, or its wait is over: one probe may run.
    HalfOpen,
    /// The destination has failed: no attempt starts before `retry_at_ms`.
    Open { retry_at_ms: u64 },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AttemptKind {
    /// The only attempt for its destination, while the breaker is half open.
    Probe,
    /// One of several concurrent attempts.
    Regular,
}

/// Part that a failure affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureScope {
    /// Only this receipt, for example because its bundle is damaged.
    Receipt,
    /// All receipts for the destination.
    Destination,
    /// This node's network. The destination is not at fault.
    Network,
    /// The connection. The destination has received a part of the bundle, so the waits begin anew.
    Connection,
}

/// A failed attempt, as far as the breaker needs to know it.
#[derive(Clone, Copy, Debug)]
pub struct BreakerFailure {
    pub scope: FailureScope,
    /// Value of [`CircuitBreaker::failures`] when the attempt began.
    pub failures_before: u32,
    pub at_ms: u64,
    /// Wait before the next attempt; `None` for the backoff after this number of failures.
    pub wait: Option<Duration>,
    /// Limit of either wait.
    pub wait_max: Duration,
}

impl CircuitBreaker {
    /// Creates a breaker that is not closed: each flush tests each destination first.
    pub const fn new(record: BreakerRecord) -> Self {
        Self { record, is_closed: false }
    }

    pub const fn state(&self, now_ms: u64) -> BreakerState {
        let retry_at_ms = self.retry_at_ms();
        match self.is_closed {
            true => BreakerState::Closed,
            false if retry_at_ms > now_ms => BreakerState::Open { retry_at_ms },
            false => BreakerState::HalfOpen,
        }
    }

    /// Returns the kind of an attempt that may start now, in addition to `in_flight` others for the
    /// same destination. Returns `None` if none may start.
    pub const fn admit(&self, now_ms: u64, in_flight: usize) -> Option<AttemptKind> {
        match self.state(now_ms) {
            BreakerState::Closed => Some(AttemptKind::Regular),
            BreakerState::HalfOpen if in_flight == 0 => Some(AttemptKind::Probe),
            BreakerState::HalfOpen | BreakerState::Open { .. } => None,
        }
    }

    /// Returns the time before which no attempt may start; 0 if the breaker is closed.
    pub const fn retry_at_ms(&self) -> u64 {
        self.record.not_before_ms
    }

    /// Returns the number of consecutive failures.
    pub const fn failures(&self) -> u32 {
        self.record.failures
    }

    /// Returns the part that must be stored.
    pub const fn record(&self) -> &BreakerRecord {
        &self.record
    }

    /// Closes the breaker, because the destination has acknowledged a delivery. Returns whether it
    /// had failed before.
    pub const fn record_success(&mut self) -> bool {
        let had_failed = self.record.failures > 0;
        (self.record.failures, self.record.not_before_ms, self.is_closed) = (0, 0, true);
        had_failed
    }

    /// Opens the breaker, unless only the receipt has failed. `random` must be 64 uniform bits.
    pub fn record_failure(&mut self, failure: BreakerFailure, random: u64) {
        let BreakerFailure { scope, failures_before, at_ms, wait, wait_max } = failure;
        match scope {
            FailureScope::Receipt => return,
            // Several attempts were in progress when the destination failed. The first one has
            // counted the failure.
            FailureScope::Destination if self.record.failures > failures_before => return,
            FailureScope::Destination => {
                self.record.failures = self.record.failures.saturating_add(1);
            }
            FailureScope::Connection => self.record.failures = 1,
            FailureScope::Network => {}
        }
        let wait = wait.unwrap_or_else(|| backoff::delay(self.record.failures, random));
        self.record.not_before_ms = at_ms.saturating_add(millis(wait.min(wait_max)));
        self.is_closed = false;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_MS: u64 = 1_000_000;

    fn breaker() -> CircuitBreaker {
        CircuitBreaker::new(BreakerRecord::default())
    }

    fn failure(breaker: &CircuitBreaker, scope: FailureScope, at_ms: u64) -> BreakerFailure {
        let failures_before = breaker.failures();
        BreakerFailure { scope, failures_before, at_ms, wait: None, wait_max: Duration::MAX }
    }

    /// Fails an attempt with the longest wait, and returns the end of the wait.
    fn fail(breaker: &mut CircuitBreaker, at_ms: u64) -> u64 {
        breaker.record_failure(failure(breaker, FailureScope::Destination, at_ms), u64::MAX);
        let BreakerState::Open { retry_at_ms } = breaker.state(at_ms) else {
            panic!("the breaker is not open")
        };
        retry_at_ms
    }

    #[test]
    fn a_half_open_breaker_admits_one_probe() {
        let breaker = breaker();
        assert_eq!(breaker.state(NOW_MS), BreakerState::HalfOpen);
        assert_eq!(breaker.admit(NOW_MS, 0), Some(AttemptKind::Probe));
        assert_eq!(breaker.admit(NOW_MS, 1), None);
    }

    #[test]
    fn a_success_closes_the_breaker() {
        let mut breaker = breaker();
        let retry_at_ms = fail(&mut breaker, NOW_MS);
        breaker.record_success();
        assert_eq!(breaker.state(retry_at_ms), BreakerState::Closed);
        assert_eq!(breaker.admit(NOW_MS, 100), Some(AttemptKind::Regular));
        assert_eq!(breaker.record(), &BreakerRecord::default());
    }

    #[test]
    fn an_open_breaker_admits_a_probe_when_its_wait_is_over() {
        let mut breaker = breaker();
        breaker.record_success();
        let retry_at_ms = fail(&mut breaker, NOW_MS);
        assert_eq!(breaker.admit(retry_at_ms - 1, 0), None);
        assert_eq!(breaker.state(retry_at_ms), BreakerState::HalfOpen);
        assert_eq!(breaker.admit(retry_at_ms, 0), Some(AttemptKind::Probe));
    }

    #[test]
    fn the_wait_doubles_with_each_failure_up_to_an_hour() {
        let (mut breaker, mut now_ms) = (breaker(), NOW_MS);
        for failures in 0..20 {
            let retry_at_ms = fail(&mut breaker, now_ms);
            assert_eq!(retry_at_ms - now_ms, (1_000 << failures).min(3_600_000), "{failures}");
            now_ms = retry_at_ms;
        }
        breaker.record_success();
        assert_eq!(fail(&mut breaker, now_ms) - now_ms, 1_000, "a success resets the wait");
    }

    #[test]
    fn a_failure_of_one_receipt_does_not_open_the_breaker() {
        let mut breaker = breaker();
        for state in [BreakerState::HalfOpen, BreakerState::Closed] {
            let receipt = failure(&breaker, FailureScope::Receipt, NOW_MS);
            breaker.record_failure(receipt, u64::MAX);
            assert_eq!((breaker.state(NOW_MS), breaker.failures()), (state, 0));
            breaker.record_success();
        }
    }

    #[test]
    fn concurrent_attempts_that_fail_together_count_once() {
        let mut breaker = breaker();
        breaker.record_success();
        let attempt = failure(&breaker, FailureScope::Destination, NOW_MS);
        (0..30).for_each(|_| breaker.record_failure(attempt, u64::MAX));
        assert_eq!((breaker.failures(), breaker.retry_at_ms()), (1, NOW_MS + 1_000));
    }

    #[test]
    fn a_requested_pause_replaces_the_backoff() {
        let mut breaker = breaker();
        let wait = Some(Duration::from_secs(600));
        let attempt = failure(&breaker, FailureScope::Destination, NOW_MS);
        breaker.record_failure(BreakerFailure { wait, ..attempt }, u64::MAX);
        assert_eq!((breaker.failures(), breaker.retry_at_ms()), (1, NOW_MS + 600_000));
    }

    #[test]
    fn a_missing_network_is_no_failure_of_the_destination() {
        let mut breaker = breaker();
        breaker.record_success();
        let wait = Some(Duration::from_secs(30));
        let attempt = failure(&breaker, FailureScope::Network, NOW_MS);
        breaker.record_failure(BreakerFailure { wait, ..attempt }, u64::MAX);
        assert_eq!(breaker.state(NOW_MS), BreakerState::Open { retry_at_ms: NOW_MS + 30_000 });
        assert_eq!(breaker.failures(), 0);
    }

    #[test]
    fn a_connection_that_moves_a_bundle_is_tried_again_soon() {
        let mut breaker = breaker();
        let now_ms = (0..9).fold(NOW_MS, |now_ms, _| fail(&mut breaker, now_ms));
        for _ in 0..9 {
            let attempt = failure(&breaker, FailureScope::Connection, now_ms);
            breaker.record_failure(attempt, u64::MAX);
            assert_eq!(breaker.retry_at_ms() - now_ms, 1_000);
        }
        assert_eq!(fail(&mut breaker, now_ms) - now_ms, 2_000);
    }

    #[test]
    fn a_stored_breaker_stays_open_in_the_next_flush() {
        let mut breaker = breaker();
        let retry_at_ms = fail(&mut breaker, NOW_MS);
        let mut restored = CircuitBreaker::new(breaker.record().clone());
        assert_eq!(restored.state(NOW_MS), BreakerState::Open { retry_at_ms });
        assert_eq!(fail(&mut restored, retry_at_ms) - retry_at_ms, 2_000);
    }
}
