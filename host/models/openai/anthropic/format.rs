//! The body and the events of a message.

use serde::Serialize;
use serde_json::{Map, Value, json};
use utoipa::ToSchema;

use super::super::errors::anthropic_type;
use super::super::generation::TextFormat;
use super::super::generation::conversation::Notes;
use super::super::generation::output::{GeneratedChoice, GeneratedOutput, ResponseHead};
use super::super::stream::EventFormat;
use super::super::usage::RunUsage;
use super::thinking::ThinkingDisplay;
use crate::streamed_text::TurnText;
use compute_interface::problem::HttpProblem;

/// A message of the model, in Anthropic's format.
#[derive(Serialize, ToSchema)]
pub struct MessageResponse {
    id: String,
    /// Always the string `message`.
    #[serde(rename = "type")]
    kind: &'static str,
    /// Always the string `assistant`.
    role: &'static str,
    model: String,
    /// Blocks of the types `thinking`, `text` and `tool_use`, in this order.
    content: Vec<Value>,
    /// `end_turn`, `tool_use`, `stop_sequence` or `max_tokens`.
    stop_reason: Option<&'static str>,
    stop_sequence: Option<String>,
    usage: MessageUsage,
    /// Slice id of the proof.
    slice_id: String,
    /// The parts of the request that the model did not get.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false, value_type = Vec<String>)]
    notes: Notes,
}

/// Token counts, gas and cost of a message.
#[derive(Default, Serialize, ToSchema)]
struct MessageUsage {
    /// Tokens of the prompt that were not cached.
    input_tokens: u64,
    cache_read_input_tokens: u64,
    cache_creation_input_tokens: u64,
    output_tokens: u64,
    #[serde(flatten)]
    #[schema(inline)]
    run: RunUsage,
}

pub struct MessagesFormat {
    pub head: ResponseHead,
    /// `None` if the client expects no thinking block.
    pub display: Option<ThinkingDisplay>,
    pub notes: Notes,
    pub is_claude_code: bool,
}

impl MessagesFormat {
    fn empty(&self) -> MessageResponse {
        MessageResponse {
            id: format!("msg_{}", self.head.id.as_str()),
            kind: "message",
            role: "assistant",
            model: self.head.model.clone(),
            content: Vec::new(),
            stop_reason: None,
            stop_sequence: None,
            usage: MessageUsage::default(),
            slice_id: self.head.id.as_str().to_owned(),
            notes: self.notes.clone(),
        }
    }

    fn finished(&self, output: &GeneratedOutput) -> MessageResponse {
        let choice = &output.first;
        let usage = output.usage();
        let cached = usage.prompt_tokens_details.cached_tokens;
        let thinking = self.thinking(&choice.reasoning_content);
        let text = (!choice.text.is_empty()).then(|| text_block(&choice.text));
        let calls = choice.calls(&self.head.id, 0).into_iter().map(|call| {
            // The token limit may have cut the arguments.
            let input: Map<_, _> =
                serde_json::from_str(&call.function.arguments).unwrap_or_default();
            json!({ "type": "tool_use", "id": call.id, "name": call.function.name, "input": input })
        });
        MessageResponse {
            content: thinking.into_iter().chain(text).chain(calls).collect(),
            stop_reason: Some(stop_reason(choice)),
            stop_sequence: choice.stop_sequence.clone(),
            usage: MessageUsage {
                input_tokens: usage.prompt_tokens - cached,
                cache_read_input_tokens: cached,
                cache_creation_input_tokens: 0,
                output_tokens: usage.completion_tokens,
                run: usage.run,
            },
            ..self.empty()
        }
    }

    fn thinking(&self, reasoning: &str) -> Option<Value> {
        self.display.filter(|_| !reasoning.is_empty()).map(|display| display.block(reasoning))
    }
}

fn stop_reason(choice: &GeneratedChoice) -> &'static str {
    match &*choice.finish_reason {
        "length" => "max_tokens",
        "tool_calls" => "tool_use",
        _ if choice.stop_sequence.is_some() => "stop_sequence",
        _ => "end_turn",
    }
}

fn text_block(text: &str) -> Value {
    json!({ "type": "text", "text": text })
}

fn block_start(index: usize, block: &Value) -> Value {
    json!({ "type": "content_block_start", "index": index, "content_block": block })
}

fn block_delta(index: usize, kind: &str, field: &str, text: impl Serialize) -> Value {
    json!({ "type": "content_block_delta", "index": index, "delta": { "type": kind, field: text } })
}

fn block_stop(index: usize) -> Value {
    json!({ "type": "content_block_stop", "index": index })
}

fn thinking_end(block: &Value) -> [Value; 2] {
    [block_delta(0, "signature_delta", "signature", &block["signature"]), block_stop(0)]
}

impl TextFormat for MessagesFormat {
    const PROMPT: &str = "messages";
    const RENAMED: &[(&str, &str)] =
        &[("stop", "stop_sequences"), ("response_format", "output_config")];
    // Claude Code recognizes the error by these words.
    const TOO_LONG: &str = "prompt is too long";

    fn body(&self, output: GeneratedOutput) -> impl Serialize {
        self.finished(&output)
    }
}

impl EventFormat for MessagesFormat {
    const HAS_TYPED_EVENTS: bool = true;

    fn is_repeated(&self) -> bool {
        self.is_claude_code
    }

    fn begin(&self) -> Vec<Value> {
        let mut message = json!(self.empty());
        // Clients update only the token counts, so they would keep a gas of 0.
        message["usage"].as_object_mut().and_then(|usage| usage.remove("gas"));
        vec![json!({ "type": "message_start", "message": message })]
    }

    fn reasoning_delta(&self, text: &str, sent: &TurnText) -> Vec<Value> {
        let mut events = Vec::new();
        if self.display.is_some() && sent.reasoning.is_empty() {
            let empty = json!({ "type": "thinking", "thinking": "", "signature": "" });
            events.push(block_start(0, &empty));
        }
        if self.display == Some(ThinkingDisplay::Summarized) {
            events.push(block_delta(0, "thinking_delta", "thinking", text));
        }
        events
    }

    fn delta(&self, text: &str, sent: &TurnText) -> Vec<Value> {
        let index = usize::from(self.display.is_some() && !sent.reasoning.is_empty());
        let mut events = Vec::new();
        if sent.text.is_empty() {
            events.extend(self.thinking(&sent.reasoning).iter().flat_map(thinking_end));
            events.push(block_start(index, &text_block("")));
        }
        events.push(block_delta(index, "text_delta", "text", text));
        events
    }

    fn heartbeat(&self, _: &TurnText) -> Vec<Value> {
        if !self.is_claude_code {
            return vec![json!({ "type": "ping" })];
        }
        // Claude Code leaves after ten minutes of pings. Others may take this event for the end.
        let delta = json!({ "stop_reason": null, "stop_sequence": null });
        vec![json!({ "type": "message_delta", "delta": delta, "usage": { "output_tokens": 0 } })]
    }

    fn end(&self, output: &Value, usage: RunUsage) -> Vec<Value> {
        let output = GeneratedOutput::of(output, usage);
        let message = self.finished(&output);
        let mut events = Vec::new();
        for (index, block) in message.content.iter().enumerate() {
            match block["type"].as_str() {
                Some("thinking") if output.first.text.is_empty() => {
                    events.extend(thinking_end(block));
                }
                Some("text") => events.push(block_stop(index)),
                Some("tool_use") => {
                    let mut empty = block.clone();
                    let input = std::mem::replace(&mut empty["input"], json!({})).to_string();
                    let delta = block_delta(index, "input_json_delta", "partial_json", input);
                    events.extend([block_start(index, &empty), delta, block_stop(index)]);
                }
                _ => {}
            }
        }
        let MessageResponse { stop_reason, stop_sequence, usage, .. } = message;
        let delta = json!({ "stop_reason": stop_reason, "stop_sequence": stop_sequence });
        events.push(json!({ "type": "message_delta", "delta": delta, "usage": usage }));
        events.push(json!({ "type": "message_stop" }));
        events
    }

    fn failure(&self, problem: &HttpProblem) -> Vec<Value> {
        let error =
            json!({ "type": anthropic_type(problem.status()), "message": problem.detail() });
        vec![json!({ "type": "error", "error": error })]
    }
}
