//! WebAssembly SIMD, for browsers: four elements.

use std::arch::wasm32::{f32x4_add, f32x4_mul, f32x4_splat, v128, v128_load, v128_store};

use super::blocks::kernels_by_blocks;

kernels_by_blocks! {
    feature: "simd128", vector: [v128; 4], rows: [4, 2],
    load: v128_load, store: v128_store, splat: f32x4_splat,
    multiply: f32x4_mul, add: f32x4_add,
}
