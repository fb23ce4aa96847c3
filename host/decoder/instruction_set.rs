//! Choice of the instruction set.

use crate::simd::{self, Vectorized};

/// An instruction set that this CPU has. All give the same results.
#[derive(Clone, Copy, Debug)]
pub struct InstructionSet(Instructions);

#[derive(Clone, Copy, Debug)]
enum Instructions {
    Scalar,
    #[cfg(target_arch = "x86_64")]
    Avx2,
    #[cfg(target_arch = "x86_64")]
    Avx512,
    #[cfg(target_arch = "x86_64")]
    Avx512Vnni,
    #[cfg(all(target_arch = "aarch64", target_endian = "little"))]
    Neon,
    #[cfg(target_arch = "wasm32")]
    Simd128,
}

impl InstructionSet {
    /// Returns all that this CPU has, the fastest last.
    pub fn all() -> impl Iterator<Item = Self> {
        let all = [
            (Instructions::Scalar, true),
            #[cfg(target_arch = "x86_64")]
            (Instructions::Avx2, simd::avx2::is_available()),
            #[cfg(target_arch = "x86_64")]
            (Instructions::Avx512, simd::avx512::is_available()),
            #[cfg(target_arch = "x86_64")]
            (Instructions::Avx512Vnni, simd::avx512::has_vnni()),
            #[cfg(all(target_arch = "aarch64", target_endian = "little"))]
            (Instructions::Neon, true),
            #[cfg(target_arch = "wasm32")]
            (Instructions::Simd128, true),
        ];
        all.into_iter().filter(|(_, is_available)| *is_available).map(|(set, _)| Self(set))
    }

    /// Returns the fastest one.
    pub fn fastest() -> Self {
        Self::all().last().unwrap_or(Self(Instructions::Scalar))
    }

    pub(crate) fn run(self, work: impl Vectorized) {
        match self.0 {
            Instructions::Scalar => work.run::<simd::scalar::Scalar>(),
            // SAFETY: `all` has found the instructions.
            #[cfg(target_arch = "x86_64")]
            Instructions::Avx2 => unsafe { simd::avx2::run(work) },
            // SAFETY: as above.
            #[cfg(target_arch = "x86_64")]
            Instructions::Avx512 => unsafe { simd::avx512::run(work) },
            // SAFETY: as above.
            #[cfg(target_arch = "x86_64")]
            Instructions::Avx512Vnni => unsafe { simd::avx512::run_with_vnni(work) },
            #[cfg(all(target_arch = "aarch64", target_endian = "little"))]
            Instructions::Neon => work.run::<simd::neon::Neon>(),
            #[cfg(target_arch = "wasm32")]
            Instructions::Simd128 => simd::simd128::run(work),
        }
    }
}
