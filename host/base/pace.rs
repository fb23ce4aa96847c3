//! Minimum rate of a transfer: how long the next bytes may take. Both ends of a connection use the
//! same rule, so neither waits in vain for the other. This module has no clock: the caller passes
//! times.

use std::time::Duration;

/// Maximum bytes that a sender has handed over while none of them has arrived: a piece of the body,
/// and the buffers of the client and of the system on a slow link.
const UNDER_WAY_BYTES_MAX: u64 = 512 << 10;

/// Minimum rate of a body, so that a slow peer cannot hold resources without a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pace {
    /// Longest wait for the next bytes.
    pub pause_max: Duration,
    /// Longest delay in all, compared with a transfer at the lowest rate.
    pub begin: Duration,
    pub bytes_per_second_min: u32,
}

impl Pace {
    /// Limits for network clients. The rate is lower than that of any usable link, and too high for
    /// one attacker to sustain cheaply on thousands of connections.
    pub const NETWORK: Self = Self {
        pause_max: Duration::from_secs(10),
        begin: Duration::from_secs(30),
        bytes_per_second_min: 16 << 10,
    };

    /// Limits for bundles between nodes. A phone without a better network than GSM sends some 2
    /// KiB/s. After a loss on a satellite link, TCP may wait for many seconds. The sender is a peer
    /// that has signed its request, and a slow one occupies only its own share of the slots.
    pub const DELIVERY: Self = Self {
        pause_max: Duration::from_secs(30),
        begin: Duration::from_secs(30),
        bytes_per_second_min: 2 << 10,
    };

    /// Returns how long `bytes` bytes take at the lowest rate.
    pub(crate) fn time_for(self, bytes: u64) -> Duration {
        let rate = u64::from(self.bytes_per_second_min);
        Duration::from_secs(bytes / rate)
            + Duration::from_secs(bytes % rate) / self.bytes_per_second_min
    }

    /// Returns how long the sender of a body of `bytes` bytes waits until it can hand over more of
    /// them or gets the response. `timeout` is its limit for a response to a request without a
    /// body. If `timeout` is at least [`Pace::begin`], the sender never gives up before the
    /// receiver does.
    pub fn sender_wait(self, timeout: Duration, bytes: u64) -> Duration {
        timeout.saturating_add(self.time_for(bytes.min(UNDER_WAY_BYTES_MAX)))
    }
}

/// Time for which the other side of a transfer may still delay it.
pub struct TimeBudget {
    pace: Pace,
    /// The time that is left. Bytes add the time that they take at the lowest rate, up to the
    /// initial budget. So a fast start does not allow a long stall.
    left: Duration,
}

impl TimeBudget {
    pub const fn new(pace: Pace) -> Self {
        Self { pace, left: pace.begin }
    }

    /// Returns the limit on the wait for the next bytes.
    pub fn next(&self) -> Duration {
        self.left.min(self.pace.pause_max)
    }

    /// Counts a wait, after which `bytes` bytes were transferred.
    pub fn spend(&mut self, waited: Duration, bytes: u64) {
        self.left =
            (self.left.saturating_sub(waited) + self.pace.time_for(bytes)).min(self.pace.begin);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Sends `bytes` over a link that delivers `rate` bytes a second, and after each `every` bytes
    /// stands still for `pause`. Fails with the number of received bytes if the receiver gives up.
    fn receive(pace: Pace, bytes: u64, rate: u64, every: u64, pause: Duration) -> Result<(), u64> {
        const PACKET: u64 = 512;
        let (mut budget, mut received) = (TimeBudget::new(pace), 0);
        while received < bytes {
            let packet = PACKET.min(bytes - received);
            let mut wait = Duration::from_secs(packet) / u32::try_from(rate).unwrap();
            if received % every == 0 {
                wait += pause;
            }
            if wait > budget.next() {
                return Err(received);
            }
            // The sender's side of the same wait: it began when the link took the last bytes.
            assert!(wait <= pace.sender_wait(pace.begin, bytes), "the sender gives up first");
            budget.spend(wait, packet);
            received += packet;
        }
        Ok(())
    }

    #[test]
    fn slow_lines_deliver_a_bundle_of_any_size() {
        for (line, rate, every, pause) in [
            ("GSM", 2_100, u64::MAX, SECOND),
            ("a phone in a train", 8_000, 512 << 10, 25 * SECOND),
            ("a satellite with seconds of delay", 6_000, 64 << 10, 8 * SECOND),
        ] {
            for bytes in [1, 4 << 10, 256 << 10, 5_000_000] {
                assert_eq!(receive(Pace::DELIVERY, bytes, rate, every, pause), Ok(()), "{line}");
            }
        }
    }

    #[test]
    fn a_line_that_stands_still_or_crawls_is_given_up() {
        let pace = Pace::DELIVERY;
        assert_eq!(receive(pace, 1 << 20, 1 << 20, 512 << 10, 29 * SECOND), Ok(()));
        assert_eq!(receive(pace, 1 << 20, 1 << 20, 512 << 10, 31 * SECOND), Err(0));
        assert!(receive(pace, 1 << 20, 1 << 10, u64::MAX, SECOND).is_err());
    }

    #[test]
    fn bytes_add_time_up_to_the_initial_budget() {
        let (seconds, pace) = (Duration::from_secs, Pace::NETWORK);
        let mut budget = TimeBudget::new(pace);
        assert_eq!(budget.next(), seconds(10), "no pause is longer");
        budget.spend(seconds(0), 1 << 40);
        // An eighth of the lowest rate.
        for left in [30.0 - 7.0, 30.0 - 14.0, 30.0 - 21.0, 30.0 - 28.0] {
            budget.spend(seconds(8), 16 << 10);
            assert_eq!(budget.left, Duration::from_secs_f64(left));
        }
        assert_eq!(budget.next(), seconds(2));
        // A transfer at exactly the lowest rate may continue.
        (0..100).for_each(|_| budget.spend(seconds(1), 16 << 10));
        assert_eq!(budget.next(), seconds(2));
        budget.spend(seconds(9), 1);
        assert_eq!(budget.next(), Duration::from_secs(1) / (16 << 10));
        assert_eq!(pace.time_for(u64::MAX).as_secs(), u64::MAX >> 14, "any length adds some time");
    }

    #[test]
    fn the_sender_waits_for_what_is_under_way_and_not_for_the_rest() {
        let wait = |bytes| Pace::DELIVERY.sender_wait(30 * SECOND, bytes).as_secs();
        assert_eq!([0, 2 << 10, 64 << 10, 512 << 10, 1 << 40].map(wait), [30, 31, 62, 286, 286]);
    }
}
