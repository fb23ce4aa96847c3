//! Products of matrices and vectors in integers.
//!
//! A weight has 8 bits, and a group of weights in a row one scale. A vector has 16 bits a number,
//! and one scale. The sum of a group is an exact integer, so every processor may add it in its own
//! order. The sums of the groups are then scaled and added as floats in ascending order. A vector's
//! result does not depend on the other vectors of the same product.

use crate::float::{add, most, rounded};
use crate::product;

/// Weights that share a scale. Their sum stays below 2^31: 64 * 127 * 32767 is 2^28.
pub const GROUP: usize = 64;

/// A matrix of 8 bits, and what is added to each product.
#[derive(Debug, Default)]
pub struct Matrix {
    /// Numbers in a row.
    width: usize,
    weights: Vec<i8>,
    scales: Vec<f32>,
    /// Number of rows that were pushed.
    rows: usize,
    pub bias: Vec<f32>,
}

/// Vectors of 16 bits.
#[derive(Debug, Default)]
pub struct Vectors {
    pub numbers: Vec<i16>,
    pub scales: Vec<f32>,
}

impl Matrix {
    /// Returns a matrix whose rows are still to be pushed.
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

    /// Rounds the next row.
    pub fn push(&mut self, row: &[f32]) {
        let first = self.rows * self.groups();
        let weights = self.weights[first * GROUP..].chunks_mut(GROUP);
        let scales = &mut self.scales[first..];
        for ((group, weights), scale) in row.chunks(GROUP).zip(weights).zip(scales) {
            let most = most(group, f32::abs);
            let inverse = if most > 0.0 { 127.0 / most } else { 0.0 };
            *scale = most / 127.0;
            let exact = weights.iter_mut().zip(group);
            exact.for_each(|(weight, exact)| *weight = rounded(exact * inverse) as i8);
        }
        self.rows += 1;
    }

    /// Adds a row to `to`, as floats.
    pub fn add_row(&self, row: usize, to: &mut [f32]) {
        let weights = self.weights[row * self.padded()..].chunks(GROUP);
        let scales = &self.scales[row * self.groups()..];
        for ((to, weights), scale) in to.chunks_mut(GROUP).zip(weights).zip(scales) {
            to.iter_mut().zip(weights).for_each(|(to, weight)| *to += f32::from(*weight) * scale);
        }
    }

    /// Returns the product of each vector with each row, and adds the bias.
    pub fn times(&self, vectors: &[f32]) -> Vec<f32> {
        self.times_rounded(&Vectors::new(vectors, self.width))
    }

    fn times_rounded(&self, vectors: &Vectors) -> Vec<f32> {
        let mut results = vec![0.0; vectors.scales.len() * self.rows];
        let (weights, scales) = (&self.weights, &self.scales);
        product::multiply(weights, scales, self.padded(), vectors, &mut results);
        if !self.bias.is_empty() {
            results.chunks_exact_mut(self.rows).for_each(|row| add(row, &self.bias));
        }
        results
    }
}

impl Vectors {
    pub fn new(vectors: &[f32], width: usize) -> Self {
        let padded = width.next_multiple_of(GROUP);
        let mut rounded_vectors = Self::default();
        rounded_vectors.numbers.reserve_exact(vectors.len() / width * padded);
        for vector in vectors.chunks_exact(width) {
            let most = most(vector, f32::abs);
            let inverse = if most > 0.0 { 32_767.0 / most } else { 0.0 };
            rounded_vectors.scales.push(most / 32_767.0);
            let numbers = vector.iter().map(|number| rounded(number * inverse) as i16);
            rounded_vectors.numbers.extend(numbers);
            rounded_vectors.numbers.extend(std::iter::repeat_n(0, padded - width));
        }
        rounded_vectors
    }
}

/// A matrix of 16 bits, as two of 8: the second one has what the first one leaves over. The scores
/// of words need it: 8 bits alone cost GPT-2 3 % of its perplexity.
#[derive(Debug)]
pub struct FineMatrix {
    first: Matrix,
    rest: Matrix,
}

impl FineMatrix {
    pub fn new(width: usize, rows: usize) -> Self {
        Self { first: Matrix::new(width, rows), rest: Matrix::new(width, rows) }
    }

    pub fn push(&mut self, row: &[f32]) {
        self.first.push(row);
        let mut rest = vec![0.0; row.len()];
        self.first.add_row(self.first.rows - 1, &mut rest);
        rest.iter_mut().zip(row).for_each(|(rest, exact)| *rest = exact - *rest);
        self.rest.push(&rest);
    }

    pub fn rows(&self) -> usize {
        self.first.rows
    }

    pub fn add_row(&self, row: usize, to: &mut [f32]) {
        self.first.add_row(row, to);
        self.rest.add_row(row, to);
    }

    pub fn times(&self, vectors: &[f32]) -> Vec<f32> {
        let vectors = Vectors::new(vectors, self.first.width);
        let mut results = self.first.times_rounded(&vectors);
        add(&mut results, &self.rest.times_rounded(&vectors));
        results
    }
}
