//! AVX-512, with or without VNNI: 16 lanes.

use std::arch::x86_64::*;

use super::pairs::{self, PairSums};
use super::{Simd, Vectorized};

pub fn is_available() -> bool {
    is_x86_feature_detected!("avx512bw") && is_x86_feature_detected!("avx512vl")
}

pub fn has_vnni() -> bool {
    is_available() && is_x86_feature_detected!("avx512vnni")
}

#[target_feature(enable = "avx512bw,avx512vl")]
pub fn run(work: impl Vectorized) {
    work.run::<Avx512<false>>();
}

#[target_feature(enable = "avx512bw,avx512vl,avx512vnni")]
pub fn run_with_vnni(work: impl Vectorized) {
    work.run::<Avx512<true>>();
}

struct Avx512<const VNNI: bool>;

impl<const VNNI: bool> PairSums for Avx512<VNNI> {
    intrinsics! {
        fn add_products(pairs: __m512i, weights: __m512i, inputs: u32) -> __m512i =
            _mm512_add_epi16(pairs, _mm512_maddubs_epi16(weights, Self::words(inputs)));
        fn widen(pairs: __m512i, factor: i16) -> __m512i =
            _mm512_madd_epi16(pairs, _mm512_set1_epi16(factor));
    }
}

impl<const VNNI: bool> Simd for Avx512<VNNI> {
    const LANES: usize = 16;
    const DOT_WORDS: usize = if VNNI { 1 } else { 8 };
    type Words = __m512i;
    type Floats = __m512;

    #[inline(always)]
    fn apart(work: impl FnOnce()) {
        if const { VNNI } {
            call_apart!("avx512bw,avx512vl,avx512vnni", work);
        } else {
            call_apart!("avx512bw,avx512vl", work);
        }
    }

    #[inline(always)]
    unsafe fn transpose(first: *const u8, stride: usize) -> [__m512i; 4] {
        // SAFETY: the CPU has the instructions, and the caller guarantees the bytes.
        unsafe {
            let mut rows = [_mm512_setzero_si512(); 4];
            for (index, row) in rows.iter_mut().enumerate() {
                let at = |quarter: usize| first.add((4 * quarter + index) * stride).cast();
                *row = _mm512_castsi128_si512(_mm_loadu_si128(at(0)));
                *row = _mm512_inserti32x4::<1>(*row, _mm_loadu_si128(at(1)));
                *row = _mm512_inserti32x4::<2>(*row, _mm_loadu_si128(at(2)));
                *row = _mm512_inserti32x4::<3>(*row, _mm_loadu_si128(at(3)));
            }
            let [a, b, c, d] = rows;
            let (ab, cd) = (_mm512_unpacklo_epi32(a, b), _mm512_unpacklo_epi32(c, d));
            let (ab2, cd2) = (_mm512_unpackhi_epi32(a, b), _mm512_unpackhi_epi32(c, d));
            [
                _mm512_unpacklo_epi64(ab, cd),
                _mm512_unpackhi_epi64(ab, cd),
                _mm512_unpacklo_epi64(ab2, cd2),
                _mm512_unpackhi_epi64(ab2, cd2),
            ]
        }
    }

    #[inline(always)]
    fn dot(mut sums: __m512i, weights: &[__m512i], bits: u32, inputs: &[u32]) -> __m512i {
        if !VNNI {
            return pairs::dot::<Self>(sums, weights, bits, inputs);
        }
        for (weights, inputs) in weights.iter().zip(inputs) {
            // SAFETY: the CPU has the instruction.
            sums = unsafe { _mm512_dpbusd_epi32(sums, *weights, Self::words(*inputs)) };
        }
        sums
    }

    intrinsics! {
        fn words(word: u32) -> __m512i = _mm512_set1_epi32(word.cast_signed());
        fn and(a: __m512i, b: __m512i) -> __m512i = _mm512_and_si512(a, b);
        fn xor(a: __m512i, b: __m512i) -> __m512i = _mm512_xor_si512(a, b);
        fn add_words(a: __m512i, b: __m512i) -> __m512i = _mm512_add_epi32(a, b);
        fn mul_words(a: __m512i, b: __m512i) -> __m512i = _mm512_mullo_epi32(a, b);
        fn shl(a: __m512i, bits: u32) -> __m512i = _mm512_sllv_epi32(a, Self::words(bits));
        fn shr(a: __m512i, bits: u32) -> __m512i = _mm512_srlv_epi32(a, Self::words(bits));
        fn shr_signed(a: __m512i, bits: u32) -> __m512i = _mm512_srav_epi32(a, Self::words(bits));
        fn lookup(table: &[u8; 16], indices: __m512i) -> __m512i = {
            let table = _mm_loadu_si128(table.as_ptr().cast());
            _mm512_shuffle_epi8(_mm512_broadcast_i32x4(table), indices)
        };
        fn floats(value: f32) -> __m512 = _mm512_set1_ps(value);
        fn add(a: __m512, b: __m512) -> __m512 = _mm512_add_ps(a, b);
        fn mul(a: __m512, b: __m512) -> __m512 = _mm512_mul_ps(a, b);
        fn from_bits(a: __m512i) -> __m512 = _mm512_castsi512_ps(a);
        fn from_signed(a: __m512i) -> __m512 = _mm512_cvtepi32_ps(a);
        fn from_f16(a: __m512i) -> __m512 = _mm512_cvtph_ps(_mm512_cvtepi32_epi16(a));
        fn load_f16(values: &[u16]) -> __m512 =
            _mm512_cvtph_ps(_mm256_loadu_si256(values[..16].as_ptr().cast()));
        fn store(a: __m512, to: &mut [f32]) -> () = _mm512_storeu_ps(to[..16].as_mut_ptr(), a);
        fn prefetch(address: *const u8) -> () = _mm_prefetch::<_MM_HINT_T1>(address.cast());
    }
}
