//! The answer to a question, as a passage of a text.

use serde_json::json;

use crate::failure::Failure;
use crate::float::softmax;
use crate::matrix::Matrix;
use crate::tensors::Tensors;
use crate::words::Place;

use super::{Analyst, number};

/// Most tokens of an answer, as in Transformers.
const TOKENS: usize = 15;

/// Scores of the beginning and of the end of an answer.
const SCORES: usize = 2;

#[derive(Debug)]
pub struct Finder {
    out: Matrix,
}

/// The best answer in a text, with its place in characters.
pub struct Passage {
    pub text: String,
    pub score: f32,
    start: usize,
    end: usize,
}

impl Passage {
    pub fn in_json(&self) -> String {
        let Self { text, score, start, end } = self;
        let answer = json!({ "answer": text, "score": number(*score), "start": start, "end": end });
        format!("{answer}\n")
    }
}

impl Finder {
    pub fn read(tensors: &mut Tensors, width: usize) -> Result<Self, Failure> {
        Ok(Self { out: tensors.matrix(&[("qa_outputs".into(), SCORES)], width)? })
    }

    pub fn find(
        &self,
        analyst: &Analyst,
        question: &str,
        context: &str,
    ) -> Result<Passage, Failure> {
        let mut best = (0.0, 0, 0);
        for part in analyst.parts(question, Some(context))? {
            let scores = self.out.times(&analyst.vectors(&part));
            let is_context = |at: &usize| part.places[*at].is_some_and(|place| place.text == 1);
            let shares = |kind: usize| {
                let scores = scores.chunks_exact(SCORES).enumerate();
                // The first token stands for "no answer", and keeps its share.
                let score = |(at, scores): (usize, &[f32])| match at == 0 || is_context(&at) {
                    true => scores[kind],
                    false => f32::MIN,
                };
                let mut shares: Vec<f32> = scores.map(score).collect();
                softmax(&mut shares);
                shares
            };
            let (starts, ends) = (shares(0), shares(1));
            let pairs = (0..starts.len()).filter(is_context).flat_map(|first| {
                let lasts = first..ends.len().min(first + TOKENS);
                lasts.filter(is_context).map(move |last| (first, last))
            });
            for (first, last) in pairs {
                let score = starts[first] * ends[last];
                if score > best.0 {
                    let (start, end) = words(&part.places, first, last);
                    best = (score, start, end);
                }
            }
        }
        let (score, start, end) = best;
        let text = context.chars().skip(start).take(end - start).collect();
        Ok(Passage { text, score, start, end })
    }
}

/// Returns where the word of the first token begins, and where that of the last one ends.
fn words(places: &[Option<Place>], first: usize, last: usize) -> (usize, usize) {
    let of = |at: usize| {
        let word = places[at].map(|place| (place.text, place.word));
        places.iter().flatten().filter(move |place| word == Some((place.text, place.word)))
    };
    let start = of(first).map(|place| place.start).min();
    let end = of(last).map(|place| place.end).max();
    (start.unwrap_or_default(), end.unwrap_or_default())
}
