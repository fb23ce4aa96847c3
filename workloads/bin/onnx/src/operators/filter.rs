//! The weights of a convolution, and its sums. Each sum adds the products in the order of the
//! weights, and then its term.

use std::arch::wasm32::{f32x4_add, f32x4_mul, f32x4_splat};
use std::borrow::Cow;

use super::planes::{Bounds, Planes, VECTORS};
use crate::lanes::{self, LANES};
use crate::product::{self, SIDE_MAX};

/// The host computes and charges columns in multiples of this.
pub const POSITIONS_MIN: usize = 16;

#[derive(Clone, Debug)]
pub struct Filter {
    /// Each group of channels of the output reads only its own group of the input.
    groups: Vec<Vec<Block>>,
    /// Weights of one channel of the output.
    steps: usize,
}

/// Some channels of the output, as many as the host computes at once.
#[derive(Clone, Debug)]
struct Block {
    first: usize,
    channels: usize,
    /// For each step, the weight of each channel. The terms follow as the weights of a last step,
    /// whose input is 1.
    weights: Vec<f32>,
}

impl Filter {
    /// Takes the weights of each channel of the output after one another, and the term of each.
    pub fn new(weights: &[f32], terms: &[f32], groups: usize) -> Self {
        let (steps, of_group) = (weights.len() / terms.len(), terms.len() / groups);
        let block = |first: usize, end: usize| {
            let channels = first..end.min(first + SIDE_MAX);
            let mut all = Vec::with_capacity((steps + 1) * channels.len());
            for step in 0..steps {
                all.extend(channels.clone().map(|channel| weights[channel * steps + step]));
            }
            all.extend(&terms[channels.clone()]);
            Block { first, channels: channels.len(), weights: all }
        };
        let group = |index: usize| {
            let end = (index + 1) * of_group;
            (end - of_group..end).step_by(SIDE_MAX).map(|first| block(first, end)).collect()
        };
        Self { groups: (0..groups).map(group).collect(), steps }
    }

    /// Multiplies each channel of the output by a number of its own.
    pub fn multiply(&mut self, factors: &[f32]) {
        for block in self.groups.iter_mut().flatten() {
            for step in block.weights.chunks_exact_mut(block.channels) {
                step.iter_mut().zip(&factors[block.first..]).for_each(|(one, by)| *one *= by);
            }
        }
    }

    /// Adds a number of its own to each channel of the output.
    pub fn add(&mut self, terms: &[f32]) {
        for block in self.groups.iter_mut().flatten() {
            let own = &mut block.weights[self.steps * block.channels..];
            own.iter_mut().zip(&terms[block.first..]).for_each(|(one, term)| *one += term);
        }
    }

    pub fn groups(&self) -> usize {
        self.groups.len()
    }

    /// Convolves each channel by itself. The host would gain nothing: each number has one reader.
    pub fn convolve_depthwise(
        &self,
        planes: &Planes,
        bounds: Bounds,
        from: &[f32],
        to: &mut [f32],
    ) {
        let distances: Vec<usize> = planes.distances().collect();
        planes.each_channel(0.0, bounds, from, to, |channel, input, sums| {
            sum_taps(&self.groups[channel][0].weights, &distances, input, sums);
        });
    }

    /// Convolves as a product of matrices: the weights, and the numbers that they meet at some
    /// positions. There must be at least [`POSITIONS_MIN`].
    pub fn convolve_by_host(&self, planes: &Planes, bounds: Bounds, from: &[f32], to: &mut [f32]) {
        let (positions, length) = (planes.positions(), planes.output_length());
        let channels = (0..).map(|channel| channel * planes.length());
        let distances = channels.flat_map(|start| planes.distances().map(move |one| start + one));
        let distances: Vec<usize> = distances.take(self.steps).collect();
        let mut panel = vec![0.0; (self.steps + 1) * SIDE_MAX];
        let mut tile = vec![0.0; SIDE_MAX * SIDE_MAX];
        let inputs = from.chunks_exact(from.len() / self.groups.len());
        for (blocks, input) in self.groups.iter().zip(inputs) {
            let input = spread_all(planes, input);
            let mut done = 0;
            while done < positions {
                let rest = (positions - done).next_multiple_of(POSITIONS_MIN);
                let columns = rest.min(SIDE_MAX).min(positions - positions % POSITIONS_MIN);
                // The last positions may overlap those before them.
                let first = done.min(positions - columns);
                let panel = &mut panel[..(self.steps + 1) * columns];
                gather(&input[first..], &distances, columns, panel);
                let runs = planes.runs(done..first + columns);
                for block in blocks {
                    let tile = &mut tile[..block.channels * columns];
                    tile.fill(0.0);
                    product::add(&block.weights, panel, (block.channels, columns), tile);
                    let channels = to[block.first * length..].chunks_exact_mut(length);
                    for (sums, channel) in tile.chunks_exact(columns).zip(channels) {
                        bounds.write(sums, first, &runs, channel);
                    }
                }
                done = first + columns;
            }
        }
    }
}

/// Returns the planes of some channels.
fn spread_all<'a>(planes: &Planes, channels: &'a [f32]) -> Cow<'a, [f32]> {
    if planes.are_plain() {
        return channels.into();
    }
    let channels = channels.chunks_exact(planes.input_length());
    let mut all = vec![0.0; channels.len() * planes.length()];
    for (channel, spread) in channels.zip(all.chunks_exact_mut(planes.length())) {
        planes.spread(channel, spread);
    }
    all.into()
}

/// Fills a row of the panel from each distance, and the last one with ones.
#[inline(never)]
fn gather(input: &[f32], distances: &[usize], columns: usize, panel: &mut [f32]) {
    let (rows, ones) = panel.split_at_mut(distances.len() * columns);
    ones.fill(1.0);
    if columns == SIDE_MAX {
        for (row, distance) in rows.as_chunks_mut::<SIDE_MAX>().0.iter_mut().zip(distances) {
            let numbers = input[*distance..].first_chunk().expect("planes have all positions");
            lanes::copy_block(numbers, row, |vector| vector);
        }
    } else {
        for (row, distance) in rows.chunks_exact_mut(columns).zip(distances) {
            lanes::copy(&input[*distance..][..columns], row, |vector| vector);
        }
    }
}

/// Computes the sums of one channel. Its term follows its weights.
#[inline(never)]
fn sum_taps(weights: &[f32], distances: &[usize], input: &[f32], sums: &mut [f32]) {
    let term = f32x4_splat(weights[distances.len()]);
    for (at, sums) in sums.as_chunks_mut::<{ VECTORS * LANES }>().0.iter_mut().enumerate() {
        let mut vectors = [f32x4_splat(0.0); VECTORS];
        for (weight, distance) in weights.iter().zip(distances) {
            let numbers = &input[at * VECTORS * LANES + distance..][..VECTORS * LANES];
            for (index, sum) in vectors.iter_mut().enumerate() {
                let product = f32x4_mul(f32x4_splat(*weight), lanes::load(numbers, index));
                *sum = f32x4_add(*sum, product);
            }
        }
        for (index, sum) in vectors.iter().enumerate() {
            lanes::store(sums, index, f32x4_add(*sum, term));
        }
    }
}
