//! The messages of a conversation, in the format of chat completions.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use utoipa::ToSchema;

use super::super::fields::{KnownFields, malformed, unsupported};
use super::present;
use compute_interface::problem::HttpProblem;

/// The text between two parts of a message, as in llama.cpp.
pub const PART_SEPARATOR: &str = "\n";

/// Clients send these back with an earlier reply.
const OTHER_FIELDS: KnownFields = KnownFields {
    harmless: &["annotations", "parsed", "cache_control", "id", "status", "phase", "type"],
    unsupported: &[
        ("function_call", "null", "use `tool_calls`"),
        ("audio", "null", "the models read text only"),
    ],
};

/// A message of a conversation.
#[derive(Deserialize, ToSchema)]
pub struct ChatMessage {
    /// `system`, `user`, `assistant` or `tool`; `developer` is another name of `system`.
    role: String,
    content: Option<MessageContent>,
    /// An earlier refusal of the assistant, which the model gets as its text.
    refusal: Option<String>,
    /// Name of the author, for chat templates that use it.
    name: Option<String>,
    /// The assistant's earlier reasoning, for chat templates that use it.
    reasoning_content: Option<String>,
    tool_calls: Option<Vec<ChatToolCall>>,
    /// The call to which a message of the role `tool` responds.
    tool_call_id: Option<String>,
    #[serde(flatten)]
    #[schema(ignore)]
    others: Map<String, Value>,
}

/// A text, or several.
#[derive(Deserialize, ToSchema)]
#[serde(untagged, expecting = "expected a string or a list of parts")]
pub enum MessageContent {
    Text(String),
    Parts(Vec<MessagePart>),
}

/// A part of a message. The models read only text.
#[derive(Deserialize, ToSchema)]
pub struct MessagePart {
    #[serde(rename = "type")]
    kind: String,
    #[serde(alias = "refusal")]
    text: Option<String>,
}

/// A call of a tool by the model.
#[derive(Deserialize, Serialize, ToSchema)]
pub struct ChatToolCall {
    #[serde(default)]
    pub id: String,
    #[serde(rename = "type", default)]
    pub kind: ToolKind,
    pub function: FunctionCall,
}

/// The only kind of tool.
#[derive(Default, Deserialize, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum ToolKind {
    #[default]
    Function,
}

/// The function that a model calls.
#[derive(Clone, Deserialize, Serialize, ToSchema)]
pub struct FunctionCall {
    pub name: String,
    /// A JSON object. It is incomplete if the completion has reached its token limit.
    pub arguments: String,
}

impl ChatMessage {
    /// Returns the message for the workload. `param` is the field that has the conversation.
    /// `placeholder` gets the role, and the type of each part that is no text.
    pub fn json(
        &self,
        param: &str,
        mut placeholder: impl FnMut(&str, &str) -> String,
    ) -> Result<Value, HttpProblem> {
        OTHER_FIELDS.check_all(&self.others)?;
        let role = match &*self.role {
            "developer" => "system",
            role @ ("system" | "user" | "assistant" | "tool") => role,
            other => {
                let roles = "`system`, `developer`, `user`, `assistant` and `tool`";
                let detail = format!("a message has the role `{other:.32}`; the roles are {roles}");
                return Err(unsupported(param, detail));
            }
        };
        let text = match &self.content {
            Some(content) => content.text(|kind| placeholder(role, kind)),
            None if role == "assistant" => String::new(),
            None => return Err(malformed(param, format!("a `{role}` message needs `content`"))),
        };
        let content = match self.refusal.as_deref() {
            None | Some("") => text,
            Some(refusal) if text.is_empty() => refusal.to_owned(),
            Some(refusal) => [&text, refusal].join(PART_SEPARATOR),
        };
        let message = present(json!({
            "role": role,
            "content": content,
            "name": self.name,
            "reasoning_content": self.reasoning_content,
            "tool_calls": self.tool_calls.as_ref().filter(|calls| !calls.is_empty()),
            "tool_call_id": self.tool_call_id,
        }));
        Ok(message.into())
    }
}

impl MessageContent {
    /// Returns the parts as one text. `placeholder` gets the type of each other part.
    pub fn text(&self, mut placeholder: impl FnMut(&str) -> String) -> String {
        let text = |MessagePart { kind, text }: &MessagePart| match (&**kind, text) {
            ("text" | "input_text" | "output_text" | "refusal", Some(text)) => text.clone(),
            _ => placeholder(kind),
        };
        match self {
            Self::Text(text) => text.clone(),
            Self::Parts(parts) => parts.iter().map(text).collect::<Vec<_>>().join(PART_SEPARATOR),
        }
    }
}

/// Refuses a tool that is no function.
pub fn check_tools(tools: &[Value]) -> Result<(), HttpProblem> {
    match tools.iter().all(|tool| tool["type"] == "function") {
        true => Ok(()),
        false => Err(unsupported("tools", "each of `tools` must have the type `function`")),
    }
}
