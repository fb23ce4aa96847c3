//! A conversation that is assembled from the messages, items or blocks of a request.
//!
//! A client sends its whole history with each turn, so the refusal of one part would end the
//! conversation for good. A part that the model cannot read is therefore left out, with a note.

use serde_json::{Map, Value, json};

use super::super::fields::unsupported;
use super::messages::{ChatMessage, ChatToolCall, FunctionCall, PART_SEPARATOR, ToolKind};
use compute_interface::problem::HttpProblem;

const ATTACHMENT_NOTE: &str =
    "the model reads text only: it got a placeholder for each image or other attachment";
const FOREIGN_NOTE: &str =
    "the model did not get the encrypted items and built-in tool calls of another provider";
const ARGUMENTS_NOTE: &str =
    "the model got an earlier tool call without its arguments, which are not a JSON object";

/// The notes of a response on the parts of its request that the model did not get.
pub type Notes = Vec<&'static str>;

#[derive(Default)]
pub struct Conversation {
    /// In the format of chat completions.
    pub messages: Vec<Value>,
    notes: Notes,
    /// The type of the last part of the user that is no text, and the number of earlier messages.
    attachment: Option<(String, usize)>,
}

impl Conversation {
    /// Returns the last message if it has this role, or else a new one.
    fn turn_of(&mut self, role: &str) -> &mut Value {
        if self.messages.last().is_none_or(|last| last["role"] != role) {
            self.messages.push(json!({ "role": role, "content": "" }));
        }
        let last = self.messages.len() - 1;
        &mut self.messages[last]
    }

    /// Adds a message as a turn of its own. `param` is the field that has the conversation.
    pub fn add_message(&mut self, message: &ChatMessage, param: &str) -> Result<(), HttpProblem> {
        let message = message.json(param, |role, kind| self.placeholder(role, kind))?;
        self.messages.push(message);
        Ok(())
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
        self.messages.push(json!({ "role": "tool", "content": text, "tool_call_id": call_id }));
    }

    /// Returns the text that stands in for a part of the type `kind` in the next message.
    pub fn placeholder(&mut self, role: &str, kind: &str) -> String {
        self.note(ATTACHMENT_NOTE);
        if !["assistant", "tool"].contains(&role) {
            self.attachment = Some((format!("{kind:.32}"), self.messages.len()));
        }
        format!("[A part of the type `{kind:.32}` is left out, because you read text only.]")
    }

    /// Notes an item that only another provider can read.
    pub fn skip_foreign(&mut self) {
        self.note(FOREIGN_NOTE);
    }

    fn note(&mut self, note: &'static str) {
        if !self.notes.contains(&note) {
            self.notes.push(note);
        }
    }

    /// Refuses an attachment that the user asks about now. `param` is the field that has the
    /// conversation. Not for agents, which would keep the attachment in their next question.
    pub fn check_question(&self, param: &str) -> Result<(), HttpProblem> {
        let Some((kind, position)) = &self.attachment else { return Ok(()) };
        let last = |role: &str| self.messages.iter().rposition(|it| it["role"] == role);
        let is_past = last("user") > Some(*position) || last("assistant") >= Some(*position);
        let is_from_tool = last("tool") > last("assistant");
        if is_past || is_from_tool {
            return Ok(());
        }
        let rule = "the models read text only, so send the question without it";
        Err(unsupported(param, format!("a message has a part `{kind}`; {rule}")))
    }

    /// Returns the messages for the workload.
    pub fn finish(mut self) -> (Vec<Value>, Notes) {
        let mut messages = std::mem::take(&mut self.messages);
        let calls = messages.iter_mut().filter_map(|it| it.get_mut("tool_calls")?.as_array_mut());
        for call in calls.flatten() {
            // The token limit may have cut them.
            let text = call["function"]["arguments"].as_str().unwrap_or_default().trim();
            if !text.is_empty() && serde_json::from_str::<Map<String, Value>>(text).is_err() {
                call["function"]["arguments"] = "{}".into();
                self.note(ARGUMENTS_NOTE);
            }
        }
        (messages, self.notes)
    }
}

/// Joins messages for chat templates that allow only one system message, at the start, and no two
/// messages of the user in a row.
pub fn alternating(messages: Vec<Value>) -> Vec<Value> {
    let mut joined = Conversation::default();
    for message in messages {
        let text = message["content"].as_str().unwrap_or_default();
        let is_start = joined.messages.last().is_none_or(|last| last["role"] == "system");
        match message["role"].as_str() {
            Some("system" | "developer") if is_start => joined.add_text("system", text),
            Some("system" | "developer" | "user") => joined.add_text("user", text),
            _ => joined.messages.push(message),
        }
    }
    joined.messages
}

fn append(text: &mut Value, part: &str) {
    match text {
        Value::String(text) if !text.is_empty() => text.extend([PART_SEPARATOR, part]),
        empty => *empty = part.into(),
    }
}
