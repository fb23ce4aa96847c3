//! Named-entity recognition: token classification in overlapping windows.

use hf_model::config::Config;
use hf_model::entities::{self, Entity};
use hf_model::tokenizer::Window;
use runtime::Failure;

use crate::math::softmax;
use crate::quantized::QuantizedMatrix;
use crate::weights::Weights;

use super::{Pipeline, labels};

#[derive(Debug)]
pub struct TokenClassifier {
    classifier: QuantizedMatrix,
    labels: Vec<String>,
}

impl TokenClassifier {
    pub fn load(weights: &Weights, config: &Config, dim: usize) -> Result<Self, Failure> {
        let classes = weights.rows("classifier.weight")?;
        let classifier = weights.linear("classifier", classes, dim)?;
        Ok(Self { classifier, labels: labels(config, classes) })
    }

    pub fn entity_types(&self) -> Vec<String> {
        entities::types(&self.labels)
    }

    /// Returns the entities in a text. Windows divide their words at the midpoint of the overlap.
    pub fn predict(&self, pipeline: &Pipeline, text: &str) -> Result<Vec<Entity<'_>>, Failure> {
        let windows = pipeline.tokenize(text, None)?;
        let (mut tokens, mut covered) = (vec![], 0);
        for (index, window) in windows.iter().enumerate() {
            let logits = self.classifier.forward(&pipeline.hidden_states(window));
            let end = match index + 1 < windows.len() {
                true => overlap_midpoint(window, pipeline.windows.stride),
                false => usize::MAX,
            };
            let rows = window.spans.iter().zip(logits.chunks_exact(self.labels.len()));
            let rows = rows.filter_map(|(span, logits)| Some(((*span)?, logits.to_vec())));
            tokens.extend(rows.filter(|(span, _)| (covered..end).contains(&span.start)));
            covered = end;
        }
        Ok(entities::group(tokens.into_iter(), &self.labels, softmax))
    }
}

/// Returns the character offset of the word at which the next window takes over.
fn overlap_midpoint(window: &Window, stride: usize) -> usize {
    let spans = || window.spans.iter().flatten();
    let midpoint = spans().rev().nth(stride / 2).map(|span| span.word);
    let start = spans().find(|span| Some(span.word) == midpoint).map(|span| span.start);
    start.unwrap_or(usize::MAX)
}
