//! The largest number below a window, in one and two dimensions.

use std::arch::wasm32::{f32x4_pmax, f32x4_splat};

use tract_onnx::tract_core::ops::cnn::MaxPool;

use super::planes::{Bounds, Planes, VECTORS};
use crate::lanes::{self, LANES};

#[derive(Debug)]
pub struct MaxPooling(Planes);

impl MaxPooling {
    /// Takes the library's operator, and the shapes of input and output.
    pub fn of(old: &MaxPool, from: &[usize], to: &[usize]) -> Option<Self> {
        Planes::of(&old.pool_spec, from, to).map(Self)
    }

    pub fn compute(&self, from: &[f32], to: &mut [f32]) {
        let distances: Vec<usize> = self.0.distances().collect();
        let find = |_, input: &[f32], largest: &mut [f32]| find_largest(&distances, input, largest);
        self.0.each_channel(f32::NEG_INFINITY, Bounds::NONE, from, to, find);
    }
}

/// A NaN is never the largest.
#[inline(never)]
fn find_largest(distances: &[usize], input: &[f32], largest: &mut [f32]) {
    for (at, largest) in largest.as_chunks_mut::<{ VECTORS * LANES }>().0.iter_mut().enumerate() {
        let mut vectors = [f32x4_splat(f32::NEG_INFINITY); VECTORS];
        for distance in distances {
            let numbers = &input[at * VECTORS * LANES + distance..][..VECTORS * LANES];
            for (index, vector) in vectors.iter_mut().enumerate() {
                *vector = f32x4_pmax(*vector, lanes::load(numbers, index));
            }
        }
        for (index, vector) in vectors.iter().enumerate() {
            lanes::store(largest, index, *vector);
        }
    }
}
