//! Progress bar of a command that works on files: how many are done, how fast, and the time left.
//! For the file in progress, it shows what its run has used so far.

use std::time::{Duration, Instant};

use compute_interface::terminal::progress_bar;
use indicatif::{HumanBytes, HumanCount, HumanDuration, ProgressBar};

/// Duration of a compilation before the bar says so.
const COMPILING_AFTER: Duration = Duration::from_secs(1);

/// Progress of the runs in a batch. A batch that the running node executes has only
/// `is_compiling`.
#[derive(Clone, Copy, Debug, Default)]
pub struct BatchProgress {
    /// Bytes of the slices that were read, and all their bytes.
    pub bytes_read: u64,
    pub bytes: u64,
    pub gas: u64,
    pub is_compiling: bool,
}

pub struct WorkBar {
    /// The files, such as `images`.
    noun: &'static str,
    total: u64,
    finished: u64,
    began: Instant,
    compiling_since: Option<Instant>,
    bar: ProgressBar,
}

impl WorkBar {
    /// Creates a bar for `total` files, which is hidden until [`WorkBar::show`].
    pub fn new(total: usize, noun: &'static str) -> Self {
        Self {
            noun,
            total: total as u64,
            finished: 0,
            began: Instant::now(),
            compiling_since: None,
            bar: ProgressBar::hidden(),
        }
    }

    pub const fn began(&self) -> Instant {
        self.began
    }

    pub const fn finished(&self) -> u64 {
        self.finished
    }

    /// Counts a file, whether it succeeded or failed.
    pub fn finish_one(&mut self) {
        self.finished += 1;
        self.bar.inc(1);
    }

    pub fn show(&mut self, progress: BatchProgress) {
        if self.bar.length().is_none() {
            let template = if self.total > 1 { "{bar:20} {msg}" } else { "{spinner} {msg}" };
            let bar = progress_bar(self.total, template);
            self.bar = bar.with_elapsed(self.began.elapsed()).with_position(self.finished);
        }
        self.compiling_since = match self.compiling_since {
            _ if !progress.is_compiling => None,
            since => since.or_else(|| Some(Instant::now())),
        };
        let is_compiling =
            self.compiling_since.is_some_and(|since| since.elapsed() >= COMPILING_AFTER);
        let rate = FileRate { per_second: self.bar.per_sec(), left: self.bar.eta() };
        self.bar.set_message(self.text(rate, BatchProgress { is_compiling, ..progress }));
        self.bar.tick();
    }

    fn text(&self, rate: FileRate, progress: BatchProgress) -> String {
        let Self { noun, total, finished, .. } = self;
        let mut parts = Vec::new();
        if *total > 1 {
            parts.push(format!("{finished}/{total} {noun}"));
        }
        if *finished > 0 {
            parts.push(format!("{:.1}/s", rate.per_second));
            parts.push(format!("{} left", HumanDuration(rate.left)));
        } else {
            parts.push(HumanDuration(self.began.elapsed()).to_string());
        }
        let BatchProgress { bytes_read, bytes, gas, is_compiling } = progress;
        if is_compiling {
            parts.push("compiling".to_owned());
        } else if gas > 0 {
            parts.push(format!("{} gas", HumanCount(gas)));
        } else if bytes_read < bytes {
            parts.push(format!("{} of {} read", HumanBytes(bytes_read), HumanBytes(bytes)));
        }
        parts.join(", ")
    }

    /// Hides the bar while `write` prints.
    pub fn suspend<T>(&self, write: impl FnOnce() -> T) -> T {
        self.bar.suspend(write)
    }

    pub fn clear(&self) {
        self.bar.finish_and_clear();
    }
}

/// Files per second, and the time for the others at this rate.
struct FileRate {
    per_second: f64,
    left: Duration,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bar_counts_finished_files_and_not_read_bytes() {
        let mut bar = WorkBar::new(4, "slices");
        let rate = || FileRate { per_second: 0.5, left: Duration::from_secs(6) };
        let read =
            BatchProgress { bytes_read: 1 << 20, bytes: 1 << 20, ..BatchProgress::default() };
        assert_eq!(bar.text(rate(), read), "0/4 slices, 0 seconds");
        bar.finish_one();
        assert_eq!(bar.text(rate(), read), "1/4 slices, 0.5/s, 6 seconds left");
        let running = BatchProgress { gas: 12_345, ..read };
        assert_eq!(bar.text(rate(), running), "1/4 slices, 0.5/s, 6 seconds left, 12,345 gas");
    }

    #[test]
    fn a_single_run_shows_its_own_progress() {
        let bar = WorkBar::new(1, "slices");
        let rate = || FileRate { per_second: 0.0, left: Duration::ZERO };
        let reading = BatchProgress { bytes_read: 1 << 20, bytes: 4 << 20, ..Default::default() };
        assert_eq!(bar.text(rate(), reading), "0 seconds, 1.00 MiB of 4.00 MiB read");
        let compiling = BatchProgress { is_compiling: true, ..reading };
        assert_eq!(bar.text(rate(), compiling), "0 seconds, compiling");
        let running = BatchProgress { gas: 7, ..reading };
        assert_eq!(bar.text(rate(), running), "0 seconds, 7 gas");
    }
}
