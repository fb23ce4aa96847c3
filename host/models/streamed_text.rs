//! `StreamedText`: extracts the text from a model's streamed JSON output.

use serde_json::Value;

/// Beginning of an answer of the workload `language` in JSON.
const HEAD: &[u8] = br#"{"text":""#;

/// Returns the text of a JSON output, unless that is only a part of the model's result.
pub fn whole_text(output: &Value) -> Option<&str> {
    let has_more = ["tool_calls", "more_choices"].iter().any(|name| !output[name].is_null());
    output["text"].as_str().filter(|_| !has_more)
}

/// Incremental parser for the first field of a JSON output, `text`.
#[derive(Debug, Default)]
pub struct StreamedText {
    /// Bytes that are no whole character yet.
    rest: Vec<u8>,
    position: TextPosition,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum TextPosition {
    #[default]
    Before,
    Inside,
    /// The text has ended, or the answer has none.
    After,
}

impl StreamedText {
    /// Adds the next chunk of the answer, and returns the text in it.
    pub fn add(&mut self, chunk: &[u8]) -> String {
        if self.position == TextPosition::After {
            return String::new();
        }
        self.rest.extend_from_slice(chunk);
        if self.position == TextPosition::Before {
            if self.rest.len() < HEAD.len() {
                return String::new();
            }
            if !self.rest.starts_with(HEAD) {
                self.position = TextPosition::After;
                return String::new();
            }
            self.position = TextPosition::Inside;
            self.rest.drain(..HEAD.len());
        }
        let end = self.end();
        let text: Vec<u8> = self.rest.drain(..end).collect();
        let quoted = [b"\"", &*text, b"\""].concat();
        serde_json::from_slice(&quoted).unwrap_or_else(|_| {
            self.position = TextPosition::After;
            String::new()
        })
    }

    /// Returns the end of the last whole character.
    fn end(&mut self) -> usize {
        let valid = match str::from_utf8(&self.rest) {
            Ok(text) => text.len(),
            Err(error) => error.valid_up_to(),
        };
        let mut at = 0;
        while at < valid {
            let length = match self.rest[at] {
                b'"' => {
                    self.position = TextPosition::After;
                    return at;
                }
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
        let output = json!({ "text": text, "tokens": 3, "more": "\"text\"" }).to_string();
        for length in 1..output.len() {
            let mut streamed = StreamedText::default();
            let parts = output.as_bytes().chunks(length).map(|part| streamed.add(part));
            assert_eq!(parts.collect::<String>(), text, "in parts of {length} bytes");
        }
    }

    #[test]
    fn an_output_without_text_has_none() {
        for output in [&br#"{"outputs":[{"text":"a"}]}"#[..], b"[1, 2, 3, 4, 5]", b"\"", b"{}"] {
            assert_eq!(StreamedText::default().add(output), "");
        }
    }
}
