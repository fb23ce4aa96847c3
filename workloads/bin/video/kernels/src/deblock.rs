//! The deblocking filter (8.7.2). The 16 lines of samples that cross an edge are filtered at once:
//! `[p3, p2, p1, p0, q0, q1, q2, q3]` has one SIMD vector for each position on the lines.
//!
//! Auto-vectorization would widen the samples to 16 bits. Averages and saturating sums of bytes
//! need half as many instructions.

use crate::samples::{load, samples, samples_mut, store};
use core::arch::wasm32::*;

type Lines = v128;

/// Alpha and beta, minus one. A larger step is a real edge in the picture, and is not filtered.
#[derive(Clone, Copy)]
struct Thresholds {
    alpha: u8,
    beta: u8,
}

impl Thresholds {
    /// Returns `None` if a threshold is zero, which disables the filter.
    fn new(alpha: i32, beta: i32) -> Option<Self> {
        let less = |limit: i32| u8::try_from(limit - 1).ok();
        Some(Self { alpha: less(alpha)?, beta: less(beta)? })
    }

    /// Returns the mask of the lines on which two samples differ by less than beta.
    #[inline(always)]
    fn are_flat(self, one: Lines, other: Lines) -> Lines {
        u8x16_le(abs_diff(one, other), u8x16_splat(self.beta))
    }

    #[inline(always)]
    fn filter_mask(self, [p1, p0, q0, q1]: [Lines; 4]) -> Lines {
        let is_small = u8x16_le(abs_diff(p0, q0), u8x16_splat(self.alpha));
        v128_and(is_small, v128_and(self.are_flat(p1, p0), self.are_flat(q1, q0)))
    }
}

#[inline(always)]
fn abs_diff(one: Lines, other: Lines) -> Lines {
    v128_or(u8x16_sub_sat(one, other), u8x16_sub_sat(other, one))
}

/// Returns the averages, rounded down.
#[inline(always)]
fn floor_average(one: Lines, other: Lines) -> Lines {
    let odd = v128_and(v128_xor(one, other), u8x16_splat(1));
    u8x16_sub(u8x16_avgr(one, other), odd)
}

/// Moves `p0` and `q0` toward each other by `(4 * (q0 - p0) + p1 - q1 + 4) >> 3`, clipped to `tc`.
#[inline(always)]
fn apply_delta([p1, p0, q0, q1]: [Lines; 4], tc: Lines) -> [Lines; 2] {
    // Half of a difference is the average with the complement, biased by 128. The total bias is
    // 161.
    let zero = u8x16_splat(161);
    let odd = v128_and(v128_xor(p0, q0), u8x16_splat(1));
    let outer = u8x16_avgr(u8x16_avgr(u8x16_avgr(v128_not(q1), p1), u8x16_splat(3)), odd);
    let sum = u8x16_add_sat(outer, u8x16_avgr(v128_not(p0), q0));
    let up = u8x16_min(u8x16_sub_sat(sum, zero), tc);
    let down = u8x16_min(u8x16_sub_sat(zero, sum), tc);
    [u8x16_add_sat(u8x16_sub_sat(p0, down), up), u8x16_add_sat(u8x16_sub_sat(q0, up), down)]
}

/// The luma filter for a boundary strength below 4 (8.7.2.3). `tc` is the clipping value of each
/// line, or negative to skip it. Returns `p1`, `p0`, `q0` and `q1`.
#[inline(always)]
fn normal_luma(lines: [Lines; 8], limits: Thresholds, tc: Lines) -> [Lines; 4] {
    let [_, p2, p1, p0, q0, q1, q2, _] = lines;
    let inner = [p1, p0, q0, q1];
    let is_filtered = v128_and(limits.filter_mask(inner), i8x16_gt(tc, i8x16_splat(-1)));
    let tc = v128_and(tc, is_filtered);
    let is_p_flat = v128_and(limits.are_flat(p2, p0), is_filtered);
    let is_q_flat = v128_and(limits.are_flat(q2, q0), is_filtered);
    let middle = u8x16_avgr(p0, q0);
    let outer = |far, near, is_flat| {
        let tc = v128_and(tc, is_flat);
        let smooth = u8x16_max(floor_average(far, middle), u8x16_sub_sat(near, tc));
        u8x16_min(smooth, u8x16_add_sat(near, tc))
    };
    // A set mask is -1, so subtracting it adds one.
    let [new_p0, new_q0] = apply_delta(inner, u8x16_sub(u8x16_sub(tc, is_p_flat), is_q_flat));
    [outer(p2, p1, is_p_flat), new_p0, new_q0, outer(q2, q1, is_q_flat)]
}

/// The luma filter for boundary strength 4, at the edges of intra macroblocks (8.7.2.4).
#[inline(always)]
fn strong_luma(lines: [Lines; 8], limits: Thresholds) -> [Lines; 8] {
    let [p3, p2, p1, p0, q0, q1, q2, q3] = lines;
    let is_filtered = limits.filter_mask([p1, p0, q0, q1]);
    let is_near = u8x16_le(abs_diff(p0, q0), u8x16_splat(((limits.alpha + 1) >> 2) + 1));
    let is_small = v128_and(is_filtered, is_near);
    let halves = [
        lines.map(|line| u16x8_extend_low_u8x16(line)),
        lines.map(|line| u16x8_extend_high_u8x16(line)),
    ];
    // The new samples of one side, starting at the edge.
    let side = |taps: [usize; 6], old: [Lines; 3], is_flat: Lines| {
        let is_flat = v128_and(is_small, is_flat);
        let sums = halves.map(|half| {
            let [a3, a2, a1, a0, b0, b1] = taps.map(|index| half[index]);
            let add = u16x8_add;
            let double = |sum| u16x8_shl(sum, 1);
            let near = add(add(a1, a0), b0);
            let all = add(a2, near);
            let rounded = |sum, bits| u16x8_shr(add(sum, u16x8_splat(1_u16 << (bits - 1))), bits);
            [
                rounded(add(add(double(near), a2), b1), 3),
                rounded(all, 2),
                rounded(add(double(add(a3, a2)), all), 3),
                rounded(add(add(double(a1), a0), b1), 2),
            ]
        });
        let [n0, n1, n2, alone] =
            [0, 1, 2, 3].map(|index| u8x16_narrow_i16x8(sums[0][index], sums[1][index]));
        [
            v128_bitselect(n0, v128_bitselect(alone, old[0], is_filtered), is_flat),
            v128_bitselect(n1, old[1], is_flat),
            v128_bitselect(n2, old[2], is_flat),
        ]
    };
    let [new_p0, new_p1, new_p2] = side([0, 1, 2, 3, 4, 5], [p0, p1, p2], limits.are_flat(p2, p0));
    let [new_q0, new_q1, new_q2] = side([7, 6, 5, 4, 3, 2], [q0, q1, q2], limits.are_flat(q2, q0));
    [p3, new_p2, new_p1, new_p0, new_q0, new_q1, new_q2, q3]
}

/// The chroma filter for a boundary strength below 4. Returns `p0` and `q0`. A `tc` of 0 leaves a
/// line unchanged.
#[inline(always)]
fn normal_chroma(lines: [Lines; 4], limits: Thresholds, tc: Lines) -> [Lines; 2] {
    apply_delta(lines, v128_and(tc, limits.filter_mask(lines)))
}

#[inline(always)]
fn strong_chroma(lines: [Lines; 4], limits: Thresholds) -> [Lines; 2] {
    let ([p1, p0, q0, q1], is_filtered) = (lines, limits.filter_mask(lines));
    [
        v128_bitselect(u8x16_avgr(p1, floor_average(p0, q1)), p0, is_filtered),
        v128_bitselect(u8x16_avgr(q1, floor_average(q0, p1)), q0, is_filtered),
    ]
}

/// Interleaves the bytes of two vectors, and returns the low and the high half.
#[inline(always)]
fn zip8(a: v128, b: v128) -> [v128; 2] {
    [
        u8x16_shuffle::<0, 16, 1, 17, 2, 18, 3, 19, 4, 20, 5, 21, 6, 22, 7, 23>(a, b),
        u8x16_shuffle::<8, 24, 9, 25, 10, 26, 11, 27, 12, 28, 13, 29, 14, 30, 15, 31>(a, b),
    ]
}

/// Interleaves 16-bit lanes.
#[inline(always)]
fn zip16(a: v128, b: v128) -> [v128; 2] {
    [
        u16x8_shuffle::<0, 8, 1, 9, 2, 10, 3, 11>(a, b),
        u16x8_shuffle::<4, 12, 5, 13, 6, 14, 7, 15>(a, b),
    ]
}

/// Interleaves 32-bit lanes.
#[inline(always)]
fn zip32(a: v128, b: v128) -> [v128; 2] {
    [u32x4_shuffle::<0, 4, 1, 5>(a, b), u32x4_shuffle::<2, 6, 3, 7>(a, b)]
}

/// Loads 16 rows of 8 samples, transposed.
#[inline(always)]
fn columns(plane: &[u8], stride: usize) -> [Lines; 8] {
    let row = |y: usize| load::<8>(plane, y * stride);
    // Each step interleaves rows that are half as far apart.
    let eights: [v128; 8] = core::array::from_fn(|y| zip8(row(y), row(y + 8))[0]);
    let [a, b, c, d] = [0, 1, 2, 3].map(|y| zip8(eights[y], eights[y + 4]));
    let quarters = [0, 1].map(|half| [zip8(a[half], c[half]), zip8(b[half], d[half])]);
    let [[e, f], [g, h]] = quarters;
    let [[c0, c1], [c2, c3]] = [zip8(e[0], f[0]), zip8(e[1], f[1])];
    let [[c4, c5], [c6, c7]] = [zip8(g[0], h[0]), zip8(g[1], h[1])];
    [c0, c1, c2, c3, c4, c5, c6, c7]
}

/// Transposes four columns to rows of four bytes, with four rows in each vector.
#[inline(always)]
fn rows_of_four([a, b, c, d]: [Lines; 4]) -> [v128; 4] {
    let (ab, cd) = (zip8(a, b), zip8(c, d));
    let [[one, two], [three, four]] = [zip16(ab[0], cd[0]), zip16(ab[1], cd[1])];
    [one, two, three, four]
}

/// Stores 16 rows of four bytes at the offsets that `offset` returns.
#[inline(always)]
fn write_fours(plane: &mut [u8], rows: [v128; 4], offset: impl Fn(usize) -> usize) {
    for (index, rows) in rows.into_iter().enumerate() {
        let rows = [
            u32x4_extract_lane::<0>(rows),
            u32x4_extract_lane::<1>(rows),
            u32x4_extract_lane::<2>(rows),
            u32x4_extract_lane::<3>(rows),
        ];
        for (y, row) in rows.into_iter().enumerate() {
            *samples_mut(plane, offset(4 * index + y)) = row.to_le_bytes();
        }
    }
}

/// Expands the luma clipping values: four lines share one.
#[inline(always)]
fn luma_tc(tc: &[i8; 4]) -> Lines {
    let all = i32x4_splat(i32::from_le_bytes(tc.map(|tc| tc as u8)));
    u8x16_shuffle::<0, 0, 0, 0, 1, 1, 1, 1, 2, 2, 2, 2, 3, 3, 3, 3>(all, all)
}

/// Expands the clipping values of both chroma planes: two lines share one.
#[inline(always)]
fn chroma_tc(tc: &[i8; 4]) -> Lines {
    let all = i32x4_splat(i32::from_le_bytes(tc.map(|tc| tc as u8)));
    u8x16_shuffle::<0, 0, 1, 1, 2, 2, 3, 3, 0, 0, 1, 1, 2, 2, 3, 3>(all, all)
}

// `v` filters vertically, across a horizontal edge, and `h` across a vertical edge.

pub fn deblock_luma_lt4_v(plane: &mut [u8], stride: usize, alpha: i32, beta: i32, tc: &[i8; 4]) {
    let Some(limits) = Thresholds::new(alpha, beta) else { return };
    let lines = core::array::from_fn(|y| {
        if y % 7 == 0 { u8x16_splat(0) } else { load::<16>(plane, y * stride) }
    });
    let new = normal_luma(lines, limits, luma_tc(tc));
    (2..).zip(new).for_each(|(y, line)| store::<16>(plane, y * stride, line));
}

pub fn deblock_luma_eq4_v(plane: &mut [u8], stride: usize, alpha: i32, beta: i32) {
    let Some(limits) = Thresholds::new(alpha, beta) else { return };
    let new = strong_luma(core::array::from_fn(|y| load::<16>(plane, y * stride)), limits);
    (0..).zip(new).for_each(|(y, line)| store::<16>(plane, y * stride, line));
}

pub fn deblock_luma_lt4_h(plane: &mut [u8], stride: usize, alpha: i32, beta: i32, tc: &[i8; 4]) {
    let Some(limits) = Thresholds::new(alpha, beta) else { return };
    let new = normal_luma(columns(plane, stride), limits, luma_tc(tc));
    write_fours(plane, rows_of_four(new), |y| y * stride + 2);
}

pub fn deblock_luma_eq4_h(plane: &mut [u8], stride: usize, alpha: i32, beta: i32) {
    let Some(limits) = Thresholds::new(alpha, beta) else { return };
    let [a, b, c, d, e, f, g, h] = strong_luma(columns(plane, stride), limits);
    write_fours(plane, rows_of_four([a, b, c, d]), |y| y * stride);
    write_fours(plane, rows_of_four([e, f, g, h]), |y| y * stride + 4);
}

/// Filters 8 lines of each chroma plane across a horizontal edge.
#[inline(always)]
fn chroma_rows(
    [cb, cr]: [&mut [u8]; 2],
    stride: usize,
    filter: impl FnOnce([Lines; 4]) -> [Lines; 2],
) {
    let row = |y: usize| {
        let (cb, cr) = (load::<8>(cb, y * stride), load::<8>(cr, y * stride));
        u64x2_shuffle::<0, 2>(cb, cr)
    };
    for (y, line) in (1..).zip(filter([0, 1, 2, 3].map(row))) {
        *samples_mut(cb, y * stride) = u64x2_extract_lane::<0>(line).to_le_bytes();
        *samples_mut(cr, y * stride) = u64x2_extract_lane::<1>(line).to_le_bytes();
    }
}

/// Filters 8 lines of each chroma plane across a vertical edge.
#[inline(always)]
fn chroma_columns(
    [cb, cr]: [&mut [u8]; 2],
    stride: usize,
    filter: impl FnOnce([Lines; 4]) -> [Lines; 2],
) {
    // Loads a 4x4 block, transposed.
    let rows = |plane: &[u8], first: usize| {
        let row = |y: usize| u32::from_le_bytes(*samples(plane, (first + y) * stride));
        let rows = u32x4(row(0), row(1), row(2), row(3));
        u8x16_shuffle::<0, 4, 8, 12, 1, 5, 9, 13, 2, 6, 10, 14, 3, 7, 11, 15>(rows, rows)
    };
    let [a, b] = zip32(rows(cb, 0), rows(cr, 0));
    let [c, d] = zip32(rows(cb, 4), rows(cr, 4));
    let ([p1, p0], [q0, q1]) = (zip32(a, c), zip32(b, d));
    // The lanes are lines 0 to 7 of Cb, and then those of Cr.
    let [new_p0, new_q0] = filter([p1, p0, q0, q1]);
    let [low, high] = zip8(new_p0, new_q0);
    for (plane, rows) in [(cb, low), (cr, high)] {
        let rows = [
            u16x8_extract_lane::<0>(rows),
            u16x8_extract_lane::<1>(rows),
            u16x8_extract_lane::<2>(rows),
            u16x8_extract_lane::<3>(rows),
            u16x8_extract_lane::<4>(rows),
            u16x8_extract_lane::<5>(rows),
            u16x8_extract_lane::<6>(rows),
            u16x8_extract_lane::<7>(rows),
        ];
        for (y, row) in rows.into_iter().enumerate() {
            *samples_mut(plane, y * stride + 1) = row.to_le_bytes();
        }
    }
}

pub fn deblock_chroma_lt4_v(
    cb: &mut [u8],
    cr: &mut [u8],
    stride: usize,
    alpha: i32,
    beta: i32,
    tc: &[i8; 4],
) {
    let Some(limits) = Thresholds::new(alpha, beta) else { return };
    chroma_rows([cb, cr], stride, |lines| normal_chroma(lines, limits, chroma_tc(tc)));
}

pub fn deblock_chroma_eq4_v(cb: &mut [u8], cr: &mut [u8], stride: usize, alpha: i32, beta: i32) {
    let Some(limits) = Thresholds::new(alpha, beta) else { return };
    chroma_rows([cb, cr], stride, |lines| strong_chroma(lines, limits));
}

pub fn deblock_chroma_lt4_h(
    cb: &mut [u8],
    cr: &mut [u8],
    stride: usize,
    alpha: i32,
    beta: i32,
    tc: &[i8; 4],
) {
    let Some(limits) = Thresholds::new(alpha, beta) else { return };
    chroma_columns([cb, cr], stride, |lines| normal_chroma(lines, limits, chroma_tc(tc)));
}

pub fn deblock_chroma_eq4_h(cb: &mut [u8], cr: &mut [u8], stride: usize, alpha: i32, beta: i32) {
    let Some(limits) = Thresholds::new(alpha, beta) else { return };
    chroma_columns([cb, cr], stride, |lines| strong_chroma(lines, limits));
}
