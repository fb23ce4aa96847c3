//! Luma sample interpolation (8.4.2.2.1). Blocks are 8 or 16 samples wide, and are written to `to`
//! without padding. `at` is the offset of a block in its plane.

use crate::samples::samples;

/// Rows of the tallest block, plus those that the filter taps read above and below it.
const ROWS_MAX: usize = 16 + 5;
/// Applies the 6-tap filter to samples that are `step` apart, without rounding.
#[inline(always)]
fn six_tap<const W: usize>(plane: &[u8], at: usize, step: usize) -> [i16; W] {
    let [a, b, c, d, e, f]: [&[u8; W]; 6] =
        std::array::from_fn(|tap| samples(plane, at + tap * step - 2 * step));
    let mut sums = [0; W];
    for x in 0..W {
        let [a, b, c, d, e, f] = [a[x], b[x], c[x], d[x], e[x], f[x]].map(i16::from);
        sums[x] = a + f - 5 * (b + e) + 20 * (c + d);
    }
    sums
}

#[inline(always)]
fn rounded<const W: usize>(sums: &[i16; W]) -> [u8; W] {
    sums.map(|sum| ((sum + 16) >> 5).clamp(0, 255) as u8)
}

/// Returns the half-pel samples in the direction of `step`.
#[inline(always)]
fn half_pel<const W: usize>(plane: &[u8], at: usize, step: usize) -> [u8; W] {
    rounded(&six_tap(plane, at, step))
}

#[inline(always)]
fn average<const W: usize>(one: &[u8; W], other: &[u8; W]) -> [u8; W] {
    let mut averages = [0; W];
    for x in 0..W {
        averages[x] = ((u16::from(one[x]) + u16::from(other[x]) + 1) >> 1) as u8;
    }
    averages
}

#[inline(always)]
fn write<const W: usize>(to: &mut [u8], rows: usize, row: impl Fn(usize) -> [u8; W]) {
    let (to, _) = to.as_chunks_mut::<W>();
    to[..rows].iter_mut().enumerate().for_each(|(y, to)| *to = row(y));
}

/// Calls the instance of a function for the block's width.
macro_rules! by_width {
    ($function:ident, $width:expr, $($argument:expr),*) => {
        match $width {
            16 => $function::<16>($($argument),*),
            _ => $function::<8>($($argument),*),
        }
    };
}

fn half_pels<const W: usize>(
    plane: &[u8],
    (at, stride, step): (usize, usize, usize),
    to: &mut [u8],
    rows: usize,
) {
    write::<W>(to, rows, |y| half_pel(plane, at + y * stride, step));
}

pub fn mc_hor20(plane: &[u8], at: usize, stride: usize, to: &mut [u8], width: usize, rows: usize) {
    by_width!(half_pels, width, plane, (at, stride, 1), to, rows);
}

pub fn mc_ver02(plane: &[u8], at: usize, stride: usize, to: &mut [u8], width: usize, rows: usize) {
    by_width!(half_pels, width, plane, (at, stride, stride), to, rows);
}

/// Averages the half-pel samples with the full-pel samples at `full`.
fn quarter_pels<const W: usize>(
    plane: &[u8],
    (at, stride, step, full): (usize, usize, usize, usize),
    to: &mut [u8],
    rows: usize,
) {
    write::<W>(to, rows, |y| {
        average(&half_pel(plane, at + y * stride, step), samples(plane, full + y * stride))
    });
}

pub fn mc_hor_qpel(
    plane: &[u8],
    at: usize,
    stride: usize,
    to: &mut [u8],
    width: usize,
    rows: usize,
    next: usize,
) {
    by_width!(quarter_pels, width, plane, (at, stride, 1, at + next), to, rows);
}

pub fn mc_ver_qpel(
    plane: &[u8],
    at: usize,
    stride: usize,
    to: &mut [u8],
    width: usize,
    rows: usize,
    next: usize,
) {
    by_width!(quarter_pels, width, plane, (at, stride, stride, at + next * stride), to, rows);
}

/// Averages the horizontal and the vertical half-pel samples.
fn diagonals<const W: usize>(
    plane: &[u8],
    (across, down, stride): (usize, usize, usize),
    to: &mut [u8],
    rows: usize,
) {
    write::<W>(to, rows, |y| {
        average(
            &half_pel(plane, across + y * stride, 1),
            &half_pel(plane, down + y * stride, stride),
        )
    });
}

/// Here and below, `plane` starts two rows above and two columns left of the block.
pub fn mc_hv_qpel(
    plane: &[u8],
    stride: usize,
    to: &mut [u8],
    width: usize,
    rows: usize,
    across_row: usize,
    across_column: usize,
    down_row: usize,
    down_column: usize,
) {
    let across = (2 + across_row) * stride + 2 + across_column;
    let down = (2 + down_row) * stride + 2 + down_column;
    by_width!(diagonals, width, plane, (across, down, stride), to, rows);
}

/// The sample that the center sample is averaged with.
#[derive(Clone, Copy)]
enum Neighbor {
    None,
    /// The horizontal half-pel sample in this row or the next.
    Horizontal(usize),
    /// The vertical half-pel sample in this column or the next.
    Vertical(usize),
}

/// Computes the center half-pel samples, filtering horizontally and then vertically.
fn centers<const W: usize>(
    plane: &[u8],
    stride: usize,
    to: &mut [u8],
    rows: usize,
    neighbor: Neighbor,
) {
    let mut across = [[0; W]; ROWS_MAX];
    for (y, across) in across[..rows + 5].iter_mut().enumerate() {
        *across = six_tap(plane, y * stride + 2, 1);
    }
    write::<W>(to, rows, |y| {
        let [a, b, c, d, e, f] = across[y..].first_chunk().expect("five rows follow");
        let mut center = [0; W];
        for x in 0..W {
            let [a, b, c, d, e, f] = [a[x], b[x], c[x], d[x], e[x], f[x]].map(i32::from);
            let sum = a + f - 5 * (b + e) + 20 * (c + d);
            center[x] = ((sum + 512) >> 10).clamp(0, 255) as u8;
        }
        match neighbor {
            Neighbor::None => center,
            Neighbor::Horizontal(next) => average(&center, &rounded(&across[y + 2 + next])),
            Neighbor::Vertical(next) => {
                average(&center, &half_pel(plane, (y + 2) * stride + 2 + next, stride))
            }
        }
    });
}

pub fn mc_centre(plane: &[u8], stride: usize, to: &mut [u8], width: usize, rows: usize) {
    by_width!(centers, width, plane, stride, to, rows, Neighbor::None);
}

pub fn mc_centre_hq(
    plane: &[u8],
    stride: usize,
    to: &mut [u8],
    width: usize,
    rows: usize,
    next: usize,
) {
    by_width!(centers, width, plane, stride, to, rows, Neighbor::Horizontal(next));
}

pub fn mc_centre_vq(
    plane: &[u8],
    stride: usize,
    to: &mut [u8],
    width: usize,
    rows: usize,
    next: usize,
) {
    by_width!(centers, width, plane, stride, to, rows, Neighbor::Vertical(next));
}

fn averages<const W: usize>(
    (one, one_stride): (&[u8], usize),
    (other, other_stride): (&[u8], usize),
    to: &mut [u8],
    rows: usize,
) {
    write::<W>(to, rows, |y| {
        average(samples(one, y * one_stride), samples(other, y * other_stride))
    });
}

/// Averages two blocks of 4, 8 or 16 columns.
pub fn pixel_avg(
    to: &mut [u8],
    one: &[u8],
    one_stride: usize,
    other: &[u8],
    other_stride: usize,
    width: usize,
    rows: usize,
) {
    let (one, other) = ((one, one_stride), (other, other_stride));
    match width {
        4 => averages::<4>(one, other, to, rows),
        _ => by_width!(averages, width, one, other, to, rows),
    }
}

/// Only the library's encoder calls this, and falls back to scalar code on `false`.
pub fn hpel_fused(
    _plane: &[u8],
    _width: usize,
    _height: usize,
    _across: &mut [u8],
    _down: &mut [u8],
    _center: &mut [u8],
) -> bool {
    false
}
