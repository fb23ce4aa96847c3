//! Metrics of the courier. Most of its counters are on disk.

use std::time::Duration;

use compute_interface::metrics::{register, register_counter, register_gauge};
use prometheus::{HistogramVec, Registry};

use super::{Courier, CourierError, FlushEvent};

compute_interface::metrics! {
    ATTEMPTS: Counter "courier_flush_attempt_total" [], "attempts to forward a receipt";
    FAILURES: Counter "courier_flush_failure_total" [],
        "attempts that did not end in a verified acknowledgement";
    INVALID: Counter "courier_invalid_acknowledgement_total" [],
        "failed attempts whose response was not a valid acknowledgement of the bundle sent";
    CREDITED: Counter "courier_credited_total" [], "receipts acknowledged and credited";
    CREDITED_BYTES: Counter "courier_credited_bytes_total" [], "bytes of the credited bundles";
    CREDIT: Counter "courier_credit_total" [], "units of credit earned";
    STORAGE: Counter "courier_storage_failures_total" [],
        "failures of the courier's store in this process; the log has each of them";
    PENDING: Gauge "courier_pending" [], "receipts to be forwarded";
    PENDING_BYTES: Gauge "courier_pending_bytes" [], "bytes of the bundles to be forwarded";
    OLDEST: Gauge "courier_oldest_pending_seconds" [],
        "time since the oldest receipt to be forwarded was sent";
    DEAD: Gauge "courier_dead" [], "receipts that are no longer tried";
    FAILING: Gauge "courier_failing_destinations" [],
        "destinations with receipts to be forwarded whose last attempt failed";
    RECEIVED: Gauge "courier_received" [], "received bundles that are stored here";
    RECEIVED_BYTES: Gauge "courier_received_bytes" [], "bytes of the received bundles";
    UNPUBLISHED: Gauge "courier_unpublished" [], "received bundles that wait for the inbox";
    CONFLICTS: Counter "courier_inbox_conflicts_total" [],
        "files that were edited in the inbox, and that a peer has then changed or deleted";
    ATTEMPT_SECONDS: Histogram "courier_attempt_duration_seconds" [],
        "duration of one attempt, in this process";
}

/// From loopback to a long bundle on a slow link.
const ATTEMPT_BOUNDS: [f64; 15] =
    [0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.5, 2.0, 10.0, 30.0, 60.0, 300.0, 900.0, 3_600.0];

/// Durations of the attempts of this process.
pub struct AttemptTimes {
    seconds: HistogramVec,
}

impl Default for AttemptTimes {
    fn default() -> Self {
        let seconds = ATTEMPT_SECONDS.histogram(&ATTEMPT_BOUNDS);
        seconds.with_label_values::<&str>(&[]);
        Self { seconds }
    }
}

impl AttemptTimes {
    /// Counts an event of a flush, if it is the end of an attempt.
    pub fn observe(&self, event: &FlushEvent) {
        let duration_us = match event {
            FlushEvent::Forwarded { took_us, .. } | FlushEvent::Failed { took_us, .. } => {
                Some(*took_us)
            }
            FlushEvent::DeadLettered { took_us, .. } => *took_us,
            _ => None,
        };
        if let Some(duration_us) = duration_us {
            let seconds = Duration::from_micros(duration_us).as_secs_f64();
            self.seconds.with_label_values::<&str>(&[]).observe(seconds);
        }
    }
}

impl Courier {
    /// Registers the metrics of the courier.
    pub fn read_metrics(&self, registry: &Registry) -> Result<(), CourierError> {
        let tally = self.tally();
        for (family, value) in [
            (ATTEMPTS, tally.attempts),
            (FAILURES, tally.failures),
            (INVALID, tally.invalid_acknowledgements),
            (CREDITED, tally.credited),
            (CREDITED_BYTES, tally.credited_bytes),
            (CREDIT, tally.credit),
            (CONFLICTS, self.store().count_conflicts()?),
        ] {
            register_counter(registry, &family, [(&[], value)]);
        }
        register_counter(registry, &STORAGE, [(&[], self.storage_failures())]);
        for (family, value) in [
            (PENDING, tally.pending),
            (PENDING_BYTES, tally.pending_bytes),
            (DEAD, tally.dead),
            (RECEIVED, tally.received),
            (RECEIVED_BYTES, tally.received_bytes),
            (UNPUBLISHED, self.store().count_unpublished()?),
        ] {
            register_gauge(registry, &family, [(&[], value as f64)]);
        }
        let destinations = self.store().destinations()?;
        let failing = destinations.iter().filter(|(_, breaker)| breaker.failures > 0).count();
        register_gauge(registry, &FAILING, [(&[], failing as f64)]);
        let oldest_ms = self.store().oldest_pending_ms()?;
        let age_ms = oldest_ms.map_or(0, |oldest_ms| self.now_ms().saturating_sub(oldest_ms));
        register_gauge(registry, &OLDEST, [(&[], Duration::from_millis(age_ms).as_secs_f64())]);
        register(registry, self.attempts.seconds.clone());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bounds_suit_quantiles_and_dashboards() {
        assert!(ATTEMPT_BOUNDS.windows(2).all(|pair| pair[1] / pair[0] <= 5.000_001));
        // Those of the first release.
        let former = [0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.5, 2.0, 10.0, 60.0, 3_600.0];
        assert!(former.iter().all(|bound| ATTEMPT_BOUNDS.contains(bound)));
    }
}
