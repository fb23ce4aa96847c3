//! 1D and 2D convolutions, and some transposed ones, with constant weights.

use std::borrow::Cow;
use std::sync::Arc;

use tract_onnx::tract_core::ops::binary::TypedBinOp;
use tract_onnx::tract_core::ops::cnn::{Conv, Deconv, KernelFormat};
use tract_onnx::tract_core::ops::element_wise::ElementWiseOp;
use tract_onnx::tract_core::ops::math::{Add, Max, Min, Mul};
use tract_onnx::tract_core::ops::nn::{DataFormat, HardSwish, Silu};
use tract_onnx::tract_hir::internal::*;

use crate::dtype::elements;
use crate::hard_swish::ScaledHardSwish;

use super::filter::{Activation, Filter, POSITIONS_STEP};
use super::pixel_shuffle::PixelShuffle;
use super::planes::Planes;

#[derive(Clone, Debug)]
pub struct Convolution {
    filter: Arc<Filter>,
    activation: Activation,
    /// Follows the filter of a transposed convolution.
    shuffle: Option<PixelShuffle>,
    batch: usize,
    output_channels: usize,
}

impl Convolution {
    /// Takes tract's operator, its weights and biases, and the shapes of the input and the output.
    pub fn of(conv: &Conv, constants: &[&TypedFact], from: &[usize], to: &[usize]) -> Option<Self> {
        let Conv { pool_spec, kernel_fmt: KernelFormat::OIHW, group, q_params: None } = conv else {
            return None;
        };
        Self::new(Planes::of(pool_spec, from, to)?, *group, None, constants, to)
    }

    /// Does the same for a transposed convolution whose stride is the size of its kernel.
    pub fn transposed(
        deconv: &Deconv,
        constants: &[&TypedFact],
        from: &[usize],
        to: &[usize],
    ) -> Option<Self> {
        let Deconv { pool_spec, kernel_format: KernelFormat::OIHW, group: 1, .. } = deconv else {
            return None;
        };
        let taps: [usize; 2] = pool_spec.kernel_shape[..].try_into().ok()?;
        let input: [usize; 2] = from[2..].try_into().ok()?;
        let is_tiled = |axis: usize| {
            (pool_spec.stride(axis), pool_spec.dilation(axis)) == (taps[axis], 1)
                && deconv.adjustments[axis] == 0
                && to[2 + axis] == taps[axis] * input[axis]
        };
        if pool_spec.data_format != DataFormat::NCHW || !is_tiled(0) || !is_tiled(1) {
            return None;
        }
        let planes = Planes::pointwise(input[0] * input[1]);
        Self::new(planes, 1, Some(PixelShuffle { taps, input }), constants, to)
    }

    fn new(
        planes: Planes,
        groups: usize,
        shuffle: Option<PixelShuffle>,
        constants: &[&TypedFact],
        to: &[usize],
    ) -> Option<Self> {
        let (batch, output_channels) = (to[0], to[1]);
        if planes.positions() < POSITIONS_STEP || !output_channels.is_multiple_of(groups) {
            return None;
        }
        let [weights, biases] = constants else { return None };
        let mut weights = Cow::from(constant(weights)?);
        if let Some(shuffle) = shuffle {
            weights = shuffle.by_tap(&weights, output_channels).into();
        }
        let biases = per_filter(output_channels, shuffle, constant(biases)?)?;
        let filter = Filter::new(planes, &weights, &biases, groups)?.into();
        Some(Self { filter, activation: Activation::NONE, shuffle, batch, output_channels })
    }

    /// Fuses a constant scale, bias or clamp into the convolution, as from batch normalization or
    /// `Relu`. Each fusion saves one pass over the tensor.
    pub fn fused(&self, TypedBinOp(next, _): &TypedBinOp, operand: &TypedFact) -> Option<Self> {
        let channels = *operand.shape.as_concrete()?.get(1)?;
        let elements = constant(operand).filter(|elements| elements.len() == channels)?;
        let values = per_filter(self.output_channels, self.shuffle, elements)?;
        let is_linear = self.activation == Activation::NONE;
        let mut fused = self.clone();
        let filter = &mut fused.filter;
        let Activation::Clamp { min, max } = &mut fused.activation else { return None };
        match *elements {
            _ if !elements.iter().all(|value| value.is_finite()) => return None,
            _ if next.is::<Mul>() && is_linear => Arc::make_mut(filter).multiply(&values),
            _ if next.is::<Add>() && is_linear => Arc::make_mut(filter).add(&values),
            [bound] if next.is::<Max>() && is_linear => *min = bound,
            [bound] if next.is::<Min>() => *max = max.min(bound),
            _ => return None,
        }
        Some(fused)
    }

    /// Fuses SiLU or hard swish into the convolution.
    pub fn activated(&self, ElementWiseOp(next, _): &ElementWiseOp) -> Option<Self> {
        let activation = match next.downcast_ref() {
            Some(&ScaledHardSwish { factor, bias }) => {
                Activation::HardSwish { factor: factor / 6.0, bias }
            }
            _ if next.is::<HardSwish>() => Activation::HardSwish { factor: 1.0 / 6.0, bias: 0.0 },
            _ if next.is::<Silu>() => Activation::Silu([0.0; 2]),
            _ => return None,
        };
        (self.activation == Activation::NONE).then(|| Self { activation, ..self.clone() })
    }

    pub fn compute(&self, from: &[f32], to: &mut [f32]) {
        let items = from.chunks_exact(from.len() / self.batch);
        for (from, to) in items.zip(to.chunks_exact_mut(to.len() / self.batch)) {
            if let Some(shuffle) = self.shuffle {
                let mut taps = vec![0.0; to.len()];
                self.filter.convolve(self.activation, from, &mut taps);
                shuffle.compute(&taps, to);
            } else {
                self.filter.convolve(self.activation, from, to);
            }
        }
    }
}

/// Returns the elements of an f32 constant.
fn constant(fact: &TypedFact) -> Option<&[f32]> {
    fact.konst.as_deref().map(elements).filter(|elements| !elements.is_empty())
}

/// Returns a value for each channel of the filter, from a scalar or from one per output channel.
fn per_filter(outputs: usize, shuffle: Option<PixelShuffle>, values: &[f32]) -> Option<Vec<f32>> {
    let taps = shuffle.map_or(1, PixelShuffle::tap_count);
    let value = |channel: usize| values[channel / taps % values.len()];
    [1, outputs].contains(&values.len()).then(|| (0..outputs * taps).map(value).collect())
}
