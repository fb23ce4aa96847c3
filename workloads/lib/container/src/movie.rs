//! The index of a movie: the position and time of each frame, and its random access points.

use crate::recipe::Recipe;
use crate::segment::CodecParams;
use crate::store::{FrameId, FrameStore};
use std::ops::Range;

pub use ffmpeg::NS_PER_SECOND;

/// The note for a video with transparent pixels.
pub const ALPHA_WARNING: &str = "transparency is dropped: transparent pixels show their own color";

/// A frame that starts before a trim is kept if it stays on screen for at least one frame at this
/// frame rate. Videos with a lower rate are mostly screen recordings, which hold frames for long.
const HELD_FRAME_FPS: i64 = 20;

/// The selected tracks of a file.
pub struct Movie {
    pub video: VideoTrack,
    pub audio: Option<AudioTrack>,
    /// Problems that did not prevent reading the file.
    pub warnings: Vec<String>,
    /// Notes about subtitles and other video tracks, which a new video lacks.
    pub omitted: Vec<String>,
}

pub struct VideoTrack {
    pub params: CodecParams,
    pub timescale: u32,
    pub store: FrameStore,
    /// Frames in decode order. Each edit, discontinuity and new extradata starts a run, and runs
    /// decode independently.
    pub runs: Vec<Vec<Sample>>,
}

/// A coded frame in the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sample {
    pub frame: FrameId,
    pub bytes: u32,
    pub time: i64,
    pub duration: u32,
    pub access: RandomAccess,
    pub is_shown: bool,
}

/// Whether decoding can start at a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RandomAccess {
    /// The frame references earlier frames.
    None,
    /// The keyframe of an open GOP: its leading frames reference the previous GOP.
    OpenGop,
    /// An open GOP of H.264. Its leading frames come out wrong, but must still be decoded, because
    /// they occupy entries in the reference lists of later frames.
    RecoveryPoint,
    /// Neither this frame nor any later one references an earlier frame.
    ClosedGop,
}

/// A time range, in the timescale of the video track.
pub struct TimeRange {
    pub from: i64,
    pub to: Option<i64>,
}

impl VideoTrack {
    pub fn shown(&self) -> impl Iterator<Item = &Sample> {
        self.runs.iter().flatten().filter(|sample| sample.is_shown)
    }

    /// Returns the end time of the last shown frame.
    pub fn end(&self) -> i64 {
        let end = |sample: &Sample| sample.time.saturating_add(sample.duration.into());
        self.shown().map(end).max().unwrap_or(0)
    }

    pub fn shift(&mut self, ticks: i64) {
        for sample in self.runs.iter_mut().flatten() {
            sample.time = sample.time.saturating_add(ticks);
        }
    }

    /// Keeps the frames of a range, whose start becomes time 0.
    pub fn trim(&mut self, range: &TimeRange) {
        let timescale = i64::from(self.timescale);
        let samples = self.runs.iter_mut().flatten().filter(|sample| sample.is_shown);
        let first = samples.filter(|sample| sample.time < range.from).max_by_key(|it| it.time);
        if let Some(first) = first {
            let remaining = first.time.saturating_add(first.duration.into()) - range.from;
            if remaining >= timescale / HELD_FRAME_FPS {
                first.time = range.from;
                first.duration = u32::try_from(remaining).unwrap_or(u32::MAX);
            }
        }
        let is_inside = |time| time >= range.from && range.to.is_none_or(|to| time < to);
        for sample in self.runs.iter_mut().flatten() {
            sample.is_shown &= is_inside(sample.time);
            if let Some(to) = range.to {
                let remaining = u32::try_from(to.saturating_sub(sample.time)).unwrap_or(u32::MAX);
                sample.duration = sample.duration.min(remaining);
            }
        }
        self.shift(range.from.saturating_neg());
        self.runs = self.runs.iter().map(|run| decodable(run)).collect();
    }
}

/// Returns the shortest stretch of `samples` from which all shown frames can be decoded.
pub fn decodable(samples: &[Sample]) -> Vec<Sample> {
    let is_shown = |sample: &Sample| sample.is_shown;
    let (Some(first), Some(last)) =
        (samples.iter().position(is_shown), samples.iter().rposition(is_shown))
    else {
        return vec![];
    };
    let is_entry_point = |index: &usize| match samples[*index].access {
        RandomAccess::ClosedGop => true,
        RandomAccess::OpenGop | RandomAccess::RecoveryPoint => {
            !samples[leading_frames(samples, *index)].iter().any(is_shown)
        }
        RandomAccess::None => false,
    };
    let start = (0..=first).rev().find(is_entry_point).unwrap_or(0);
    samples[start..=last].to_vec()
}

/// Returns the frames that follow a keyframe in decode order but are presented before it.
pub fn leading_frames(samples: &[Sample], key: usize) -> Range<usize> {
    let is_before = |sample: &&Sample| sample.time < samples[key].time;
    key + 1..key + 1 + samples[key + 1..].iter().take_while(is_before).count()
}

pub struct AudioTrack {
    /// The track as a track file of [`ffmpeg::track_file`].
    pub file: Recipe,
    /// The times in the movie of the track's first sample and of its end.
    pub start_ns: i64,
    pub end_ns: i64,
}

/// Converts a time to another timescale, rounding to the nearest tick.
pub fn rescale(time: i64, from_timescale: i64, to_timescale: i64) -> i64 {
    let (time, from, to) = (i128::from(time), i128::from(from_timescale), i128::from(to_timescale));
    let ticks = (2 * time * to + from).div_euclid(2 * from);
    i64::try_from(ticks).unwrap_or(if time < 0 { i64::MIN / 4 } else { i64::MAX / 4 })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_rounded_to_the_nearest_tick() {
        assert_eq!(rescale(1, 3, 1000), 333);
        assert_eq!(rescale(2, 3, 1000), 667);
        assert_eq!(rescale(-2, 3, 1000), -667);
        assert_eq!(rescale(i64::MAX, 1, 1000), i64::MAX / 4);
    }
}
