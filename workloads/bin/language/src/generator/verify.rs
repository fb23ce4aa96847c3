//! Verifies a given completion by teacher forcing: one forward pass shows whether the model would
//! generate the same tokens.

use hf_model::tokenizer::{self, AddSpecialTokens};
use runtime::Failure;
use serde_json::{Value, json};

use crate::json_stream::JsonStream;
use crate::options::Format;

use super::{Detokenizer, Generation, LOGITS_BATCH, find_stop};

/// Maximum number of characters that a report quotes.
const SHOWN_CHARS: usize = 40;

/// The first position at which a completion differs from the model's.
pub struct Difference {
    /// Number of matching tokens before it.
    token: usize,
    given: String,
    /// `None` is the end of the completion.
    expected: Option<String>,
}

impl Generation<'_> {
    /// Compares the whole output of another run with the model's output, byte for byte.
    pub fn verify_output(
        &mut self,
        given: &[u8],
        format: Format,
    ) -> Result<Option<Difference>, Failure> {
        let output = String::from_utf8_lossy(given);
        let completion = match format {
            Format::Json => {
                let json: Value = serde_json::from_str(&output).unwrap_or_default();
                json["text"].as_str().unwrap_or_default().to_string()
            }
            _ => output.to_string(),
        };
        if let Some(difference) = self.verify(&completion)? {
            return Ok(Some(difference));
        }
        // `self` now holds the tokens that the model generates.
        let (mut detokenizer, mut is_stopped) = (Detokenizer::default(), false);
        for end in 1..=self.completion().len() {
            is_stopped = detokenizer.step(self, &self.completion()[..end])?.1;
        }
        if !is_stopped {
            detokenizer.finish(self)?;
        }
        let has_stopped = is_stopped || self.completion().len() < self.max_tokens;
        let expected = match format {
            Format::Json => {
                let (mut json, reason) =
                    (JsonStream::default(), if has_stopped { "stop" } else { "length" });
                json.push(&detokenizer.0) + &json.finish(&self.usage(reason))
            }
            _ => detokenizer.0,
        };
        if expected.as_bytes() == given {
            return Ok(None);
        }
        let same = output.chars().zip(expected.chars()).take_while(|(a, b)| a == b).count();
        let rest = |text: &str| text.chars().skip(same).take(SHOWN_CHARS).collect();
        let (given, expected) = (rest(&output), Some(rest(&expected)));
        Ok(Some(Difference { token: self.completion().len(), given, expected }))
    }

    /// Compares a completion with the one that the model would generate.
    ///
    /// A model may generate a word as other tokens than the tokenizer's canonical ones. The rest
    /// of the completion is then tokenized and evaluated again.
    pub fn verify(&mut self, completion: &str) -> Result<Option<Difference>, Failure> {
        let completion = completion.trim_end();
        loop {
            // 1. Tokenize the rest, unless the last character is incomplete.
            let accepted = self.generator.tokenizer.decode(self.completion())?;
            let rest = completion.get(accepted.len()..).unwrap_or_default();
            let given = match completion.starts_with(&accepted) {
                true => self.generator.tokenizer.encode(rest, AddSpecialTokens::No)?,
                false => vec![],
            };
            tokenizer::check_ids(&given, self.generator.decoder.vocab_size())?;
            let given = &given[..given.len().min(self.max_tokens - self.completion().len())];
            // 2. Run one forward pass. The hidden state before the first new token predicts it.
            let start = self.tokens.len();
            self.tokens.extend_from_slice(given);
            let (decoder, cached) = (&self.generator.decoder, self.state.length);
            let hidden = decoder.forward(&self.tokens[cached..], &mut self.state);
            let dim = hidden.len() / (self.tokens.len() - cached);
            let mut hidden = hidden[(start - 1 - cached) * dim..].chunks(LOGITS_BATCH * dim);
            // 3. Find the first token that the model would not generate.
            let (mut logits, mut at) = (vec![], start);
            let next = loop {
                if at - self.completion_start == self.max_tokens {
                    return self.difference_at(completion, at, None);
                }
                let row = (at - start) % LOGITS_BATCH;
                if row == 0 {
                    logits = decoder.logits(hidden.next().unwrap_or_default());
                }
                let vocab_size = decoder.vocab_size();
                let logits = &mut logits[row * vocab_size..][..vocab_size];
                let next = self.sampler.sample(logits, &self.tokens[..at]);
                if self.tokens.get(at) != Some(&next) {
                    break next;
                }
                at += 1;
            };
            self.tokens.truncate(at);
            self.state.truncate(at);
            if self.generator.eos_tokens.contains(&next) {
                return self.difference_at(completion, at, None);
            }
            self.tokens.push(next);
            let text = self.generator.tokenizer.decode_complete(self.completion())?;
            let (end, is_stopped) = find_stop(&self.stop_sequences, &text);
            let text = text[..end].trim_end();
            if is_stopped && text == completion {
                return Ok(None);
            }
            if is_stopped || !completion.starts_with(text) {
                self.tokens.pop();
                let expected = self.generator.tokenizer.decode(&[next])?;
                return self.difference_at(completion, at, Some(expected));
            }
        }
    }

    /// Returns the difference at a position, unless both completions end there.
    fn difference_at(
        &self,
        completion: &str,
        at: usize,
        expected: Option<String>,
    ) -> Result<Option<Difference>, Failure> {
        let accepted =
            self.generator.tokenizer.decode_complete(&self.tokens[self.completion_start..at])?;
        let given = completion.get(accepted.len()..).unwrap_or_default();
        if given.is_empty() && expected.is_none() {
            return Ok(None);
        }
        let first = self.generator.tokenizer.encode(given, AddSpecialTokens::No)?;
        let given = self.generator.tokenizer.decode(&first[..first.len().min(1)])?;
        Ok(Some(Difference { token: at - self.completion_start, given, expected }))
    }
}

pub fn report(difference: Option<Difference>, format: Format) -> String {
    match (difference, format == Format::Json) {
        (None, false) => "the answer is that of the model\n".into(),
        (None, true) => format!("{}\n", json!({ "is_answer": true })),
        (Some(Difference { token, given, expected }), true) => {
            let first = json!({ "token": token, "given": given, "expected": expected });
            format!("{}\n", json!({ "is_answer": false, "difference": first }))
        }
        (Some(Difference { token, given, expected }), false) => {
            let name = |text: &str| match text {
                "" => "its end".into(),
                text => format!("{text:?}"),
            };
            format!(
                "the answer is not that of the model: behind {token} tokens it has {}, and the \
                 model {}\n",
                name(&given),
                name(&expected.unwrap_or_default())
            )
        }
    }
}
