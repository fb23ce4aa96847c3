//! The samples of one output: decoded, cut, mixed, resampled and levelled, block by block.

use crate::adts;
use crate::decode::Depth;
use crate::failure::Failure;
use crate::fit::Fit;
use crate::loudness::Level;
use crate::mix;
use crate::names::Names;
use crate::opus;
use crate::recording::Recording;
use crate::request::{Format, Output};
use crate::sequence::Sequence;
use std::ops::Range;

/// Samples of a moment, one list for each channel. Full scale is -1 to 1. 64-bit floats hold
/// 32-bit integers and floats exactly.
pub type Block = Vec<Vec<f64>>;

/// Returns the number of samples in each channel.
pub fn frames(block: &Block) -> usize {
    block.first().map_or(0, Vec::len)
}

/// Returns what a block at `position` has of a part of the sound, and moves the position on.
pub fn cut(mut block: Block, position: &mut u64, part: &Range<u64>) -> Option<Block> {
    let length = frames(&block) as u64;
    let within = |limit: u64| limit.saturating_sub(*position).min(length) as usize;
    let (first, end) = (within(part.start), within(part.end));
    *position += length;
    if first >= end {
        return None;
    }
    for channel in &mut block {
        channel.truncate(end);
        channel.drain(..first);
    }
    Some(block)
}

pub struct Samples<'a> {
    sequence: Sequence<'a>,
    /// Position in the sound, and the part that is converted, in samples of its rate.
    position: u64,
    part: Range<u64>,
    fit: Fit,
    level: Option<Level>,
    has_ended: bool,
    /// Samples a second of the output.
    pub rate: u32,
    /// Speakers of the output, as in [`crate::decode::Source::speakers`].
    pub speakers: u32,
    /// Depth of the sound. Nothing that happens to samples needs more bits.
    pub depth: Depth,
    pub names: Names,
}

impl<'a> Samples<'a> {
    /// Reads the header, and prepares the steps that the output needs.
    pub fn open(
        recording: &'a Recording,
        output: &Output,
        level: Option<Level>,
    ) -> Result<Self, Failure> {
        let sequence = Sequence::open(recording)?;
        let in_samples = |seconds: f64| (seconds * f64::from(sequence.rate)).round() as u64;
        let start = in_samples(output.start);
        let part = start..output.length.map_or(u64::MAX, |length| start + in_samples(length));
        let speakers = mix::wanted(sequence.speakers, output);
        let rate = match output.format {
            Format::Opus => opus::RATE,
            Format::Aac if adts::RATES.contains(&sequence.rate) => sequence.rate,
            Format::Aac => adts::RATES[0],
            Format::Wav | Format::Flac => output.rate.unwrap_or(sequence.rate),
        };
        let fit = Fit::new((sequence.rate, sequence.speakers), (rate, speakers))?;
        let depth = sequence.depth;
        let mut names = recording.names.clone();
        names.append(sequence.names());
        let (position, has_ended) = (0, false);
        Ok(Self { sequence, position, part, fit, level, has_ended, rate, speakers, depth, names })
    }

    pub fn channels(&self) -> usize {
        self.speakers.count_ones() as usize
    }

    /// Returns the next samples, or `None` at the end.
    pub fn next(&mut self) -> Result<Option<Block>, Failure> {
        while !self.has_ended {
            let block = self.next_of_part()?;
            self.has_ended = block.is_none();
            let silence = || vec![vec![]; self.sequence.speakers.count_ones() as usize];
            let mut block = self.fit.apply(block.unwrap_or_else(silence), self.has_ended)?;
            if let Some(level) = &mut self.level {
                block = level.apply(block, self.has_ended);
            }
            if frames(&block) > 0 {
                return Ok(Some(block));
            }
        }
        Ok(None)
    }

    /// Decodes the next samples that are in the converted part.
    fn next_of_part(&mut self) -> Result<Option<Block>, Failure> {
        while self.position < self.part.end {
            let Some(block) = self.sequence.next()? else {
                self.check_start()?;
                return Ok(None);
            };
            if let Some(block) = cut(block, &mut self.position, &self.part) {
                return Ok(Some(block));
            }
        }
        Ok(None)
    }

    /// Checks, at the end of the sound, that the converted part begins before it.
    fn check_start(&self) -> Result<(), Failure> {
        if self.position == 0 {
            return Err(Failure::Sound("the sound is empty: it has no samples".into()));
        }
        if self.part.start >= self.position {
            return Err(Failure::Sound(format!(
                "start={} is not in the sound, which has {:.3} seconds; write less",
                self.sequence.seconds(self.part.start),
                self.sequence.seconds(self.position)
            )));
        }
        Ok(())
    }
}
