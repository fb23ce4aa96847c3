//! Rotary position embeddings, and the ways to stretch them over a longer context.

use std::f64::consts::TAU;
use std::ops::RangeInclusive;

use crate::graph::VALUE_MAX;

/// The range of the frequencies, in radians per token.
const FREQUENCIES: RangeInclusive<f64> = 0.0..=1e3;

/// Most rotated dimensions of a head.
const DIMS_MAX: usize = 1 << 17;

#[derive(Clone, Debug)]
pub struct Rope {
    /// The angle per token of each pair of dimensions.
    pub frequencies: Vec<f64>,
    /// The factor of the rotated dimensions.
    pub scale: f32,
}

/// YaRN (<https://arxiv.org/abs/2309.00071>) slows down the pairs that turn less than `beta_slow`
/// times within the original context, keeps those with more than `beta_fast` turns, and blends the
/// pairs between them.
pub struct Yarn {
    pub factor: f64,
    pub original_context_length: usize,
    pub beta_fast: f64,
    pub beta_slow: f64,
    /// Whether the blend starts and ends at whole pairs.
    pub truncates: bool,
    /// `mscale_all_dim` in Transformers. The value 1 cancels YaRN's scale.
    pub log_multiplier: f64,
}

impl Rope {
    /// Returns the unscaled RoPE for the first `dims` dimensions of a head.
    pub fn new(base: f64, dims: usize) -> Self {
        let frequency = |pair| libm::pow(base, -((2 * pair) as f64) / dims as f64);
        Self { frequencies: (0..dims.min(DIMS_MAX) / 2).map(frequency).collect(), scale: 1.0 }
    }

    pub fn with_yarn(base: f64, dims: usize, yarn: &Yarn) -> Self {
        let mut rope = Self::new(base, dims);
        let pair_with = |turns: f64| {
            let wavelength = yarn.original_context_length as f64 / (turns * TAU);
            dims as f64 * libm::log(wavelength) / (2.0 * libm::log(base))
        };
        let blend = [pair_with(yarn.beta_fast), pair_with(yarn.beta_slow)];
        let [start, end] = if yarn.truncates { [blend[0].floor(), blend[1].ceil()] } else { blend };
        let start = start.max(0.0);
        let length = (end.min(dims as f64 - 1.0) - start).max(1e-3);
        for (pair, frequency) in rope.frequencies.iter_mut().enumerate() {
            let slowed = ((pair as f64 - start) / length).clamp(0.0, 1.0);
            *frequency *= 1.0 - slowed + slowed / yarn.factor;
        }
        let growth = 0.1 * libm::log(yarn.factor.max(1.0));
        rope.scale = ((1.0 + growth) / (1.0 + growth * yarn.log_multiplier)) as f32;
        rope
    }

    pub fn is_valid(&self, head_dim: usize) -> bool {
        (1..=head_dim / 2).contains(&self.frequencies.len())
            && self.frequencies.iter().all(|frequency| FREQUENCIES.contains(frequency))
            && self.scale.abs() < VALUE_MAX
    }
}
