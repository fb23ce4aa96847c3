//! Reorders pictures from decode order to presentation order.

use crate::picture::Picture;
use container::segment::SegmentHeader;
use std::collections::BTreeMap;

/// H.264 and HEVC buffer at most 16 pictures. If more are pending, the one they wait for is lost.
const PENDING_MAX: usize = 16;

/// Maximum duration of a picture, so that encoders can add durations without overflow.
const TICKS_MAX: i64 = i32::MAX as i64;

/// A picture with its presentation time and duration.
pub struct TimedPicture {
    pub picture: Picture,
    pub time: i64,
    pub ticks: u32,
}

pub struct ReorderBuffer {
    /// For each frame in decode order, its index in presentation order if it is shown.
    ranks: Vec<Option<usize>>,
    /// Presentation times of the shown frames, followed by the end time.
    times: Vec<i64>,
    next: usize,
    /// Pictures by presentation index. `None` is a frame that produced no picture.
    pending: BTreeMap<usize, Option<Picture>>,
}

impl ReorderBuffer {
    pub fn new(header: &SegmentHeader) -> Self {
        let mut shown: Vec<usize> =
            (0..header.frames.len()).filter(|index| header.frames[*index].is_shown).collect();
        shown.sort_by_key(|index| header.frames[*index].time);
        let mut ranks = vec![None; header.frames.len()];
        shown.iter().enumerate().for_each(|(rank, index)| ranks[*index] = Some(rank));
        let times =
            shown.iter().map(|index| header.frames[*index].time).chain([header.end]).collect();
        Self { ranks, times, next: 0, pending: BTreeMap::new() }
    }

    /// Returns the number of shown frames.
    pub fn len(&self) -> usize {
        self.times.len() - 1
    }

    /// Adds the result of decoding a frame, which is identified by its index in decode order.
    pub fn add(&mut self, frame: usize, picture: Option<Picture>) {
        if let Some(rank) = self.ranks[frame].filter(|rank| *rank >= self.next) {
            self.pending.insert(rank, picture);
        }
    }

    /// Returns the next picture in presentation order, unless an earlier one may still come.
    pub fn next(&mut self) -> Option<TimedPicture> {
        while self.pending.contains_key(&self.next) || self.pending.len() > PENDING_MAX {
            if let Some(shown) = self.pop() {
                return Some(shown);
            }
        }
        None
    }

    /// Returns the next pending picture, once the decoder has finished.
    pub fn flush(&mut self) -> Option<TimedPicture> {
        while !self.pending.is_empty() {
            if let Some(shown) = self.pop() {
                return Some(shown);
            }
        }
        None
    }

    fn pop(&mut self) -> Option<TimedPicture> {
        let (rank, picture) = self.pending.pop_first()?;
        self.next = rank + 1;
        let (time, end) = (self.times[rank], self.times[rank + 1]);
        // Two frames may have the same time, and a corrupt segment may end before its frames.
        let ticks = end.saturating_sub(time).clamp(1, TICKS_MAX) as u32;
        picture.map(|picture| TimedPicture { picture, time, ticks })
    }
}
