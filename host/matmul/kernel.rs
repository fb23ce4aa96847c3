//! Choice of the instruction set.

use std::sync::LazyLock;

use super::factors::{Element, Factors};
use super::pairs::{Double, PanelFactors};
use super::taps::Taps;

/// An implementation of matrix multiplication, for an instruction set that this CPU has. All have
/// the same results.
#[derive(Clone, Copy, Debug)]
pub struct Kernel {
    name: &'static str,
    /// The caller must know that the CPU has the instruction set.
    add_product: unsafe fn(Factors<'_>, &mut [Element]),
    convolve: unsafe fn(Taps<'_>, &mut [Element]),
    multiply_doubles: unsafe fn(PanelFactors<'_>, &mut [Double]),
    scale_and_add: unsafe fn(&mut [Double], f64, &[Double]),
}

/// Returns the kernel in a module of this crate.
macro_rules! kernel {
    ($name:literal, $module:ident) => {
        Kernel {
            name: $name,
            add_product: crate::$module::add_product,
            convolve: crate::$module::convolve,
            multiply_doubles: crate::$module::doubles::multiply,
            scale_and_add: crate::$module::doubles::scale_and_add,
        }
    };
}

impl Kernel {
    /// Returns the fastest implementation. The first call looks for the instruction sets.
    pub fn fastest() -> Self {
        static FASTEST: LazyLock<Kernel> = LazyLock::new(|| Kernel::all()[0]);
        *FASTEST
    }

    /// Returns all implementations that this CPU can run, the fastest first.
    pub fn all() -> Vec<Self> {
        let mut all = Vec::new();
        #[cfg(target_arch = "x86_64")]
        {
            if is_x86_feature_detected!("avx512f") {
                all.push(kernel!("AVX-512", avx512));
            }
            if is_x86_feature_detected!("avx2") {
                all.push(kernel!("AVX2", avx2));
            }
            all.push(kernel!("SSE2", sse2));
        }
        #[cfg(all(target_arch = "aarch64", target_endian = "little"))]
        all.push(kernel!("NEON", neon));
        #[cfg(target_arch = "wasm32")]
        all.push(kernel!("SIMD128", simd128));
        all.push(kernel!("scalar", scalar));
        all
    }

    /// Returns the name of the instruction set.
    pub const fn name(self) -> &'static str {
        self.name
    }

    /// Adds the product of the factors to `sums`, which has the rows of A and the columns of B.
    pub(super) fn add_product(self, factors: Factors<'_>, sums: &mut [Element]) {
        // SAFETY: only `all` makes kernels, and only for instruction sets that the CPU has.
        unsafe { (self.add_product)(factors, sums) }
    }

    /// Writes the outputs of a convolution to `sums`, which has a row for each channel.
    pub(super) fn convolve(self, taps: Taps<'_>, sums: &mut [Element]) {
        // SAFETY: as above.
        unsafe { (self.convolve)(taps, sums) }
    }

    /// Writes the product of the factors to the start of each row of `sums`.
    pub(super) fn multiply_doubles(self, factors: PanelFactors<'_>, sums: &mut [Double]) {
        // SAFETY: as above.
        unsafe { (self.multiply_doubles)(factors, sums) }
    }

    /// Replaces each sum by `term + alpha * sum`, with canonical NaNs.
    pub(super) fn scale_and_add(self, sums: &mut [Double], alpha: f64, terms: &[Double]) {
        // SAFETY: as above.
        unsafe { (self.scale_and_add)(sums, alpha, terms) }
    }
}
