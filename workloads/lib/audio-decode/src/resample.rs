//! Sample rate conversion with the FFT resampler of rubato.

use crate::block::{Block, frames};
use rubato::audioadapter_buffers::direct::SequentialSliceOfVecs;
use rubato::{Fft, FixedSync, Resampler as _, WindowFunction};
use runtime::Failure;

/// Minimum filter length, in samples of the lower rate. The passband reaches 95 % of the lower
/// Nyquist frequency.
const FILTER_LENGTH_MIN: usize = 512;

pub struct Resampler {
    fft: Fft<f64>,
    /// Input that does not fill a chunk yet.
    pending: Block,
    /// Output frames of filter delay that remain to be skipped.
    delay: usize,
    /// Input and output sample rate.
    rates: (u32, u32),
    read: u64,
    written: u64,
}

impl Resampler {
    pub fn new(input: u32, output: u32, channels: usize) -> Result<Self, Failure> {
        let divisor = greatest_common_divisor(input, output);
        // A chunk is a multiple of the reduced ratio of the rates. An even multiple makes the delay
        // a whole number of samples.
        let smallest = (input.min(output) / divisor) as usize;
        let multiple = FILTER_LENGTH_MIN.div_ceil(smallest).next_multiple_of(2);
        let chunk = multiple * (input / divisor) as usize;
        let (rates, window) = ((input as usize, output as usize), WindowFunction::BlackmanHarris2);
        let fft = Fft::new_custom(rates.0, rates.1, chunk, 1, channels, window, FixedSync::Both)
            .map_err(|error| failure(&error))?;
        let delay = fft.output_delay();
        let pending = vec![vec![]; channels];
        Ok(Self { fft, pending, delay, rates: (input, output), read: 0, written: 0 })
    }

    /// Resamples a block, and flushes the filter at the end.
    pub fn process(&mut self, block: &Block, is_end: bool) -> Result<Block, Failure> {
        self.read += frames(block) as u64;
        self.pending.iter_mut().zip(block).for_each(|(pending, output)| pending.extend(output));
        let chunk = self.fft.input_frames_next();
        let mut resampled = vec![vec![]; self.pending.len()];
        let mut used = 0;
        while used + chunk <= frames(&self.pending) {
            self.process_chunk(used, &mut resampled)?;
            used += chunk;
        }
        self.pending.iter_mut().for_each(|channel| drop(channel.drain(..used)));
        if is_end {
            let length = (self.read * u64::from(self.rates.1)).div_ceil(u64::from(self.rates.0));
            while self.written < length {
                // Silence flushes the filter.
                self.pending.iter_mut().for_each(|channel| channel.resize(chunk, 0.0));
                self.process_chunk(0, &mut resampled)?;
                self.pending.iter_mut().for_each(Vec::clear);
            }
            let padding = (self.written - length) as usize;
            self.written = length;
            resampled.iter_mut().for_each(|channel| channel.truncate(channel.len() - padding));
        }
        Ok(resampled)
    }

    /// Resamples the pending chunk that starts at frame `first`.
    fn process_chunk(&mut self, first: usize, resampled: &mut Block) -> Result<(), Failure> {
        let (chunk, length) = (self.fft.input_frames_next(), self.fft.output_frames_next());
        let channels = self.pending.len();
        let input: Block =
            self.pending.iter().map(|channel| channel[first..first + chunk].to_vec()).collect();
        let mut output = vec![vec![0.0; length]; channels];
        let input =
            SequentialSliceOfVecs::new(&input, channels, chunk).map_err(|error| failure(&error))?;
        let mut buffer = SequentialSliceOfVecs::new_mut(&mut output, channels, length)
            .map_err(|error| failure(&error))?;
        self.fft.process_into_buffer(&input, &mut buffer, None).map_err(|error| failure(&error))?;
        let skipped = self.delay.min(length);
        self.delay -= skipped;
        self.written += (length - skipped) as u64;
        resampled.iter_mut().zip(&output).for_each(|(all, output)| all.extend(&output[skipped..]));
        Ok(())
    }
}

fn greatest_common_divisor(one: u32, other: u32) -> u32 {
    if other == 0 { one } else { greatest_common_divisor(other, one % other) }
}

fn failure(error: &dyn std::error::Error) -> Failure {
    Failure::Input(format!("cannot resample: {error}"))
}
