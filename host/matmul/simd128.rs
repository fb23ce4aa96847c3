//! WebAssembly SIMD, for browsers: four `f32`.

use std::arch::wasm32::{f32x4_add, f32x4_mul, f32x4_splat, v128, v128_load, v128_store};

use super::blocks::{doubles_by_blocks, kernels_by_blocks};

kernels_by_blocks! {
    feature: "simd128", vector: [v128; 4], rows: [4, 2],
    load: v128_load, store: v128_store, splat: f32x4_splat,
    multiply: f32x4_mul, add: f32x4_add,
}

doubles_by_blocks! {
    feature: "simd128", vector: [v128; 2], pairs: [2, 1], architecture: wasm32,
    load: v128_load, store: v128_store, splat: f64x2_splat,
    multiply: f64x2_mul, add: f64x2_add,
}
