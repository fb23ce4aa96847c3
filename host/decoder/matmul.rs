//! Products of a matrix in an asset with the vectors of a batch. A group of weights is decoded into
//! registers once, and multiplied with each vector.

use std::array;
use std::borrow::Cow;

use compute_matmul::ROUNDING_SHIFT;

use crate::blocks::{RowPanel, WeightGroup, WeightSink};
use crate::format::{FLOAT_GROUP, GROUP, WeightFormat, with_constant_format};
use crate::math::largest_bits;
use crate::simd::scalar::Scalar;
use crate::simd::{LANES_MAX, Simd};

/// Most tokens that are evaluated together.
pub const BATCH_TOKENS: usize = 64;

/// Rows that one task multiplies.
pub const TASK_ROWS: usize = LANES_MAX;

/// Tokens whose instructions alternate, so that none waits for the result of the one before it.
const TILE_TOKENS: usize = 4;

#[derive(Clone, Copy)]
pub struct WeightMatrix<'a> {
    pub format: WeightFormat,
    pub bytes: &'a [u8],
    pub row_bytes: usize,
}

/// [`GROUP`] quantized inputs of one token.
#[derive(Clone, Copy, Default)]
pub struct QuantizedGroup {
    integers: [u32; 8],
    step: f32,
    /// The sums of the rounded inputs: of the whole group, and of each half.
    totals: [f32; 3],
    /// The sums that cancel the format's zero, likewise.
    corrections: [i32; 3],
}

/// The inputs of a batch, group by group, and in each group token by token. A format uses one
/// of the two forms.
#[derive(Clone, Copy)]
pub struct MatrixInputs<'a> {
    pub floats: &'a [[f32; FLOAT_GROUP]],
    pub quantized: &'a [QuantizedGroup],
}

impl QuantizedGroup {
    #[inline(always)]
    pub fn of(inputs: &[f32; GROUP], zero: i32) -> Self {
        let max = f32::from_bits(largest_bits(inputs));
        let (factor, step) = (if max > 0.0 { 127.0 / max } else { 0.0 }, max / 127.0);
        let (mut rounded, mut bytes) = ([0; GROUP], [0; GROUP]);
        for index in 0..GROUP {
            let shifted = inputs[index] * factor + ROUNDING_SHIFT;
            rounded[index] = shifted.to_bits().wrapping_sub(ROUNDING_SHIFT.to_bits()).cast_signed();
            bytes[index] = rounded[index] as u8;
        }
        let sum = |part: &[i32]| part.iter().fold(0, |sum: i32, value| sum.wrapping_add(*value));
        let (total, half) = (sum(&rounded), sum(&rounded[..GROUP / 2]));
        let mut integers = [0; 8];
        for (integers, bytes) in integers.iter_mut().zip(bytes.as_chunks().0) {
            *integers = u32::from_le_bytes(*bytes);
        }
        let corrections = [-zero * total, -zero * half, -zero * (total - half)];
        let totals = [total as f32 * step, half as f32 * step, (total - half) as f32 * step];
        Self { integers, step, totals, corrections }
    }
}

impl<'a> WeightMatrix<'a> {
    /// Returns `count` rows from `first` on, and the bytes of each. Zeros fill missing rows, and
    /// the last step of each row.
    #[inline(always)]
    fn padded(self, first: usize, count: usize) -> (Cow<'a, [u8]>, usize) {
        let row_bytes = self.row_bytes.next_multiple_of(self.format.step_bytes());
        let rest = &self.bytes[first * self.row_bytes..];
        if row_bytes == self.row_bytes && rest.len() >= count * row_bytes {
            return (rest.into(), row_bytes);
        }
        let mut padded = vec![0; count * row_bytes];
        for (to, row) in padded.chunks_exact_mut(row_bytes).zip(rest.chunks_exact(self.row_bytes)) {
            to[..row.len()].copy_from_slice(row);
        }
        (padded.into(), row_bytes)
    }

    /// Writes the weights of a row.
    pub fn dequantize(self, row: usize, to: &mut [f32]) {
        let (bytes, row_bytes) = self.padded(row, 1);
        let mut sink = RowWriter { to: to.iter_mut(), zero: self.format.zero().unwrap_or(0) };
        let panel = RowPanel::<Scalar>::new(&bytes, row_bytes);
        with_constant_format!(FORMAT = self.format => panel.decode::<FORMAT>(&mut sink));
    }

    /// Multiplies [`TASK_ROWS`] rows from `first` on with the inputs of each token.
    #[inline(always)]
    pub fn multiply<S: Simd>(
        self,
        first: usize,
        inputs: MatrixInputs<'_>,
        products: &mut [[f32; TASK_ROWS]],
    ) {
        let (bytes, row_bytes) = self.padded(first, TASK_ROWS);
        // LLVM's time grows faster than the size of a function, so each format has its own.
        with_constant_format!(FORMAT = self.format => S::apart(
            #[inline(always)]
            || multiply_rows::<S, FORMAT>(&bytes, row_bytes, inputs, products)
        ));
    }
}

/// Multiplies [`TASK_ROWS`] padded rows with the inputs of each token.
#[inline(always)]
fn multiply_rows<S: Simd, const FORMAT: u8>(
    bytes: &[u8],
    row_bytes: usize,
    MatrixInputs { floats, quantized }: MatrixInputs<'_>,
    products: &mut [[f32; TASK_ROWS]],
) {
    for row in (0..TASK_ROWS).step_by(S::LANES) {
        let panel = RowPanel::<S>::new(&bytes[row * row_bytes..], row_bytes);
        if let [products] = products {
            // In generation, the one sum stays in a register.
            let sums = &mut [S::floats(0.0)];
            panel.decode::<FORMAT>(&mut ProductSums { floats, quantized, sums });
            S::store(sums[0], &mut products[row..]);
            continue;
        }
        let sums = &mut [S::floats(0.0); BATCH_TOKENS][..products.len()];
        panel.decode::<FORMAT>(&mut ProductSums { floats, quantized, sums });
        for (sums, products) in sums.iter().zip(&mut *products) {
            S::store(*sums, &mut products[row..]);
        }
    }
}

/// The products of a panel with each token, and the inputs that remain.
struct ProductSums<'a, S: Simd> {
    floats: &'a [[f32; FLOAT_GROUP]],
    quantized: &'a [QuantizedGroup],
    sums: &'a mut [S::Floats],
}

impl<S: Simd> WeightSink<S> for ProductSums<'_, S> {
    #[inline(always)]
    fn floats(&mut self, weights: [S::Floats; FLOAT_GROUP]) {
        let inputs;
        (inputs, self.floats) = self.floats.split_at(self.sums.len());
        for (sum, inputs) in self.sums.iter_mut().zip(inputs) {
            let mut dot = S::mul(weights[0], S::floats(inputs[0]));
            for index in 1..FLOAT_GROUP {
                dot = S::add(dot, S::mul(weights[index], S::floats(inputs[index])));
            }
            *sum = S::add(*sum, dot);
        }
    }

    #[inline(always)]
    fn group(&mut self, group: WeightGroup<S>) {
        let inputs;
        (inputs, self.quantized) = self.quantized.split_at(self.sums.len());
        let ((tiles, rest), (tile_inputs, rest_inputs)) =
            (self.sums.as_chunks_mut::<TILE_TOKENS>(), inputs.as_chunks());
        for (sums, inputs) in tiles.iter_mut().zip(tile_inputs) {
            add_group(sums, &group, inputs);
        }
        for (sum, inputs) in rest.iter_mut().zip(rest_inputs) {
            add_group(array::from_mut(sum), &group, array::from_ref(inputs));
        }
    }
}

/// Adds the products of a group with the inputs of `N` tokens.
#[inline(always)]
fn add_group<S: Simd, const N: usize>(
    sums: &mut [S::Floats; N],
    group: &WeightGroup<S>,
    inputs: &[QuantizedGroup; N],
) {
    let mut totals = *sums;
    let words = if group.second_half.is_some() { 4 } else { 8 };
    for part in 0..8 / words {
        let sum = 8 / words - 1 + part;
        let mut dots = [S::words(0); N];
        for (dot, inputs) in dots.iter_mut().zip(inputs) {
            *dot = S::words(inputs.corrections[sum].cast_unsigned());
        }
        let step = words.min(S::DOT_WORDS);
        for index in 0..words / step {
            let start = part * words + index * step;
            for (dot, inputs) in dots.iter_mut().zip(inputs) {
                let weights = &group.integers[start..start + step];
                *dot = S::dot(*dot, weights, group.bits, &inputs.integers[start..start + step]);
            }
        }
        let (scale, offset) = group.scale_and_offset(part);
        for token in 0..N {
            let scale = S::mul(scale, S::floats(inputs[token].step));
            totals[token] = S::add(totals[token], S::mul(S::from_signed(dots[token]), scale));
        }
        if let Some(offset) = offset {
            for (total, inputs) in totals.iter_mut().zip(inputs) {
                *total = S::add(*total, S::mul(offset, S::floats(inputs.totals[sum])));
            }
        }
    }
    *sums = totals;
}

struct RowWriter<'a> {
    to: std::slice::IterMut<'a, f32>,
    zero: i32,
}

impl WeightSink<Scalar> for RowWriter<'_> {
    fn floats(&mut self, weights: [f32; FLOAT_GROUP]) {
        weights.into_iter().zip(&mut self.to).for_each(|(weight, to)| *to = weight);
    }

    fn group(&mut self, group: WeightGroup<Scalar>) {
        let bytes = group.integers.into_iter().flat_map(u32::to_le_bytes);
        for (index, (byte, to)) in bytes.zip(&mut self.to).enumerate() {
            let (scale, offset) = group.scale_and_offset(index / (GROUP / 2));
            *to = scale * (i32::from(byte) - self.zero) as f32 + offset.unwrap_or(0.0);
        }
    }
}
