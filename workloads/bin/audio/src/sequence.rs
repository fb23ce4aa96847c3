//! All sounds of a recording, one after the other, with the rate and the channels of the longest.

use crate::decode::{Depth, Source};
use crate::failure::Failure;
use crate::fit::Fit;
use crate::names::Names;
use crate::recording::Recording;
use crate::samples::{Block, frames};

pub struct Sequence<'a> {
    recording: &'a Recording,
    source: Source<'a>,
    /// Number of the part after `source`.
    next: usize,
    /// What makes the samples of `source` fit.
    fit: Fit,
    pub rate: u32,
    /// As in [`Source::speakers`].
    pub speakers: u32,
    pub depth: Depth,
}

impl<'a> Sequence<'a> {
    pub fn open(recording: &'a Recording) -> Result<Self, Failure> {
        let parts = &recording.parts;
        let longest = (0..parts.len()).rev().max_by_key(|part| parts[*part].bytes.len());
        let source = Source::open(recording, &parts[0])?;
        let other = match longest {
            Some(longest @ 1..) => Source::open(recording, &parts[longest]).ok(),
            _ => None,
        };
        let shape = other.as_ref().unwrap_or(&source);
        let (rate, speakers, depth) = (shape.rate, shape.speakers, shape.depth);
        let fit = Fit::new((source.rate, source.speakers), (rate, speakers))?;
        Ok(Self { recording, source, next: 1, fit, rate, speakers, depth })
    }

    /// Returns the names of the part that is read now.
    pub fn names(&self) -> Names {
        self.source.names.clone()
    }

    /// Returns the next samples, or `None` at the end of the last part.
    pub fn next(&mut self) -> Result<Option<Block>, Failure> {
        loop {
            let block = match self.source.next()? {
                Some(block) => self.fit.apply(block, false)?,
                None => {
                    let rest = self.fit.apply(vec![vec![]; self.source.channels()], true)?;
                    if !self.open_next()? {
                        return Ok(Some(rest).filter(|rest| frames(rest) > 0));
                    }
                    rest
                }
            };
            if frames(&block) > 0 {
                return Ok(Some(block));
            }
        }
    }

    /// Opens the next part that can be read. Returns whether there is one.
    fn open_next(&mut self) -> Result<bool, Failure> {
        while let Some(part) = self.recording.parts.get(self.next) {
            self.next += 1;
            let number = self.next;
            match Source::open(self.recording, part) {
                Ok(source) => self.source = source,
                Err(failure) => {
                    self.recording.note(format!("part {number} is left out: {failure}"));
                    continue;
                }
            }
            let (rate, speakers) = (self.source.rate, self.source.speakers);
            self.fit = Fit::new((rate, speakers), (self.rate, self.speakers))?;
            return Ok(true);
        }
        Ok(false)
    }

    /// Returns how long so many samples of a channel are.
    pub fn seconds(&self, samples: u64) -> f64 {
        samples as f64 / f64::from(self.rate.max(1))
    }
}
