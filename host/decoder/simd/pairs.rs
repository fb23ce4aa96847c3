//! Dot products of bytes on x86 CPUs without VNNI, through sums of 16 bits.

use super::Simd;

pub trait PairSums: Simd {
    /// Adds two products of bytes to each 16 bits of `pairs`.
    fn add_products(pairs: Self::Words, weights: Self::Words, inputs: u32) -> Self::Words;

    /// Returns the sum of both halves of each word, times `factor`.
    fn widen(pairs: Self::Words, factor: i16) -> Self::Words;
}

/// Implements [`Simd::dot`].
#[inline(always)]
pub fn dot<S: PairSums>(
    sums: S::Words,
    weights: &[S::Words],
    bits: u32,
    inputs: &[u32],
) -> S::Words {
    if bits < 8 {
        return S::add_words(sums, dot_bits::<S>(weights, 0, bits, inputs));
    }
    let sums = S::add_words(sums, dot_bits::<S>(weights, 0, 4, inputs));
    S::add_words(sums, dot_bits::<S>(weights, 4, 4, inputs))
}

/// Does the same for `bits` bits of each weight from the bit `shift` on. The 16-bit sums cannot
/// overflow: `2^(7 - bits)` pairs of products stay below 2^15.
#[inline(always)]
fn dot_bits<S: PairSums>(weights: &[S::Words], shift: u32, bits: u32, inputs: &[u32]) -> S::Words {
    let mask = S::words(0x0101_0101 * ((1 << bits) - 1));
    let steps = 1 << (7 - bits);
    let mut sums = S::words(0);
    for (weights, inputs) in weights.chunks(steps).zip(inputs.chunks(steps)) {
        let mut pairs = S::words(0);
        for (weights, inputs) in weights.iter().zip(inputs) {
            pairs = S::add_products(pairs, S::and(S::shr(*weights, shift), mask), *inputs);
        }
        sums = S::add_words(sums, S::widen(pairs, 1 << shift));
    }
    sums
}
