//! Quantized matrix multiplication: rows of int8 weights with vectors of int16 activations.
//!
//! Each group of [`GROUP`] weights in a row has a scale, and each vector has one. A product is one
//! sum:
//!
//! 1. The products of a group are added as integers. Their sum is at most 2^28, so it is exact in
//!    any order, and each CPU can use its own SIMD instructions.
//! 2. The sum becomes an `f32`, and is multiplied by the group's scale.
//! 3. These are added in ascending order of the groups, from zero on.
//! 4. The last sum is multiplied by the vector's scale. A NaN becomes the canonical one.
//!
//! Each step with floats rounds, and none is fused with another.

// Groups, and the scalar loop over a row.
mod row;
// Several rows, in the order in which wide SIMD registers need them.
mod panel;
// Instruction sets.
#[cfg(target_arch = "x86_64")]
mod avx2;
#[cfg(target_arch = "x86_64")]
mod avx512;
#[cfg(all(target_arch = "aarch64", target_endian = "little"))]
mod neon;
#[cfg(target_arch = "wasm32")]
mod simd128;
#[cfg(target_arch = "x86_64")]
mod vnni;
// The instruction sets that this CPU has.
mod kernel;
// The products of all rows with all vectors.
mod products;
#[cfg(test)]
mod tests;

pub use self::kernel::IntegerKernel;
pub use self::products::{GROUPS_MAX, IntegerProducts, PRODUCTS_MAX, VECTORS_MAX};
pub use self::row::GROUP;
