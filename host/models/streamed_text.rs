//! `StreamedText`: extracts the reasoning and the text from a model's streamed JSON output.

use serde_json::Value;

/// The strings with which an answer of the workload `language` begins, in their order. The
/// reasoning is optional.
const REASONING_FIRST: &[u8] = br#"{"reasoning_content":""#;
const TEXT_FIRST: &[u8] = br#"{"text":""#;
const TEXT_SECOND: &[u8] = br#"","text":""#;

/// Returns the text of a JSON output, unless that is only a part of the model's result.
pub fn whole_text(output: &Value) -> Option<&str> {
    let has_more = ["tool_calls", "more_choices"].iter().any(|name| !output[name].is_null());
    output["text"].as_str().filter(|_| !has_more)
}

/// The reasoning and the answer of a model, or a piece of them.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct TurnText {
    pub reasoning: String,
    pub text: String,
}

/// Incremental parser for the first fields of a JSON output, `reasoning_content` and `text`.
#[derive(Debug, Default)]
pub struct StreamedText {
    /// Bytes that are no whole character or name of a field yet.
    rest: Vec<u8>,
    position: TextPosition,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum TextPosition {
    #[default]
    Before,
    InReasoning,
    Between,
    InText,
    /// The text has ended, or the answer has none.
    After,
}

impl StreamedText {
    /// Adds the next chunk of the answer, and returns the reasoning and the text in it.
    pub fn add(&mut self, chunk: &[u8]) -> TurnText {
        use TextPosition::{After, Before, Between, InReasoning, InText};
        let mut new = TurnText::default();
        if self.position != After {
            self.rest.extend_from_slice(chunk);
        }
        loop {
            let position = self.position;
            match position {
                Before => self.enter(&[(REASONING_FIRST, InReasoning), (TEXT_FIRST, InText)]),
                InReasoning => new.reasoning = self.characters(Between),
                Between => self.enter(&[(TEXT_SECOND, InText)]),
                InText => new.text = self.characters(After),
                After => {}
            }
            if self.position == position {
                return new;
            }
        }
    }

    /// Skips one of the `heads`, and moves to its position.
    fn enter(&mut self, heads: &[(&[u8], TextPosition)]) {
        if let Some((head, position)) = heads.iter().find(|(head, _)| self.rest.starts_with(head)) {
            self.rest.drain(..head.len());
            self.position = *position;
        } else if !heads.iter().any(|(head, _)| head.starts_with(&self.rest)) {
            self.position = TextPosition::After;
        }
    }

    /// Takes the whole characters of a string. Moves to `next` at its closing quote.
    fn characters(&mut self, next: TextPosition) -> String {
        let end = self.end();
        let text: Vec<u8> = self.rest.drain(..end).collect();
        if self.rest.starts_with(b"\"") {
            self.position = next;
        }
        let quoted = [b"\"", &*text, b"\""].concat();
        serde_json::from_slice(&quoted).unwrap_or_else(|_| {
            self.position = TextPosition::After;
            String::new()
        })
    }

    /// Returns the end of the last whole character.
    fn end(&self) -> usize {
        let valid = match str::from_utf8(&self.rest) {
            Ok(text) => text.len(),
            Err(error) => error.valid_up_to(),
        };
        let mut at = 0;
        while at < valid {
            let length = match self.rest[at] {
                b'"' => return at,
                b'\\' if self.rest.get(at + 1) == Some(&b'u') => "\\u0000".len(),
                b'\\' => "\\n".len(),
                _ => 1,
            };
            if at + length > valid {
                return at;
            }
            at += length;
        }
        valid
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_text_is_the_same_for_any_chunk_size() {
        let text = "Zoë said: \"Hi\" \\ \u{1}\n\t😀.";
        for reasoning in ["", "\",\"text\":\"é\\"] {
            let mut output = json!({ "reasoning_content": reasoning, "text": text, "more": "a" });
            output.as_object_mut().unwrap().retain(|_, value| value != "");
            let output = output.to_string();
            for length in 1..=output.len() {
                let mut streamed = StreamedText::default();
                let parts = output.as_bytes().chunks(length).map(|part| streamed.add(part));
                let whole: (String, String) = parts.map(|it| (it.reasoning, it.text)).collect();
                assert_eq!(whole, (reasoning.into(), text.into()), "in parts of {length} bytes");
            }
        }
    }

    #[test]
    fn an_output_without_text_has_none() {
        for output in [&br#"{"outputs":[{"text":"a"}]}"#[..], b"[1, 2, 3, 4, 5]", b"\"", b"{}"] {
            assert_eq!(StreamedText::default().add(output), TurnText::default());
        }
    }
}
