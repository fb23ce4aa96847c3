//! Quantized linear layers.
//!
//! Weights are int8 with one scale for each group in a row. Activations are int16 with one scale
//! for each token. The dot product of a group is an exact integer, so its summation order is free.
//! The group results are scaled and added as floats in ascending order. The output for one token
//! does not depend on the rest of the batch.

use crate::math::{add, max, round};
use crate::matmul_i8::{self, GROUP, QuantizedActivations};

/// A linear layer with int8 weights and an optional f32 bias.
#[derive(Debug, Default)]
pub struct QuantizedMatrix {
    /// Number of input features.
    width: usize,
    weights: Vec<i8>,
    scales: Vec<f32>,
    /// Number of rows pushed so far.
    rows: usize,
    pub bias: Vec<f32>,
}

impl QuantizedMatrix {
    /// Allocates a matrix, which [`Self::push`] then fills row by row.
    pub fn new(width: usize, rows: usize) -> Self {
        let groups = width.div_ceil(GROUP);
        Self {
            width,
            weights: vec![0; rows * groups * GROUP],
            scales: vec![0.0; rows * groups],
            ..Self::default()
        }
    }

    pub fn rows(&self) -> usize {
        self.rows
    }

    pub fn width(&self) -> usize {
        self.width
    }

    fn groups(&self) -> usize {
        self.width.div_ceil(GROUP)
    }

    fn padded(&self) -> usize {
        self.groups() * GROUP
    }

    /// Quantizes the next row.
    pub fn push(&mut self, row: &[f32]) {
        let first = self.rows * self.groups();
        let weights = self.weights[first * GROUP..].chunks_mut(GROUP);
        let scales = &mut self.scales[first..];
        for ((group, weights), scale) in row.chunks(GROUP).zip(weights).zip(scales) {
            let max = max(group, f32::abs);
            let inverse = if max > 0.0 { 127.0 / max } else { 0.0 };
            *scale = max / 127.0;
            let exact = weights.iter_mut().zip(group);
            exact.for_each(|(weight, exact)| *weight = round(exact * inverse) as i8);
        }
        self.rows += 1;
    }

    /// Dequantizes a row and adds it to `to`.
    pub fn add_row(&self, row: usize, to: &mut [f32]) {
        let weights = self.weights[row * self.padded()..].chunks(GROUP);
        let scales = &self.scales[row * self.groups()..];
        for ((to, weights), scale) in to.chunks_mut(GROUP).zip(weights).zip(scales) {
            to.iter_mut().zip(weights).for_each(|(to, weight)| *to += f32::from(*weight) * scale);
        }
    }

    /// Multiplies each input by the transposed matrix, and adds the bias.
    pub fn forward(&self, inputs: &[f32]) -> Vec<f32> {
        self.forward_quantized(&QuantizedActivations::new(inputs, self.width))
    }

    fn forward_quantized(&self, inputs: &QuantizedActivations) -> Vec<f32> {
        let mut outputs = vec![0.0; inputs.scales.len() * self.rows];
        let (weights, scales) = (&self.weights, &self.scales);
        matmul_i8::multiply(weights, scales, self.padded(), inputs, &mut outputs);
        if !self.bias.is_empty() {
            outputs.chunks_exact_mut(self.rows).for_each(|row| add(row, &self.bias));
        }
        outputs
    }
}

/// A matrix with 16 bits for each weight: an int8 matrix and its int8 residual. The language-model
/// head needs this precision: int8 alone raises the perplexity of GPT-2 by 3 %.
#[derive(Debug)]
pub struct QuantizedMatrix16 {
    high: QuantizedMatrix,
    residual: QuantizedMatrix,
}

impl QuantizedMatrix16 {
    pub fn new(width: usize, rows: usize) -> Self {
        Self {
            high: QuantizedMatrix::new(width, rows),
            residual: QuantizedMatrix::new(width, rows),
        }
    }

    pub fn push(&mut self, row: &[f32]) {
        self.high.push(row);
        let mut residual = vec![0.0; row.len()];
        self.high.add_row(self.high.rows - 1, &mut residual);
        residual.iter_mut().zip(row).for_each(|(residual, exact)| *residual = exact - *residual);
        self.residual.push(&residual);
    }

    pub fn rows(&self) -> usize {
        self.high.rows
    }

    pub fn add_row(&self, row: usize, to: &mut [f32]) {
        self.high.add_row(row, to);
        self.residual.add_row(row, to);
    }

    pub fn forward(&self, inputs: &[f32]) -> Vec<f32> {
        let inputs = QuantizedActivations::new(inputs, self.high.width);
        let mut outputs = self.high.forward_quantized(&inputs);
        add(&mut outputs, &self.residual.forward_quantized(&inputs));
        outputs
    }
}
