//! Named-entity recognition: token classification with BIO tags.

use hf_model::config::Config;
use hf_model::tokenizer::{TokenSpan, Window};
use runtime::Failure;
use serde_json::{Value, json};

use crate::math::softmax;
use crate::quantized::QuantizedMatrix;
use crate::sampler;
use crate::weights::Weights;

use super::{Pipeline, json_number, labels};

/// The BIO tag of tokens outside any entity.
const OUTSIDE: &str = "O";

#[derive(Debug)]
pub struct TokenClassifier {
    classifier: QuantizedMatrix,
    labels: Vec<String>,
}

/// Consecutive words with the same entity type.
pub struct Entity<'a> {
    pub label: &'a str,
    /// The score of each word.
    scores: Vec<f32>,
    /// Character offsets in the text.
    start: usize,
    end: usize,
}

impl Entity<'_> {
    pub fn text(&self, text: &str) -> String {
        text.chars().skip(self.start).take(self.end - self.start).collect()
    }
}

impl TokenClassifier {
    pub fn load(weights: &Weights, config: &Config, dim: usize) -> Result<Self, Failure> {
        let classes = weights.rows("classifier.weight")?;
        let classifier = weights.linear("classifier", classes, dim)?;
        Ok(Self { classifier, labels: labels(config, classes) })
    }

    /// Returns the entity types of the model, sorted.
    pub fn entity_types(&self) -> Vec<String> {
        let types =
            self.labels.iter().map(|label| parse_tag(label).1).filter(|kind| *kind != OUTSIDE);
        let mut types: Vec<String> = types.map(ToString::to_string).collect();
        types.sort();
        types.dedup();
        types
    }

    /// Returns the entities in a text. The first token of a word decides its tag, as with
    /// `aggregation_strategy="first"` in Transformers.
    pub fn predict(&self, pipeline: &Pipeline, text: &str) -> Result<Vec<Entity<'_>>, Failure> {
        let mut entities: Vec<Entity> = vec![];
        // 1. Overlapping windows divide their words at the midpoint of the overlap.
        let windows = pipeline.tokenize(text, None)?;
        let (mut covered, last_window) = (0, windows.len() - 1);
        for (index, window) in windows.iter().enumerate() {
            let scores = self.classifier.forward(&pipeline.hidden_states(window));
            let end = match index < last_window {
                true => overlap_midpoint(window, pipeline.windows.stride),
                false => usize::MAX,
            };
            let rows = scores.chunks_exact(self.labels.len()).zip(&window.spans);
            let mut word = None;
            for (scores, span) in rows {
                let Some(span) = span else { continue };
                if span.start < covered || span.start >= end {
                    continue;
                }
                // 2. Further subword tokens extend the entity.
                if word.replace(span.word) == Some(span.word) {
                    if let Some(entity) = entities.last_mut().filter(|last| last.end == span.start)
                    {
                        entity.end = span.end;
                    }
                    continue;
                }
                let mut scores = scores.to_vec();
                softmax(&mut scores);
                let best = sampler::argmax(&scores) as usize;
                self.add(&mut entities, best, scores[best], span);
            }
            covered = end;
        }
        entities.retain(|entity| entity.label != OUTSIDE);
        Ok(entities)
    }

    /// Appends a word to the last entity, or starts a new entity.
    fn add<'a>(&'a self, found: &mut Vec<Entity<'a>>, class: usize, score: f32, span: &TokenSpan) {
        let (begins, label) = parse_tag(&self.labels[class]);
        match found.last_mut().filter(|entity| entity.label == label && !begins) {
            Some(entity) => {
                entity.scores.push(score);
                entity.end = span.end;
            }
            None => {
                let TokenSpan { start, end, .. } = *span;
                found.push(Entity { label, scores: vec![score], start, end });
            }
        }
    }
}

/// Splits a BIO tag into whether it begins an entity, and the entity type.
fn parse_tag(label: &str) -> (bool, &str) {
    match label.split_at_checked(2) {
        Some(("B-", entity_type)) => (true, entity_type),
        Some(("I-", entity_type)) => (false, entity_type),
        _ => (false, label),
    }
}

/// Formats entities as a JSON array.
pub fn to_json(entities: &[Entity], text: &str) -> String {
    let entity = |entity: &Entity| {
        let score = entity.scores.iter().sum::<f32>() / entity.scores.len() as f32;
        json!({
            "label": entity.label, "score": json_number(score), "text": entity.text(text),
            "start": entity.start, "end": entity.end,
        })
    };
    format!("{}\n", Value::Array(entities.iter().map(entity).collect()))
}

/// Returns the character offset of the word at which the next window takes over.
fn overlap_midpoint(window: &Window, stride: usize) -> usize {
    let spans = || window.spans.iter().flatten();
    let midpoint = spans().rev().nth(stride / 2).map(|span| span.word);
    let start = spans().find(|span| Some(span.word) == midpoint).map(|span| span.start);
    start.unwrap_or(usize::MAX)
}
