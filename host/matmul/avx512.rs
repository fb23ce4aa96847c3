//! AVX-512: 32 registers of sixteen `f32`.

use std::arch::x86_64::{
    __m512, _mm512_add_ps, _mm512_loadu_ps, _mm512_mul_ps, _mm512_set1_ps, _mm512_storeu_ps,
};

use super::blocks::{doubles_by_blocks, kernels_by_blocks};

kernels_by_blocks! {
    feature: "avx512f", vector: [__m512; 16], rows: [8, 4, 2],
    load: _mm512_loadu_ps, store: _mm512_storeu_ps, splat: _mm512_set1_ps,
    multiply: _mm512_mul_ps, add: _mm512_add_ps,
}

doubles_by_blocks! {
    feature: "avx512f", vector: [__m512d; 8], pairs: [4, 2, 1], architecture: x86_64,
    load: _mm512_loadu_pd, store: _mm512_storeu_pd, splat: _mm512_set1_pd,
    multiply: _mm512_mul_pd, add: _mm512_add_pd,
}
