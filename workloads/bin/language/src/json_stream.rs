//! Streams a JSON object whose first fields are the texts, so that the host can show them while
//! they are generated: `reasoning_content` if there is any, and then `text`.

use serde_json::{Value, json};

const REASONING: &str = "reasoning_content";
const TEXT: &str = "text";

#[derive(Default)]
pub struct JsonStream {
    /// The field whose string is open.
    field: Option<&'static str>,
}

impl JsonStream {
    /// The fields that the stream writes.
    pub const FIELDS: [&str; 2] = [REASONING, TEXT];

    /// Returns the next chunk of the reasoning, escaped for JSON.
    pub fn push_reasoning(&mut self, chunk: &str) -> String {
        self.append(REASONING, chunk)
    }

    /// Returns the next chunk of the text, escaped for JSON.
    pub fn push(&mut self, chunk: &str) -> String {
        self.append(TEXT, chunk)
    }

    /// Closes the text, and appends the remaining fields.
    pub fn finish(&mut self, fields: &Value) -> String {
        format!("{}\",{}\n", self.push(""), &fields.to_string()[1..])
    }

    fn append(&mut self, field: &'static str, chunk: &str) -> String {
        let quoted = json!(chunk).to_string();
        let head = match self.field.replace(field) {
            None => format!("{{\"{field}\":\""),
            Some(open) if open != field => format!("\",\"{field}\":\""),
            Some(_) => String::new(),
        };
        format!("{head}{}", &quoted[1..quoted.len() - 1])
    }
}
