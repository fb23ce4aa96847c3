//! Verifies a given output. The model generates with that output as its draft, so one forward pass
//! covers many tokens, and it stops at the first difference.

use hf_model::tokenizer::AddSpecialTokens;
use runtime::Failure;
use serde::Deserialize as _;
use serde_json::{Value, json};

use crate::options::Format;
use crate::tokenizer::TextTokenizer;

use super::completion::Choice;

/// Receives the next chunk of an output, and the number of tokens before it.
pub type Emit<'a> = dyn FnMut(&str, usize) -> Result<(), Failure> + 'a;

/// Maximum number of characters that a report quotes.
const SHOWN_CHARS: usize = 40;

/// The first position at which an output differs from the model's.
pub struct Difference {
    /// Number of matching tokens before it.
    token: usize,
    given: String,
    /// `None` is the end of the output.
    expected: Option<String>,
}

/// An output to compare with the model's.
pub struct Comparison<'a> {
    given: &'a [u8],
    format: Format,
    drafts: Vec<Choice>,
    /// Whether the model's output may have further whitespace at its end.
    is_trimmed: bool,
}

impl<'a> Comparison<'a> {
    /// Compares the whole output of another run, byte for byte.
    pub fn of_output(given: &'a [u8], format: Format) -> Self {
        let drafts = match format {
            Format::Json => {
                let first: Value = serde_json::from_slice(given).unwrap_or_default();
                let more = first["more_choices"].as_array().into_iter().flatten();
                let draft = |choice| Choice::deserialize(choice).unwrap_or_default();
                [&first].into_iter().chain(more).map(draft).collect()
            }
            _ => vec![Choice::of_text(&String::from_utf8_lossy(given))],
        };
        Self { given, format, drafts, is_trimmed: false }
    }

    /// Compares the text of a completion, apart from whitespace at its end.
    pub fn of_text(text: &'a str) -> Self {
        Self { is_trimmed: true, ..Self::of_output(text.trim_end().as_bytes(), Format::Text) }
    }

    /// Returns the first difference from the output that `write` emits.
    pub fn run(
        &self,
        tokenizer: &TextTokenizer,
        write: impl FnOnce(Format, &[Choice], &mut Emit<'_>) -> Result<(), Failure>,
    ) -> Result<Option<Difference>, Failure> {
        let (mut rest, mut token, mut expected) = (self.given, 0, None);
        let written = write(self.format, &self.drafts, &mut |chunk, tokens_before| {
            token = tokens_before;
            if let Some(after) = rest.strip_prefix(chunk.as_bytes()) {
                rest = after;
            } else if self.is_trimmed && chunk.trim_end().as_bytes() == rest {
                rest = &[];
            } else {
                expected = Some(chunk.chars().take(SHOWN_CHARS).collect());
                return Err(Failure::input("the output differs"));
            }
            Ok(())
        });
        if expected.is_none() {
            written?;
            if rest.is_empty() {
                return Ok(None);
            }
        }
        let rest: String = String::from_utf8_lossy(rest).chars().take(SHOWN_CHARS).collect();
        let tokens = tokenizer.encode(&rest, AddSpecialTokens::No)?;
        let given = tokenizer.decode(&tokens[..tokens.len().min(1)])?;
        Ok(Some(Difference { token, given, expected }))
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
