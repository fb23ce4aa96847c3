//! AVX2: 16 registers of eight `f32`.

use std::arch::x86_64::{
    __m256, _mm256_add_ps, _mm256_loadu_ps, _mm256_mul_ps, _mm256_set1_ps, _mm256_storeu_ps,
};

use super::blocks::{doubles_by_blocks, kernels_by_blocks};

kernels_by_blocks! {
    feature: "avx2", vector: [__m256; 8], rows: [4, 2],
    load: _mm256_loadu_ps, store: _mm256_storeu_ps, splat: _mm256_set1_ps,
    multiply: _mm256_mul_ps, add: _mm256_add_ps,
}

doubles_by_blocks! {
    feature: "avx2", vector: [__m256d; 4], pairs: [2, 1], architecture: x86_64,
    load: _mm256_loadu_pd, store: _mm256_storeu_pd, splat: _mm256_set1_pd,
    multiply: _mm256_mul_pd, add: _mm256_add_pd,
}
