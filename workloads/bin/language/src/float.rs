//! Operations on floats with one order each, so that every processor has the same bits. None of
//! them uses a function of the platform, or a multiplication fused with an addition.

use crate::failure::Failure;

/// Numbers that are summed side by side, as vectors of the processor do.
const LANES: usize = 8;

fn joined(sums: [f32; LANES]) -> f32 {
    let [a, b, c, d, e, f, g, h] = sums;
    ((a + e) + (c + g)) + ((b + f) + (d + h))
}

pub fn sum(numbers: &[f32], term: impl Fn(f32) -> f32) -> f32 {
    let mut sums = [0.0; LANES];
    let (chunks, rest) = numbers.as_chunks::<LANES>();
    for chunk in chunks {
        (0..LANES).for_each(|lane| sums[lane] += term(chunk[lane]));
    }
    rest.iter().zip(&mut sums).for_each(|(number, sum)| *sum += term(*number));
    joined(sums)
}

/// Returns the highest of the terms. `f32::max` would be a call for each, because it ignores NaN.
#[inline(always)]
pub fn most(numbers: &[f32], term: impl Fn(f32) -> f32) -> f32 {
    let higher = |a: f32, b: f32| if a > b { a } else { b };
    let mut most = [f32::MIN; LANES];
    let (chunks, rest) = numbers.as_chunks::<LANES>();
    for chunk in chunks {
        (0..LANES).for_each(|lane| most[lane] = higher(term(chunk[lane]), most[lane]));
    }
    rest.iter().map(|number| term(*number)).chain(most).fold(f32::MIN, higher)
}

pub fn add(to: &mut [f32], numbers: &[f32]) {
    to.iter_mut().zip(numbers).for_each(|(to, number)| *to += number);
}

/// 1.5 * 2^23: a float of this size has no fraction, and its last bits are an integer.
const SHIFT: f32 = 12_582_912.0;

/// Returns the nearest integer; of two, the even one. The size of a number must be below 2^22.
#[inline(always)]
pub fn rounded(x: f32) -> i32 {
    (x + SHIFT).to_bits().wrapping_sub(SHIFT.to_bits()) as i32
}

/// Returns e^x, without branches and tables, so that loops of it become vectors. The polynomial is
/// that of Cephes; its relative error is below 3e-7.
#[inline(always)]
pub fn exp(x: f32) -> f32 {
    const LN_2_HIGH: f32 = 0.693_359_4;
    const LN_2_LOW: f32 = -2.121_944_4e-4;
    let x = x.clamp(-87.0, 88.0);
    let shifted = x * std::f32::consts::LOG2_E + SHIFT;
    let power = shifted - SHIFT;
    let r = (x - power * LN_2_HIGH) - power * LN_2_LOW;
    // Pairs of terms do not wait for each other.
    let square = r * r;
    let p = 1.987_569_1e-4 * r + 1.398_199_9e-3;
    let p = p * square + (8.333_452e-3 * r + 4.166_579_6e-2);
    let p = p * square + (1.666_666_6e-1 * r + 0.5);
    let p = p * square + (r + 1.0);
    // The last bits of `shifted` are the power. The shift drops the others.
    p * f32::from_bits(shifted.to_bits().wrapping_add(127) << 23)
}

/// Turns scores into probabilities.
pub fn softmax(scores: &mut [f32]) {
    let most = most(scores, |score| score);
    scores.iter_mut().for_each(|score| *score = exp(*score - most));
    let scale = 1.0 / sum(scores, |score| score);
    scores.iter_mut().for_each(|score| *score *= scale);
}

/// Returns the logarithm of the probability of one of the scores.
pub fn logarithm(scores: &[f32], index: u32) -> f32 {
    let most = most(scores, |score| score);
    let sum: f32 = scores.iter().map(|score| exp(score - most)).sum();
    scores[index as usize] - most - libm::logf(sum)
}

/// The function between the two matrices of a layer.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Activation {
    Relu,
    Tanh,
    Silu,
    /// With the error function.
    Gelu,
    /// With `tanh`, as GPT-2 has it.
    GeluTanh,
}

impl Activation {
    /// Returns the activation with this name in `config.json`.
    pub fn named(name: &str) -> Result<Self, Failure> {
        match name {
            "relu" => Ok(Self::Relu),
            "tanh" => Ok(Self::Tanh),
            "silu" | "swish" => Ok(Self::Silu),
            "gelu" => Ok(Self::Gelu),
            "gelu_new" | "gelu_pytorch_tanh" | "gelu_fast" => Ok(Self::GeluTanh),
            _ => Err(Failure::Model(format!(
                "`config.json` names the activation `{name}`, which this program does not have"
            ))),
        }
    }

    pub fn apply(self, numbers: &mut [f32]) {
        match self {
            Self::Relu => numbers.iter_mut().for_each(|x| *x = x.max(0.0)),
            Self::Tanh => numbers.iter_mut().for_each(|x| *x = 2.0 * sigmoid(2.0 * *x) - 1.0),
            Self::Silu => numbers.iter_mut().for_each(|x| *x = silu(*x)),
            Self::Gelu => numbers.iter_mut().for_each(|x| *x = gelu(*x)),
            Self::GeluTanh => numbers.iter_mut().for_each(|x| *x = gelu_tanh(*x)),
        }
    }
}

pub fn sigmoid(x: f32) -> f32 {
    1.0 / (1.0 + exp(-x))
}

fn silu(x: f32) -> f32 {
    x / (1.0 + exp(-x))
}

fn gelu_tanh(x: f32) -> f32 {
    const ROOT_OF_2_BY_PI: f32 = 0.797_884_6;
    x / (1.0 + exp(-2.0 * ROOT_OF_2_BY_PI * (x + 0.044_715 * x * x * x)))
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

/// Brings vectors to one size.
#[derive(Debug)]
pub struct Norm {
    pub weight: Vec<f32>,
    /// Without it, the size is the root of the mean square, and the mean stays.
    pub bias: Option<Vec<f32>>,
    pub epsilon: f32,
}

impl Norm {
    /// Changes each row in place.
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

    /// Returns changed copies of the rows.
    pub fn of(&self, rows: &[f32]) -> Vec<f32> {
        let mut rows = rows.to_vec();
        self.apply(&mut rows);
        rows
    }
}
