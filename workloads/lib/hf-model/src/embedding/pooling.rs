//! The `Pooling` module, which reduces the hidden states of all tokens to one vector.

use runtime::Failure;
use serde_json::Value;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Pooling {
    Cls,
    Max,
    Mean,
    /// The sum, divided by the square root of the number of tokens.
    MeanSqrtLength,
    /// The mean, with each token weighted by its position.
    WeightedMean,
    LastToken,
}

/// Each mode as a value of `pooling_mode` (sentence-transformers 5.4 and later) and as a boolean
/// key (earlier versions), in the order in which boolean keys are concatenated.
const MODES: [(&str, &str, Pooling); 6] = [
    ("cls", "pooling_mode_cls_token", Pooling::Cls),
    ("max", "pooling_mode_max_tokens", Pooling::Max),
    ("mean", "pooling_mode_mean_tokens", Pooling::Mean),
    ("mean_sqrt_len_tokens", "pooling_mode_mean_sqrt_len_tokens", Pooling::MeanSqrtLength),
    ("weightedmean", "pooling_mode_weightedmean_tokens", Pooling::WeightedMean),
    ("lasttoken", "pooling_mode_lasttoken", Pooling::LastToken),
];

impl Pooling {
    /// Returns the modes in `1_Pooling/config.json`. The default is the mean.
    pub fn modes(config: &Value) -> Result<Vec<Self>, Failure> {
        let parse = |name: &Value| {
            let mode = MODES.iter().find(|(known, ..)| name == known).map(|(.., mode)| *mode);
            mode.ok_or_else(|| {
                let supported = MODES.map(|(name, ..)| name).join(", ");
                Failure::Usage(format!(
                    "the `pooling_mode` {name} is not supported; supported are {supported}"
                ))
            })
        };
        match &config["pooling_mode"] {
            Value::Array(names) if !names.is_empty() => names.iter().map(parse).collect(),
            name @ Value::String(_) => Ok(vec![parse(name)?]),
            _ => {
                let enabled = MODES.iter().filter(|(_, key, _)| config[*key] == true);
                let enabled: Vec<Self> = enabled.map(|(.., mode)| *mode).collect();
                Ok(if enabled.is_empty() { vec![Self::Mean] } else { enabled })
            }
        }
    }

    /// Reduces all but the first `skipped` tokens. Returns the result and the divisor that
    /// completes it.
    pub(super) fn reduce(self, tokens: &[&[f32]], skipped: usize) -> (Vec<f32>, f32) {
        let pooled = &tokens[skipped..];
        let first = pooled.first().or(tokens.first()).copied().unwrap_or_default();
        let count = pooled.len().max(1) as f32;
        // Skipped tokens still count for the position.
        let weight = |at: usize| (skipped + at + 1) as f32;
        match self {
            Self::Cls => (first.to_vec(), 1.0),
            Self::LastToken => (tokens.last().unwrap_or(&first).to_vec(), 1.0),
            Self::Max => (fold(first.to_vec(), pooled, |max, x, _| max.max(x)), 1.0),
            Self::Mean | Self::MeanSqrtLength => {
                let divisor = if self == Self::Mean { count } else { count.sqrt() };
                (fold(first.to_vec(), pooled, |sum, x, _| sum + x), divisor)
            }
            Self::WeightedMean => {
                let first = first.iter().map(|x| x * weight(0)).collect();
                let sums = fold(first, pooled, |sum, x, at| sum + x * weight(at));
                (sums, (0..pooled.len()).map(weight).sum())
            }
        }
    }
}

/// Combines `result`, which stands for the first token, with each later token and its index.
fn fold(
    mut result: Vec<f32>,
    tokens: &[&[f32]],
    combine: impl Fn(f32, f32, usize) -> f32,
) -> Vec<f32> {
    for (at, token) in tokens.iter().enumerate().skip(1) {
        result.iter_mut().zip(*token).for_each(|(result, x)| *result = combine(*result, *x, at));
    }
    result
}
