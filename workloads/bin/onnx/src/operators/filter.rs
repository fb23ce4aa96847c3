//! Packed convolution weights, which the host applies: `conv_f32` in `docs/design/abi.md`.

use super::planes::Planes;

#[link(wasm_import_module = "compute")]
unsafe extern "C" {
    fn conv_f32(call: *const HostConvolution);
}

/// The argument of [`conv_f32`].
#[repr(C)]
struct HostConvolution {
    channels: usize,
    taps: usize,
    height: usize,
    width: usize,
    pitch: usize,
    weights: *const f32,
    offsets: *const usize,
    input: *const f32,
    input_len: usize,
    output: *mut f32,
    output_stride: usize,
    activation: Activation,
}

/// The function that the host applies to each sum.
#[derive(Clone, Copy, Debug, PartialEq)]
#[repr(u32)]
pub enum Activation {
    /// Propagates NaN.
    Clamp { min: f32, max: f32 } = 0,
    /// `x * clamp(x + 3, 0, 6) * factor + bias`
    HardSwish { factor: f32, bias: f32 } = 1,
    /// The host ignores the parameters.
    Silu([f32; 2]) = 2,
}

impl Activation {
    pub const NONE: Self = Self::Clamp { min: f32::NEG_INFINITY, max: f32::INFINITY };
}

/// The host computes and meters positions in multiples of this.
pub const POSITIONS_STEP: usize = 16;

/// Limits of one call: on its channels, its positions, its taps times its positions, and its input.
const CHANNELS_MAX: usize = 8;
const POSITIONS_MAX: usize = 1 << 12;
const STEPS_MAX: usize = 1 << 20;
const INPUT_MAX: usize = 1 << 24;

/// Elements in the planes of a band, which stay in the level-2 cache for all output channels.
const BAND_ELEMENTS: usize = 1 << 16;

/// A shorter band would waste too many lanes, and read the weights too often.
const BAND_POSITIONS_MIN: usize = 256;

#[derive(Clone, Debug)]
pub struct Filter {
    planes: Planes,
    /// Each group of output channels reads only its own group of input channels.
    groups: Vec<Vec<ChannelBlock>>,
    /// Input channels in a group.
    inputs: usize,
    /// Number of weights for one output channel.
    depth: usize,
    /// Maximum positions in a band.
    positions: usize,
}

/// The output channels of one call.
#[derive(Clone, Debug)]
struct ChannelBlock {
    first: usize,
    channels: usize,
    /// Column-major weights. The biases are the last column.
    weights: Vec<f32>,
}

impl Filter {
    /// Takes the weights in OIHW order, and one bias for each output channel. Returns `None` if a
    /// band would exceed the host's limits.
    pub fn new(planes: Planes, weights: &[f32], biases: &[f32], groups: usize) -> Option<Self> {
        let (depth, group_channels) = (weights.len() / biases.len(), biases.len() / groups);
        let inputs = depth / planes.offsets().len();
        let cached = BAND_ELEMENTS / (inputs * planes.count());
        let allowed = cached.clamp(BAND_POSITIONS_MIN, POSITIONS_MAX).min(STEPS_MAX / depth);
        let positions = allowed - allowed % POSITIONS_STEP;
        let fits = |band: Planes| band.length() <= (INPUT_MAX - POSITIONS_STEP) / inputs;
        if positions == 0 || !planes.bands(positions).all(fits) {
            return None;
        }
        let block = |first: usize, end: usize| {
            let channels = first..end.min(first + CHANNELS_MAX);
            let mut all = Vec::with_capacity((depth + 1) * channels.len());
            for k in 0..depth {
                all.extend(channels.clone().map(|channel| weights[channel * depth + k]));
            }
            all.extend(&biases[channels.clone()]);
            ChannelBlock { first, channels: channels.len(), weights: all }
        };
        let group = |index: usize| {
            let end = (index + 1) * group_channels;
            let firsts = (end - group_channels..end).step_by(CHANNELS_MAX);
            firsts.map(|first| block(first, end)).collect()
        };
        Some(Self { planes, groups: (0..groups).map(group).collect(), inputs, depth, positions })
    }

    /// Scales each output channel.
    pub fn multiply(&mut self, factors: &[f32]) {
        for block in self.groups.iter_mut().flatten() {
            for column in block.weights.chunks_exact_mut(block.channels) {
                column.iter_mut().zip(&factors[block.first..]).for_each(|(one, by)| *one *= by);
            }
        }
    }

    /// Adds to the bias of each output channel.
    pub fn add(&mut self, biases: &[f32]) {
        for block in self.groups.iter_mut().flatten() {
            let own = &mut block.weights[self.depth * block.channels..];
            own.iter_mut().zip(&biases[block.first..]).for_each(|(one, bias)| *one += bias);
        }
    }

    /// Convolves one item of a batch.
    pub fn convolve(&self, activation: Activation, from: &[f32], to: &mut [f32]) {
        let (planes, mut packed) = (&self.planes, vec![]);
        let output_stride = planes.output_length();
        for band in planes.bands(self.positions) {
            let (taps, packer, length) = (band.offsets(), band.packer(), band.length());
            let mut offsets = Vec::with_capacity(self.depth);
            for channel in 0..self.inputs {
                offsets.extend(taps.iter().map(|tap| channel * length + tap));
            }
            if packer.has_padding {
                packed.clear();
            }
            packed.resize(self.inputs * length + POSITIONS_STEP, 0.0);
            let mut channels = from.chunks_exact(planes.input_length());
            for blocks in &self.groups {
                let slots = packed.chunks_exact_mut(length).take(self.inputs);
                slots.zip(&mut channels).for_each(|(slot, channel)| packer.pack(channel, slot));
                for block in blocks {
                    let outputs = &mut to[block.first * output_stride..];
                    let outputs = &mut outputs[..block.channels * output_stride];
                    let call = HostConvolution {
                        channels: block.channels,
                        taps: self.depth,
                        height: band.height(),
                        width: band.width(),
                        pitch: band.pitch(),
                        weights: block.weights.as_ptr(),
                        offsets: offsets.as_ptr(),
                        input: packed.as_ptr(),
                        input_len: packed.len(),
                        output: outputs[planes.start_of(&band)..].as_mut_ptr(),
                        output_stride,
                        activation,
                    };
                    // SAFETY: the host writes only the band of each channel in `outputs`.
                    unsafe { conv_f32(&call) };
                }
            }
        }
    }
}
