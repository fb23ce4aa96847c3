//! An input layout in which each kernel tap reads contiguous elements (polyphase decomposition).
//!
//! A channel is padded. With a stride of 2, its even and odd rows and columns become four *planes*.
//! A *position* is a linear index into a plane, and each tap reads at a constant offset from it.
//! Rows of a plane are longer than rows of the output, so the results at some positions are
//! discarded.

use std::arch::wasm32::i32x4_shuffle;
use std::ops::Range;

use tract_onnx::tract_core::ops::cnn::PoolSpec;
use tract_onnx::tract_core::ops::nn::DataFormat;

use crate::simd::{self, LANES};

/// Maximum number of positions for each output element. tract is faster for a kernel that is nearly
/// as wide as its input.
const OVERHEAD_MAX: usize = 2;

/// The geometry of a kernel along one spatial axis, for a range of the outputs.
#[derive(Clone, Copy, Debug)]
struct Axis {
    input: usize,
    /// Index of the first output, and their number.
    first: usize,
    output: usize,
    /// Padding before the input.
    padding: usize,
    taps: usize,
    stride: usize,
    dilation: usize,
}

impl Axis {
    /// Returns an axis on which each output reads only its own input.
    const fn pointwise(length: usize) -> Self {
        let (input, output) = (length, length);
        Self { input, first: 0, output, padding: 0, taps: 1, stride: 1, dilation: 1 }
    }

    fn is_pointwise(self) -> bool {
        self.taps == 1 && self.stride == 1 && self.padding == 0 && self.output == self.input
    }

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
        let start = index(self.padding).max(self.first);
        let end = index(self.padding + self.input).saturating_sub(self.first).min(self.length());
        (start - self.first..end, start * self.stride + phase - self.padding)
    }

    /// Splits the outputs into ranges of up to `length`.
    fn split(self, length: usize) -> impl Iterator<Item = Self> {
        let part = move |first| Self { first, output: length.min(self.output - first), ..self };
        (0..self.output).step_by(length).map(part)
    }
}

/// The planes of one channel, for the whole output or for a band of it.
#[derive(Clone, Copy, Debug)]
pub struct Planes {
    vertical: Axis,
    horizontal: Axis,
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
            first: 0,
            output: to[2 + dim],
            padding: paddings[dim].pad_before,
            taps: filter.kernel_shape[dim],
            stride: filter.stride(dim),
            dilation: filter.dilation(dim),
        };
        let (vertical, horizontal) = match filter.rank() {
            1 => (Axis::pointwise(1), axis(0)),
            2 if axis(0).is_pointwise() && axis(1).is_pointwise() => {
                return Some(Self::pointwise(from[2] * from[3]));
            }
            2 => (axis(0), axis(1)),
            _ => return None,
        };
        let planes = Self { vertical, horizontal };
        (planes.positions() <= OVERHEAD_MAX * planes.output_length()).then_some(planes)
    }

    /// Returns the plane of a 1x1 kernel, which is one long row.
    pub const fn pointwise(length: usize) -> Self {
        Self { vertical: Axis::pointwise(1), horizontal: Axis::pointwise(length) }
    }

    /// Splits the output into bands of up to `positions`. A band is contiguous in the output: whole
    /// rows, or a part of one.
    pub fn bands(&self, positions: usize) -> impl Iterator<Item = Self> {
        let rows = self.vertical.split((positions / self.pitch()).max(1));
        rows.flat_map(move |vertical| {
            self.horizontal.split(positions).map(move |horizontal| Self { vertical, horizontal })
        })
    }

    /// Returns the index of a band's first element in an output channel.
    pub fn start_of(&self, band: &Self) -> usize {
        band.vertical.first * self.width() + band.horizontal.first
    }

    pub fn height(&self) -> usize {
        self.vertical.output
    }

    pub fn width(&self) -> usize {
        self.horizontal.output
    }

    /// Returns the number of positions in a row.
    pub fn pitch(&self) -> usize {
        self.horizontal.length()
    }

    /// Returns the number of planes.
    pub fn count(&self) -> usize {
        self.vertical.phases() * self.horizontal.phases()
    }

    /// Returns the number of elements in an input channel.
    pub fn input_length(&self) -> usize {
        self.vertical.input * self.horizontal.input
    }

    pub fn length(&self) -> usize {
        self.count() * self.plane_length()
    }

    pub fn output_length(&self) -> usize {
        self.height() * self.width()
    }

    fn plane_length(&self) -> usize {
        self.vertical.length() * self.pitch()
    }

    /// Returns the number of positions up to the last one of the output.
    pub fn positions(&self) -> usize {
        (self.height() - 1) * self.pitch() + self.width()
    }

    /// Returns the offset of each tap, in row-major order.
    pub fn offsets(&self) -> Vec<usize> {
        let Self { vertical, horizontal } = *self;
        let indices = |dim: Axis| (0..dim.taps).map(move |tap| tap * dim.dilation);
        let offset = |y: usize, x: usize| {
            let plane = y % vertical.stride * horizontal.phases() + x % horizontal.stride;
            plane * self.plane_length() + y / vertical.stride * self.pitch() + x / horizontal.stride
        };
        indices(vertical).flat_map(|y| indices(horizontal).map(move |x| offset(y, x))).collect()
    }

    /// Returns the copies that make these planes of a channel.
    pub fn packer(&self) -> Packer {
        let Self { vertical, horizontal } = *self;
        let mut copies = vec![];
        for plane in 0..self.count() {
            let (rows, top) = vertical.inside(plane / horizontal.phases());
            let (columns, left) = horizontal.inside(plane % horizontal.phases());
            for (index, row) in rows.enumerate().filter(|_| !columns.is_empty()) {
                let from = (top + index * vertical.stride) * horizontal.input + left;
                let to = plane * self.plane_length() + row * self.pitch();
                copies.push((from, to + columns.start..to + columns.end));
            }
        }
        let copied: usize = copies.iter().map(|(_, to)| to.len()).sum();
        Packer { stride: horizontal.stride, copies, has_padding: copied < self.length() }
    }
}

/// Copies channels into their planes.
pub struct Packer {
    stride: usize,
    /// For each row, its first element in the channel, and its place in the planes.
    copies: Vec<(usize, Range<usize>)>,
    /// Whether the planes have elements that [`Packer::pack`] leaves unchanged.
    pub has_padding: bool,
}

impl Packer {
    #[inline(never)]
    pub fn pack(&self, channel: &[f32], planes: &mut [f32]) {
        for (from, to) in &self.copies {
            let (from, to) = (&channel[*from..], &mut planes[to.clone()]);
            match self.stride {
                1 => simd::copy(&from[..to.len()], to),
                stride => copy_strided(stride, from, to),
            }
        }
    }
}

/// Fills `to` with every `stride`th element.
#[inline(always)]
fn copy_strided(stride: usize, from: &[f32], to: &mut [f32]) {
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
