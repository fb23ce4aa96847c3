//! Operations on the vector of one token. The compiler vectorizes these loops where they are
//! inlined; it never changes the order of a float sum.

use compute_matmul::exp;

use crate::simd::{MAGNITUDE_MASK, TINY_BITS};

/// The bits of 2^50, the least magnitude that is out of range.
const HUGE_BITS: u32 = (127 + 50) << 23;

/// The value of a node: a row for each token, or one row for all.
#[derive(Clone, Copy)]
pub struct TokenRows<'a> {
    pub values: &'a [f32],
    pub width: usize,
}

impl<'a> TokenRows<'a> {
    #[inline(always)]
    pub fn row(self, token: usize) -> &'a [f32] {
        let start = if self.values.len() == self.width { 0 } else { token * self.width };
        &self.values[start..][..self.width]
    }
}

/// Returns the bits of the largest magnitude; those of a NaN are larger than all others.
#[inline(always)]
pub fn largest_bits(values: &[f32]) -> u32 {
    values.iter().fold(0, |largest, value| largest.max(value.to_bits() & MAGNITUDE_MASK))
}

/// Returns 0 for a tiny value.
#[inline(always)]
pub fn flush(value: f32) -> f32 {
    if value.to_bits() & MAGNITUDE_MASK < TINY_BITS { 0.0 } else { value }
}

/// Replaces tiny values by 0, and returns whether all are in range.
#[inline(always)]
pub fn settle(values: &mut [f32]) -> bool {
    let mut largest = 0;
    for value in values {
        largest = largest.max(value.to_bits() & MAGNITUDE_MASK);
        *value = flush(*value);
    }
    largest < HUGE_BITS
}

#[inline(always)]
pub fn sum(values: &[f32], term: impl Fn(f32) -> f32) -> f32 {
    let mut sums = [0.0; 16];
    let (chunks, rest) = values.as_chunks::<16>();
    for chunk in chunks {
        for lane in 0..16 {
            sums[lane] += term(chunk[lane]);
        }
    }
    let mut total = 0.0;
    for (lane, sum) in sums.into_iter().enumerate() {
        total += sum + rest.get(lane).map_or(0.0, |value| term(*value));
    }
    total
}

/// Returns the highest of values that are not NaN.
#[inline(always)]
pub fn highest(values: &[f32]) -> f32 {
    // Integers of this order vectorize, and the mapping is its own inverse.
    let ordered = |bits: i32| bits ^ ((bits >> 31) & i32::MAX);
    let all = values.iter().map(|value| ordered(value.to_bits().cast_signed()));
    f32::from_bits(ordered(all.fold(i32::MIN, i32::max)).cast_unsigned())
}

/// Combines each element of `x` with one of `y`, which repeats.
#[inline(always)]
pub fn combine(x: &[f32], y: &[f32], to: &mut [f32], operation: impl Fn(f32, f32) -> f32) {
    if let [y] = y {
        for (to, x) in to.iter_mut().zip(x) {
            *to = operation(*x, *y);
        }
        return;
    }
    for (to, x) in to.chunks_exact_mut(y.len()).zip(x.chunks_exact(y.len())) {
        for (to, (x, y)) in to.iter_mut().zip(x.iter().zip(y)) {
            *to = operation(*x, *y);
        }
    }
}

#[inline(always)]
pub fn sigmoid(x: &[f32], to: &mut [f32]) {
    for (to, x) in to.iter_mut().zip(x) {
        *to = 1.0 / (1.0 + exp(-x));
    }
}

/// Computes `log(1 + e)` as `2 * atanh(e / (2 + e))`, whose series converges fast for `e <= 1`.
#[inline(always)]
pub fn softplus(x: &[f32], to: &mut [f32]) {
    for (to, x) in to.iter_mut().zip(x) {
        let e = exp(-x.abs());
        let s = e / (2.0 + e);
        // The square is at least 2^-95, so no product is denormal.
        let square = s * s;
        let mut series = 2.0 / 13.0;
        for coefficient in [2.0 / 11.0, 2.0 / 9.0, 2.0 / 7.0, 2.0 / 5.0, 2.0 / 3.0, 2.0] {
            series = series * square + coefficient;
        }
        *to = x.max(0.0) + series * s;
    }
}

#[inline(always)]
pub fn softmax(x: &[f32], to: &mut [f32]) {
    let highest = highest(x);
    for (to, x) in to.iter_mut().zip(x) {
        *to = exp(x - highest);
    }
    let total = sum(to, |weight| weight);
    for to in to {
        *to /= total;
    }
}

/// Writes the indices of the highest values, the highest first. In a tie, the lower index wins.
pub fn route(x: &[f32], to: &mut [f32]) {
    for (index, value) in x.iter().enumerate() {
        let ranked = index.min(to.len());
        let beaten = to[..ranked].iter().rev().take_while(|other| x[**other as usize] < *value);
        let rank = ranked - beaten.count();
        if rank < to.len() {
            to.copy_within(rank..to.len() - 1, rank + 1);
            to[rank] = index as f32;
        }
    }
}

/// Adds each part of `x`, times its weight, to the zeros in `to`.
#[inline(always)]
pub fn weighted_sum(x: &[f32], weights: &[f32], to: &mut [f32]) {
    for (part, weight) in x.chunks_exact(to.len()).zip(weights) {
        for (to, x) in to.iter_mut().zip(part) {
            *to += x * weight;
        }
    }
}

#[inline(always)]
pub fn rms_norm(x: &[f32], size: usize, epsilon: f32, to: &mut [f32]) {
    for (to, x) in to.chunks_exact_mut(size).zip(x.chunks_exact(size)) {
        let scale = 1.0 / (sum(x, |x| x * x) / size as f32 + epsilon).sqrt();
        combine(x, &[scale], to, |x, scale| x * scale);
    }
}

/// Writes the cosines and then the sines of each rotation to the power of `position`.
pub fn rotations(bases: &[[f64; 2]], position: usize, to: &mut [f32]) {
    let times = |[a, b]: [f64; 2], [cos, sin]: [f64; 2]| [a * cos - b * sin, b * cos + a * sin];
    for (index, base) in bases.iter().enumerate() {
        let (mut power, mut base, mut bits) = ([1.0, 0.0], *base, position);
        while bits != 0 {
            if bits & 1 == 1 {
                power = times(power, base);
            }
            (base, bits) = (times(base, base), bits >> 1);
        }
        (to[index], to[bases.len() + index]) = (power[0] as f32, power[1] as f32);
    }
}

/// Rotates the pairs of one head in place.
#[inline(always)]
pub fn rotate(head: &mut [f32], rotations: &[f32], is_interleaved: bool) {
    let (cosines, sines) = rotations.split_at(rotations.len() / 2);
    let angles = cosines.iter().zip(sines);
    if is_interleaved {
        for ([a, b], (cos, sin)) in head.as_chunks_mut().0.iter_mut().zip(angles) {
            (*a, *b) = (*a * cos - *b * sin, *b * cos + *a * sin);
        }
    } else {
        let (first, second) = head.split_at_mut(sines.len());
        for ((a, b), (cos, sin)) in first.iter_mut().zip(second).zip(angles) {
            (*a, *b) = (*a * cos - *b * sin, *b * cos + *a * sin);
        }
    }
}

/// Rounds a value to `f16`, ties to even. Its magnitude must be below 65,520.
#[inline(always)]
pub fn to_f16(value: f32) -> u16 {
    let bits = value.to_bits() & MAGNITUDE_MASK;
    let denormal = (value.abs() + 0.5).to_bits() - 0.5_f32.to_bits();
    let normal = (bits + 0xfff + ((bits >> 13) & 1)).wrapping_sub(112 << 23) >> 13;
    let magnitude = if bits < 113 << 23 { denormal } else { normal };
    (magnitude | ((value.to_bits() >> 16) & 0x8000)) as u16
}
