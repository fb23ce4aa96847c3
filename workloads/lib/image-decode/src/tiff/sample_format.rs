//! The sample formats of TIFF.

use crate::sample::Sample;

/// The meaning of a sample's bits.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum SampleFormat {
    Unsigned,
    Signed,
    /// From 0 to 1.
    Float,
}

impl SampleFormat {
    /// Converts an integer, or the bits of an `f32`.
    pub fn convert<T: Sample>(self, number: u32, bits: usize) -> T {
        match self {
            Self::Unsigned => T::from_bits(number, bits),
            // The smallest number is black.
            Self::Signed => T::from_bits(number ^ (1 << (bits - 1)), bits),
            Self::Float => T::from_fraction(f32::from_bits(number)),
        }
    }
}
