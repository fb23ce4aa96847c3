//! Matrix multiplication that is bit-identical on every CPU: of small `f32` and `f64` matrices, of
//! quantized [`integers`], and as a [`convolution`].
//!
//! [`Tile`] is a matrix C of up to [`DIMENSION_MAX`] rows and columns. Products A * B are added to
//! it. Each element of C is one sum:
//!
//! 1. The steps of the sum are in ascending order of k, the column of A and the row of B.
//! 2. A step multiplies and rounds, then adds and rounds. No step uses a fused multiply-add, and
//!    none flushes denormal numbers to zero.
//! 3. At the end, a NaN becomes the canonical one.
//!
//! So a scalar loop is bit-identical to SIMD of any width, because a SIMD register holds sums of
//! several elements, and never parts of one sum. [`Kernel`] selects the instruction set.
//!
//! Elements are little-endian bytes at any address, as in the memory of a WebAssembly guest.

#![warn(missing_docs)]

// Elements as bytes, and the factors of a product.
mod factors;
// The exponential function.
mod exp;
// Activation functions.
mod activation;
// The operands of a convolution.
mod taps;
// The factors of a product of doubles.
mod pairs;
// The scalar loop, for any CPU.
mod scalar;
// The loop over blocks, for SIMD instruction sets.
mod blocks;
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
mod sse2;
// The instruction sets that this CPU has.
mod kernel;
// The matrix C.
mod tile;
// Convolution with a fused activation.
pub mod convolution;
// Matrix multiplication of doubles.
#[doc(hidden)]
pub mod doubles;
// Quantized matrix multiplication.
pub mod integers;
#[cfg(test)]
mod tests;

pub use self::exp::{ROUNDING_SHIFT, exp};
pub use self::kernel::Kernel;
#[doc(hidden)]
pub use self::tile::DIMENSION_MAX as SIDE_MAX;
pub use self::tile::{DIMENSION_MAX, Tile};
