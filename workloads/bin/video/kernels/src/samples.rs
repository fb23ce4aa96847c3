//! Loads and stores rows of 4, 8 or 16 samples in the low lanes of a SIMD vector.

use core::arch::wasm32::*;

#[inline(always)]
pub fn samples<const N: usize>(plane: &[u8], at: usize) -> &[u8; N] {
    plane[at..].first_chunk().expect("the decoder passes planes with a margin")
}

#[inline(always)]
pub fn samples_mut<const N: usize>(plane: &mut [u8], at: usize) -> &mut [u8; N] {
    plane[at..].first_chunk_mut().expect("the decoder passes planes with a margin")
}

#[inline(always)]
pub fn load<const N: usize>(plane: &[u8], at: usize) -> v128 {
    let from = samples::<N>(plane, at).as_ptr();
    // SAFETY: there are `N` bytes.
    unsafe {
        match N {
            4 => v128_load32_zero(from.cast()),
            8 => v128_load64_zero(from.cast()),
            16 => v128_load(from.cast()),
            _ => unreachable!("rows have 4, 8 or 16 samples"),
        }
    }
}

/// Loads samples and widens them to 16 bits.
#[inline(always)]
pub fn load_wide<const N: usize>(plane: &[u8], at: usize) -> v128 {
    u16x8_extend_low_u8x16(load::<N>(plane, at))
}

#[inline(always)]
pub fn store<const N: usize>(plane: &mut [u8], at: usize, line: v128) {
    let to = samples_mut::<N>(plane, at).as_mut_ptr();
    // SAFETY: there are `N` bytes.
    unsafe {
        match N {
            4 => v128_store32_lane::<0>(line, to.cast()),
            8 => v128_store64_lane::<0>(line, to.cast()),
            16 => v128_store(to.cast(), line),
            _ => unreachable!("rows have 4, 8 or 16 samples"),
        }
    }
}
