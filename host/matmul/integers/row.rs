//! Quantization groups, and the scalar loop over a row, for any CPU.

use crate::factors::Element;

/// Weights that share a scale.
pub const GROUP: usize = 64;

/// The weights of a group: signed, with 8 bits.
pub type GroupWeights = [u8; GROUP];

/// Two neighbours in a vector: signed, with 16 bits, little-endian.
pub type InputPair = [u8; 4];

/// The part of a vector that a group is multiplied with.
pub type InputGroup = [InputPair; GROUP / 2];

/// A row of weights.
#[derive(Clone, Copy)]
pub struct WeightRow<'a> {
    pub groups: &'a [GroupWeights],
    /// The scale of each group.
    pub scales: &'a [Element],
}

/// Multiplies a row with a vector. The compiler may auto-vectorize it.
pub fn multiply(row: WeightRow<'_>, vector: &[InputGroup]) -> f32 {
    let groups = row.groups.iter().zip(vector).zip(row.scales);
    groups.fold(0.0, |sum, ((weights, inputs), scale)| {
        let (inputs, _) = inputs.as_flattened().as_chunks();
        let products = weights.iter().zip(inputs).map(|(weight, input)| {
            i32::from(weight.cast_signed()) * i32::from(i16::from_le_bytes(*input))
        });
        // A check for an overflow, which is impossible, would prevent auto-vectorization.
        let exact = products.fold(0, i32::wrapping_add);
        sum + exact as f32 * f32::from_le_bytes(*scale)
    })
}
