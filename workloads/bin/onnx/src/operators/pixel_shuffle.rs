//! Pixel shuffle (depth to space). With a pointwise convolution, it makes a transposed convolution
//! whose taps do not overlap: each tap is a channel of its own.

use std::arch::wasm32::i32x4_shuffle;

use crate::simd::{self, LANES};

#[derive(Clone, Copy, Debug)]
pub struct PixelShuffle {
    /// Height and width of the kernel.
    pub taps: [usize; 2],
    /// Height and width of the input.
    pub input: [usize; 2],
}

impl PixelShuffle {
    pub const fn tap_count(self) -> usize {
        self.taps[0] * self.taps[1]
    }

    /// Reorders weights from OIHW to OHWI, which are those of the pointwise convolution.
    pub fn by_tap(self, weights: &[f32], output_channels: usize) -> Vec<f32> {
        let (taps, mut reordered) = (self.tap_count(), Vec::with_capacity(weights.len()));
        for channel in weights.chunks_exact(weights.len() / output_channels) {
            (0..taps).for_each(|tap| reordered.extend(channel[tap..].iter().step_by(taps)));
        }
        reordered
    }

    /// Interleaves the channels of the taps of each output channel.
    pub fn compute(self, from: &[f32], to: &mut [f32]) {
        let ([rows, columns], [height, width]) = (self.taps, self.input);
        let plane = height * width;
        let channels = from.chunks_exact(rows * columns * plane);
        for (from, to) in channels.zip(to.chunks_exact_mut(rows * columns * plane)) {
            for (y, to) in to.chunks_exact_mut(columns * width).enumerate() {
                let from = &from[y % rows * columns * plane + y / rows * width..];
                interleave(from, (columns, plane), to);
            }
        }
    }
}

/// Fills `to` from `count` rows that are `stride` apart.
fn interleave(from: &[f32], (count, stride): (usize, usize), to: &mut [f32]) {
    let mut done = 0;
    if count == 2 {
        for (index, to) in to.chunks_exact_mut(2 * LANES).enumerate() {
            let (even, odd) = (simd::load(from, index), simd::load(&from[stride..], index));
            simd::store(to, 0, i32x4_shuffle::<0, 4, 1, 5>(even, odd));
            simd::store(to, 1, i32x4_shuffle::<2, 6, 3, 7>(even, odd));
            done += 2 * LANES;
        }
    }
    for (at, to) in to.iter_mut().enumerate().skip(done) {
        *to = from[at % count * stride + at / count];
    }
}
