//! Classification output: the top classes of each row, with their labels.

use std::fmt::Write as _;

use hf_model::entities;
use hf_model::scores::{ScoreFunction, sigmoid, top_k};
use runtime::Failure;
use serde_json::json;
use tract_onnx::prelude::*;

use crate::dtype::{self, NamedTensor};
use crate::labels::Labels;
use crate::text_input::EncodedText;

/// Returns the output with the class scores. Some models also output the predicted label.
pub fn find_scores(outputs: &[NamedTensor]) -> Option<&Tensor> {
    let mut tensors = outputs.iter().map(|(_, tensor)| tensor);
    tensors.clone().find(|tensor| tensor.datum_type().is_float()).or_else(|| tensors.next())
}

/// Returns the number of classes: the last dimension after the batch, ignoring those of size 1.
pub fn class_count(scores: &Tensor) -> usize {
    let shape = scores.shape();
    let last = shape.iter().skip(1).rev().copied().find(|dim| *dim > 1);
    last.or(shape.last().copied()).unwrap_or(1).max(1)
}

/// Formats the top classes as one JSON array for each row.
pub fn format_top_k(
    scores: &Tensor,
    top: usize,
    function: ScoreFunction,
    labels: &Labels,
) -> Result<String, Failure> {
    let classes = class_count(scores);
    let labels = labels.for_classes(classes)?;
    let scores = scores
        .cast_to::<f32>()
        .map_err(|_| Failure::usage("the model's output has no scores; remove `top`"))?;
    let mut text = String::new();
    for row in dtype::elements::<f32>(&scores).chunks_exact(classes) {
        let mut row = row.to_vec();
        function.apply(&mut row, softmax, sigmoid);
        text.push('[');
        for (rank, index) in top_k(&row, top).into_iter().enumerate() {
            let comma = if rank > 0 { "," } else { "" };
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

/// Formats the entities in a text as a JSON array, from the logits of each token.
pub fn format_entities(
    logits: &Tensor,
    text: &EncodedText,
    labels: &Labels,
) -> Result<String, Failure> {
    let classes = class_count(logits);
    let names = labels.for_classes(classes)?;
    let name = |index: usize| names.get(&index).cloned().unwrap_or_else(|| index.to_string());
    let labels: Vec<String> = (0..classes).map(name).collect();
    let logits = logits.cast_to::<f32>().map_err(|error| Failure::Input(error.to_string()))?;
    let rows = text.spans.iter().zip(dtype::elements::<f32>(&logits).chunks_exact(classes));
    let tokens = rows.filter_map(|(span, row)| Some(((*span)?, row.to_vec())));
    Ok(entities::to_json(&entities::group(tokens, &labels, softmax), &text.text).to_string())
}

/// Turns logits into probabilities.
pub fn softmax(scores: &mut [f32]) {
    let max = scores.iter().copied().fold(f32::NEG_INFINITY, f32::max);
    scores.iter_mut().for_each(|score| *score = (*score - max).exp());
    let sum: f32 = scores.iter().sum();
    scores.iter_mut().for_each(|score| *score /= sum);
}
