//! The input of a filter, in a form in which each of its taps meets numbers that lie side by side.
//!
//! A channel gets its padding. With a stride of 2, its even and odd rows and columns become four
//! *planes*. A *position* counts through the rows of a plane, and each tap of the filter then reads
//! at a constant distance from the position. A row of a plane is longer than one of the output, so
//! some positions have results that nobody needs.

use std::arch::wasm32::{f32x4_pmax, f32x4_pmin, f32x4_splat, i32x4_shuffle};
use std::ops::Range;

use tract_onnx::tract_core::ops::cnn::PoolSpec;
use tract_onnx::tract_core::ops::nn::DataFormat;

use crate::lanes::{self, LANES};

/// Vectors of positions whose results stay in registers for all taps.
pub const VECTORS: usize = 8;

/// Most positions for each number of the output. A filter that is nearly as wide as its input has
/// more, and the library is faster then.
const WASTE_MAX: usize = 2;

/// The way of a filter along one side of the input.
#[derive(Clone, Copy, Debug)]
struct Sweep {
    input: usize,
    output: usize,
    /// Zeros before the input.
    padding: usize,
    taps: usize,
    stride: usize,
    dilation: usize,
}

impl Sweep {
    /// The side that a filter of one dimension lacks.
    const NONE: Self = Self { input: 1, output: 1, padding: 0, taps: 1, stride: 1, dilation: 1 };

    /// Returns the distance from the first tap to the last.
    fn reach(self) -> usize {
        (self.taps - 1) * self.dilation
    }

    /// Returns the length of this side in a plane.
    fn length(self) -> usize {
        self.output + self.reach() / self.stride
    }

    /// Returns the number of planes along this side.
    fn phases(self) -> usize {
        self.stride.min(self.reach() + 1)
    }

    /// Returns the places of a phase that are no padding, and where the first one is in the input.
    fn inside(self, phase: usize) -> (Range<usize>, usize) {
        let place = |padded: usize| padded.saturating_sub(phase).div_ceil(self.stride);
        let (start, end) = (place(self.padding), place(self.padding + self.input));
        (start..end.min(self.length()), start * self.stride + phase - self.padding)
    }

    fn is_plain(self) -> bool {
        self.stride == 1 && self.padding == 0 && self.length() == self.input
    }
}

/// The planes of one channel.
#[derive(Clone, Copy, Debug)]
pub struct Planes {
    down: Sweep,
    across: Sweep,
}

/// Positions side by side whose results belong to the output.
pub struct Run {
    positions: Range<usize>,
    /// The place of the first one in a channel of the output.
    output: usize,
}

/// The least and the largest number of the output. A NaN stays one.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Bounds {
    pub least: f32,
    pub most: f32,
}

impl Bounds {
    pub const NONE: Self = Self { least: f32::NEG_INFINITY, most: f32::INFINITY };

    /// Copies the numbers of the positions from `first` on to a channel of the output.
    pub fn write(self, numbers: &[f32], first: usize, runs: &[Run], channel: &mut [f32]) {
        let (least, most) = (f32x4_splat(self.least), f32x4_splat(self.most));
        for Run { positions, output } in runs {
            let numbers = &numbers[positions.start - first..positions.end - first];
            lanes::copy(numbers, &mut channel[*output..], |x| {
                f32x4_pmin(f32x4_pmax(x, least), most)
            });
        }
    }
}

impl Planes {
    /// Takes the library's description of a filter, and the shapes of input and output.
    pub fn of(filter: &PoolSpec, from: &[usize], to: &[usize]) -> Option<Self> {
        if filter.data_format != DataFormat::NCHW {
            return None;
        }
        let paddings = filter.computed_padding(&from[2..]);
        let sweep = |side: usize| Sweep {
            input: from[2 + side],
            output: to[2 + side],
            padding: paddings[side].pad_before,
            taps: filter.kernel_shape[side],
            stride: filter.stride(side),
            dilation: filter.dilation(side),
        };
        let planes = match filter.rank() {
            1 => Self { down: Sweep::NONE, across: sweep(0) },
            2 => Self { down: sweep(0), across: sweep(1) },
            _ => return None,
        };
        (planes.positions() <= WASTE_MAX * planes.output_length()).then_some(planes)
    }

    /// Returns the numbers of a channel: in the input, in all planes, and in the output.
    pub fn input_length(&self) -> usize {
        self.down.input * self.across.input
    }

    pub fn length(&self) -> usize {
        self.down.phases() * self.across.phases() * self.plane_length()
    }

    pub fn output_length(&self) -> usize {
        self.down.output * self.across.output
    }

    fn plane_length(&self) -> usize {
        self.down.length() * self.across.length()
    }

    /// Returns the number of positions up to the last one of the output.
    pub fn positions(&self) -> usize {
        (self.down.output - 1) * self.across.length() + self.across.output
    }

    /// Returns whether the input is its own plane.
    pub fn are_plain(&self) -> bool {
        self.down.is_plain() && self.across.is_plain()
    }

    /// Returns the distance at which each tap reads, row by row of the filter.
    pub fn distances(&self) -> impl Iterator<Item = usize> + Clone {
        let Self { down, across } = *self;
        let places = |side: Sweep| (0..side.taps).map(move |tap| tap * side.dilation);
        let plane_length = self.plane_length();
        places(down).flat_map(move |y| {
            places(across).map(move |x| {
                let plane = y % down.stride * across.phases() + x % across.stride;
                plane * plane_length + y / down.stride * across.length() + x / across.stride
            })
        })
    }

    /// Returns the parts of some positions that belong to the output.
    pub fn runs(&self, positions: Range<usize>) -> Vec<Run> {
        let (pitch, width) = (self.across.length(), self.across.output);
        if pitch == width {
            return vec![Run { output: positions.start, positions }];
        }
        let run = |row: usize| {
            let start = positions.start.max(row * pitch);
            let end = positions.end.min(row * pitch + width);
            (start < end)
                .then(|| Run { positions: start..end, output: start - row * (pitch - width) })
        };
        (positions.start / pitch..positions.end.div_ceil(pitch)).filter_map(run).collect()
    }

    /// Makes each channel of the output from that of the input. `compute` gets its index and
    /// its planes, and writes a number for each position, in whole blocks of [`VECTORS`].
    pub fn each_channel(
        &self,
        padding: f32,
        bounds: Bounds,
        from: &[f32],
        to: &mut [f32],
        compute: impl Fn(usize, &[f32], &mut [f32]),
    ) {
        let runs = self.runs(0..self.positions());
        let mut planes = vec![padding; self.length() + VECTORS * LANES];
        let mut results = vec![0.0; self.positions().next_multiple_of(VECTORS * LANES)];
        let channels = from.chunks_exact(self.input_length());
        for (index, (from, to)) in
            channels.zip(to.chunks_exact_mut(self.output_length())).enumerate()
        {
            self.spread(from, &mut planes);
            compute(index, &planes, &mut results);
            bounds.write(&results, 0, &runs, to);
        }
    }

    /// Copies a channel to its planes. Their padding stays as it is.
    pub fn spread(&self, channel: &[f32], planes: &mut [f32]) {
        let Self { down, across } = *self;
        let mut planes = planes.chunks_exact_mut(self.plane_length());
        for phase in 0..down.phases() {
            let (rows, top) = down.inside(phase);
            for (phase, plane) in (0..across.phases()).zip(&mut planes) {
                let (columns, left) = across.inside(phase);
                if columns.is_empty() {
                    continue;
                }
                for (index, row) in rows.clone().enumerate() {
                    let from = &channel[(top + index * down.stride) * across.input + left..];
                    let to = &mut plane[row * across.length()..][columns.clone()];
                    copy_each(across.stride, from, to);
                }
            }
        }
    }
}

/// Fills `to` with numbers that are a stride apart.
#[inline(always)]
fn copy_each(stride: usize, from: &[f32], to: &mut [f32]) {
    if stride == 1 {
        return lanes::copy(&from[..to.len()], to, |vector| vector);
    }
    let mut done = 0;
    if stride == 2 {
        for (from, to) in from.chunks_exact(2 * LANES).zip(to.chunks_exact_mut(LANES)) {
            let (low, high) = (lanes::load(from, 0), lanes::load(from, 1));
            lanes::store(to, 0, i32x4_shuffle::<0, 2, 4, 6>(low, high));
            done += LANES;
        }
    }
    for (at, to) in to.iter_mut().enumerate().skip(done) {
        *to = from[at * stride];
    }
}
