//! AVX2: 8 lanes.

use std::arch::x86_64::*;

use super::pairs::{self, PairSums};
use super::{Simd, Vectorized};

pub fn is_available() -> bool {
    is_x86_feature_detected!("avx2") && is_x86_feature_detected!("f16c")
}

#[target_feature(enable = "avx2,f16c")]
pub fn run(work: impl Vectorized) {
    work.run::<Avx2>();
}

struct Avx2;

impl PairSums for Avx2 {
    intrinsics! {
        fn add_products(pairs: __m256i, weights: __m256i, inputs: u32) -> __m256i =
            _mm256_add_epi16(pairs, _mm256_maddubs_epi16(weights, Self::words(inputs)));
        fn widen(pairs: __m256i, factor: i16) -> __m256i =
            _mm256_madd_epi16(pairs, _mm256_set1_epi16(factor));
    }
}

impl Simd for Avx2 {
    const LANES: usize = 8;
    type Words = __m256i;
    type Floats = __m256;

    #[inline(always)]
    fn apart(work: impl FnOnce()) {
        call_apart!("avx2,f16c", work);
    }

    #[inline(always)]
    unsafe fn transpose(first: *const u8, stride: usize) -> [__m256i; 4] {
        // SAFETY: the CPU has the instructions, and the caller guarantees the bytes.
        unsafe {
            let mut rows = [_mm256_setzero_si256(); 4];
            for (index, row) in rows.iter_mut().enumerate() {
                let (low, high) = (first.add(index * stride), first.add((index + 4) * stride));
                *row = _mm256_loadu2_m128i(high.cast(), low.cast());
            }
            let [a, b, c, d] = rows;
            let (ab, cd) = (_mm256_unpacklo_epi32(a, b), _mm256_unpacklo_epi32(c, d));
            let (ab2, cd2) = (_mm256_unpackhi_epi32(a, b), _mm256_unpackhi_epi32(c, d));
            [
                _mm256_unpacklo_epi64(ab, cd),
                _mm256_unpackhi_epi64(ab, cd),
                _mm256_unpacklo_epi64(ab2, cd2),
                _mm256_unpackhi_epi64(ab2, cd2),
            ]
        }
    }

    #[inline(always)]
    fn dot(sums: __m256i, weights: &[__m256i], bits: u32, inputs: &[u32]) -> __m256i {
        pairs::dot::<Self>(sums, weights, bits, inputs)
    }

    intrinsics! {
        fn words(word: u32) -> __m256i = _mm256_set1_epi32(word.cast_signed());
        fn and(a: __m256i, b: __m256i) -> __m256i = _mm256_and_si256(a, b);
        fn xor(a: __m256i, b: __m256i) -> __m256i = _mm256_xor_si256(a, b);
        fn add_words(a: __m256i, b: __m256i) -> __m256i = _mm256_add_epi32(a, b);
        fn mul_words(a: __m256i, b: __m256i) -> __m256i = _mm256_mullo_epi32(a, b);
        fn shl(a: __m256i, bits: u32) -> __m256i = _mm256_sllv_epi32(a, Self::words(bits));
        fn shr(a: __m256i, bits: u32) -> __m256i = _mm256_srlv_epi32(a, Self::words(bits));
        fn shr_signed(a: __m256i, bits: u32) -> __m256i = _mm256_srav_epi32(a, Self::words(bits));
        fn lookup(table: &[u8; 16], indices: __m256i) -> __m256i = {
            let table = _mm_loadu_si128(table.as_ptr().cast());
            _mm256_shuffle_epi8(_mm256_broadcastsi128_si256(table), indices)
        };
        fn floats(value: f32) -> __m256 = _mm256_set1_ps(value);
        fn add(a: __m256, b: __m256) -> __m256 = _mm256_add_ps(a, b);
        fn mul(a: __m256, b: __m256) -> __m256 = _mm256_mul_ps(a, b);
        fn from_bits(a: __m256i) -> __m256 = _mm256_castsi256_ps(a);
        fn from_signed(a: __m256i) -> __m256 = _mm256_cvtepi32_ps(a);
        fn from_f16(a: __m256i) -> __m256 = {
            let halves = Self::and(a, Self::words(0xffff));
            let high = _mm256_extracti128_si256::<1>(halves);
            _mm256_cvtph_ps(_mm_packus_epi32(_mm256_castsi256_si128(halves), high))
        };
        fn load_f16(values: &[u16]) -> __m256 =
            _mm256_cvtph_ps(_mm_loadu_si128(values[..8].as_ptr().cast()));
        fn store(a: __m256, to: &mut [f32]) -> () = _mm256_storeu_ps(to[..8].as_mut_ptr(), a);
        fn prefetch(address: *const u8) -> () = _mm_prefetch::<_MM_HINT_T1>(address.cast());
    }
}
