//! The exponential function, with the same bits on every CPU. `docs/design/decoder.md` defines it.

/// 1.5 * 2^23: a float of this magnitude has no fraction, so its low bits are an integer.
pub const ROUNDING_SHIFT: f32 = 12_582_912.0;

/// [`exp`] clamps its argument to this magnitude.
pub const EXP_ARGUMENT_MAX: f32 = 32.0;

/// Returns e^x. The compiler vectorizes a loop over it. For a NaN, the result is not specified.
#[inline(always)]
pub fn exp(x: f32) -> f32 {
    let x = x.clamp(-EXP_ARGUMENT_MAX, EXP_ARGUMENT_MAX);
    let shifted = x * std::f32::consts::LOG2_E + ROUNDING_SHIFT;
    let power = shifted - ROUNDING_SHIFT;
    let r = (x - power * (355.0 / 512.0)) + power * 2.121_944_4e-4;
    let mut series = 1.0 / 720.0;
    for coefficient in [1.0 / 120.0, 1.0 / 24.0, 1.0 / 6.0, 0.5, 1.0, 1.0] {
        series = series * r + coefficient;
    }
    f32::from_bits(f32::to_bits(series).wrapping_add(shifted.to_bits() << 23))
}
