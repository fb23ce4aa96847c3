//! Operands of a convolution, in the order in which a kernel reads them.

use super::activation::Activation;
use super::factors::Element;

#[derive(Clone, Copy)]
pub struct Taps<'a> {
    /// For each tap, the weight of each channel.
    pub weights: &'a [Element],
    pub biases: &'a [Element],
    /// For each tap, the index of its input for position 0, as a little-endian `u32`.
    pub offsets: &'a [Element],
    pub input: &'a [Element],
    /// A multiple of [`LANES_MAX`](super::factors::LANES_MAX).
    pub positions: usize,
    pub activation: Activation,
}

impl<'a> Taps<'a> {
    /// Returns for each tap its weights, and its inputs for `count` positions from `first` on.
    #[inline(always)]
    pub fn steps(
        self,
        first: usize,
        count: usize,
    ) -> impl Iterator<Item = (&'a [Element], &'a [Element])> {
        let input = &self.input[first..];
        let inputs = self.offsets.iter().map(move |offset| {
            let offset = u32::from_le_bytes(*offset) as usize;
            &input[offset..offset + count]
        });
        self.weights.chunks_exact(self.biases.len()).zip(inputs)
    }

    /// Turns the sums of products into outputs.
    #[inline(always)]
    pub fn activate(self, sums: &mut [Element]) {
        for (sums, bias) in sums.chunks_exact_mut(self.positions).zip(self.biases) {
            self.activation.apply(f32::from_le_bytes(*bias), sums);
        }
    }
}
