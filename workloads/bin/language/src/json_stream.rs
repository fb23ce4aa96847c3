//! Streams a JSON object whose first field is `text`, so that the host can show the text while it
//! is generated.

use serde_json::{Value, json};

#[derive(Default)]
pub struct JsonStream {
    is_started: bool,
}

impl JsonStream {
    /// Returns the next chunk of the text, escaped for JSON.
    pub fn push(&mut self, chunk: &str) -> String {
        let quoted = json!(chunk).to_string();
        let head = if self.is_started { "" } else { "{\"text\":\"" };
        self.is_started = true;
        format!("{head}{}", &quoted[1..quoted.len() - 1])
    }

    /// Closes the text, and appends the remaining fields.
    pub fn finish(&mut self, fields: &Value) -> String {
        let head = if self.is_started { String::new() } else { self.push("") };
        format!("{head}\",{}\n", &fields.to_string()[1..])
    }
}
