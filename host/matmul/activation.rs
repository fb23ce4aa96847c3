//! Activation functions of a convolution.

use super::exp::{EXP_ARGUMENT_MAX, exp};
use super::factors::{Element, canonical};

/// The function that is applied to each sum.
#[derive(Clone, Copy, Debug)]
#[expect(missing_docs, reason = "the formulas name the fields")]
pub enum Activation {
    /// `min(max(x, low), high)`
    Clamp { low: f32, high: f32 },
    /// `x * (clamp(x, -3, 3) + 3) * factor + bias`
    HardSwish { factor: f32, bias: f32 },
    /// `x * sigmoid(x)`
    Silu,
}

impl Activation {
    /// Returns the activation with this number and these parameters in the ABI.
    pub const fn new(number: u32, [a, b]: [f32; 2]) -> Option<Self> {
        match number {
            0 => Some(Self::Clamp { low: a, high: b }),
            1 => Some(Self::HardSwish { factor: a, bias: b }),
            2 => Some(Self::Silu),
            _ => None,
        }
    }

    /// Adds the bias to the sums of a channel, applies the function, and makes NaNs canonical.
    #[inline(always)]
    pub(super) fn apply(self, channel_bias: f32, sums: &mut [Element]) {
        match self {
            Self::Clamp { low, high } => map(channel_bias, sums, |x| clamp(x, low, high)),
            Self::HardSwish { factor, bias } => {
                map(channel_bias, sums, |x| x * (clamp(x, -3.0, 3.0) + 3.0) * factor + bias);
            }
            // Where `exp` clamps, the numerator must not grow either.
            Self::Silu => map(channel_bias, sums, |x| {
                clamp(x, -EXP_ARGUMENT_MAX, f32::INFINITY) / (1.0 + exp(-x))
            }),
        }
    }
}

#[inline(always)]
fn map(bias: f32, sums: &mut [Element], function: impl Fn(f32) -> f32) {
    for sum in sums {
        *sum = canonical(function(f32::from_le_bytes(*sum) + bias).to_le_bytes());
    }
}

/// Unlike `f32::clamp`, accepts any bounds. A bound that is NaN has no effect.
#[inline(always)]
fn clamp(x: f32, low: f32, high: f32) -> f32 {
    let x = if x < low { low } else { x };
    if high < x { high } else { x }
}
