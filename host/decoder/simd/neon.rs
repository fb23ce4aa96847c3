//! NEON: 4 lanes.

use std::arch::aarch64::*;

use super::Simd;

pub struct Neon;

impl Simd for Neon {
    const LANES: usize = 4;
    type Words = int32x4_t;
    type Floats = float32x4_t;

    #[inline(always)]
    unsafe fn transpose(first: *const u8, stride: usize) -> [int32x4_t; 4] {
        // SAFETY: each aarch64 CPU has NEON, and the caller guarantees the bytes.
        unsafe {
            let row = |index: usize| vreinterpretq_s32_u8(vld1q_u8(first.add(index * stride)));
            let (ac, bd) = (vzipq_s32(row(0), row(2)), vzipq_s32(row(1), row(3)));
            let (low, high) = (vzipq_s32(ac.0, bd.0), vzipq_s32(ac.1, bd.1));
            [low.0, low.1, high.0, high.1]
        }
    }

    #[inline(always)]
    fn dot(sums: int32x4_t, weights: &[int32x4_t], bits: u32, inputs: &[u32]) -> int32x4_t {
        // SAFETY: each aarch64 CPU has NEON.
        unsafe {
            let (mut low, mut high) = (Self::words(0), Self::words(0));
            for (weights, inputs) in weights.iter().zip(inputs) {
                let inputs = vreinterpretq_s8_s32(Self::words(*inputs));
                let products = if bits < 8 {
                    let weights = vreinterpretq_s8_s32(*weights);
                    let low = vmull_s8(vget_low_s8(weights), vget_low_s8(inputs));
                    [low, vmull_high_s8(weights, inputs)]
                } else {
                    let (weights, inputs) = (vreinterpretq_u8_s32(*weights), vmovl_high_s8(inputs));
                    [vmovl_u8(vget_low_u8(weights)), vmovl_high_u8(weights)]
                        .map(|weights| vmulq_s16(vreinterpretq_s16_u16(weights), inputs))
                };
                (low, high) = (vpadalq_s16(low, products[0]), vpadalq_s16(high, products[1]));
            }
            vaddq_s32(sums, vpaddq_s32(low, high))
        }
    }

    intrinsics! {
        fn words(word: u32) -> int32x4_t = vdupq_n_s32(word.cast_signed());
        fn and(a: int32x4_t, b: int32x4_t) -> int32x4_t = vandq_s32(a, b);
        fn xor(a: int32x4_t, b: int32x4_t) -> int32x4_t = veorq_s32(a, b);
        fn add_words(a: int32x4_t, b: int32x4_t) -> int32x4_t = vaddq_s32(a, b);
        fn mul_words(a: int32x4_t, b: int32x4_t) -> int32x4_t = vmulq_s32(a, b);
        fn shl(a: int32x4_t, bits: u32) -> int32x4_t = vshlq_s32(a, Self::words(bits));
        fn shr(a: int32x4_t, bits: u32) -> int32x4_t = {
            let shifted = vshlq_u32(vreinterpretq_u32_s32(a), Self::words(bits.wrapping_neg()));
            vreinterpretq_s32_u32(shifted)
        };
        fn shr_signed(a: int32x4_t, bits: u32) -> int32x4_t = Self::shl(a, bits.wrapping_neg());
        fn lookup(table: &[u8; 16], indices: int32x4_t) -> int32x4_t = {
            let bytes = vqtbl1q_u8(vld1q_u8(table.as_ptr()), vreinterpretq_u8_s32(indices));
            vreinterpretq_s32_u8(bytes)
        };
        fn floats(value: f32) -> float32x4_t = vdupq_n_f32(value);
        fn add(a: float32x4_t, b: float32x4_t) -> float32x4_t = vaddq_f32(a, b);
        fn mul(a: float32x4_t, b: float32x4_t) -> float32x4_t = vmulq_f32(a, b);
        fn from_bits(a: int32x4_t) -> float32x4_t = vreinterpretq_f32_s32(a);
        fn from_signed(a: int32x4_t) -> float32x4_t = vcvtq_f32_s32(a);
        fn load_f16(values: &[u16]) -> float32x4_t =
            Self::from_f16(vreinterpretq_s32_u32(vmovl_u16(vld1_u16(values[..4].as_ptr()))));
        fn store(a: float32x4_t, to: &mut [f32]) -> () = vst1q_f32(to[..4].as_mut_ptr(), a);
    }
}
