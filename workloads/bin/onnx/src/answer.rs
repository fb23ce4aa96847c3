//! The answer: tensors in the form of the question, or the best classes by their names.

use std::fmt::Write as _;

use serde_json::json;
use tract_onnx::prelude::*;

use crate::failure::Failure;
use crate::labels::Labels;
use crate::number;

/// How scores are shown.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Scale {
    /// As the model has them.
    Raw,
    /// As probabilities of classes of which one is true.
    Softmax,
    /// As probabilities of classes that can be true at once.
    Sigmoid,
}

/// Returns the output that has a score for each class. Beside it, some models have the name or the
/// number of the best class.
pub fn scores(outputs: &[(String, Tensor)]) -> Option<&Tensor> {
    let mut tensors = outputs.iter().map(|(_, tensor)| tensor);
    tensors.clone().find(|tensor| tensor.datum_type().is_float()).or_else(|| tensors.next())
}

/// Returns the number of classes: the last side, but for those of length 1 behind a batch of rows.
pub fn count(scores: &Tensor) -> usize {
    let shape = scores.shape();
    let last = shape.iter().skip(1).rev().copied().find(|side| *side > 1);
    last.or(shape.last().copied()).unwrap_or(1).max(1)
}

/// Writes the classes with the highest scores: a line for each row, with a list in JSON.
pub fn classes(
    scores: &Tensor,
    top: usize,
    scale: Scale,
    labels: &Labels,
) -> Result<String, Failure> {
    let classes = count(scores);
    let labels = labels.of_classes(classes)?;
    let scores = scores.cast_to::<f32>().map_err(|_| {
        Failure::Request("the model's output has no scores; leave out `top`".into())
    })?;
    let mut text = String::new();
    for row in number::numbers::<f32>(&scores).chunks_exact(classes) {
        let mut row = row.to_vec();
        match scale {
            Scale::Raw => {}
            Scale::Softmax => into_probabilities(&mut row),
            Scale::Sigmoid => row.iter_mut().for_each(|score| *score = sigmoid(*score)),
        }
        let mut order: Vec<usize> = (0..classes).collect();
        // Of equal scores, the first class is the best. NaN is less than any number.
        let key = |index: usize| if row[index].is_nan() { f32::NEG_INFINITY } else { row[index] };
        order.sort_by(|a, b| key(*b).total_cmp(&key(*a)).then(a.cmp(b)));
        text.push('[');
        for (place, index) in order.into_iter().take(top).enumerate() {
            let comma = if place > 0 { "," } else { "" };
            let label = labels.get(&index).cloned().unwrap_or_else(|| index.to_string());
            let score = Some(row[index]).filter(|score| score.is_finite());
            let score = score.map_or("null".into(), |score| format!("{score:?}"));
            let label = json!(label);
            let _ =
                write!(text, "{comma}{{\"label\":{label},\"index\":{index},\"score\":{score}}}");
        }
        text.push_str("]\n");
    }
    Ok(text)
}

pub fn sigmoid(score: f32) -> f32 {
    1.0 / (1.0 + (-score).exp())
}

/// Turns the scores of classes of which one is true into probabilities.
pub fn into_probabilities(scores: &mut [f32]) {
    let most = scores.iter().copied().fold(f32::NEG_INFINITY, f32::max);
    scores.iter_mut().for_each(|score| *score = (*score - most).exp());
    let sum: f32 = scores.iter().sum();
    scores.iter_mut().for_each(|score| *score /= sum);
}
