//! SIMD helpers for slices of f32.
//!
//! The loops use indices, because array iterators would spill the vectors to memory.

use std::arch::wasm32::{f32x4_extract_lane, f32x4_splat, v128, v128_load, v128_store};

/// Elements in a `v128`.
pub const LANES: usize = 4;

/// Loads the vector at `index`, counted in vectors.
#[inline(always)]
pub fn load(elements: &[f32], index: usize) -> v128 {
    // SAFETY: the slice has the vector, whose address need not be aligned.
    unsafe { v128_load(elements[index * LANES..][..LANES].as_ptr().cast()) }
}

#[inline(always)]
pub fn store(elements: &mut [f32], index: usize, vector: v128) {
    // SAFETY: the slice has the vector, whose address need not be aligned.
    unsafe { v128_store(elements[index * LANES..][..LANES].as_mut_ptr().cast(), vector) }
}

/// Maps each element in place.
#[inline(always)]
pub fn map_in_place(elements: &mut [f32], map: impl Fn(v128) -> v128) {
    let (blocks, rest) = elements.as_chunks_mut::<{ 4 * LANES }>();
    for block in blocks {
        for index in 0..4 {
            let mapped = map(load(block, index));
            store(block, index, mapped);
        }
    }
    rest.iter_mut().for_each(|value| *value = map_scalar(*value, &map));
}

/// Copies between slices of the same length. `memory.copy` calls the host, so it is slower for
/// short rows.
#[inline(always)]
pub fn copy(from: &[f32], to: &mut [f32]) {
    match from.len() {
        128.. | ..4 => to.copy_from_slice(from),
        16.. => copy_by::<16>(from, to),
        4.. => copy_by::<4>(from, to),
    }
}

/// Copies in blocks. The last block may overlap the previous one.
#[inline(always)]
fn copy_by<const BLOCK: usize>(from: &[f32], to: &mut [f32]) {
    let copy = |from: &[f32; BLOCK], to: &mut [f32; BLOCK]| {
        for index in 0..BLOCK / LANES {
            store(to, index, load(from, index));
        }
    };
    for (from, to) in from.as_chunks().0.iter().zip(to.as_chunks_mut().0) {
        copy(from, to);
    }
    if !from.len().is_multiple_of(BLOCK)
        && let Some((from, to)) = from.last_chunk().zip(to.last_chunk_mut())
    {
        copy(from, to);
    }
}

#[inline(always)]
fn map_scalar(value: f32, map: impl Fn(v128) -> v128) -> f32 {
    f32x4_extract_lane::<0>(map(f32x4_splat(value)))
}
