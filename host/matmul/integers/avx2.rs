//! AVX2: 16 registers of 16 elements. The products of two neighbours are added by `vpmaddwd`, which
//! is exact; `vpmaddubsw` would saturate.

use std::arch::x86_64::{
    __m128i, __m256i, _mm_add_epi32, _mm_cvtsi128_si32, _mm_hadd_epi32, _mm_loadu_si128,
    _mm_setzero_si128, _mm_unpackhi_epi16, _mm_unpacklo_epi16, _mm256_add_epi32, _mm256_add_ps,
    _mm256_castsi256_si128, _mm256_cvtepi8_epi16, _mm256_cvtepi32_ps, _mm256_extracti128_si256,
    _mm256_hadd_epi32, _mm256_loadu_ps, _mm256_loadu_si256, _mm256_madd_epi16, _mm256_mul_ps,
    _mm256_permute2x128_si256, _mm256_set1_epi32, _mm256_setzero_si256, _mm256_storeu_ps,
    _mm256_storeu_si256,
};

use super::panel::{PANEL_ROWS, Panel, PanelSums, add_products_of_panel};
use super::row::{GroupWeights, InputGroup, InputPair, WeightRow};

/// Lanes of a vector of `i32` or `f32`.
const LANES: usize = 8;

/// Weights that are extended together.
const EXTENDED: usize = 16;

/// Multiplies a row with a vector. Reads the weights in the order of memory, because a single
/// vector waits for them.
#[target_feature(enable = "avx2")]
pub fn multiply(row: WeightRow<'_>, vector: &[InputGroup]) -> f32 {
    let (weights, last_weights) = row.groups.as_chunks::<LANES>();
    let (inputs, last_inputs) = vector.as_chunks::<LANES>();
    let (scales, last_scales) = row.scales.as_chunks::<LANES>();
    let mut sum = 0.0;
    for ((weights, inputs), scales) in weights.iter().zip(inputs).zip(scales) {
        let mut exact = [_mm256_setzero_si256(); LANES];
        for ((exact, weights), inputs) in exact.iter_mut().zip(weights).zip(inputs) {
            *exact = multiply_group(weights, inputs);
        }
        let mut scaled = [0.0; LANES];
        // SAFETY: both arrays have all lanes, and the addresses need not be aligned.
        unsafe {
            let scales = _mm256_loadu_ps(scales.as_ptr().cast());
            let products = _mm256_mul_ps(_mm256_cvtepi32_ps(sums_of(exact)), scales);
            _mm256_storeu_ps(scaled.as_mut_ptr(), products);
        }
        sum = scaled.into_iter().fold(sum, |sum, group| sum + group);
    }
    for ((weights, inputs), scale) in last_weights.iter().zip(last_inputs).zip(last_scales) {
        let exact = sum_of(multiply_group(weights, inputs));
        sum += exact as f32 * f32::from_le_bytes(*scale);
    }
    sum
}

/// Returns eight sums, whose sum is that of the group.
#[inline]
#[target_feature(enable = "avx2")]
fn multiply_group(weights: &GroupWeights, inputs: &InputGroup) -> __m256i {
    let (weights, inputs) = (weights.as_chunks().0, inputs.as_chunks().0);
    let mut sums = _mm256_setzero_si256();
    for (weights, inputs) in weights.iter().zip(inputs) {
        let weights = _mm256_cvtepi8_epi16(load_weights(weights));
        sums = add_pairs(sums, weights, load_inputs(inputs));
    }
    sums
}

/// Returns the sum of the lanes of each vector, in the order of the vectors.
#[inline]
#[target_feature(enable = "avx2")]
fn sums_of([a, b, c, d, e, f, g, h]: [__m256i; LANES]) -> __m256i {
    // The two halves of a register stay apart until the end.
    let first = _mm256_hadd_epi32(_mm256_hadd_epi32(a, b), _mm256_hadd_epi32(c, d));
    let last = _mm256_hadd_epi32(_mm256_hadd_epi32(e, f), _mm256_hadd_epi32(g, h));
    _mm256_add_epi32(
        _mm256_permute2x128_si256::<0x20>(first, last),
        _mm256_permute2x128_si256::<0x31>(first, last),
    )
}

/// Returns the sum of all lanes.
#[inline]
#[target_feature(enable = "avx2")]
fn sum_of(lanes: __m256i) -> i32 {
    let halves = _mm_add_epi32(_mm256_castsi256_si128(lanes), _mm256_extracti128_si256::<1>(lanes));
    let quarters = _mm_hadd_epi32(halves, halves);
    _mm_cvtsi128_si32(_mm_hadd_epi32(quarters, quarters))
}

#[inline]
#[target_feature(enable = "avx2")]
fn add_pairs(sums: __m256i, weights: __m256i, inputs: __m256i) -> __m256i {
    _mm256_add_epi32(sums, _mm256_madd_epi16(weights, inputs))
}

#[inline]
#[target_feature(enable = "avx2")]
fn load_weights(weights: &[u8; EXTENDED]) -> __m128i {
    // SAFETY: the array has 16 bytes, and the address need not be aligned.
    unsafe { _mm_loadu_si128(weights.as_ptr().cast()) }
}

#[inline]
#[target_feature(enable = "avx2")]
fn load_inputs(inputs: &[InputPair; EXTENDED / 2]) -> __m256i {
    // SAFETY: the array has 32 bytes, and the address need not be aligned.
    unsafe { _mm256_loadu_si256(inputs.as_ptr().cast()) }
}

/// Fills a panel with the groups of its rows.
#[target_feature(enable = "avx2")]
pub fn fill(panel: &mut Panel, rows: &[&[GroupWeights]; PANEL_ROWS]) {
    let (halves, _) = rows.as_chunks::<LANES>();
    for (half, rows) in halves.iter().enumerate() {
        for group in 0..rows[0].len() {
            let (parts, _) = panel.weights[group].as_chunks_mut::<LANES>();
            for (part, pairs) in parts.iter_mut().enumerate() {
                let mut transposed = [_mm_setzero_si128(); LANES];
                for (transposed, row) in transposed.iter_mut().zip(rows) {
                    *transposed = load_weights(&row[group].as_chunks().0[part]);
                }
                transpose(&mut transposed);
                for (pairs, transposed) in pairs.iter_mut().zip(transposed) {
                    let (halves, _) = pairs.as_chunks_mut::<LANES>();
                    // SAFETY: the array has 32 bytes, and the address need not be aligned.
                    unsafe {
                        _mm256_storeu_si256(
                            halves[half].as_mut_ptr().cast(),
                            _mm256_cvtepi8_epi16(transposed),
                        );
                    }
                }
            }
        }
    }
}

/// Transposes 8 x 8 pairs. In a pair's index, the first three bits are the row, and the others the
/// column. Each round rotates the index by one bit.
#[inline]
#[target_feature(enable = "avx2")]
fn transpose(rows: &mut [__m128i; LANES]) {
    for _ in 0..3 {
        let [a, b, c, d, e, f, g, h] = *rows;
        *rows = [
            _mm_unpacklo_epi16(a, e),
            _mm_unpackhi_epi16(a, e),
            _mm_unpacklo_epi16(b, f),
            _mm_unpackhi_epi16(b, f),
            _mm_unpacklo_epi16(c, g),
            _mm_unpackhi_epi16(c, g),
            _mm_unpacklo_epi16(d, h),
            _mm_unpackhi_epi16(d, h),
        ];
    }
}

add_products_of_panel! {
    feature: "avx2", integers: __m256i, lanes: 8, vectors: 4,
    zero: _mm256_setzero_si256, load: _mm256_loadu_si256, splat: _mm256_set1_epi32,
    add_pairs: add_pairs, to_floats: _mm256_cvtepi32_ps, load_floats: _mm256_loadu_ps,
    store_floats: _mm256_storeu_ps, multiply: _mm256_mul_ps, add: _mm256_add_ps,
}
