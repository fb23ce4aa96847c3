//! A conversation that is assembled from the items or blocks of another API.

use serde_json::{Value, json};

use super::messages::{ChatToolCall, FunctionCall, PART_SEPARATOR, ToolKind};

/// Messages in the format of chat completions.
#[derive(Default)]
pub struct Conversation(pub Vec<Value>);

impl Conversation {
    /// Returns the last message if it has this role, or else a new one.
    pub fn turn_of(&mut self, role: &str) -> &mut Value {
        if self.0.last().is_none_or(|last| last["role"] != role) {
            self.0.push(json!({ "role": role, "content": "" }));
        }
        let last = self.0.len() - 1;
        &mut self.0[last]
    }

    pub fn add_text(&mut self, role: &str, text: &str) {
        append(&mut self.turn_of(role)["content"], text);
    }

    pub fn add_reasoning(&mut self, text: &str) {
        append(&mut self.turn_of("assistant")["reasoning_content"], text);
    }

    pub fn add_call(&mut self, id: String, function: FunctionCall) {
        let call = json!(ChatToolCall { id, kind: ToolKind::Function, function });
        match &mut self.turn_of("assistant")["tool_calls"] {
            Value::Array(calls) => calls.push(call),
            none => *none = json!([call]),
        }
    }

    pub fn add_result(&mut self, call_id: &str, text: &str) {
        self.0.push(json!({ "role": "tool", "content": text, "tool_call_id": call_id }));
    }

    /// Returns the form that all chat templates accept: many allow only one system message, at the
    /// start, and no two messages of the user in a row.
    pub fn alternating(self) -> Self {
        let mut joined = Self::default();
        for message in self.0 {
            let text = message["content"].as_str().unwrap_or_default();
            let is_start = joined.0.last().is_none_or(|last| last["role"] == "system");
            match message["role"].as_str() {
                Some("system" | "developer") if is_start => joined.add_text("system", text),
                Some("system" | "developer" | "user") => joined.add_text("user", text),
                _ => joined.0.push(message),
            }
        }
        joined
    }
}

fn append(text: &mut Value, part: &str) {
    match text {
        Value::String(text) if !text.is_empty() => text.extend([PART_SEPARATOR, part]),
        empty => *empty = part.into(),
    }
}
