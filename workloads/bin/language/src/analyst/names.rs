//! Names in a text, with their places: people, organisations and what else a model knows.

use serde_json::{Value, json};

use crate::choice;
use crate::config::Config;
use crate::failure::Failure;
use crate::float::softmax;
use crate::matrix::Matrix;
use crate::tensors::Tensors;
use crate::words::{Part, Place};

use super::{Analyst, count, labels, number};

/// The label of all words that are no name.
const OTHER: &str = "O";

#[derive(Debug)]
pub struct Namer {
    out: Matrix,
    labels: Vec<String>,
}

/// Neighbouring words with the same label.
pub struct Name<'a> {
    pub label: &'a str,
    /// The score of each word.
    scores: Vec<f32>,
    /// Places in characters.
    start: usize,
    end: usize,
}

impl Name<'_> {
    pub fn text(&self, text: &str) -> String {
        text.chars().skip(self.start).take(self.end - self.start).collect()
    }
}

impl Namer {
    pub fn read(tensors: &mut Tensors, config: &Config, width: usize) -> Result<Self, Failure> {
        let classes = count(tensors, "classifier")?;
        let out = tensors.matrix(&[("classifier".into(), classes)], width)?;
        Ok(Self { out, labels: labels(config, classes) })
    }

    /// Returns the kinds of names that it finds.
    pub fn kinds(&self) -> Vec<String> {
        let kinds = self.labels.iter().map(|label| kind(label).1).filter(|kind| *kind != OTHER);
        let mut kinds: Vec<String> = kinds.map(ToString::to_string).collect();
        kinds.sort();
        kinds.dedup();
        kinds
    }

    /// Returns the names in a text. The first token of a word decides, as with the strategy `first`
    /// of Transformers.
    pub fn find(&self, analyst: &Analyst, text: &str) -> Result<Vec<Name<'_>>, Failure> {
        let mut names: Vec<Name> = vec![];
        // 1. Each part of a long text gives its words that no other part knows better.
        let parts = analyst.parts(text, None)?;
        let (mut read, last_part) = (0, parts.len() - 1);
        for (index, part) in parts.iter().enumerate() {
            let scores = self.out.times(&analyst.vectors(part));
            let end = match index < last_part {
                true => middle_of_shared(part, analyst.words.limit.shared),
                false => usize::MAX,
            };
            let rows = scores.chunks_exact(self.labels.len()).zip(&part.places);
            let mut word = None;
            for (scores, place) in rows {
                let Some(place) = place else { continue };
                if place.start < read || place.start >= end {
                    continue;
                }
                // 2. More tokens of a word lengthen its name.
                if word.replace(place.word) == Some(place.word) {
                    if let Some(name) = names.last_mut().filter(|name| name.end == place.start) {
                        name.end = place.end;
                    }
                    continue;
                }
                let mut scores = scores.to_vec();
                softmax(&mut scores);
                let best = choice::best(&scores) as usize;
                self.add(&mut names, best, scores[best], place);
            }
            read = end;
        }
        names.retain(|name| name.label != OTHER);
        Ok(names)
    }

    /// Adds a word to the last name, or begins another one: `B-` is the first word of a name.
    fn add<'a>(&'a self, names: &mut Vec<Name<'a>>, class: usize, score: f32, place: &Place) {
        let (begins, label) = kind(&self.labels[class]);
        match names.last_mut().filter(|name| name.label == label && !begins) {
            Some(name) => {
                name.scores.push(score);
                name.end = place.end;
            }
            None => {
                let Place { start, end, .. } = *place;
                names.push(Name { label, scores: vec![score], start, end });
            }
        }
    }
}

/// Returns whether a label is that of the first word of a name, and the kind of name.
fn kind(label: &str) -> (bool, &str) {
    match label.split_at_checked(2) {
        Some(("B-", kind)) => (true, kind),
        Some(("I-", kind)) => (false, kind),
        _ => (false, label),
    }
}

/// Writes a list of names.
pub fn in_json(names: &[Name], text: &str) -> String {
    let name = |name: &Name| {
        let score = name.scores.iter().sum::<f32>() / name.scores.len() as f32;
        json!({
            "label": name.label, "score": number(score), "text": name.text(text),
            "start": name.start, "end": name.end,
        })
    };
    format!("{}\n", Value::Array(names.iter().map(name).collect()))
}

/// Returns where the word begins from which on the next part knows more of what follows.
fn middle_of_shared(part: &Part, shared: usize) -> usize {
    let places = || part.places.iter().flatten();
    let middle = places().rev().nth(shared / 2).map(|place| place.word);
    let start = places().find(|place| Some(place.word) == middle).map(|place| place.start);
    start.unwrap_or(usize::MAX)
}
