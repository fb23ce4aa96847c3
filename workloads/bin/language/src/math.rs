//! Deterministic f32 math: a fixed summation order, no platform libm and no fused multiply-add.

use runtime::Failure;

/// Number of independent accumulators, which the compiler maps to SIMD lanes.
const LANES: usize = 8;

fn horizontal_sum(sums: [f32; LANES]) -> f32 {
    let [a, b, c, d, e, f, g, h] = sums;
    ((a + e) + (c + g)) + ((b + f) + (d + h))
}

#[inline(always)]
pub fn sum(values: &[f32], term: impl Fn(f32) -> f32) -> f32 {
    let mut sums = [0.0; LANES];
    let (chunks, rest) = values.as_chunks::<LANES>();
    for chunk in chunks {
        (0..LANES).for_each(|lane| sums[lane] += term(chunk[lane]));
    }
    rest.iter().zip(&mut sums).for_each(|(value, sum)| *sum += term(*value));
    horizontal_sum(sums)
}

/// Returns the maximum term. `f32::max` would not vectorize, because it must handle NaN.
#[inline(always)]
pub fn max(values: &[f32], term: impl Fn(f32) -> f32) -> f32 {
    let higher = |a: f32, b: f32| if a > b { a } else { b };
    let mut max = [f32::MIN; LANES];
    let (chunks, rest) = values.as_chunks::<LANES>();
    for chunk in chunks {
        (0..LANES).for_each(|lane| max[lane] = higher(term(chunk[lane]), max[lane]));
    }
    rest.iter().map(|value| term(*value)).chain(max).fold(f32::MIN, higher)
}

pub fn add(to: &mut [f32], values: &[f32]) {
    to.iter_mut().zip(values).for_each(|(to, value)| *to += value);
}

/// 1.5 * 2^23: a float of this magnitude has no fraction, so its low bits are an integer.
const ROUNDING_SHIFT: f32 = 12_582_912.0;

/// Rounds to the nearest integer, ties to even. Requires |x| < 2^22.
#[inline(always)]
pub fn round(x: f32) -> i32 {
    (x + ROUNDING_SHIFT).to_bits().wrapping_sub(ROUNDING_SHIFT.to_bits()) as i32
}

/// Returns e^x without branches or tables, so that loops vectorize. The polynomial is from Cephes;
/// the relative error is below 3e-7.
#[inline(always)]
pub fn exp(x: f32) -> f32 {
    const LN_2_HIGH: f32 = 0.693_359_4;
    const LN_2_LOW: f32 = -2.121_944_4e-4;
    let x = x.clamp(-87.0, 88.0);
    let shifted = x * std::f32::consts::LOG2_E + ROUNDING_SHIFT;
    let power = shifted - ROUNDING_SHIFT;
    let r = (x - power * LN_2_HIGH) - power * LN_2_LOW;
    // Estrin's scheme shortens the dependency chain.
    let square = r * r;
    let p = 1.987_569_1e-4 * r + 1.398_199_9e-3;
    let p = p * square + (8.333_452e-3 * r + 4.166_579_6e-2);
    let p = p * square + (1.666_666_6e-1 * r + 0.5);
    let p = p * square + (r + 1.0);
    // The low bits of `shifted` are the exponent. The shift drops the other bits.
    p * f32::from_bits(shifted.to_bits().wrapping_add(127) << 23)
}

/// Turns logits into probabilities.
pub fn softmax(logits: &mut [f32]) {
    let max = max(logits, |logit| logit);
    logits.iter_mut().for_each(|logit| *logit = exp(*logit - max));
    let scale = 1.0 / sum(logits, |logit| logit);
    logits.iter_mut().for_each(|logit| *logit *= scale);
}

/// Returns the log probability of one index.
pub fn log_softmax(logits: &[f32], index: u32) -> f32 {
    let max = max(logits, |logit| logit);
    logits[index as usize] - max - libm::logf(sum(logits, |logit| exp(logit - max)))
}

/// The activation function of a feed-forward network.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Activation {
    Relu,
    Tanh,
    Silu,
    /// Exact GELU, with the error function.
    Gelu,
    /// The tanh approximation of GELU, as in GPT-2.
    GeluTanh,
}

impl Activation {
    /// Parses an activation name of `config.json`.
    pub fn from_name(name: &str) -> Result<Self, Failure> {
        match name {
            "relu" => Ok(Self::Relu),
            "tanh" => Ok(Self::Tanh),
            "silu" | "swish" => Ok(Self::Silu),
            "gelu" => Ok(Self::Gelu),
            "gelu_new" | "gelu_pytorch_tanh" | "gelu_fast" => Ok(Self::GeluTanh),
            _ => Err(Failure::Input(format!(
                "`config.json`: the activation `{name}` is not supported"
            ))),
        }
    }

    pub fn apply(self, values: &mut [f32]) {
        match self {
            Self::Relu => values.iter_mut().for_each(|x| *x = x.max(0.0)),
            Self::Tanh => values.iter_mut().for_each(|x| *x = 2.0 * sigmoid(2.0 * *x) - 1.0),
            Self::Silu => values.iter_mut().for_each(|x| *x = silu(*x)),
            Self::Gelu => values.iter_mut().for_each(|x| *x = gelu(*x)),
            Self::GeluTanh => values.iter_mut().for_each(|x| *x = gelu_tanh(*x)),
        }
    }
}

pub fn sigmoid(x: f32) -> f32 {
    1.0 / (1.0 + exp(-x))
}

fn silu(x: f32) -> f32 {
    x / (1.0 + exp(-x))
}

/// The tanh approximation of GELU is `x * sigmoid(a * (x + b * x^3))` with these `a` and `b`.
pub const GELU_TANH: [f32; 2] = [2.0 * 0.797_884_6, 0.044_715];

fn gelu_tanh(x: f32) -> f32 {
    let [linear, cubic] = GELU_TANH;
    x / (1.0 + exp(-linear * (x + cubic * x * x * x)))
}

/// Abramowitz and Stegun, 7.1.26: the error is below 1.5e-7.
fn gelu(x: f32) -> f32 {
    let z = x.abs() * std::f32::consts::FRAC_1_SQRT_2;
    let t = 1.0 / (1.0 + 0.327_591_1 * z);
    let square = t * t;
    let p = (1.061_405_4 * t - 1.453_152_1) * square + (1.421_413_8 * t - 0.284_496_74);
    let tail = (p * square + (0.254_829_6 * t)) * exp(-z * z);
    0.5 * x * (1.0 + (1.0 - tail).copysign(x))
}

/// LayerNorm or RMSNorm.
#[derive(Debug)]
pub struct Norm {
    pub weight: Vec<f32>,
    /// `None` selects RMSNorm, which does not subtract the mean.
    pub bias: Option<Vec<f32>>,
    pub epsilon: f32,
}

impl Norm {
    /// Normalizes each row in place.
    pub fn apply(&self, rows: &mut [f32]) {
        let width = self.weight.len();
        for row in rows.chunks_exact_mut(width) {
            if self.bias.is_some() {
                let mean = sum(row, |x| x) / width as f32;
                row.iter_mut().for_each(|x| *x -= mean);
            }
            let scale = 1.0 / (sum(row, |x| x * x) / width as f32 + self.epsilon).sqrt();
            row.iter_mut().zip(&self.weight).for_each(|(x, weight)| *x = *x * scale * weight);
            add(row, self.bias.as_deref().unwrap_or_default());
        }
    }

    /// Returns a normalized copy of the rows.
    pub fn forward(&self, rows: &[f32]) -> Vec<f32> {
        let mut rows = rows.to_vec();
        self.apply(&mut rows);
        rows
    }
}
