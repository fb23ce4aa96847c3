//! Indirect convolution: a matrix multiplication whose rows of B are found by their offsets in the
//! input, so that no im2col matrix is built. `docs/design/abi.md` specifies it as `conv_f32`.

#[cfg(test)]
mod tests;

pub use super::activation::Activation;
use super::factors::{Element, LANES_MAX};
use super::kernel::Kernel;
use super::taps::Taps;

const CHANNELS_MAX: u32 = 8;
const POSITIONS_MAX: u64 = 1 << 12;

/// Limit on the taps times the positions. It bounds the time of a convolution.
const STEPS_MAX: u64 = 1 << 20;

/// Dimensions of a convolution that are within the limits.
#[derive(Clone, Copy, Debug)]
pub struct ConvolutionShape {
    channels: usize,
    width: usize,
    pitch: usize,
    /// Positions up to the last output, rounded up to whole SIMD registers.
    positions: usize,
}

impl ConvolutionShape {
    /// Each of the `channels` has `height` rows of `width` outputs, whose inputs are `pitch` apart.
    /// Returns `None` if a dimension is 0 or beyond its limit.
    pub fn new([channels, taps, height, width, pitch]: [u32; 5]) -> Option<Self> {
        let before_last_row = u64::from(height.checked_sub(1)?) * u64::from(pitch);
        let positions = (before_last_row + u64::from(width)).next_multiple_of(LANES_MAX as u64);
        let is_valid = (1..=CHANNELS_MAX).contains(&channels)
            && (1..=pitch).contains(&width)
            && positions <= POSITIONS_MAX
            && (1..=STEPS_MAX).contains(&(u64::from(taps) * positions));
        let [channels, width, pitch] = [channels, width, pitch].map(|count| count as usize);
        is_valid.then_some(Self { channels, width, pitch, positions: positions as usize })
    }

    /// Returns the number of sums that are computed for each channel.
    pub const fn positions(self) -> usize {
        self.positions
    }
}

/// The outputs of the last convolution, in memory of their own. So they may overwrite its operands.
#[derive(Default)]
pub struct ConvolutionOutputs(Vec<Element>);

impl ConvolutionOutputs {
    /// Computes a convolution. `weights` has a row for each of the `offsets`, and then the biases.
    /// Returns `None` if a tap would read beyond the end of `input`.
    pub fn compute(
        &mut self,
        kernel: Kernel,
        shape: ConvolutionShape,
        activation: Activation,
        operands: [&[u8]; 3],
    ) -> Option<()> {
        let ConvolutionShape { channels, positions, .. } = shape;
        let [weights, offsets, input] = operands.map(|bytes| bytes.as_chunks().0);
        let highest = offsets.iter().fold(0, |highest, one| u32::from_le_bytes(*one).max(highest));
        input.get(highest as usize..)?.get(..positions)?;
        let (weights, biases) = weights.split_at(offsets.len() * channels);
        self.0.resize(self.0.len().max(channels * positions), [0; 4]);
        let taps = Taps { weights, biases, offsets, input, positions, activation };
        kernel.convolve(taps, &mut self.0[..channels * positions]);
        Some(())
    }

    /// Writes the rows of a channel one after another.
    pub fn write(&self, shape: ConvolutionShape, channel: usize, to: &mut [u8]) {
        let rows = self.0[channel * shape.positions..].chunks(shape.pitch);
        for (to, row) in to.as_chunks_mut().0.chunks_exact_mut(shape.width).zip(rows) {
            to.copy_from_slice(&row[..shape.width]);
        }
    }
}
