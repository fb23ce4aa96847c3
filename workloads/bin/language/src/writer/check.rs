//! The check of a given answer: the model reads it in one pass, and says whether it would write the
//! same.

use serde_json::{Value, json};

use super::{Page, SCORED, Written, end_before};
use crate::failure::Failure;
use crate::growing::GrowingAnswer;
use crate::request::Form;
use crate::words::{self, Ends};

/// Characters of a difference that a report has.
const SHOWN: usize = 40;

/// First place at which an answer is not that of the model.
pub struct Difference {
    /// Number of tokens before it.
    token: usize,
    given: String,
    /// `None` is the end of the answer.
    expected: Option<String>,
}

impl Page<'_> {
    /// Compares the whole output of another run with what the model would write, byte by byte.
    pub fn check_output(
        &mut self,
        given: &[u8],
        form: Form,
    ) -> Result<Option<Difference>, Failure> {
        let output = String::from_utf8_lossy(given);
        let answer = match form {
            Form::Json => {
                let answer: Value = serde_json::from_str(&output).unwrap_or_default();
                answer["text"].as_str().unwrap_or_default().to_string()
            }
            _ => output.to_string(),
        };
        if let Some(difference) = self.check(&answer)? {
            return Ok(Some(difference));
        }
        // The page now has the tokens that the model writes.
        let (mut written, mut is_over) = (Written::default(), false);
        for end in 1..=self.answer().len() {
            is_over = written.grow(self, &self.answer()[..end])?.1;
        }
        if !is_over {
            written.finish(self)?;
        }
        let is_whole = is_over || self.answer().len() < self.tokens_max;
        let expected = match form {
            Form::Json => {
                let (mut answer, reason) =
                    (GrowingAnswer::default(), if is_whole { "stop" } else { "length" });
                answer.add(&written.0) + &answer.finish(&self.facts(reason))
            }
            _ => written.0,
        };
        if expected.as_bytes() == given {
            return Ok(None);
        }
        let same = output.chars().zip(expected.chars()).take_while(|(a, b)| a == b).count();
        let rest = |text: &str| text.chars().skip(same).take(SHOWN).collect();
        let (given, expected) = (rest(&output), Some(rest(&expected)));
        Ok(Some(Difference { token: self.answer().len(), given, expected }))
    }

    /// Compares an answer with what the model would write, and reads it in one pass for that.
    ///
    /// A model may write a word in other tokens than those into which the tokenizer splits it. From
    /// there on, the rest of the answer is split and read again.
    pub fn check(&mut self, answer: &str) -> Result<Option<Difference>, Failure> {
        let answer = answer.trim_end();
        loop {
            // 1. Split what is left, unless the last character is not whole.
            let known = self.writer.words.text(self.answer())?;
            let rest = answer.get(known.len()..).unwrap_or_default();
            let given = match answer.starts_with(&known) {
                true => self.writer.words.tokens(rest, Ends::Plain)?,
                false => vec![],
            };
            words::check(&given, self.writer.decoder.vocabulary())?;
            let given = &given[..given.len().min(self.tokens_max - self.answer().len())];
            // 2. Read it at once. The last vector before it scores its first token.
            let start = self.tokens.len();
            self.tokens.extend_from_slice(given);
            let (decoder, unread) = (&self.writer.decoder, self.text.length);
            let vectors = decoder.read_tokens(&self.tokens[unread..], &mut self.text);
            let width = vectors.len() / (self.tokens.len() - unread);
            let mut vectors = vectors[(start - 1 - unread) * width..].chunks(SCORED * width);
            // 3. Find the first token that the model would not write.
            let (mut scores, mut at) = (vec![], start);
            let next = loop {
                if at - self.question == self.tokens_max {
                    return self.rest_of(answer, at, None);
                }
                let row = (at - start) % SCORED;
                if row == 0 {
                    scores = decoder.scores(vectors.next().unwrap_or_default());
                }
                let vocabulary = decoder.vocabulary();
                let scores = &mut scores[row * vocabulary..][..vocabulary];
                let next = self.chooser.choose(scores, &self.tokens[..at]);
                if self.tokens.get(at) != Some(&next) {
                    break next;
                }
                at += 1;
            };
            self.tokens.truncate(at);
            self.text.truncate(at);
            if self.writer.stops.contains(&next) {
                return self.rest_of(answer, at, None);
            }
            self.tokens.push(next);
            let text = self.writer.words.whole_text(self.answer())?;
            let (end, is_over) = end_before(&self.stops, &text);
            let text = text[..end].trim_end();
            if is_over && text == answer {
                return Ok(None);
            }
            if is_over || !answer.starts_with(text) {
                self.tokens.pop();
                let expected = self.writer.words.text(&[next])?;
                return self.rest_of(answer, at, Some(expected));
            }
        }
    }

    /// Returns the difference at a token, if the model goes on there or the answer does.
    fn rest_of(
        &self,
        answer: &str,
        at: usize,
        expected: Option<String>,
    ) -> Result<Option<Difference>, Failure> {
        let known = self.writer.words.whole_text(&self.tokens[self.question..at])?;
        let given = answer.get(known.len()..).unwrap_or_default();
        if given.is_empty() && expected.is_none() {
            return Ok(None);
        }
        let first = self.writer.words.tokens(given, Ends::Plain)?;
        let given = self.writer.words.text(&first[..first.len().min(1)])?;
        Ok(Some(Difference { token: at - self.question, given, expected }))
    }
}

pub fn report(difference: Option<Difference>, form: Form) -> String {
    match (difference, form == Form::Json) {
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
