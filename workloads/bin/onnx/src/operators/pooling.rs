//! 1D and 2D max pooling.

use std::arch::wasm32::{f32x4_pmax, f32x4_splat};

use tract_onnx::tract_core::ops::cnn::MaxPool;

use crate::simd::{self, LANES};

use super::planes::Planes;

/// Number of SIMD accumulators that stay in registers across all taps.
const VECTORS: usize = 8;

#[derive(Debug)]
pub struct MaxPooling(Planes);

impl MaxPooling {
    /// Takes tract's operator, and the shapes of the input and the output.
    pub fn of(pool: &MaxPool, from: &[usize], to: &[usize]) -> Option<Self> {
        Planes::of(&pool.pool_spec, from, to).map(Self)
    }

    pub fn compute(&self, from: &[f32], to: &mut [f32]) {
        let Self(planes) = self;
        let (offsets, packer) = (planes.offsets(), planes.packer());
        let mut packed = vec![f32::NEG_INFINITY; planes.length() + VECTORS * LANES];
        let mut maxima = vec![0.0; planes.positions().next_multiple_of(VECTORS * LANES)];
        let channels = from.chunks_exact(planes.input_length());
        for (from, to) in channels.zip(to.chunks_exact_mut(planes.output_length())) {
            packer.pack(from, &mut packed);
            window_max(&offsets, &packed, &mut maxima);
            for (from, to) in maxima.chunks(planes.pitch()).zip(to.chunks_mut(planes.width())) {
                simd::copy(&from[..to.len()], to);
            }
        }
    }
}

/// Ignores NaN.
#[inline(never)]
fn window_max(offsets: &[usize], input: &[f32], maxima: &mut [f32]) {
    for (at, maxima) in maxima.as_chunks_mut::<{ VECTORS * LANES }>().0.iter_mut().enumerate() {
        let mut vectors = [f32x4_splat(f32::NEG_INFINITY); VECTORS];
        for offset in offsets {
            let elements = &input[at * VECTORS * LANES + offset..][..VECTORS * LANES];
            for (index, vector) in vectors.iter_mut().enumerate() {
                *vector = f32x4_pmax(*vector, simd::load(elements, index));
            }
        }
        for (index, vector) in vectors.iter().enumerate() {
            simd::store(maxima, index, *vector);
        }
    }
}
