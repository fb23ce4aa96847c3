//! Numbers of a slice as vectors of WebAssembly.
//!
//! Loops here count by index. The iterators of arrays would leave copies of the vectors in memory.

use std::arch::wasm32::{f32x4_extract_lane, f32x4_splat, v128, v128_load, v128_store};

/// Numbers in a vector.
pub const LANES: usize = 4;

/// Returns the vector with this index, which `numbers` must have.
#[inline(always)]
pub fn load(numbers: &[f32], index: usize) -> v128 {
    // SAFETY: the slice has the vector, whose address need not be aligned.
    unsafe { v128_load(numbers[index * LANES..][..LANES].as_ptr().cast()) }
}

#[inline(always)]
pub fn store(numbers: &mut [f32], index: usize, vector: v128) {
    // SAFETY: the slice has the vector, whose address need not be aligned.
    unsafe { v128_store(numbers[index * LANES..][..LANES].as_mut_ptr().cast(), vector) }
}

/// Changes each number in its place.
#[inline(always)]
pub fn change_each(numbers: &mut [f32], change: impl Fn(v128) -> v128) {
    let (blocks, rest) = numbers.as_chunks_mut::<{ 4 * LANES }>();
    for block in blocks {
        for index in 0..4 {
            let changed = change(load(block, index));
            store(block, index, changed);
        }
    }
    rest.iter_mut().for_each(|number| *number = change_one(*number, &change));
}

/// Copies numbers, and changes them on their way. For short rows, that is also faster than
/// `memory.copy`, which calls the host.
#[inline(always)]
pub fn copy(from: &[f32], to: &mut [f32], change: impl Fn(v128) -> v128) {
    match from.len() {
        16.. => copy_by::<16>(from, to, change),
        4.. => copy_by::<4>(from, to, change),
        _ => from.iter().zip(to).for_each(|(from, to)| *to = change_one(*from, &change)),
    }
}

/// Copies blocks of numbers. The last one may overlap the one before it.
#[inline(always)]
fn copy_by<const NUMBERS: usize>(from: &[f32], to: &mut [f32], change: impl Fn(v128) -> v128) {
    let to = &mut to[..from.len()];
    for (from, to) in from.as_chunks::<NUMBERS>().0.iter().zip(to.as_chunks_mut().0) {
        copy_block(from, to, &change);
    }
    if !from.len().is_multiple_of(NUMBERS)
        && let Some((from, to)) = from.last_chunk::<NUMBERS>().zip(to.last_chunk_mut())
    {
        copy_block(from, to, &change);
    }
}

#[inline(always)]
pub fn copy_block<const NUMBERS: usize>(
    from: &[f32; NUMBERS],
    to: &mut [f32; NUMBERS],
    change: impl Fn(v128) -> v128,
) {
    for index in 0..NUMBERS / LANES {
        store(to, index, change(load(from, index)));
    }
}

#[inline(always)]
fn change_one(number: f32, change: impl Fn(v128) -> v128) -> f32 {
    f32x4_extract_lane::<0>(change(f32x4_splat(number)))
}
