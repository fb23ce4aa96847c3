//! Places decoded audio at its timestamps: a gap becomes silence, and an overlap is dropped.

use crate::block::{Block, frames};
use crate::convert::Spec;
use ffmpeg::NS_PER_SECOND;
use std::collections::VecDeque;

/// Timestamps jitter, and each correction is audible, so a smaller deviation is ignored. Viewers
/// notice audio that is some 45 ms early (ITU-R BT.1359).
pub const TOLERANCE_NS: i64 = 30_000_000;

/// The timestamps of Vorbis deviate by up to a quarter of a block, which is long at low rates.
const TOLERANCE_FRAMES: i64 = 512;

/// The tolerance for the first block, which covers timestamps in milliseconds.
const FIRST_TOLERANCE_NS: i64 = 2_000_000;

/// Frames of a block of silence.
const SILENCE_FRAMES: u64 = 4_096;

pub struct Timeline {
    tolerance_ns: i64,
    /// The time at which `rate` began. Without a start, the first timestamp sets it.
    origin: Option<i64>,
    rate: u32,
    /// Frames since the origin.
    position: u64,
    /// Blocks, each with the frames of silence before it.
    queue: VecDeque<(u64, Spec, Block)>,
    /// Whether the last block was dropped whole, so that the next one is placed exactly.
    is_catching_up: bool,
    /// The longest overlap after the start.
    pub overlap_ns: i64,
}

impl Timeline {
    pub fn new(start: Option<i64>, tolerance_ns: i64) -> Self {
        Self {
            tolerance_ns,
            origin: start,
            rate: 1,
            position: 0,
            queue: VecDeque::new(),
            is_catching_up: true,
            overlap_ns: 0,
        }
    }

    /// Adds a block. Without a time, it follows the previous one.
    pub fn push(&mut self, time: Option<i64>, spec: Spec, mut block: Block) {
        if spec.rate != self.rate {
            self.origin = self.origin.map(|origin| origin + self.ns(self.position as i64));
            (self.rate, self.position) = (spec.rate, 0);
        }
        let elapsed = self.ns(self.position as i64);
        let late =
            time.map_or(0, |time| time - *self.origin.get_or_insert(time - elapsed) - elapsed);
        let tolerance = match self.is_catching_up {
            true => FIRST_TOLERANCE_NS,
            false => self.tolerance_ns.max(self.ns(TOLERANCE_FRAMES)),
        };
        let late = if late.abs() > tolerance { late } else { 0 };
        let distance =
            (late.abs() as f64 * f64::from(self.rate) / NS_PER_SECOND as f64).round() as u64;
        let (silence, overlap) = if late > 0 { (distance, 0) } else { (0, distance) };
        if self.position > 0 {
            self.overlap_ns = self.overlap_ns.max(-late);
        }
        self.is_catching_up = overlap >= frames(&block) as u64;
        if !self.is_catching_up {
            block.iter_mut().for_each(|channel| drop(channel.drain(..overlap as usize)));
            self.position += silence + frames(&block) as u64;
            self.queue.push_back((silence, spec, block));
        }
    }

    /// Returns the next block, unless that leaves fewer than `kept` frames in the queue.
    pub fn pop(&mut self, kept: usize) -> Option<(Spec, Block)> {
        let behind: usize = self.queue.iter().skip(1).map(|(_, _, block)| frames(block)).sum();
        let (silence, spec, _) = self.queue.front_mut().filter(|_| behind >= kept)?;
        if *silence == 0 {
            return self.queue.pop_front().map(|(_, spec, block)| (spec, block));
        }
        let length = SILENCE_FRAMES.min(*silence);
        *silence -= length;
        Some((*spec, vec![vec![0.0; length as usize]; spec.channels()]))
    }

    /// Returns the duration so far, in frames, if the sample rate has not changed.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// Drops frames from the end of the queue.
    pub fn drop_last(&mut self, mut count: usize) {
        for (_, _, block) in self.queue.iter_mut().rev() {
            let length = frames(block).saturating_sub(count);
            count -= frames(block) - length;
            block.iter_mut().for_each(|channel| channel.truncate(length));
        }
    }

    fn ns(&self, frames: i64) -> i64 {
        (i128::from(frames) * i128::from(NS_PER_SECOND) / i128::from(self.rate)) as i64
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::channels::MONO;

    /// Places blocks of 100 ms at times in milliseconds. Returns runs of samples as value and
    /// milliseconds, where the value is the block's number, or 0 for silence.
    fn placed(start: Option<i64>, times: &[i64]) -> Vec<(u8, usize)> {
        let (mut timeline, mut samples) = (Timeline::new(start, TOLERANCE_NS), vec![]);
        for (number, time) in (1..).zip(times) {
            let block = vec![vec![f64::from(number); 4_800]];
            timeline.push(Some(time * 1_000_000), Spec { rate: 48_000, layout: MONO }, block);
        }
        while let Some((_, block)) = timeline.pop(0) {
            samples.extend(block.concat());
        }
        samples.chunk_by(|a, b| a == b).map(|run| (run[0] as u8, run.len() / 48)).collect()
    }

    #[test]
    fn gaps_become_silence_and_overlaps_are_dropped() {
        assert_eq!(placed(None, &[500, 1_100]), [(1, 100), (0, 500), (2, 100)]);
        assert_eq!(placed(None, &[0, 60]), [(1, 100), (2, 60)]);
        assert_eq!(placed(None, &[0, -10, 90]), [(1, 100), (3, 90)]);
        assert_eq!(placed(Some(0), &[10]), [(0, 10), (1, 100)]);
    }

    #[test]
    fn jitter_is_ignored_until_it_adds_up() {
        assert_eq!(placed(None, &[0, 120, 190]), [(1, 100), (2, 100), (3, 100)]);
        assert_eq!(placed(None, &[0, 80, 160]), [(1, 100), (2, 100), (3, 60)]);
    }
}
