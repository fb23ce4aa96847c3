//! Packed convolution weights and their kernels. Each output adds its products in the order of the
//! weights, and then its bias.

use std::arch::wasm32::{f32x4_add, f32x4_mul, f32x4_splat};
use std::borrow::Cow;

use crate::matmul::{self, TILE};
use crate::simd::{self, LANES};

use super::planes::{Clamp, Planes, VECTORS};

/// The host computes and meters columns in multiples of this.
pub const POSITIONS_MIN: usize = 16;

#[derive(Clone, Debug)]
pub struct Filter {
    /// Each group of output channels reads only its own group of input channels.
    groups: Vec<Vec<ChannelBlock>>,
    /// Number of weights for one output channel.
    depth: usize,
}

/// The output channels of one matmul tile.
#[derive(Clone, Debug)]
struct ChannelBlock {
    first: usize,
    channels: usize,
    /// Column-major weights. The biases are the last column, whose input is 1.
    weights: Vec<f32>,
}

impl Filter {
    /// Takes the weights in OIHW order, and one bias for each output channel.
    pub fn new(weights: &[f32], biases: &[f32], groups: usize) -> Self {
        let (depth, group_channels) = (weights.len() / biases.len(), biases.len() / groups);
        let block = |first: usize, end: usize| {
            let channels = first..end.min(first + TILE);
            let mut all = Vec::with_capacity((depth + 1) * channels.len());
            for k in 0..depth {
                all.extend(channels.clone().map(|channel| weights[channel * depth + k]));
            }
            all.extend(&biases[channels.clone()]);
            ChannelBlock { first, channels: channels.len(), weights: all }
        };
        let group = |index: usize| {
            let end = (index + 1) * group_channels;
            (end - group_channels..end).step_by(TILE).map(|first| block(first, end)).collect()
        };
        Self { groups: (0..groups).map(group).collect(), depth }
    }

    /// Scales each output channel.
    pub fn multiply(&mut self, factors: &[f32]) {
        for block in self.groups.iter_mut().flatten() {
            for column in block.weights.chunks_exact_mut(block.channels) {
                column.iter_mut().zip(&factors[block.first..]).for_each(|(one, by)| *one *= by);
            }
        }
    }

    /// Adds to the bias of each output channel.
    pub fn add(&mut self, biases: &[f32]) {
        for block in self.groups.iter_mut().flatten() {
            let own = &mut block.weights[self.depth * block.channels..];
            own.iter_mut().zip(&biases[block.first..]).for_each(|(one, bias)| *one += bias);
        }
    }

    pub fn groups(&self) -> usize {
        self.groups.len()
    }

    /// Computes a depthwise convolution. The host's matmul would not help, because no input is
    /// reused.
    pub fn convolve_depthwise(&self, planes: &Planes, clamp: Clamp, from: &[f32], to: &mut [f32]) {
        let offsets: Vec<usize> = planes.offsets().collect();
        planes.each_channel(0.0, clamp, from, to, |channel, input, sums| {
            sum_taps(&self.groups[channel][0].weights, &offsets, input, sums);
        });
    }

    /// Computes a convolution as a matrix multiplication (im2col). Needs at least [`POSITIONS_MIN`]
    /// positions.
    pub fn convolve_im2col(&self, planes: &Planes, clamp: Clamp, from: &[f32], to: &mut [f32]) {
        let (positions, length) = (planes.positions(), planes.output_length());
        let channels = (0..).map(|channel| channel * planes.length());
        let offsets = channels.flat_map(|start| planes.offsets().map(move |one| start + one));
        let offsets: Vec<usize> = offsets.take(self.depth).collect();
        let mut panel = vec![0.0; (self.depth + 1) * TILE];
        let mut tile = vec![0.0; TILE * TILE];
        let inputs = from.chunks_exact(from.len() / self.groups.len());
        for (blocks, input) in self.groups.iter().zip(inputs) {
            let input = pack_channels(planes, input);
            let mut done = 0;
            while done < positions {
                let rest = (positions - done).next_multiple_of(POSITIONS_MIN);
                let columns = rest.min(TILE).min(positions - positions % POSITIONS_MIN);
                // The last tile may overlap the previous one.
                let first = done.min(positions - columns);
                let panel = &mut panel[..(self.depth + 1) * columns];
                gather(&input[first..], &offsets, columns, panel);
                let runs = planes.runs(done..first + columns);
                for block in blocks {
                    let tile = &mut tile[..block.channels * columns];
                    tile.fill(0.0);
                    matmul::add(&block.weights, panel, (block.channels, columns), tile);
                    let channels = to[block.first * length..].chunks_exact_mut(length);
                    for (sums, channel) in tile.chunks_exact(columns).zip(channels) {
                        clamp.write(sums, first, &runs, channel);
                    }
                }
                done = first + columns;
            }
        }
    }
}

/// Packs channels into planes.
fn pack_channels<'a>(planes: &Planes, channels: &'a [f32]) -> Cow<'a, [f32]> {
    if planes.is_identity() {
        return channels.into();
    }
    let channels = channels.chunks_exact(planes.input_length());
    let mut all = vec![0.0; channels.len() * planes.length()];
    for (channel, packed) in channels.zip(all.chunks_exact_mut(planes.length())) {
        planes.pack(channel, packed);
    }
    all.into()
}

/// Fills one row of the im2col panel for each offset, and the last row with ones.
#[inline(never)]
fn gather(input: &[f32], offsets: &[usize], columns: usize, panel: &mut [f32]) {
    let (rows, ones) = panel.split_at_mut(offsets.len() * columns);
    ones.fill(1.0);
    if columns == TILE {
        for (row, offset) in rows.as_chunks_mut::<TILE>().0.iter_mut().zip(offsets) {
            let elements = input[*offset..].first_chunk().expect("planes have all positions");
            simd::copy_block(elements, row, |vector| vector);
        }
    } else {
        for (row, offset) in rows.chunks_exact_mut(columns).zip(offsets) {
            simd::copy(&input[*offset..][..columns], row, |vector| vector);
        }
    }
}

/// Computes one channel of a depthwise convolution. The bias follows the weights.
#[inline(never)]
fn sum_taps(weights: &[f32], offsets: &[usize], input: &[f32], sums: &mut [f32]) {
    let bias = f32x4_splat(weights[offsets.len()]);
    for (at, sums) in sums.as_chunks_mut::<{ VECTORS * LANES }>().0.iter_mut().enumerate() {
        let mut vectors = [f32x4_splat(0.0); VECTORS];
        for (weight, offset) in weights.iter().zip(offsets) {
            let elements = &input[at * VECTORS * LANES + offset..][..VECTORS * LANES];
            for (index, sum) in vectors.iter_mut().enumerate() {
                let product = f32x4_mul(f32x4_splat(*weight), simd::load(elements, index));
                *sum = f32x4_add(*sum, product);
            }
        }
        for (index, sum) in vectors.iter().enumerate() {
            simd::store(sums, index, f32x4_add(*sum, bias));
        }
    }
}
