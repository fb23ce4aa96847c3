//! Named entities from token classification with BIO tags. The first token of a word decides its
//! tag, as with `aggregation_strategy="first"` in Transformers.

use serde_json::{Value, json};

use crate::scores::{json_number, top_k};
use crate::tokenizer::TokenSpan;

/// The BIO tag of tokens outside any entity.
const OUTSIDE: &str = "O";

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

/// Groups tokens, each with a logit for each of the `labels`, into entities. `softmax` is the
/// workload's own kernel, whose rounding is part of its output.
pub fn group<'a>(
    tokens: impl Iterator<Item = (TokenSpan, Vec<f32>)>,
    labels: &'a [String],
    softmax: fn(&mut [f32]),
) -> Vec<Entity<'a>> {
    let (mut entities, mut word) = (Vec::<Entity>::new(), None);
    for (TokenSpan { start, end, word: own, .. }, mut scores) in tokens {
        if word.replace(own) == Some(own) {
            if let Some(entity) = entities.last_mut() {
                entity.end = end;
            }
            continue;
        }
        softmax(&mut scores);
        let best = top_k(&scores, 1)[0];
        let (begins, label) = parse_tag(&labels[best]);
        match entities.last_mut().filter(|entity| entity.label == label && !begins) {
            Some(entity) => {
                entity.scores.push(scores[best]);
                entity.end = end;
            }
            None => entities.push(Entity { label, scores: vec![scores[best]], start, end }),
        }
    }
    entities.retain(|entity| entity.label != OUTSIDE);
    entities
}

/// Returns the entity types of a model's labels, sorted.
pub fn types(labels: &[String]) -> Vec<String> {
    let types = labels.iter().map(|label| parse_tag(label).1).filter(|kind| *kind != OUTSIDE);
    let mut types: Vec<String> = types.map(ToString::to_string).collect();
    types.sort();
    types.dedup();
    types
}

/// Formats entities as a JSON array.
pub fn to_json(entities: &[Entity], text: &str) -> Value {
    let entity = |entity: &Entity| {
        let score = entity.scores.iter().sum::<f32>() / entity.scores.len() as f32;
        json!({
            "label": entity.label, "score": json_number(score), "text": entity.text(text),
            "start": entity.start, "end": entity.end,
        })
    };
    entities.iter().map(entity).collect()
}

/// Splits a BIO tag into whether it begins an entity, and the entity type.
fn parse_tag(label: &str) -> (bool, &str) {
    match label.split_at_checked(2) {
        Some(("B-", entity_type)) => (true, entity_type),
        Some(("I-", entity_type)) => (false, entity_type),
        _ => (false, label),
    }
}
