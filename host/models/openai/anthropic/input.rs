//! The input of a message: its content blocks become a conversation.

use std::collections::HashSet;

use serde::Deserialize;
use serde_json::{Map, Value};
use utoipa::ToSchema;

use super::super::fields::{KnownFields, malformed, unsupported};
use super::super::generation::conversation::Conversation;
use super::super::generation::messages::{FunctionCall, PART_SEPARATOR};
use super::thinking::omitted_text;
use compute_base::text::explained;
use compute_interface::problem::HttpProblem;

const PARAM: &str = "messages";

const OTHER_FIELDS: KnownFields =
    KnownFields { harmless: &[], unsupported: &[("clear_at", "never", "remove the message")] };

/// Start of a block in Claude Code's system prompt that is meant for Anthropic's billing. It
/// differs between conversations, and would defeat the prefix cache.
const BILLING_BLOCK: &str = "x-anthropic-billing-header:";

/// A message of a conversation, in Anthropic's format.
#[derive(Deserialize, ToSchema)]
pub struct AnthropicMessage {
    /// `user`, `assistant` or `system`.
    role: String,
    content: AnthropicContent,
    #[serde(flatten)]
    #[schema(ignore)]
    others: Map<String, Value>,
}

/// A text, or blocks of the types `text`, `thinking`, `tool_use` and `tool_result`.
#[derive(Deserialize, ToSchema)]
#[serde(untagged, expecting = "expected a string or a list of blocks")]
pub enum AnthropicContent {
    Text(String),
    Blocks(Vec<Value>),
}

#[derive(Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
enum ContentBlock {
    Text {
        text: String,
    },
    Thinking {
        thinking: String,
        signature: Option<String>,
    },
    ToolUse {
        id: String,
        name: String,
        input: Map<String, Value>,
    },
    ToolResult {
        tool_use_id: String,
        content: Option<AnthropicContent>,
        is_error: Option<bool>,
    },
    ToolReference {
        tool_name: String,
    },
    #[serde(other)]
    Other,
}

/// The conversation of a request.
#[derive(Default)]
pub struct AnthropicPrompt {
    pub conversation: Conversation,
    /// The deferred tools that the conversation has named.
    pub loaded_tools: HashSet<String>,
}

impl AnthropicPrompt {
    pub fn of(
        system: Option<&AnthropicContent>,
        messages: &[AnthropicMessage],
    ) -> Result<Self, HttpProblem> {
        let mut prompt = Self::default();
        let system = system.map(|system| prompt.texts(system, "system", "system")).transpose()?;
        let is_for_model = |text: &&String| !text.is_empty() && !text.starts_with(BILLING_BLOCK);
        for text in system.iter().flatten().filter(is_for_model) {
            prompt.conversation.add_text("system", text);
        }
        if messages.is_empty() {
            return Err(malformed(PARAM, "`messages` is empty; add a message"));
        }
        for AnthropicMessage { role, content, others } in messages {
            OTHER_FIELDS.check_all(others)?;
            if !["user", "assistant", "system"].contains(&&**role) {
                let roles = "`user`, `assistant` and `system`";
                let detail = format!("a message has the role `{role:.32}`; the roles are {roles}");
                return Err(unsupported(PARAM, detail));
            }
            content.try_for_each(PARAM, |block, kind| prompt.add(role, block, kind))?;
        }
        Ok(prompt)
    }

    /// Adds a block of the type `kind`. Returns whether a message with this role can have it.
    fn add(&mut self, role: &str, block: ContentBlock, kind: &str) -> Result<bool, HttpProblem> {
        match (role, block) {
            (_, ContentBlock::Text { text }) => self.conversation.add_text(role, &text),
            ("assistant", ContentBlock::Thinking { thinking, signature }) => {
                let omitted = signature.filter(|it| thinking.is_empty() && !it.is_empty());
                match omitted.map_or(Some(thinking), |signature| omitted_text(&signature)) {
                    Some(text) => self.conversation.add_reasoning(&text),
                    None => self.conversation.skip_foreign(),
                }
            }
            ("assistant", ContentBlock::ToolUse { id, name, input }) => {
                let arguments = Value::from(input).to_string();
                self.conversation.add_call(id, FunctionCall { name, arguments });
            }
            ("user", ContentBlock::ToolResult { tool_use_id, content, is_error }) => {
                let texts =
                    content.map(|content| self.texts(&content, "tool", PARAM)).transpose()?;
                let text = texts.unwrap_or_default().join(PART_SEPARATOR);
                // No chat template has a flag for a failed call.
                let start = if is_error == Some(true) { "Error: " } else { "" };
                self.conversation.add_result(&tool_use_id, &format!("{start}{text}"));
            }
            ("assistant", ContentBlock::Other) => self.conversation.skip_foreign(),
            (_, ContentBlock::Other) => {
                let text = self.conversation.placeholder(role, kind);
                self.conversation.add_text(role, &text);
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Returns the texts of a system prompt or of the result of a tool.
    fn texts(
        &mut self,
        content: &AnthropicContent,
        role: &str,
        param: &str,
    ) -> Result<Vec<String>, HttpProblem> {
        let mut texts = Vec::new();
        content.try_for_each(param, |block, kind| {
            match block {
                ContentBlock::Text { text } => texts.push(text),
                ContentBlock::ToolReference { tool_name } => {
                    texts.push(format!("The tool {tool_name} is available."));
                    self.loaded_tools.insert(tool_name);
                }
                ContentBlock::Other if role == "tool" => {
                    texts.push(self.conversation.placeholder(role, kind));
                }
                _ => return Ok(false),
            }
            Ok(true)
        })?;
        Ok(texts)
    }
}

impl AnthropicContent {
    /// Passes each block and its type to `accept`, and refuses the first that is not accepted.
    fn try_for_each(
        &self,
        param: &str,
        mut accept: impl FnMut(ContentBlock, &str) -> Result<bool, HttpProblem>,
    ) -> Result<(), HttpProblem> {
        let blocks = match self {
            Self::Text(text) => {
                return accept(ContentBlock::Text { text: text.clone() }, "text").map(drop);
            }
            Self::Blocks(blocks) if blocks.is_empty() => {
                return accept(ContentBlock::Text { text: String::new() }, "text").map(drop);
            }
            Self::Blocks(blocks) => blocks,
        };
        for block in blocks {
            let parsed = ContentBlock::deserialize(block).map_err(|error| {
                malformed(param, format!("a block in `{param}`: {}", explained(&error.to_string())))
            })?;
            let kind = block["type"].as_str().unwrap_or_default();
            if !accept(parsed, kind)? {
                let detail = format!(
                    "`{param}` has a block `{kind:.32}` that is not supported in its place; the \
                     models read text, their own thinking and calls, and the results of tools"
                );
                return Err(unsupported(param, detail));
            }
        }
        Ok(())
    }
}
