//! An input layout in which each kernel tap reads contiguous elements (polyphase decomposition).
//!
//! A channel is padded. With a stride of 2, its even and odd rows and columns become four *planes*.
//! A *position* is a linear index into a plane, and each tap reads at a constant offset from it.
//! Rows of a plane are longer than rows of the output, so the results at some positions are
//! discarded.

use std::arch::wasm32::{f32x4_pmax, f32x4_pmin, f32x4_splat, i32x4_shuffle};
use std::ops::Range;

use tract_onnx::tract_core::ops::cnn::PoolSpec;
use tract_onnx::tract_core::ops::nn::DataFormat;

use crate::simd::{self, LANES};

/// Number of SIMD accumulators that stay in registers across all taps.
pub const VECTORS: usize = 8;

/// Maximum number of positions for each output element. tract is faster for a kernel that is nearly
/// as wide as its input.
const OVERHEAD_MAX: usize = 2;

/// The geometry of a kernel along one spatial axis.
#[derive(Clone, Copy, Debug)]
struct Axis {
    input: usize,
    output: usize,
    /// Padding before the input.
    padding: usize,
    taps: usize,
    stride: usize,
    dilation: usize,
}

impl Axis {
    /// The missing axis of a 1D kernel.
    const NONE: Self = Self { input: 1, output: 1, padding: 0, taps: 1, stride: 1, dilation: 1 };

    /// Returns the distance from the first tap to the last.
    fn reach(self) -> usize {
        (self.taps - 1) * self.dilation
    }

    /// Returns the length of a plane along this axis.
    fn length(self) -> usize {
        self.output + self.reach() / self.stride
    }

    /// Returns the number of planes along this axis.
    fn phases(self) -> usize {
        self.stride.min(self.reach() + 1)
    }

    /// Returns the indices of a phase that are not padding, and the input index of the first.
    fn inside(self, phase: usize) -> (Range<usize>, usize) {
        let index = |padded: usize| padded.saturating_sub(phase).div_ceil(self.stride);
        let (start, end) = (index(self.padding), index(self.padding + self.input));
        (start..end.min(self.length()), start * self.stride + phase - self.padding)
    }

    fn is_identity(self) -> bool {
        self.stride == 1 && self.padding == 0 && self.length() == self.input
    }
}

/// The planes of one channel.
#[derive(Clone, Copy, Debug)]
pub struct Planes {
    vertical: Axis,
    horizontal: Axis,
}

/// Consecutive positions whose results belong to the output.
pub struct Run {
    positions: Range<usize>,
    /// The index of the first result in an output channel.
    output: usize,
}

/// A fused clamp of the output, which propagates NaN.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Clamp {
    pub min: f32,
    pub max: f32,
}

impl Clamp {
    pub const NONE: Self = Self { min: f32::NEG_INFINITY, max: f32::INFINITY };

    /// Copies the results of the positions from `first` on to an output channel.
    pub fn write(self, elements: &[f32], first: usize, runs: &[Run], channel: &mut [f32]) {
        let (min, max) = (f32x4_splat(self.min), f32x4_splat(self.max));
        for Run { positions, output } in runs {
            let elements = &elements[positions.start - first..positions.end - first];
            simd::copy(elements, &mut channel[*output..], |x| f32x4_pmin(f32x4_pmax(x, min), max));
        }
    }
}

impl Planes {
    /// Takes tract's kernel geometry, and the shapes of the input and the output.
    pub fn of(filter: &PoolSpec, from: &[usize], to: &[usize]) -> Option<Self> {
        if filter.data_format != DataFormat::NCHW {
            return None;
        }
        let paddings = filter.computed_padding(&from[2..]);
        let axis = |dim: usize| Axis {
            input: from[2 + dim],
            output: to[2 + dim],
            padding: paddings[dim].pad_before,
            taps: filter.kernel_shape[dim],
            stride: filter.stride(dim),
            dilation: filter.dilation(dim),
        };
        let planes = match filter.rank() {
            1 => Self { vertical: Axis::NONE, horizontal: axis(0) },
            2 => Self { vertical: axis(0), horizontal: axis(1) },
            _ => return None,
        };
        (planes.positions() <= OVERHEAD_MAX * planes.output_length()).then_some(planes)
    }

    /// Returns the number of elements in an input channel.
    pub fn input_length(&self) -> usize {
        self.vertical.input * self.horizontal.input
    }

    pub fn length(&self) -> usize {
        self.vertical.phases() * self.horizontal.phases() * self.plane_length()
    }

    pub fn output_length(&self) -> usize {
        self.vertical.output * self.horizontal.output
    }

    fn plane_length(&self) -> usize {
        self.vertical.length() * self.horizontal.length()
    }

    /// Returns the number of positions up to the last one of the output.
    pub fn positions(&self) -> usize {
        (self.vertical.output - 1) * self.horizontal.length() + self.horizontal.output
    }

    /// Returns whether the input already has this layout.
    pub fn is_identity(&self) -> bool {
        self.vertical.is_identity() && self.horizontal.is_identity()
    }

    /// Returns the offset of each tap, in row-major order.
    pub fn offsets(&self) -> impl Iterator<Item = usize> + Clone {
        let Self { vertical, horizontal } = *self;
        let indices = |dim: Axis| (0..dim.taps).map(move |tap| tap * dim.dilation);
        let plane_length = self.plane_length();
        indices(vertical).flat_map(move |y| {
            indices(horizontal).map(move |x| {
                let plane = y % vertical.stride * horizontal.phases() + x % horizontal.stride;
                plane * plane_length
                    + y / vertical.stride * horizontal.length()
                    + x / horizontal.stride
            })
        })
    }

    /// Returns the runs within a range of positions.
    pub fn runs(&self, positions: Range<usize>) -> Vec<Run> {
        let (pitch, width) = (self.horizontal.length(), self.horizontal.output);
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

    /// Computes each output channel from its input channel. `compute` gets the channel's index and
    /// planes, and writes one result for each position, in whole blocks of [`VECTORS`] vectors.
    pub fn each_channel(
        &self,
        padding: f32,
        clamp: Clamp,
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
            self.pack(from, &mut planes);
            compute(index, &planes, &mut results);
            clamp.write(&results, 0, &runs, to);
        }
    }

    /// Copies a channel into its planes, and leaves their padding unchanged.
    pub fn pack(&self, channel: &[f32], planes: &mut [f32]) {
        let Self { vertical, horizontal } = *self;
        let mut planes = planes.chunks_exact_mut(self.plane_length());
        for phase in 0..vertical.phases() {
            let (rows, top) = vertical.inside(phase);
            for (phase, plane) in (0..horizontal.phases()).zip(&mut planes) {
                let (columns, left) = horizontal.inside(phase);
                if columns.is_empty() {
                    continue;
                }
                for (index, row) in rows.clone().enumerate() {
                    let from =
                        &channel[(top + index * vertical.stride) * horizontal.input + left..];
                    let to = &mut plane[row * horizontal.length()..][columns.clone()];
                    copy_strided(horizontal.stride, from, to);
                }
            }
        }
    }
}

/// Fills `to` with every `stride`th element.
#[inline(always)]
fn copy_strided(stride: usize, from: &[f32], to: &mut [f32]) {
    if stride == 1 {
        return simd::copy(&from[..to.len()], to, |vector| vector);
    }
    let mut done = 0;
    if stride == 2 {
        for (from, to) in from.chunks_exact(2 * LANES).zip(to.chunks_exact_mut(LANES)) {
            let (low, high) = (simd::load(from, 0), simd::load(from, 1));
            simd::store(to, 0, i32x4_shuffle::<0, 2, 4, 6>(low, high));
            done += LANES;
        }
    }
    for (at, to) in to.iter_mut().enumerate().skip(done) {
        *to = from[at * stride];
    }
}
