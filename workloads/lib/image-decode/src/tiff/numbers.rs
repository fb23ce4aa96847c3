//! Numbers of a TIFF, and the levels that they become.

use crate::levels::Level;

/// What the bits of a sample mean.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Numbers {
    Whole,
    Signed,
    /// From 0 to 1.
    Floating,
}

impl Numbers {
    /// Converts a number, or the bits of an `f32`.
    pub fn level<T: Level>(self, number: u32, bits: usize) -> T {
        match self {
            Self::Whole => T::of(number, bits),
            // The smallest number is black.
            Self::Signed => T::of(number ^ (1 << (bits - 1)), bits),
            Self::Floating => T::of_part(f32::from_bits(number)),
        }
    }
}
