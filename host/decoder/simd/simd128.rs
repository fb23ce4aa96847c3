//! The SIMD of WebAssembly, for the verifier in browsers: 4 lanes.

use std::arch::wasm32::*;

use super::{Simd, Vectorized};

#[target_feature(enable = "simd128")]
pub fn run(work: impl Vectorized) {
    work.run::<Simd128>();
}

struct Simd128;

impl Simd for Simd128 {
    const LANES: usize = 4;
    type Words = v128;
    type Floats = v128;

    #[inline(always)]
    fn apart(work: impl FnOnce()) {
        call_apart!("simd128", work);
    }

    #[inline(always)]
    unsafe fn transpose(first: *const u8, stride: usize) -> [v128; 4] {
        // SAFETY: guaranteed by the caller.
        let [a, b, c, d] = [0, 1, 2, 3]
            .map(|row| unsafe { first.add(row * stride).cast::<v128>().read_unaligned() });
        let (ab, cd) = (i32x4_shuffle::<0, 4, 1, 5>(a, b), i32x4_shuffle::<0, 4, 1, 5>(c, d));
        let (ab2, cd2) = (i32x4_shuffle::<2, 6, 3, 7>(a, b), i32x4_shuffle::<2, 6, 3, 7>(c, d));
        [
            i64x2_shuffle::<0, 2>(ab, cd),
            i64x2_shuffle::<1, 3>(ab, cd),
            i64x2_shuffle::<0, 2>(ab2, cd2),
            i64x2_shuffle::<1, 3>(ab2, cd2),
        ]
    }

    #[inline(always)]
    fn dot(mut sums: v128, weights: &[v128], _bits: u32, inputs: &[u32]) -> v128 {
        for (weights, inputs) in weights.iter().zip(inputs) {
            let inputs = u32x4_splat(*inputs);
            let even_weights = v128_and(*weights, u16x8_splat(0xff));
            let even = i32x4_dot_i16x8(even_weights, i16x8_shr(i16x8_shl(inputs, 8), 8));
            let odd = i32x4_dot_i16x8(u16x8_shr(*weights, 8), i16x8_shr(inputs, 8));
            sums = i32x4_add(sums, i32x4_add(even, odd));
        }
        sums
    }

    intrinsics! {
        fn words(word: u32) -> v128 = u32x4_splat(word);
        fn and(a: v128, b: v128) -> v128 = v128_and(a, b);
        fn xor(a: v128, b: v128) -> v128 = v128_xor(a, b);
        fn add_words(a: v128, b: v128) -> v128 = i32x4_add(a, b);
        fn mul_words(a: v128, b: v128) -> v128 = i32x4_mul(a, b);
        fn shl(a: v128, bits: u32) -> v128 = i32x4_shl(a, bits);
        fn shr(a: v128, bits: u32) -> v128 = u32x4_shr(a, bits);
        fn shr_signed(a: v128, bits: u32) -> v128 = i32x4_shr(a, bits);
        fn lookup(table: &[u8; 16], indices: v128) -> v128 =
            u8x16_swizzle(v128_load(table.as_ptr().cast()), indices);
        fn floats(value: f32) -> v128 = f32x4_splat(value);
        fn add(a: v128, b: v128) -> v128 = f32x4_add(a, b);
        fn mul(a: v128, b: v128) -> v128 = f32x4_mul(a, b);
        fn from_bits(a: v128) -> v128 = a;
        fn from_signed(a: v128) -> v128 = f32x4_convert_i32x4(a);
        fn load_f16(values: &[u16]) -> v128 =
            Self::from_f16(u32x4_load_extend_u16x4(values[..4].as_ptr()));
        fn store(a: v128, to: &mut [f32]) -> () = v128_store(to[..4].as_mut_ptr().cast(), a);
    }
}
