//! Progress bar of videos: frames, frames per second, and the time left.

use std::fmt::Write;
use std::time::Duration;

use compute_interface::terminal::progress_bar;
use compute_split::driver::PartEvent;
use indicatif::{HumanDuration, ProgressBar, ProgressState};

/// Interval at which the time in the bar changes.
const TICK_EVERY: Duration = Duration::from_millis(500);

/// A bar on a terminal. A clone shows the same one.
#[derive(Clone)]
pub struct FrameBar(ProgressBar);

impl Default for FrameBar {
    fn default() -> Self {
        let bar = progress_bar(0, "{bar:20} {pos}/{len} frames, {per_second}, {left}");
        let style = bar
            .style()
            .with_key("per_second", |state: &ProgressState, to: &mut dyn Write| {
                let _ = write!(to, "{:.1}/s", state.per_sec());
            })
            .with_key("left", |state: &ProgressState, to: &mut dyn Write| {
                let _ = match state.pos() {
                    0 => write!(to, "{}", HumanDuration(state.elapsed())),
                    _ => write!(to, "{} left", HumanDuration(state.eta())),
                };
            });
        Self(bar.with_style(style))
    }
}

impl FrameBar {
    pub fn show(&self, event: PartEvent) {
        match event {
            PartEvent::Planned { units: frames } => {
                self.0.inc_length(frames);
                self.0.enable_steady_tick(TICK_EVERY);
            }
            PartEvent::Finished { units: frames, .. } => self.0.inc(frames),
            PartEvent::Stored { .. } => {}
        }
    }

    /// Hides the bar while `write` prints.
    pub fn suspend<T>(&self, write: impl FnOnce() -> T) -> T {
        self.0.suspend(write)
    }

    pub fn clear(&self) {
        self.0.finish_and_clear();
    }
}
