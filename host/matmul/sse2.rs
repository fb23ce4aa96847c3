//! SSE2, which each x86-64 CPU has: 16 registers of four `f32`.

use std::arch::x86_64::{__m128, _mm_add_ps, _mm_loadu_ps, _mm_mul_ps, _mm_set1_ps, _mm_storeu_ps};

use super::blocks::{doubles_by_blocks, kernels_by_blocks};

kernels_by_blocks! {
    feature: "sse2", vector: [__m128; 4], rows: [4, 2],
    load: _mm_loadu_ps, store: _mm_storeu_ps, splat: _mm_set1_ps,
    multiply: _mm_mul_ps, add: _mm_add_ps,
}

doubles_by_blocks! {
    feature: "sse2", vector: [__m128d; 2], pairs: [2, 1], architecture: x86_64,
    load: _mm_loadu_pd, store: _mm_storeu_pd, splat: _mm_set1_pd,
    multiply: _mm_mul_pd, add: _mm_add_pd,
}
