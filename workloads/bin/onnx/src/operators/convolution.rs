//! Convolutions in one and two dimensions, with constant weights.

use std::sync::Arc;

use tract_onnx::tract_core::ops::binary::TypedBinOp;
use tract_onnx::tract_core::ops::cnn::{Conv, KernelFormat};
use tract_onnx::tract_core::ops::math::{Add, Max, Min, Mul};
use tract_onnx::tract_hir::internal::*;

use super::filter::{Filter, POSITIONS_MIN};
use super::planes::{Bounds, Planes};
use crate::number::numbers;

#[derive(Clone, Debug)]
pub struct Convolution {
    planes: Planes,
    filter: Arc<Filter>,
    bounds: Bounds,
    input_channels: usize,
    output_channels: usize,
}

impl Convolution {
    /// Takes the library's operator, its weights and terms, and the shapes of input and output.
    pub fn of(old: &Conv, constants: &[&TypedFact], from: &[usize], to: &[usize]) -> Option<Self> {
        let Conv { pool_spec, kernel_fmt: KernelFormat::OIHW, group, q_params: None } = old else {
            return None;
        };
        let planes = Planes::of(pool_spec, from, to)?;
        let (input_channels, output_channels) = (from[1], to[1]);
        if planes.positions() < POSITIONS_MIN || !output_channels.is_multiple_of(*group) {
            return None;
        }
        let [weights, terms] = constants else { return None };
        let terms = of_each(output_channels, constant(terms)?)?;
        let filter = Filter::new(constant(weights)?, &terms, *group).into();
        Some(Self { planes, filter, bounds: Bounds::NONE, input_channels, output_channels })
    }

    /// Returns the convolution that also applies a constant factor, term or bound, such as those of
    /// a batch normalisation or of `Relu`. Each would go over the whole tensor once more.
    pub fn joined(&self, TypedBinOp(next, _): &TypedBinOp, operand: &TypedFact) -> Option<Self> {
        let channels = *operand.shape.as_concrete()?.get(1)?;
        let numbers = constant(operand).filter(|numbers| numbers.len() == channels)?;
        let each = of_each(self.output_channels, numbers)?;
        let is_linear = self.bounds == Bounds::NONE;
        let mut joined = self.clone();
        let filter = &mut joined.filter;
        match *numbers {
            _ if !numbers.iter().all(|number| number.is_finite()) => return None,
            _ if next.is::<Mul>() && is_linear => Arc::make_mut(filter).multiply(&each),
            _ if next.is::<Add>() && is_linear => Arc::make_mut(filter).add(&each),
            [least] if next.is::<Max>() && is_linear => joined.bounds.least = least,
            [most] if next.is::<Min>() => joined.bounds.most = self.bounds.most.min(most),
            _ => return None,
        }
        Some(joined)
    }

    pub fn compute(&self, from: &[f32], to: &mut [f32]) {
        let Self { planes, filter, bounds, .. } = self;
        let from = from.chunks_exact(self.input_channels * planes.input_length());
        let to = to.chunks_exact_mut(self.output_channels * planes.output_length());
        let is_depthwise = [self.input_channels, self.output_channels] == [filter.groups(); 2];
        for (from, to) in from.zip(to) {
            match is_depthwise {
                true => filter.convolve_depthwise(planes, *bounds, from, to),
                false => filter.convolve_by_host(planes, *bounds, from, to),
            }
        }
    }
}

/// Returns the floats of a constant.
fn constant(fact: &TypedFact) -> Option<&[f32]> {
    fact.konst.as_deref().map(numbers).filter(|numbers| !numbers.is_empty())
}

/// Returns a number for each channel, from one for all or one for each.
fn of_each(channels: usize, numbers: &[f32]) -> Option<Vec<f32>> {
    match numbers {
        [all] => Some(vec![*all; channels]),
        _ => (numbers.len() == channels).then(|| numbers.to_vec()),
    }
}
