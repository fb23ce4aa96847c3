//! A completion, and its two forms in the output.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::tools::ToolCall;
use crate::turn::{Turn, TurnState};

/// The texts around the reasoning in the output format `text`, for each model.
const REASONING_START: &str = "<think>\n";
const REASONING_END: &str = "\n</think>\n\n";

/// A completion, with the fields that it has in the JSON output.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct Choice {
    #[serde(skip_serializing_if = "String::is_empty")]
    pub reasoning_content: String,
    pub text: String,
    pub finish_reason: FinishReason,
    /// The stop sequence of the input that has ended the completion.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stop_sequence: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tool_calls: Vec<ToolCall>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub logprobs: Option<Vec<Value>>,
    /// Number of tokens up to the end of the reasoning.
    #[serde(skip)]
    pub reasoning_tokens: usize,
}

/// OpenAI's `finish_reason`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum FinishReason {
    #[default]
    Stop,
    Length,
    ToolCalls,
}

/// A piece of a completion that is not empty.
#[derive(Clone, Copy)]
pub enum Chunk<'a> {
    Reasoning(&'a str),
    Content(&'a str),
}

/// Streams a completion in the output format `text`.
#[derive(Default)]
pub struct TextStream {
    is_reasoning: bool,
}

impl Choice {
    /// Reads the output format `text`.
    pub fn of_text(text: &str) -> Self {
        let (reasoning, text) = match text.strip_prefix(REASONING_START) {
            Some(rest) => rest.split_once(REASONING_END).unwrap_or((rest, "")),
            None => ("", text),
        };
        Self { reasoning_content: reasoning.into(), text: text.into(), ..Self::default() }
    }

    /// Returns the text with which this completion goes on after `turn`, in its current part. The
    /// turn's text ends with the whitespace `blank`, which its reasoning lacks.
    pub fn after(&self, turn: &Turn, blank: &str) -> Option<&str> {
        match turn.state {
            TurnState::Reasoning if turn.reasoning.is_empty() => Some(&self.reasoning_content),
            TurnState::Reasoning => {
                let rest = self.reasoning_content.strip_prefix(&turn.reasoning)?;
                Some(rest.strip_prefix(blank).unwrap_or(rest))
            }
            TurnState::Call => {
                let own = self.tool_calls.get(turn.calls.len().checked_sub(1)?)?;
                own.arguments.strip_prefix(&turn.calls.last()?.arguments)
            }
            TurnState::Content if turn.reasoning == self.reasoning_content => {
                self.text.strip_prefix(&turn.content)
            }
            _ => None,
        }
    }
}

impl TextStream {
    pub fn push(&mut self, chunk: Chunk<'_>) -> String {
        let was_reasoning = self.is_reasoning;
        self.is_reasoning = matches!(chunk, Chunk::Reasoning(_));
        match chunk {
            Chunk::Reasoning(text) if !was_reasoning => format!("{REASONING_START}{text}"),
            Chunk::Content(text) if was_reasoning => format!("{REASONING_END}{text}"),
            Chunk::Reasoning(text) | Chunk::Content(text) => text.into(),
        }
    }
}
