//! Conversion of the channel layout and the sample rate.

use crate::block::Block;
use crate::channels::Mixer;
use crate::resample::Resampler;
use runtime::Failure;

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Spec {
    /// Sample rate, in Hz.
    pub rate: u32,
    /// Channel layout, as in [`crate::channels`]. Zero if it is not supported.
    pub layout: u32,
}

impl Spec {
    pub fn channels(self) -> usize {
        self.layout.count_ones() as usize
    }

    /// Returns the duration of a number of frames.
    pub fn seconds(self, frames: u64) -> f64 {
        frames as f64 / f64::from(self.rate.max(1))
    }
}

pub struct Converter {
    channels: usize,
    mixer: Option<Mixer>,
    resampler: Option<Resampler>,
}

impl Converter {
    pub fn new(from: Spec, to: Spec) -> Result<Self, Failure> {
        let resampler = match from.rate == to.rate {
            true => None,
            false => Some(Resampler::new(from.rate, to.rate, to.channels())?),
        };
        Ok(Self { channels: from.channels(), mixer: Mixer::new(from.layout, to.layout), resampler })
    }

    /// Returns whether the downmix can exceed full scale.
    pub fn can_clip(&self) -> bool {
        self.mixer.as_ref().is_some_and(Mixer::can_clip)
    }

    /// Converts a block. `None` marks the end of the input and flushes the resampler.
    pub fn apply(&mut self, block: Option<Block>) -> Result<Block, Failure> {
        let is_end = block.is_none();
        let mut block = block.unwrap_or_else(|| vec![vec![]; self.channels]);
        if let Some(mixer) = &self.mixer {
            block = mixer.apply(&block);
        }
        match &mut self.resampler {
            Some(resampler) => resampler.process(&block, is_end),
            None => Ok(block),
        }
    }
}
