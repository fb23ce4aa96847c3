//! Progress of a task, for those who wait for it.

use std::time::Instant;

use parking_lot::Mutex;

use crate::driver::PartEvent;

/// Frames or parts of a task, as its driver reports them.
#[derive(Debug, Default)]
pub struct PartsProgress(Mutex<UnitTally>);

#[derive(Debug, Default)]
struct UnitTally {
    /// `None` until the input is cut.
    since: Option<Instant>,
    units: u64,
    finished: u64,
    /// Finished units that were not there before.
    computed: u64,
}

/// Progress at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct UnitCounts {
    /// 0 until the input is cut.
    pub units: u64,
    pub finished: u64,
    /// `None` until a part has run.
    pub per_second: Option<f64>,
}

impl PartsProgress {
    pub fn report(&self, event: PartEvent) {
        let mut tally = self.0.lock();
        match event {
            PartEvent::Planned { units } => {
                tally.units = units;
                tally.since = Some(Instant::now());
            }
            PartEvent::Finished { units, was_there } => {
                tally.finished += units;
                tally.computed += if was_there { 0 } else { units };
            }
            PartEvent::Stored { .. } => {}
        }
    }

    pub fn counts(&self) -> UnitCounts {
        let UnitTally { since, units, finished, computed } = *self.0.lock();
        let rate =
            |since: Instant| computed as f64 / since.elapsed().as_secs_f64().max(f64::EPSILON);
        UnitCounts { units, finished, per_second: since.filter(|_| computed > 0).map(rate) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn units_that_were_there_do_not_count_as_speed() {
        let progress = PartsProgress::default();
        assert_eq!(progress.counts(), UnitCounts::default());
        progress.report(PartEvent::Planned { units: 100 });
        progress.report(PartEvent::Finished { units: 40, was_there: true });
        let counts = progress.counts();
        assert_eq!(counts, UnitCounts { units: 100, finished: 40, per_second: None });
        progress.report(PartEvent::Finished { units: 10, was_there: false });
        let counts = progress.counts();
        assert_eq!(counts.finished, 50);
        assert!(counts.per_second.is_some_and(|rate| rate > 0.0));
    }
}
