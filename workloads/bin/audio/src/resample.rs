//! Changes the sample rate, by the FFT resampler of rubato.

use crate::failure::Failure;
use crate::samples::{Block, frames};
use rubato::audioadapter_buffers::direct::SequentialSliceOfVecs;
use rubato::{Fft, FixedSync, Resampler as _, WindowFunction};

/// Least length of the filter, in samples of the lower rate. The sound stays as it is up to 95 % of
/// the highest frequency that the lower rate can have, and what lies above is gone.
const FILTER: usize = 512;

pub struct Resampler {
    fft: Fft<f64>,
    /// Samples that wait until there are enough for the next step.
    waiting: Block,
    /// New samples at the beginning that come from the filter alone.
    delay: usize,
    /// Samples a second, before and after.
    rates: (u32, u32),
    read: u64,
    written: u64,
}

impl Resampler {
    pub fn new(old: u32, new: u32, channels: usize) -> Result<Self, Failure> {
        let divisor = greatest_common_divisor(old, new);
        // Steps are multiples of the smallest numbers with the ratio of the rates. An even multiple
        // makes the delay a whole number of samples.
        let smallest = (old.min(new) / divisor) as usize;
        let multiple = FILTER.div_ceil(smallest).next_multiple_of(2);
        let step = multiple * (old / divisor) as usize;
        let (rates, window) = ((old as usize, new as usize), WindowFunction::BlackmanHarris2);
        let fft = Fft::new_custom(rates.0, rates.1, step, 1, channels, window, FixedSync::Both)
            .map_err(|error| failure(&error))?;
        let delay = fft.output_delay();
        let waiting = vec![vec![]; channels];
        Ok(Self { fft, waiting, delay, rates: (old, new), read: 0, written: 0 })
    }

    /// Returns the new samples that `block` completes, and at the end all that are left.
    pub fn process(&mut self, block: &Block, is_end: bool) -> Result<Block, Failure> {
        self.read += frames(block) as u64;
        self.waiting.iter_mut().zip(block).for_each(|(waiting, new)| waiting.extend(new));
        let step = self.fft.input_frames_next();
        let mut resampled = vec![vec![]; self.waiting.len()];
        let mut used = 0;
        while used + step <= frames(&self.waiting) {
            self.step(used, &mut resampled)?;
            used += step;
        }
        self.waiting.iter_mut().for_each(|channel| drop(channel.drain(..used)));
        if is_end {
            let length = (self.read * u64::from(self.rates.1)).div_ceil(u64::from(self.rates.0));
            while self.written < length {
                // Silence follows the last samples, and moves them through the filter.
                self.waiting.iter_mut().for_each(|channel| channel.resize(step, 0.0));
                self.step(0, &mut resampled)?;
                self.waiting.iter_mut().for_each(Vec::clear);
            }
            let surplus = (self.written - length) as usize;
            self.written = length;
            resampled.iter_mut().for_each(|channel| channel.truncate(channel.len() - surplus));
        }
        Ok(resampled)
    }

    /// Resamples one step from `first` on.
    fn step(&mut self, first: usize, resampled: &mut Block) -> Result<(), Failure> {
        let (step, length) = (self.fft.input_frames_next(), self.fft.output_frames_next());
        let channels = self.waiting.len();
        let old: Block =
            self.waiting.iter().map(|channel| channel[first..first + step].to_vec()).collect();
        let mut new = vec![vec![0.0; length]; channels];
        let old =
            SequentialSliceOfVecs::new(&old, channels, step).map_err(|error| failure(&error))?;
        let mut buffer = SequentialSliceOfVecs::new_mut(&mut new, channels, length)
            .map_err(|error| failure(&error))?;
        self.fft.process_into_buffer(&old, &mut buffer, None).map_err(|error| failure(&error))?;
        let skipped = self.delay.min(length);
        self.delay -= skipped;
        self.written += (length - skipped) as u64;
        resampled.iter_mut().zip(&new).for_each(|(all, new)| all.extend(&new[skipped..]));
        Ok(())
    }
}

fn greatest_common_divisor(one: u32, other: u32) -> u32 {
    if other == 0 { one } else { greatest_common_divisor(other, one % other) }
}

fn failure(error: &dyn std::error::Error) -> Failure {
    Failure::Sound(format!("the sample rate cannot be changed: {error}"))
}
