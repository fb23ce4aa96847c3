//! WebAssembly SIMD, for browsers.

use std::arch::wasm32::{
    i16x8_load_extend_i8x8, i32x4_add, i32x4_dot_i16x8, i32x4_extract_lane, i32x4_splat, v128_load,
};

use super::row::{InputGroup, WeightRow};

/// Multiplies a row with a vector.
#[target_feature(enable = "simd128")]
pub fn multiply(row: WeightRow<'_>, vector: &[InputGroup]) -> f32 {
    let mut sum = 0.0;
    for ((weights, inputs), scale) in row.groups.iter().zip(vector).zip(row.scales) {
        let (weights, _) = weights.as_chunks::<8>();
        let (inputs, _) = inputs.as_chunks::<4>();
        let mut sums = i32x4_splat(0);
        for (weights, inputs) in weights.iter().zip(inputs) {
            // SAFETY: there are 8 weights and 8 elements, and the addresses need not be aligned.
            let products = unsafe {
                let weights = i16x8_load_extend_i8x8(weights.as_ptr().cast());
                i32x4_dot_i16x8(weights, v128_load(inputs.as_ptr().cast()))
            };
            sums = i32x4_add(sums, products);
        }
        let exact = i32x4_extract_lane::<0>(sums)
            + i32x4_extract_lane::<1>(sums)
            + i32x4_extract_lane::<2>(sums)
            + i32x4_extract_lane::<3>(sums);
        sum += exact as f32 * f32::from_le_bytes(*scale);
    }
    sum
}
