//! Brightness between samples (8.4.2.2.1). Blocks have 8 or 16 columns, and their rows follow each
//! other in `to`. `at` is the first sample of the block in a plane whose rows are `pitch` apart.

/// Rows of the highest block, and those beside it that the filters read.
const ROWS_MAX: usize = 16 + 5;

#[inline(always)]
fn samples<const W: usize>(plane: &[u8], at: usize) -> &[u8; W] {
    plane[at..].first_chunk().expect("the decoder passes planes with a margin")
}

/// Applies the filter of six taps, `step` apart, without rounding.
#[inline(always)]
fn filtered<const W: usize>(plane: &[u8], at: usize, step: usize) -> [i16; W] {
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

/// Returns the samples half-way to the next ones, which are `step` apart.
#[inline(always)]
fn half<const W: usize>(plane: &[u8], at: usize, step: usize) -> [u8; W] {
    rounded(&filtered(plane, at, step))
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

/// Calls a function for the width of the block.
macro_rules! by_width {
    ($function:ident, $width:expr, $($argument:expr),*) => {
        match $width {
            16 => $function::<16>($($argument),*),
            _ => $function::<8>($($argument),*),
        }
    };
}

fn halves<const W: usize>(
    plane: &[u8],
    (at, pitch, step): (usize, usize, usize),
    to: &mut [u8],
    rows: usize,
) {
    write::<W>(to, rows, |y| half(plane, at + y * pitch, step));
}

pub fn mc_hor20(plane: &[u8], at: usize, pitch: usize, to: &mut [u8], width: usize, rows: usize) {
    by_width!(halves, width, plane, (at, pitch, 1), to, rows);
}

pub fn mc_ver02(plane: &[u8], at: usize, pitch: usize, to: &mut [u8], width: usize, rows: usize) {
    by_width!(halves, width, plane, (at, pitch, pitch), to, rows);
}

/// Averages the samples half-way with those at `full`.
fn quarters<const W: usize>(
    plane: &[u8],
    (at, pitch, step, full): (usize, usize, usize, usize),
    to: &mut [u8],
    rows: usize,
) {
    write::<W>(to, rows, |y| {
        average(&half(plane, at + y * pitch, step), samples(plane, full + y * pitch))
    });
}

pub fn mc_hor_qpel(
    plane: &[u8],
    at: usize,
    pitch: usize,
    to: &mut [u8],
    width: usize,
    rows: usize,
    next: usize,
) {
    by_width!(quarters, width, plane, (at, pitch, 1, at + next), to, rows);
}

pub fn mc_ver_qpel(
    plane: &[u8],
    at: usize,
    pitch: usize,
    to: &mut [u8],
    width: usize,
    rows: usize,
    next: usize,
) {
    by_width!(quarters, width, plane, (at, pitch, pitch, at + next * pitch), to, rows);
}

/// Averages the samples half-way across with those half-way down.
fn diagonals<const W: usize>(
    plane: &[u8],
    (across, down, pitch): (usize, usize, usize),
    to: &mut [u8],
    rows: usize,
) {
    write::<W>(to, rows, |y| {
        average(&half(plane, across + y * pitch, 1), &half(plane, down + y * pitch, pitch))
    });
}

/// Here and below, the plane begins two rows and columns before the block.
#[allow(clippy::too_many_arguments, reason = "the decoder calls it so")]
pub fn mc_hv_qpel(
    plane: &[u8],
    pitch: usize,
    to: &mut [u8],
    width: usize,
    rows: usize,
    across_row: usize,
    across_column: usize,
    down_row: usize,
    down_column: usize,
) {
    let across = (2 + across_row) * pitch + 2 + across_column;
    let down = (2 + down_row) * pitch + 2 + down_column;
    by_width!(diagonals, width, plane, (across, down, pitch), to, rows);
}

/// Sample with which the one in the centre is averaged.
#[derive(Clone, Copy)]
enum Neighbour {
    None,
    /// Half-way across, in this row or the next.
    Across(usize),
    /// Half-way down, in this column or the next.
    Down(usize),
}

/// Returns samples in the centre of four: filtered across, then down.
fn centres<const W: usize>(
    plane: &[u8],
    pitch: usize,
    to: &mut [u8],
    rows: usize,
    neighbour: Neighbour,
) {
    let mut across = [[0; W]; ROWS_MAX];
    for (y, across) in across[..rows + 5].iter_mut().enumerate() {
        *across = filtered(plane, y * pitch + 2, 1);
    }
    write::<W>(to, rows, |y| {
        let [a, b, c, d, e, f] = across[y..].first_chunk().expect("five rows follow");
        let mut centre = [0; W];
        for x in 0..W {
            let [a, b, c, d, e, f] = [a[x], b[x], c[x], d[x], e[x], f[x]].map(i32::from);
            let sum = a + f - 5 * (b + e) + 20 * (c + d);
            centre[x] = ((sum + 512) >> 10).clamp(0, 255) as u8;
        }
        match neighbour {
            Neighbour::None => centre,
            Neighbour::Across(next) => average(&centre, &rounded(&across[y + 2 + next])),
            Neighbour::Down(next) => {
                average(&centre, &half(plane, (y + 2) * pitch + 2 + next, pitch))
            }
        }
    });
}

pub fn mc_centre(plane: &[u8], pitch: usize, to: &mut [u8], width: usize, rows: usize) {
    by_width!(centres, width, plane, pitch, to, rows, Neighbour::None);
}

pub fn mc_centre_hq(
    plane: &[u8],
    pitch: usize,
    to: &mut [u8],
    width: usize,
    rows: usize,
    next: usize,
) {
    by_width!(centres, width, plane, pitch, to, rows, Neighbour::Across(next));
}

pub fn mc_centre_vq(
    plane: &[u8],
    pitch: usize,
    to: &mut [u8],
    width: usize,
    rows: usize,
    next: usize,
) {
    by_width!(centres, width, plane, pitch, to, rows, Neighbour::Down(next));
}

fn averages<const W: usize>(
    (one, one_pitch): (&[u8], usize),
    (other, other_pitch): (&[u8], usize),
    to: &mut [u8],
    rows: usize,
) {
    write::<W>(to, rows, |y| average(samples(one, y * one_pitch), samples(other, y * other_pitch)));
}

/// Averages two blocks of 4, 8 or 16 columns.
pub fn pixel_avg(
    to: &mut [u8],
    one: &[u8],
    one_pitch: usize,
    other: &[u8],
    other_pitch: usize,
    width: usize,
    rows: usize,
) {
    let (one, other) = ((one, one_pitch), (other, other_pitch));
    match width {
        4 => averages::<4>(one, other, to, rows),
        _ => by_width!(averages, width, one, other, to, rows),
    }
}

/// Belongs to the encoder, which has another way if this returns `false`.
pub fn hpel_fused(
    _plane: &[u8],
    _width: usize,
    _height: usize,
    _across: &mut [u8],
    _down: &mut [u8],
    _centre: &mut [u8],
) -> bool {
    false
}
