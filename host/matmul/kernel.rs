//! Choice of the instruction set.

use std::sync::LazyLock;

use super::factors::{Element, Factors};
use super::scalar;

/// An implementation of matrix multiplication, for an instruction set that this CPU has. All have
/// the same results.
#[derive(Clone, Copy, Debug)]
pub struct Kernel {
    name: &'static str,
    /// The caller must know that the CPU has the instruction set.
    add_product: unsafe fn(Factors<'_>, &mut [Element]),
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
            use super::{avx2, avx512, sse2};
            if is_x86_feature_detected!("avx512f") {
                all.push(Self { name: "AVX-512", add_product: avx512::add_product });
            }
            if is_x86_feature_detected!("avx2") {
                all.push(Self { name: "AVX2", add_product: avx2::add_product });
            }
            all.push(Self { name: "SSE2", add_product: sse2::add_product });
        }
        #[cfg(all(target_arch = "aarch64", target_endian = "little"))]
        all.push(Self { name: "NEON", add_product: super::neon::add_product });
        #[cfg(target_arch = "wasm32")]
        all.push(Self { name: "SIMD128", add_product: super::simd128::add_product });
        all.push(Self { name: "scalar", add_product: scalar::add_product });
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
}
