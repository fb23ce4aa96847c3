//! 1D and 2D convolutions with constant weights.

use std::sync::Arc;

use tract_onnx::tract_core::ops::binary::TypedBinOp;
use tract_onnx::tract_core::ops::cnn::{Conv, KernelFormat};
use tract_onnx::tract_core::ops::math::{Add, Max, Min, Mul};
use tract_onnx::tract_hir::internal::*;

use crate::dtype::elements;

use super::filter::{Filter, POSITIONS_MIN};
use super::planes::{Clamp, Planes};

#[derive(Clone, Debug)]
pub struct Convolution {
    planes: Planes,
    filter: Arc<Filter>,
    clamp: Clamp,
    input_channels: usize,
    output_channels: usize,
}

impl Convolution {
    /// Takes tract's operator, its weights and biases, and the shapes of the input and the output.
    pub fn of(conv: &Conv, constants: &[&TypedFact], from: &[usize], to: &[usize]) -> Option<Self> {
        let Conv { pool_spec, kernel_fmt: KernelFormat::OIHW, group, q_params: None } = conv else {
            return None;
        };
        let planes = Planes::of(pool_spec, from, to)?;
        let (input_channels, output_channels) = (from[1], to[1]);
        if planes.positions() < POSITIONS_MIN || !output_channels.is_multiple_of(*group) {
            return None;
        }
        let [weights, biases] = constants else { return None };
        let biases = per_channel(output_channels, constant(biases)?)?;
        let filter = Filter::new(constant(weights)?, &biases, *group).into();
        Some(Self { planes, filter, clamp: Clamp::NONE, input_channels, output_channels })
    }

    /// Fuses a constant scale, bias or clamp into the convolution, as from batch normalization or
    /// `Relu`. Each fusion saves one pass over the tensor.
    pub fn fused(&self, TypedBinOp(next, _): &TypedBinOp, operand: &TypedFact) -> Option<Self> {
        let channels = *operand.shape.as_concrete()?.get(1)?;
        let elements = constant(operand).filter(|elements| elements.len() == channels)?;
        let values = per_channel(self.output_channels, elements)?;
        let is_linear = self.clamp == Clamp::NONE;
        let mut fused = self.clone();
        let filter = &mut fused.filter;
        match *elements {
            _ if !elements.iter().all(|value| value.is_finite()) => return None,
            _ if next.is::<Mul>() && is_linear => Arc::make_mut(filter).multiply(&values),
            _ if next.is::<Add>() && is_linear => Arc::make_mut(filter).add(&values),
            [min] if next.is::<Max>() && is_linear => fused.clamp.min = min,
            [max] if next.is::<Min>() => fused.clamp.max = self.clamp.max.min(max),
            _ => return None,
        }
        Some(fused)
    }

    pub fn compute(&self, from: &[f32], to: &mut [f32]) {
        let Self { planes, filter, clamp, .. } = self;
        let from = from.chunks_exact(self.input_channels * planes.input_length());
        let to = to.chunks_exact_mut(self.output_channels * planes.output_length());
        let is_depthwise = [self.input_channels, self.output_channels] == [filter.groups(); 2];
        for (from, to) in from.zip(to) {
            match is_depthwise {
                true => filter.convolve_depthwise(planes, *clamp, from, to),
                false => filter.convolve_im2col(planes, *clamp, from, to),
            }
        }
    }
}

/// Returns the elements of an f32 constant.
fn constant(fact: &TypedFact) -> Option<&[f32]> {
    fact.konst.as_deref().map(elements).filter(|elements| !elements.is_empty())
}

/// Broadcasts a scalar to all channels, or checks that there is one value for each.
fn per_channel(channels: usize, elements: &[f32]) -> Option<Vec<f32>> {
    match elements {
        [all] => Some(vec![*all; channels]),
        _ => (elements.len() == channels).then(|| elements.to_vec()),
    }
}
