//! Answers in JSON whose text goes out while it is made, so that a host can show it. The text is the
//! first member.

use serde_json::{Value, json};

/// Writes an answer in JSON, piece by piece.
#[derive(Default)]
pub struct GrowingAnswer {
    has_begun: bool,
}

impl GrowingAnswer {
    /// Returns the next piece of the text in JSON.
    pub fn add(&mut self, piece: &str) -> String {
        let quoted = json!(piece).to_string();
        let head = if self.has_begun { "" } else { "{\"text\":\"" };
        self.has_begun = true;
        format!("{head}{}", &quoted[1..quoted.len() - 1])
    }

    /// Returns the end of the answer, with its other members.
    pub fn finish(&mut self, others: &Value) -> String {
        let head = if self.has_begun { String::new() } else { self.add("") };
        format!("{head}\",{}\n", &others.to_string()[1..])
    }
}
