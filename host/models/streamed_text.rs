//! `StreamedText`: the text in an answer that a model still writes.

/// Beginning of an answer of the workload `language` in JSON.
const HEAD: &[u8] = br#"{"text":""#;

/// Reads the first member of an answer in JSON, `text`, from its parts.
#[derive(Debug, Default)]
pub struct StreamedText {
    /// Bytes that are no whole character yet.
    rest: Vec<u8>,
    place: TextPlace,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum TextPlace {
    #[default]
    Before,
    Inside,
    /// The text has ended, or the answer has none.
    Behind,
}

impl StreamedText {
    /// Adds the next part of the answer, and returns the text in it.
    pub fn add(&mut self, part: &[u8]) -> String {
        if self.place == TextPlace::Behind {
            return String::new();
        }
        self.rest.extend_from_slice(part);
        if self.place == TextPlace::Before {
            if self.rest.len() < HEAD.len() {
                return String::new();
            }
            if !self.rest.starts_with(HEAD) {
                self.place = TextPlace::Behind;
                return String::new();
            }
            self.place = TextPlace::Inside;
            self.rest.drain(..HEAD.len());
        }
        let end = self.end();
        let text: Vec<u8> = self.rest.drain(..end).collect();
        let quoted = [b"\"", &*text, b"\""].concat();
        serde_json::from_slice(&quoted).unwrap_or_else(|_| {
            self.place = TextPlace::Behind;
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
                    self.place = TextPlace::Behind;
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
    fn the_text_of_an_answer_comes_whole_in_any_parts() {
        let text = "Zoë said: \"Hi\" \\ \u{1}\n\t😀.";
        let answer = json!({ "text": text, "tokens": 3, "more": "\"text\"" }).to_string();
        for length in 1..answer.len() {
            let mut growing = StreamedText::default();
            let parts = answer.as_bytes().chunks(length).map(|part| growing.add(part));
            assert_eq!(parts.collect::<String>(), text, "in parts of {length} bytes");
        }
    }

    #[test]
    fn an_answer_without_text_has_none() {
        for answer in [&br#"{"outputs":[{"text":"a"}]}"#[..], b"[1, 2, 3, 4, 5]", b"\"", b"{}"] {
            assert_eq!(StreamedText::default().add(answer), "");
        }
    }
}
