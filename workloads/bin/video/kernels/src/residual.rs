//! Dequantization and inverse transform of 4x4 residual blocks (8.5).

use crate::samples::{load_wide, samples_mut};
use core::arch::wasm32::*;

/// The rows or columns of a block, with 32 bits per coefficient.
type Block = [v128; 4];

/// The position of each coefficient in the zigzag scan (8.5.6).
const ZIGZAG: [usize; 16] = [0, 1, 5, 6, 2, 4, 7, 12, 3, 8, 11, 13, 9, 10, 14, 15];

#[inline(always)]
fn rows(number: impl Fn(usize) -> i32) -> Block {
    [0, 4, 8, 12].map(|at| i32x4(number(at), number(at + 1), number(at + 2), number(at + 3)))
}

#[inline(always)]
fn transpose([a, b, c, d]: Block) -> Block {
    let (ab, cd) = (i32x4_shuffle::<0, 4, 1, 5>(a, b), i32x4_shuffle::<0, 4, 1, 5>(c, d));
    let (ab2, cd2) = (i32x4_shuffle::<2, 6, 3, 7>(a, b), i32x4_shuffle::<2, 6, 3, 7>(c, d));
    [
        i64x2_shuffle::<0, 2>(ab, cd),
        i64x2_shuffle::<1, 3>(ab, cd),
        i64x2_shuffle::<0, 2>(ab2, cd2),
        i64x2_shuffle::<1, 3>(ab2, cd2),
    ]
}

/// Transforms each column (8.5.12.2).
#[inline(always)]
fn inverse_transform([a, b, c, d]: Block) -> Block {
    let (even, odd) = (i32x4_add(a, c), i32x4_sub(a, c));
    let near = i32x4_sub(i32x4_shr(b, 1), d);
    let far = i32x4_add(b, i32x4_shr(d, 1));
    [i32x4_add(even, far), i32x4_add(odd, near), i32x4_sub(odd, near), i32x4_sub(even, far)]
}

/// Adds the residual to the prediction.
#[inline(always)]
fn add(
    [a, b, c, d]: Block,
    from: &[u8],
    (from_at, from_stride): (usize, usize),
    to: &mut [u8],
    (to_at, to_stride): (usize, usize),
) {
    let sum = |y: usize, residual: v128| {
        let [one, next] = [y, y + 1].map(|y| load_wide::<4>(from, from_at + y * from_stride));
        i16x8_add_sat(i64x2_shuffle::<0, 2>(one, next), residual)
    };
    let (upper, lower) = (i16x8_narrow_i32x4(a, b), i16x8_narrow_i32x4(c, d));
    let block = u8x16_narrow_i16x8(sum(0, upper), sum(2, lower));
    let rows = [
        u32x4_extract_lane::<0>(block),
        u32x4_extract_lane::<1>(block),
        u32x4_extract_lane::<2>(block),
        u32x4_extract_lane::<3>(block),
    ];
    for (y, row) in rows.into_iter().enumerate() {
        *samples_mut(to, to_at + y * to_stride) = row.to_le_bytes();
    }
}

#[inline(always)]
fn transform_and_add(
    block: Block,
    from: &[u8],
    from_layout: (usize, usize),
    to: &mut [u8],
    to_layout: (usize, usize),
) {
    let across = transpose(inverse_transform(transpose(block)));
    let rounded = |row| i32x4_shr(i32x4_add(row, i32x4_splat(32)), 6);
    add(inverse_transform(across).map(rounded), from, from_layout, to, to_layout);
}

pub fn idct4x4_add(
    coefficients: &[i32; 16],
    from: &[u8],
    from_at: usize,
    from_stride: usize,
    to: &mut [u8],
    to_at: usize,
    to_stride: usize,
) {
    let block = rows(|index| coefficients[index]);
    transform_and_add(block, from, (from_at, from_stride), to, (to_at, to_stride));
}

/// Adds a DC-only residual.
pub fn flat_add_4x4(
    residual: i32,
    from: &[u8],
    from_at: usize,
    from_stride: usize,
    to: &mut [u8],
    to_at: usize,
    to_stride: usize,
) {
    add([i32x4_splat(residual); 4], from, (from_at, from_stride), to, (to_at, to_stride));
}

/// Dequantizes coefficients in scan order, and continues as [`idct4x4_add`]. With `AC`, the DC
/// coefficient is passed separately as `first`, already dequantized.
pub fn idct4x4_deq_add<const AC: bool>(
    levels: &[i32; 16],
    scales: &[i32; 16],
    rounding: i32,
    shift: i32,
    first: i32,
    from: &[u8],
    from_at: usize,
    from_stride: usize,
    to: &mut [u8],
    to_at: usize,
    to_stride: usize,
) {
    let skipped = usize::from(AC);
    let levels = rows(|at| ZIGZAG[at].checked_sub(skipped).map_or(0, |index| levels[index]));
    let scales = rows(|index| scales[index]);
    let mut block = [0, 1, 2, 3].map(|y| {
        let scaled = i32x4_add(i32x4_mul(levels[y], scales[y]), i32x4_splat(rounding));
        i32x4_shr(scaled, shift as u32)
    });
    if AC {
        block[0] = i32x4_replace_lane::<0>(block[0], first);
    }
    transform_and_add(block, from, (from_at, from_stride), to, (to_at, to_stride));
}

/// Transforms and dequantizes the luma DC coefficients of a macroblock (8.5.10).
pub fn luma_dc_from_scan(levels: &[i32; 16], scale: i32, rounding: i32, shift: i32) -> [i32; 16] {
    let columns = |[a, b, c, d]: Block| -> Block {
        let (ab, cd) = (i32x4_add(a, b), i32x4_add(c, d));
        let (a_b, c_d) = (i32x4_sub(a, b), i32x4_sub(c, d));
        [i32x4_add(ab, cd), i32x4_sub(ab, cd), i32x4_sub(a_b, c_d), i32x4_add(a_b, c_d)]
    };
    let block = columns(transpose(columns(transpose(rows(|index| levels[ZIGZAG[index]])))));
    let mut scaled = [0; 16];
    for (row, to) in block.into_iter().zip(scaled.as_chunks_mut::<4>().0) {
        let sum = i32x4_add(i32x4_mul(row, i32x4_splat(scale)), i32x4_splat(rounding));
        // SAFETY: a row has four elements.
        unsafe { v128_store(to.as_mut_ptr().cast(), i32x4_shr(sum, shift as u32)) };
    }
    scaled
}

/// Reorders the 16 luma and 8 chroma blocks of a macroblock from Z order to raster order (6.4.3).
pub fn nnz_raster_from_z(counts: &[u8; 24]) -> [u8; 24] {
    std::array::from_fn(|index| {
        let from = [0, 2, 1, 3][index / 2 % 4];
        counts[index / 8 * 8 + from * 2 + index % 2]
    })
}
