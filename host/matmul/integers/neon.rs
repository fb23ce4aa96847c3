//! NEON, which each aarch64 CPU has: 32 registers of eight elements.

use std::arch::aarch64::{
    vaddq_s32, vaddvq_s32, vdupq_n_s32, vget_low_s8, vget_low_s16, vld1q_s8, vld1q_s16,
    vmlal_high_s16, vmlal_s16, vmovl_high_s8, vmovl_s8,
};

use super::row::{InputGroup, WeightRow};

/// Multiplies a row with a vector.
#[target_feature(enable = "neon")]
pub fn multiply(row: WeightRow<'_>, vector: &[InputGroup]) -> f32 {
    let mut sum = 0.0;
    for ((weights, inputs), scale) in row.groups.iter().zip(vector).zip(row.scales) {
        let (weights, _) = weights.as_chunks::<16>();
        let (inputs, _) = inputs.as_chunks::<8>();
        let [mut a, mut b, mut c, mut d] = [vdupq_n_s32(0); 4];
        for (weights, inputs) in weights.iter().zip(inputs) {
            let inputs = inputs.as_ptr().cast::<i16>();
            // SAFETY: there are 16 weights and 16 elements, and the addresses need not be aligned.
            let (weights, first, last) = unsafe {
                (vld1q_s8(weights.as_ptr().cast()), vld1q_s16(inputs), vld1q_s16(inputs.add(8)))
            };
            let (low, high) = (vmovl_s8(vget_low_s8(weights)), vmovl_high_s8(weights));
            a = vmlal_s16(a, vget_low_s16(low), vget_low_s16(first));
            b = vmlal_high_s16(b, low, first);
            c = vmlal_s16(c, vget_low_s16(high), vget_low_s16(last));
            d = vmlal_high_s16(d, high, last);
        }
        let exact = vaddvq_s32(vaddq_s32(vaddq_s32(a, b), vaddq_s32(c, d)));
        sum += exact as f32 * f32::from_le_bytes(*scale);
    }
    sum
}
