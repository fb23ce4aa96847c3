//! Chroma sample interpolation (8.4.2.2.2).

use crate::samples::{load_wide, store};
use core::arch::wasm32::*;

/// Interpolates between four neighbors, whose `weights` sum to 64.
#[inline(always)]
fn bilinear<const W: usize>(
    plane: &[u8],
    stride: usize,
    to: &mut [u8],
    to_stride: usize,
    weights: &[u8; 4],
    rows: usize,
) {
    let [a, b, c, d] = weights.map(|weight| u16x8_splat(weight.into()));
    let row = |y: usize| [0, 1].map(|x| load_wide::<W>(plane, y * stride + x));
    let mut here = row(0);
    for y in 0..rows {
        let below = row(y + 1);
        let upper = u16x8_add(u16x8_mul(here[0], a), u16x8_mul(here[1], b));
        let lower = u16x8_add(u16x8_mul(below[0], c), u16x8_mul(below[1], d));
        let sum = u16x8_add(u16x8_add(upper, lower), u16x8_splat(32));
        let blended = u16x8_shr(sum, 6);
        store::<W>(to, y * to_stride, u8x16_narrow_i16x8(blended, blended));
        here = below;
    }
}

pub fn mc_chroma_w8(
    plane: &[u8],
    stride: usize,
    to: &mut [u8],
    to_stride: usize,
    weights: &[u8; 4],
    rows: usize,
) {
    bilinear::<8>(plane, stride, to, to_stride, weights, rows);
}

pub fn mc_chroma_w4(
    plane: &[u8],
    stride: usize,
    to: &mut [u8],
    to_stride: usize,
    weights: &[u8; 4],
    rows: usize,
) {
    bilinear::<4>(plane, stride, to, to_stride, weights, rows);
}
