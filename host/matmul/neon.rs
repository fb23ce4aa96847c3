//! NEON, which each aarch64 CPU has: 32 registers of four `f32`.

use std::arch::aarch64::{float32x4_t, vaddq_f32, vdupq_n_f32, vld1q_f32, vmulq_f32, vst1q_f32};

use super::blocks::{doubles_by_blocks, kernels_by_blocks};

kernels_by_blocks! {
    feature: "neon", vector: [float32x4_t; 4], rows: [8, 4, 2],
    load: vld1q_f32, store: vst1q_f32, splat: vdupq_n_f32,
    multiply: vmulq_f32, add: vaddq_f32,
}

doubles_by_blocks! {
    feature: "neon", vector: [float64x2_t; 2], pairs: [4, 2, 1], architecture: aarch64,
    load: vld1q_f64, store: vst1q_f64, splat: vdupq_n_f64,
    multiply: vmulq_f64, add: vaddq_f64,
}
