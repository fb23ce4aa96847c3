//! Classification scores.

use serde_json::{Number, Value};

use crate::config::Config;

/// The function that turns logits into scores.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum ScoreFunction {
    /// Raw logits.
    Identity,
    /// Single-label classification.
    Softmax,
    /// Multi-label classification, or a single output.
    Sigmoid,
}

impl ScoreFunction {
    /// Returns the function that Transformers applies to a classifier with this many classes.
    pub fn of(config: &Config, classes: usize) -> Self {
        match (config.text("problem_type"), classes) {
            ("regression", _) => Self::Identity,
            ("multi_label_classification", _) | (_, 1) => Self::Sigmoid,
            _ => Self::Softmax,
        }
    }

    /// Applies the function with a workload's own kernels, whose rounding is part of its output.
    pub fn apply(self, logits: &mut [f32], softmax: fn(&mut [f32]), sigmoid: fn(f32) -> f32) {
        match self {
            Self::Identity => {}
            Self::Softmax => softmax(logits),
            Self::Sigmoid => logits.iter_mut().for_each(|logit| *logit = sigmoid(*logit)),
        }
    }
}

/// Returns the indices of the `k` highest scores, highest first. Ties keep their order, and NaN
/// ranks last.
pub fn top_k(scores: &[f32], k: usize) -> Vec<usize> {
    let key = |index: usize| if scores[index].is_nan() { f32::NEG_INFINITY } else { scores[index] };
    let mut order: Vec<usize> = (0..scores.len()).collect();
    order.sort_by(|a, b| key(*b).total_cmp(&key(*a)));
    order.truncate(k);
    order
}

pub fn sigmoid(logit: f32) -> f32 {
    1.0 / (1.0 + (-logit).exp())
}

/// Converts a float to JSON with the fewest digits that round-trip.
pub fn json_number(number: f32) -> Value {
    let digits = format!("{number:?}").parse::<f64>().ok();
    digits.and_then(Number::from_f64).map_or(Value::Null, Value::Number)
}
