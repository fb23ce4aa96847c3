//! The times of an output's frames and keyframes. Both grids start with the whole video, so the
//! segments agree on them.

use request::video::FrameRate;

/// Matroska rounds timestamps to milliseconds, so a frame may start this long after its true time.
const ROUNDING_SECONDS: f64 = 0.001;

/// The presentation time and the duration of a frame, in ticks.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Slot {
    pub time: i64,
    pub ticks: u32,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum FrameKind {
    Keyframe,
    /// The encoder decides.
    Any,
}

/// Maps the times of the source to those of the output.
#[derive(Clone, Copy)]
pub struct Timeline {
    pub source_timescale: u32,
    pub frame_rate: Option<FrameRate>,
}

impl Timeline {
    /// Returns the timescale of the output.
    pub fn timescale(self) -> u32 {
        self.frame_rate.map_or(self.source_timescale, |rate| rate.timescale)
    }

    /// Returns the time of the first frame of the output that is not before `time` of the source.
    pub fn time(self, time: i64) -> i64 {
        let Some(rate) = self.frame_rate else { return time };
        let seconds = time as f64 / f64::from(self.source_timescale) - ROUNDING_SECONDS;
        ((seconds * rate.per_second()).ceil() as i64).saturating_mul(rate.ticks.into())
    }

    /// Returns the frames of the output that show a picture of the source. A constant frame rate
    /// drops or repeats it.
    pub fn slots(self, source: Slot) -> impl Iterator<Item = Slot> {
        let ticks = self.frame_rate.map_or(source.ticks, |rate| rate.ticks);
        let end = source.time.saturating_add(source.ticks.into());
        let times = (self.time(source.time)..self.time(end)).step_by(ticks as usize);
        times.map(move |time| Slot { time, ticks })
    }
}

/// Selects the first frame of a segment, and the first frame of each keyframe interval.
pub struct KeyframeGrid {
    interval_seconds: f64,
    timescale: u32,
    /// The number of the interval that has the last frame.
    last: Option<i64>,
}

impl KeyframeGrid {
    pub fn new(interval_seconds: Option<f64>, timescale: u32) -> Self {
        Self { interval_seconds: interval_seconds.unwrap_or(f64::INFINITY), timescale, last: None }
    }

    /// Returns the kind of the next frame, which starts at `time`.
    pub fn advance(&mut self, time: i64) -> FrameKind {
        let seconds = time as f64 / f64::from(self.timescale) + ROUNDING_SECONDS;
        let interval = Some((seconds / self.interval_seconds).floor() as i64);
        let is_new = std::mem::replace(&mut self.last, interval) != interval;
        if is_new { FrameKind::Keyframe } else { FrameKind::Any }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rounded_timestamps_neither_drop_nor_repeat_a_frame() {
        let frame_rate = Some(FrameRate { timescale: 30_000, ticks: 1000 });
        let timeline = Timeline { source_timescale: 1000, frame_rate };
        let ms = |number: i64| (number * 1000 + 15) / 30;
        for number in 0..90 {
            let source = Slot { time: ms(number), ticks: (ms(number + 1) - ms(number)) as u32 };
            let slots: Vec<Slot> = timeline.slots(source).collect();
            assert_eq!(slots, [Slot { time: number * 1000, ticks: 1000 }]);
        }
    }
}
