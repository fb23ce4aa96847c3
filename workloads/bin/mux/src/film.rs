//! Index of a film: where each frame is, when it is shown, and where a decoder can begin.

use crate::part::Coding;
use crate::recipe::Recipe;
use std::ops::Range;

/// A film whose picture and sound can be cut.
pub struct Film {
    pub picture: Picture,
    pub sound: Option<Sound>,
    /// Facts for the user, though the film could be read.
    pub notes: Vec<String>,
}

pub struct Picture {
    pub coding: Coding,
    pub ticks_per_second: u32,
    /// Bytes that each frame begins with, and that the file has only once.
    pub prefix: Vec<u8>,
    /// Frames in the order of decoding. A decoder begins anew with each run.
    pub runs: Vec<Vec<Sample>>,
}

/// A frame in the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sample {
    pub offset: u64,
    pub bytes: u32,
    pub time: i64,
    pub duration: u32,
    pub access: Access,
    pub is_shown: bool,
}

/// Relation of a frame to those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// It needs earlier frames.
    None,
    /// A decoder can begin here, but some of the next frames, which are shown before this one, also
    /// need earlier ones (an open group).
    Open,
    /// As `Open`, but a decoder must read those next frames too, though their pictures are wrong:
    /// later frames count them in their lists of references.
    OpenCounted,
    /// This frame and all later ones need no earlier one.
    Closed,
}

/// Returns the frames from which all shown ones can be decoded.
pub fn trimmed(samples: &[Sample]) -> Vec<Sample> {
    let is_shown = |sample: &Sample| sample.is_shown;
    let (Some(first), Some(last)) =
        (samples.iter().position(is_shown), samples.iter().rposition(is_shown))
    else {
        return vec![];
    };
    let begins = |index: &usize| match samples[*index].access {
        Access::Closed => true,
        Access::Open | Access::OpenCounted => {
            !samples[leading(samples, *index)].iter().any(is_shown)
        }
        Access::None => false,
    };
    let start = (0..=first).rev().find(begins).unwrap_or(0);
    samples[start..=last].to_vec()
}

/// Returns the frames behind a key frame that are shown before it.
pub fn leading(samples: &[Sample], key: usize) -> Range<usize> {
    let is_before = |sample: &&Sample| sample.time < samples[key].time;
    key + 1..key + 1 + samples[key + 1..].iter().take_while(is_before).count()
}

pub struct Sound {
    /// A file with the sound alone.
    pub file: Recipe,
    /// Time at which its track begins, in nanoseconds from the film's time 0 on.
    pub start_ns: i64,
    /// Time of the first sample in `file`: later, if the track begins with a pause.
    pub heard_ns: i64,
}

pub const NS_PER_SECOND: i64 = 1_000_000_000;

/// Converts a time to other units, and rounds it to the nearest.
pub fn converted(time: i64, from_per_second: i64, to_per_second: i64) -> i64 {
    let (time, from, to) =
        (i128::from(time), i128::from(from_per_second), i128::from(to_per_second));
    let converted = (2 * time * to + from).div_euclid(2 * from);
    i64::try_from(converted).unwrap_or(if time < 0 { i64::MIN / 4 } else { i64::MAX / 4 })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_rounded_to_the_nearest_unit() {
        assert_eq!(converted(1, 3, 1000), 333);
        assert_eq!(converted(2, 3, 1000), 667);
        assert_eq!(converted(-2, 3, 1000), -667);
        assert_eq!(converted(i64::MAX, 1, 1000), i64::MAX / 4);
    }
}
