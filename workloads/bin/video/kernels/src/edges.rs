//! Filter of the edges between blocks (8.7.2). An edge is crossed by 16 lines of samples, which are
//! filtered at once: `[p3, p2, p1, p0, q0, q1, q2, q3]` has a vector for each place on the lines.
//!
//! The compiler would calculate with 16 bits a sample. Averages and sums that stay within a byte
//! need half as many instructions.

use crate::samples::{load, samples, samples_mut, store};
use core::arch::wasm32::*;

type Lines = v128;

/// Limits of the filter, less one: a larger step is an edge of the picture itself.
#[derive(Clone, Copy)]
struct Limits {
    alpha: u8,
    beta: u8,
}

impl Limits {
    /// Returns `None` if no step is small enough.
    fn new(alpha: i32, beta: i32) -> Option<Self> {
        let less = |limit: i32| u8::try_from(limit - 1).ok();
        Some(Self { alpha: less(alpha)?, beta: less(beta)? })
    }

    /// Returns the lines on which two samples next to each other are alike.
    #[inline(always)]
    fn are_flat(self, one: Lines, other: Lines) -> Lines {
        u8x16_le(difference(one, other), u8x16_splat(self.beta))
    }

    #[inline(always)]
    fn admit(self, [p1, p0, q0, q1]: [Lines; 4]) -> Lines {
        let is_small = u8x16_le(difference(p0, q0), u8x16_splat(self.alpha));
        v128_and(is_small, v128_and(self.are_flat(p1, p0), self.are_flat(q1, q0)))
    }
}

#[inline(always)]
fn difference(one: Lines, other: Lines) -> Lines {
    v128_or(u8x16_sub_sat(one, other), u8x16_sub_sat(other, one))
}

/// Returns the averages, rounded down.
#[inline(always)]
fn lower_average(one: Lines, other: Lines) -> Lines {
    let odd = v128_and(v128_xor(one, other), u8x16_splat(1));
    u8x16_sub(u8x16_avgr(one, other), odd)
}

/// Moves `p0` and `q0` towards each other by `(4 * (q0 - p0) + p1 - q1 + 4) >> 3`, at most `most`.
#[inline(always)]
fn closer([p1, p0, q0, q1]: [Lines; 4], most: Lines) -> [Lines; 2] {
    // Half of each difference is an average with the complement, which adds 128. In the end, the
    // sum is 161 for no change.
    let zero = u8x16_splat(161);
    let odd = v128_and(v128_xor(p0, q0), u8x16_splat(1));
    let outer = u8x16_avgr(u8x16_avgr(u8x16_avgr(v128_not(q1), p1), u8x16_splat(3)), odd);
    let sum = u8x16_add_sat(outer, u8x16_avgr(v128_not(p0), q0));
    let up = u8x16_min(u8x16_sub_sat(sum, zero), most);
    let down = u8x16_min(u8x16_sub_sat(zero, sum), most);
    [u8x16_add_sat(u8x16_sub_sat(p0, down), up), u8x16_add_sat(u8x16_sub_sat(q0, up), down)]
}

/// Filters brightness between blocks of moving pictures (8.7.2.3). `most` is the largest change of
/// each line, or negative for none. Returns `p1`, `p0`, `q0` and `q1`.
#[inline(always)]
fn smooth_luma(lines: [Lines; 8], limits: Limits, most: Lines) -> [Lines; 4] {
    let [_, p2, p1, p0, q0, q1, q2, _] = lines;
    let inner = [p1, p0, q0, q1];
    let is_filtered = v128_and(limits.admit(inner), i8x16_gt(most, i8x16_splat(-1)));
    let most = v128_and(most, is_filtered);
    let is_p_flat = v128_and(limits.are_flat(p2, p0), is_filtered);
    let is_q_flat = v128_and(limits.are_flat(q2, q0), is_filtered);
    let middle = u8x16_avgr(p0, q0);
    let outer = |far, near, is_flat| {
        let most = v128_and(most, is_flat);
        let smooth = u8x16_max(lower_average(far, middle), u8x16_sub_sat(near, most));
        u8x16_min(smooth, u8x16_add_sat(near, most))
    };
    // A true lane is -1.
    let [new_p0, new_q0] = closer(inner, u8x16_sub(u8x16_sub(most, is_p_flat), is_q_flat));
    [outer(p2, p1, is_p_flat), new_p0, new_q0, outer(q2, q1, is_q_flat)]
}

/// Filters brightness at the border of a block without movement (8.7.2.4).
#[inline(always)]
fn flatten_luma(lines: [Lines; 8], limits: Limits) -> [Lines; 8] {
    let [p3, p2, p1, p0, q0, q1, q2, q3] = lines;
    let is_filtered = limits.admit([p1, p0, q0, q1]);
    let is_near = u8x16_le(difference(p0, q0), u8x16_splat(((limits.alpha + 1) >> 2) + 1));
    let is_small = v128_and(is_filtered, is_near);
    let halves = [
        lines.map(|line| u16x8_extend_low_u8x16(line)),
        lines.map(|line| u16x8_extend_high_u8x16(line)),
    ];
    // New samples of one side, from the edge on.
    let side = |places: [usize; 6], old: [Lines; 3], is_flat: Lines| {
        let is_flat = v128_and(is_small, is_flat);
        let sums = halves.map(|half| {
            let [a3, a2, a1, a0, b0, b1] = places.map(|place| half[place]);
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

/// Filters colours, `[p1, p0, q0, q1]`, and returns `p0` and `q0`. `most` is 0 for a line without a
/// change.
#[inline(always)]
fn smooth_chroma(lines: [Lines; 4], limits: Limits, most: Lines) -> [Lines; 2] {
    closer(lines, v128_and(most, limits.admit(lines)))
}

#[inline(always)]
fn flatten_chroma(lines: [Lines; 4], limits: Limits) -> [Lines; 2] {
    let ([p1, p0, q0, q1], is_filtered) = (lines, limits.admit(lines));
    [
        v128_bitselect(u8x16_avgr(p1, lower_average(p0, q1)), p0, is_filtered),
        v128_bitselect(u8x16_avgr(q1, lower_average(q0, p1)), q0, is_filtered),
    ]
}

/// Interleaves the first halves of two vectors, and the second ones, by single bytes.
#[inline(always)]
fn by_bytes(a: v128, b: v128) -> [v128; 2] {
    [
        u8x16_shuffle::<0, 16, 1, 17, 2, 18, 3, 19, 4, 20, 5, 21, 6, 22, 7, 23>(a, b),
        u8x16_shuffle::<8, 24, 9, 25, 10, 26, 11, 27, 12, 28, 13, 29, 14, 30, 15, 31>(a, b),
    ]
}

/// The same by two bytes.
#[inline(always)]
fn by_pairs(a: v128, b: v128) -> [v128; 2] {
    [
        u16x8_shuffle::<0, 8, 1, 9, 2, 10, 3, 11>(a, b),
        u16x8_shuffle::<4, 12, 5, 13, 6, 14, 7, 15>(a, b),
    ]
}

/// The same by four bytes.
#[inline(always)]
fn by_fours(a: v128, b: v128) -> [v128; 2] {
    [u32x4_shuffle::<0, 4, 1, 5>(a, b), u32x4_shuffle::<2, 6, 3, 7>(a, b)]
}

/// Reads 8 columns of 16 rows.
#[inline(always)]
fn columns(plane: &[u8], pitch: usize) -> [Lines; 8] {
    let row = |y: usize| load::<8>(plane, y * pitch);
    // Each step puts the rows between those that are half as far away.
    let eights: [v128; 8] = core::array::from_fn(|y| by_bytes(row(y), row(y + 8))[0]);
    let [a, b, c, d] = [0, 1, 2, 3].map(|y| by_bytes(eights[y], eights[y + 4]));
    let quarters = [0, 1].map(|half| [by_bytes(a[half], c[half]), by_bytes(b[half], d[half])]);
    let [[e, f], [g, h]] = quarters;
    let [[c0, c1], [c2, c3]] = [by_bytes(e[0], f[0]), by_bytes(e[1], f[1])];
    let [[c4, c5], [c6, c7]] = [by_bytes(g[0], h[0]), by_bytes(g[1], h[1])];
    [c0, c1, c2, c3, c4, c5, c6, c7]
}

/// Returns four columns as rows of four bytes, four rows in a vector.
#[inline(always)]
fn rows_of_four([a, b, c, d]: [Lines; 4]) -> [v128; 4] {
    let (ab, cd) = (by_bytes(a, b), by_bytes(c, d));
    let [[one, two], [three, four]] = [by_pairs(ab[0], cd[0]), by_pairs(ab[1], cd[1])];
    [one, two, three, four]
}

/// Writes 16 rows of four bytes, which `place` returns the beginnings of.
#[inline(always)]
fn write_fours(plane: &mut [u8], rows: [v128; 4], place: impl Fn(usize) -> usize) {
    for (index, rows) in rows.into_iter().enumerate() {
        let rows = [
            u32x4_extract_lane::<0>(rows),
            u32x4_extract_lane::<1>(rows),
            u32x4_extract_lane::<2>(rows),
            u32x4_extract_lane::<3>(rows),
        ];
        for (y, row) in rows.into_iter().enumerate() {
            *samples_mut(plane, place(4 * index + y)) = row.to_le_bytes();
        }
    }
}

/// Returns the largest change of each line of brightness: four lines share one.
#[inline(always)]
fn for_luma(most: &[i8; 4]) -> Lines {
    let all = i32x4_splat(i32::from_le_bytes(most.map(|most| most as u8)));
    u8x16_shuffle::<0, 0, 0, 0, 1, 1, 1, 1, 2, 2, 2, 2, 3, 3, 3, 3>(all, all)
}

/// Returns the largest change of each line of both colours: two lines share one.
#[inline(always)]
fn for_chroma(most: &[i8; 4]) -> Lines {
    let all = i32x4_splat(i32::from_le_bytes(most.map(|most| most as u8)));
    u8x16_shuffle::<0, 0, 1, 1, 2, 2, 3, 3, 0, 0, 1, 1, 2, 2, 3, 3>(all, all)
}

// `v` filters an edge between rows, and `h` one between columns.

pub fn deblock_luma_lt4_v(plane: &mut [u8], pitch: usize, alpha: i32, beta: i32, most: &[i8; 4]) {
    let Some(limits) = Limits::new(alpha, beta) else { return };
    let lines = core::array::from_fn(|y| {
        if y % 7 == 0 { u8x16_splat(0) } else { load::<16>(plane, y * pitch) }
    });
    let new = smooth_luma(lines, limits, for_luma(most));
    (2..).zip(new).for_each(|(y, line)| store::<16>(plane, y * pitch, line));
}

pub fn deblock_luma_eq4_v(plane: &mut [u8], pitch: usize, alpha: i32, beta: i32) {
    let Some(limits) = Limits::new(alpha, beta) else { return };
    let new = flatten_luma(core::array::from_fn(|y| load::<16>(plane, y * pitch)), limits);
    (0..).zip(new).for_each(|(y, line)| store::<16>(plane, y * pitch, line));
}

pub fn deblock_luma_lt4_h(plane: &mut [u8], pitch: usize, alpha: i32, beta: i32, most: &[i8; 4]) {
    let Some(limits) = Limits::new(alpha, beta) else { return };
    let new = smooth_luma(columns(plane, pitch), limits, for_luma(most));
    write_fours(plane, rows_of_four(new), |y| y * pitch + 2);
}

pub fn deblock_luma_eq4_h(plane: &mut [u8], pitch: usize, alpha: i32, beta: i32) {
    let Some(limits) = Limits::new(alpha, beta) else { return };
    let [a, b, c, d, e, f, g, h] = flatten_luma(columns(plane, pitch), limits);
    write_fours(plane, rows_of_four([a, b, c, d]), |y| y * pitch);
    write_fours(plane, rows_of_four([e, f, g, h]), |y| y * pitch + 4);
}

/// Filters 8 lines of each colour across an edge between rows.
#[inline(always)]
fn chroma_rows(
    [blue, red]: [&mut [u8]; 2],
    pitch: usize,
    filter: impl FnOnce([Lines; 4]) -> [Lines; 2],
) {
    let row = |y: usize| {
        let (blue, red) = (load::<8>(blue, y * pitch), load::<8>(red, y * pitch));
        u64x2_shuffle::<0, 2>(blue, red)
    };
    for (y, line) in (1..).zip(filter([0, 1, 2, 3].map(row))) {
        *samples_mut(blue, y * pitch) = u64x2_extract_lane::<0>(line).to_le_bytes();
        *samples_mut(red, y * pitch) = u64x2_extract_lane::<1>(line).to_le_bytes();
    }
}

/// Filters 8 lines of each colour across an edge between columns.
#[inline(always)]
fn chroma_columns(
    [blue, red]: [&mut [u8]; 2],
    pitch: usize,
    filter: impl FnOnce([Lines; 4]) -> [Lines; 2],
) {
    // Four rows of four samples, and then the same sample of each row side by side.
    let rows = |plane: &[u8], first: usize| {
        let row = |y: usize| u32::from_le_bytes(*samples(plane, (first + y) * pitch));
        let rows = u32x4(row(0), row(1), row(2), row(3));
        u8x16_shuffle::<0, 4, 8, 12, 1, 5, 9, 13, 2, 6, 10, 14, 3, 7, 11, 15>(rows, rows)
    };
    let [a, b] = by_fours(rows(blue, 0), rows(red, 0));
    let [c, d] = by_fours(rows(blue, 4), rows(red, 4));
    let ([p1, p0], [q0, q1]) = (by_fours(a, c), by_fours(b, d));
    // The lines are 0 to 3 of blue, then 4 to 7, and then those of red.
    let [new_p0, new_q0] = filter([p1, p0, q0, q1]);
    let [low, high] = by_bytes(new_p0, new_q0);
    for (plane, rows) in [(blue, low), (red, high)] {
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
            *samples_mut(plane, y * pitch + 1) = row.to_le_bytes();
        }
    }
}

pub fn deblock_chroma_lt4_v(
    blue: &mut [u8],
    red: &mut [u8],
    pitch: usize,
    alpha: i32,
    beta: i32,
    most: &[i8; 4],
) {
    let Some(limits) = Limits::new(alpha, beta) else { return };
    chroma_rows([blue, red], pitch, |lines| smooth_chroma(lines, limits, for_chroma(most)));
}

pub fn deblock_chroma_eq4_v(blue: &mut [u8], red: &mut [u8], pitch: usize, alpha: i32, beta: i32) {
    let Some(limits) = Limits::new(alpha, beta) else { return };
    chroma_rows([blue, red], pitch, |lines| flatten_chroma(lines, limits));
}

pub fn deblock_chroma_lt4_h(
    blue: &mut [u8],
    red: &mut [u8],
    pitch: usize,
    alpha: i32,
    beta: i32,
    most: &[i8; 4],
) {
    let Some(limits) = Limits::new(alpha, beta) else { return };
    chroma_columns([blue, red], pitch, |lines| smooth_chroma(lines, limits, for_chroma(most)));
}

pub fn deblock_chroma_eq4_h(blue: &mut [u8], red: &mut [u8], pitch: usize, alpha: i32, beta: i32) {
    let Some(limits) = Limits::new(alpha, beta) else { return };
    chroma_columns([blue, red], pitch, |lines| flatten_chroma(lines, limits));
}
