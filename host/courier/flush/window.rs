//! `UploadWindow`: how much may be in flight to one destination. Concurrent uploads share a link,
//! and the destination ends each one that is slower than [`Pace::DELIVERY`].

use std::time::Duration;

use crate::base::pace::Pace;

const RATE_MIN: u64 = Pace::DELIVERY.bytes_per_second_min as u64;

/// The window has what the link carries in this time.
const HORIZON: Duration = Duration::from_secs(10);

/// The headers of a request.
const OVERHEAD_BYTES: u64 = 1 << 10;

/// A long upload need not end within the horizon. Four times the minimum rate is enough for it.
const WEIGHT_MAX: u64 = 4 * RATE_MIN * HORIZON.as_secs();

/// So much arrives in time on the slowest link.
const WINDOW_MIN: u64 = RATE_MIN * Pace::DELIVERY.begin.as_secs();

/// A shaped link lets its first bytes pass at once. So the window exceeds this only by twice what
/// has arrived.
const FIRST_WINDOW_MAX: u64 = 256 << 10;

#[derive(Default)]
pub struct UploadWindow {
    /// The measured part of the limit on `in_flight`.
    measured: u64,
    in_flight: u64,
    delivered: u64,
}

/// An upload in the window.
#[derive(Clone, Copy)]
pub struct WindowSlot {
    bytes: u64,
    delivered_before: u64,
}

impl UploadWindow {
    /// Returns `None` if the bundle must wait for another upload.
    pub fn begin(&mut self, bundle_bytes: u64) -> Option<WindowSlot> {
        let bytes = bundle_bytes + OVERHEAD_BYTES;
        let in_flight = self.in_flight + bytes.min(WEIGHT_MAX);
        if self.in_flight > 0 && in_flight > self.measured.max(WINDOW_MIN) {
            return None;
        }
        self.in_flight = in_flight;
        Some(WindowSlot { bytes, delivered_before: self.delivered })
    }

    /// `took` is the time of a successful upload. The rate is that of all which ended meanwhile.
    pub fn end(&mut self, slot: WindowSlot, took: Option<Duration>) {
        self.in_flight -= slot.bytes.min(WEIGHT_MAX);
        let Some(took) = took else { return };
        self.delivered += slot.bytes;
        let meanwhile = (self.delivered - slot.delivered_before) as f64;
        let carried = (meanwhile * HORIZON.div_duration_f64(took)) as u64;
        self.measured = carried.min(FIRST_WINDOW_MAX + 2 * self.delivered);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::pace::TimeBudget;
    use crate::store::tests::Random;

    const CONCURRENCY: usize = 32;
    const TICK: Duration = Duration::from_millis(50);

    /// Sends bundles over a link that its uploads share evenly. Returns the most at one time.
    fn simulate(rate: u64, mut waiting: Vec<u64>) -> usize {
        let (mut window, mut uploads, mut most) = (UploadWindow::default(), Vec::new(), 0);
        while !waiting.is_empty() || !uploads.is_empty() {
            while uploads.len() < CONCURRENCY
                && let Some(slot) = waiting.last().and_then(|bytes| window.begin(*bytes))
            {
                waiting.pop();
                uploads.push((slot, slot.bytes, Duration::ZERO, TimeBudget::new(Pace::DELIVERY)));
            }
            most = most.max(uploads.len());
            let share = (rate as f64 * TICK.as_secs_f64()) as u64 / uploads.len() as u64;
            uploads.retain_mut(|(slot, left, took, budget)| {
                assert!(budget.next() > TICK, "an upload starves at {rate} bytes a second");
                budget.spend(TICK, share);
                (*left, *took) = (left.saturating_sub(share), *took + TICK);
                if *left == 0 {
                    window.end(*slot, Some(*took));
                }
                *left > 0
            });
        }
        most
    }

    #[test]
    fn no_upload_starves_and_a_fast_link_gets_all_slots() {
        for seed in 1..=24 {
            let mut random = Random(seed);
            let longest = 1 << (10 + seed % 11);
            let bundles: Vec<u64> = (0..100).map(|_| random.below(longest)).collect();
            simulate(RATE_MIN * (2 + random.below(30)), bundles.clone());
            assert_eq!(simulate(10 << 20, bundles), CONCURRENCY, "seed {seed}");
        }
    }
}
