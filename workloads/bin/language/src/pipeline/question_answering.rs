//! Extractive question answering: the answer is a span of the context.

use hf_model::tokenizer::TokenSpan;
use runtime::Failure;
use serde_json::json;

use crate::math::softmax;
use crate::quantized::QuantizedMatrix;
use crate::weights::Weights;

use super::{Pipeline, json_number};

/// Maximum length of an answer, as in Transformers.
const ANSWER_TOKENS_MAX: usize = 15;

/// A start logit and an end logit.
const LOGITS_PER_TOKEN: usize = 2;

#[derive(Debug)]
pub struct SpanExtractor {
    qa_outputs: QuantizedMatrix,
}

/// The best span, with its character offsets in the context.
pub struct AnswerSpan {
    pub text: String,
    pub score: f32,
    start: usize,
    end: usize,
}

impl AnswerSpan {
    pub fn to_json(&self) -> String {
        let Self { text, score, start, end } = self;
        let answer =
            json!({ "answer": text, "score": json_number(*score), "start": start, "end": end });
        format!("{answer}\n")
    }
}

impl SpanExtractor {
    pub fn load(weights: &Weights, dim: usize) -> Result<Self, Failure> {
        Ok(Self { qa_outputs: weights.linear("qa_outputs", LOGITS_PER_TOKEN, dim)? })
    }

    pub fn predict(
        &self,
        pipeline: &Pipeline,
        question: &str,
        context: &str,
    ) -> Result<AnswerSpan, Failure> {
        let mut best = (0.0, 0, 0);
        for window in pipeline.tokenize(question, Some(context))? {
            let logits = self.qa_outputs.forward(&pipeline.hidden_states(&window));
            let is_context = |at: &usize| window.spans[*at].is_some_and(|span| span.sequence == 1);
            let probabilities = |kind: usize| {
                let logits = logits.chunks_exact(LOGITS_PER_TOKEN).enumerate();
                // The first token stands for "no answer" and takes part in the softmax.
                let score = |(at, logits): (usize, &[f32])| match at == 0 || is_context(&at) {
                    true => logits[kind],
                    false => f32::MIN,
                };
                let mut probabilities: Vec<f32> = logits.map(score).collect();
                softmax(&mut probabilities);
                probabilities
            };
            let (starts, ends) = (probabilities(0), probabilities(1));
            let pairs = (0..starts.len()).filter(is_context).flat_map(|first| {
                let lasts = first..ends.len().min(first + ANSWER_TOKENS_MAX);
                lasts.filter(is_context).map(move |last| (first, last))
            });
            for (first, last) in pairs {
                let score = starts[first] * ends[last];
                if score > best.0 {
                    let (start, end) = align_to_words(&window.spans, first, last);
                    best = (score, start, end);
                }
            }
        }
        let (score, start, end) = best;
        let text = context.chars().skip(start).take(end - start).collect();
        Ok(AnswerSpan { text, score, start, end })
    }
}

/// Extends a span of tokens to word boundaries, and returns its character offsets.
fn align_to_words(spans: &[Option<TokenSpan>], first: usize, last: usize) -> (usize, usize) {
    let of = |at: usize| {
        let word = spans[at].map(|span| (span.sequence, span.word));
        spans.iter().flatten().filter(move |span| word == Some((span.sequence, span.word)))
    };
    let start = of(first).map(|span| span.start).min();
    let end = of(last).map(|span| span.end).max();
    (start.unwrap_or_default(), end.unwrap_or_default())
}
