//! Changes the channels and the rate of a sound, if they are not as wanted.

use crate::failure::Failure;
use crate::mix::Mix;
use crate::resample::Resampler;
use crate::samples::Block;

pub struct Fit {
    mix: Option<Mix>,
    resampler: Option<Resampler>,
}

impl Fit {
    /// Both sides have a rate and speakers.
    pub fn new(old: (u32, u32), new: (u32, u32)) -> Result<Self, Failure> {
        let channels = new.1.count_ones() as usize;
        let resampler = match old.0 == new.0 {
            true => None,
            false => Some(Resampler::new(old.0, new.0, channels)?),
        };
        Ok(Self { mix: Mix::new(old.1, new.1), resampler })
    }

    /// Returns the new samples that `block` completes, and at the end all that are left.
    pub fn apply(&mut self, mut block: Block, is_end: bool) -> Result<Block, Failure> {
        if let Some(mix) = &self.mix {
            block = mix.apply(&block);
        }
        match &mut self.resampler {
            Some(resampler) => resampler.process(&block, is_end),
            None => Ok(block),
        }
    }
}
