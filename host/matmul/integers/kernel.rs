//! Choice of the instruction set for quantized matrix multiplication.

use std::sync::LazyLock;

use super::panel::PanelKernel;
use super::row::{self, InputGroup, WeightRow};

/// An implementation of quantized matrix multiplication, for an instruction set that this CPU has.
/// All have the same results.
#[derive(Clone, Copy, Debug)]
pub struct IntegerKernel {
    name: &'static str,
    /// Multiplies a row with a vector. The caller must know that the CPU has the instruction set.
    multiply: unsafe fn(WeightRow<'_>, &[InputGroup]) -> f32,
    /// Functions for many vectors, if these are faster.
    pub(super) panels: Option<PanelKernel>,
}

impl IntegerKernel {
    /// Returns the fastest implementation. The first call looks for the instruction sets.
    pub fn fastest() -> Self {
        static FASTEST: LazyLock<IntegerKernel> = LazyLock::new(|| IntegerKernel::all()[0]);
        *FASTEST
    }

    /// Returns all implementations that this CPU can run, the fastest first.
    pub fn all() -> Vec<Self> {
        let mut all = Vec::new();
        #[cfg(target_arch = "x86_64")]
        if is_x86_feature_detected!("avx2") {
            use super::{avx2, avx512, vnni};
            let mut add = |name, add_products| {
                let panels = Some(PanelKernel { fill: avx2::fill, add_products });
                all.push(Self { name, multiply: avx2::multiply, panels });
            };
            if is_x86_feature_detected!("avx512f") && is_x86_feature_detected!("avx512vnni") {
                add("AVX-512 VNNI", vnni::add_products);
            }
            if is_x86_feature_detected!("avx512f") && is_x86_feature_detected!("avx512bw") {
                add("AVX-512", avx512::add_products);
            }
            add("AVX2", avx2::add_products);
        }
        #[cfg(all(target_arch = "aarch64", target_endian = "little"))]
        all.push(Self { name: "NEON", multiply: super::neon::multiply, panels: None });
        #[cfg(target_arch = "wasm32")]
        all.push(Self { name: "SIMD128", multiply: super::simd128::multiply, panels: None });
        all.push(Self { name: "scalar", multiply: row::multiply, panels: None });
        all
    }

    /// Returns the name of the instruction set.
    pub const fn name(self) -> &'static str {
        self.name
    }

    /// Multiplies a row with a vector.
    pub(super) fn multiply(self, row: WeightRow<'_>, vector: &[InputGroup]) -> f32 {
        // SAFETY: only `all` makes kernels, and only for instruction sets that the CPU has.
        unsafe { (self.multiply)(row, vector) }
    }
}
