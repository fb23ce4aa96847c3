//! Matrix multiplication of int8 weights and int16 activations. The host's SIMD kernel and the
//! portable loop are bit-identical.

use crate::math::{max, round};

#[cfg(target_arch = "wasm32")]
pub use host::multiply;
#[cfg(not(target_arch = "wasm32"))]
pub use portable::multiply;

/// Number of weights that share a scale. A group's dot product fits i32: 64 * 127 * 32767 < 2^28.
pub const GROUP: usize = 64;

/// Activations in int16, padded to whole groups, with one scale for each token.
#[derive(Debug, Default)]
pub struct QuantizedActivations {
    values: Vec<i16>,
    pub scales: Vec<f32>,
}

impl QuantizedActivations {
    pub fn new(inputs: &[f32], width: usize) -> Self {
        let padded = width.next_multiple_of(GROUP);
        let mut quantized = Self::default();
        quantized.values.reserve_exact(inputs.len() / width * padded);
        for input in inputs.chunks_exact(width) {
            let max = max(input, f32::abs);
            let inverse = if max > 0.0 { 32_767.0 / max } else { 0.0 };
            quantized.scales.push(max / 32_767.0);
            quantized.values.extend(input.iter().map(|value| round(value * inverse) as i16));
            quantized.values.extend(std::iter::repeat_n(0, padded - width));
        }
        quantized
    }
}

#[cfg(target_arch = "wasm32")]
mod host {
    use super::{GROUP, QuantizedActivations};

    /// Limits of one call of the host.
    const BATCH_MAX: usize = 64;
    const OUTPUTS_MAX: usize = 1 << 20;

    #[link(wasm_import_module = "compute")]
    unsafe extern "C" {
        /// Multiplies `count` inputs by `rows` rows of weights, each of `groups` groups.
        fn matmul_i8(
            groups: u32,
            weights: *const i8,
            scales: *const f32,
            rows: u32,
            inputs: *const i16,
            input_scales: *const f32,
            count: u32,
            outputs: *mut f32,
        );
    }

    /// Writes one output for each input and each row of weights. The row length `width` is a
    /// multiple of [`GROUP`].
    pub fn multiply(
        weights: &[i8],
        scales: &[f32],
        width: usize,
        inputs: &QuantizedActivations,
        outputs: &mut [f32],
    ) {
        let (groups, rows) = (width / GROUP, weights.len() / width);
        assert!(scales.len() == rows * groups && outputs.len() == rows * inputs.scales.len());
        assert!(inputs.values.len() == width * inputs.scales.len());
        let batch = (OUTPUTS_MAX / rows.max(1)).clamp(1, BATCH_MAX);
        let batches = inputs.values.chunks(batch * width).zip(inputs.scales.chunks(batch));
        for ((values, input_scales), outputs) in batches.zip(outputs.chunks_mut(batch * rows)) {
            // SAFETY: the lengths were compared above.
            unsafe {
                matmul_i8(
                    groups as u32,
                    weights.as_ptr(),
                    scales.as_ptr(),
                    rows as u32,
                    values.as_ptr(),
                    input_scales.as_ptr(),
                    input_scales.len() as u32,
                    outputs.as_mut_ptr(),
                );
            }
        }
    }
}

#[cfg(not(target_arch = "wasm32"))]
mod portable {
    use super::{GROUP, QuantizedActivations};

    /// The same computation, for native tests.
    pub fn multiply(
        weights: &[i8],
        scales: &[f32],
        width: usize,
        inputs: &QuantizedActivations,
        outputs: &mut [f32],
    ) {
        let (groups, rows) = (width / GROUP, weights.len() / width);
        let each = inputs.values.chunks_exact(width).zip(&inputs.scales);
        for ((input, scale), outputs) in each.zip(outputs.chunks_exact_mut(rows.max(1))) {
            let rows = weights.chunks_exact(width).zip(scales.chunks_exact(groups));
            for ((weights, scales), output) in rows.zip(outputs) {
                let groups = weights.as_chunks::<GROUP>().0.iter().zip(input.as_chunks().0);
                *output = scale
                    * groups.zip(scales).fold(0.0, |sum, ((weights, values), scale)| {
                        let values: &[i16; GROUP] = values;
                        let pairs = weights.iter().zip(values);
                        let exact: i32 = pairs.map(|(a, b)| i32::from(*a) * i32::from(*b)).sum();
                        sum + exact as f32 * scale
                    });
            }
        }
    }
}
