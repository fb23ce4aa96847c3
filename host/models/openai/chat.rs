//! `/v1/chat/completions`: conversations with a stored model.

use axum::response::Response;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use utoipa::ToSchema;

use super::fields::KnownFields;
use super::generation::conversation::{Conversation, Notes};
use super::generation::messages::{ChatMessage, ChatToolCall, check_tools};
use super::generation::output::{
    CompletionHead, GeneratedOutput, ResponseHead, SampledToken, TokenUsage,
};
use super::generation::request::{HARMLESS, SharedFields, TOKENS, token_limit};
use super::generation::{TextFormat, TextRequest};
use super::stream::EventFormat;
use super::usage::RunUsage;
use crate::streamed_text::TurnText;
use compute_interface::problem::HttpProblem;

const OTHER_FIELDS: KnownFields = KnownFields {
    harmless: HARMLESS,
    unsupported: &[
        ("functions", "[]", "use `tools`"),
        ("function_call", "none", "use `tool_choice`"),
        ("modalities", r#"["text"]"#, "the output is always text"),
        ("audio", "null", "the output is always text"),
        ("verbosity", "medium", "ask for the length in a message"),
        ("web_search_options", "null", "the models have no network access"),
    ],
};

/// A request for a chat completion.
///
/// An unlisted field is refused, unless it is known not to affect the completion.
#[derive(Deserialize, ToSchema)]
#[schema(as = ChatQuestion)]
pub struct ChatBody {
    #[serde(flatten)]
    shared: SharedFields,
    /// The conversation so far.
    #[schema(min_items = 1)]
    messages: Vec<ChatMessage>,
    /// Maximum number of tokens to generate; 1,024 by default, and -1 for no limit.
    max_tokens: Option<i64>,
    /// The newer name of `max_tokens`.
    max_completion_tokens: Option<i64>,
    /// Number of choices.
    #[schema(minimum = 1, maximum = 128)]
    n: Option<u32>,
    /// Whether to return the log probability of each token.
    logprobs: Option<bool>,
    /// Number of the most likely tokens to return for each position.
    #[schema(maximum = 20)]
    top_logprobs: Option<u32>,
    /// The type `text`, `json_object`, or `json_schema` with its schema.
    response_format: Option<Value>,
    /// Functions that the model may call.
    tools: Option<Vec<Value>>,
    /// `auto`, `none`, `required`, the function to call, or `allowed_tools`.
    tool_choice: Option<Value>,
    /// Whether a choice may have several calls.
    parallel_tool_calls: Option<bool>,
    /// `none` turns the reasoning of a model off.
    reasoning_effort: Option<String>,
    /// Variables for the chat template, such as `enable_thinking`.
    #[schema(value_type = Option<Object>)]
    chat_template_kwargs: Option<Map<String, Value>>,
    /// Whether the model continues the last message instead of replying to it.
    continue_final_message: Option<bool>,
    /// Whether the prompt ends with the start of the assistant's message.
    add_generation_prompt: Option<bool>,
    #[serde(flatten)]
    #[schema(ignore)]
    others: Map<String, Value>,
}

/// A chat completion.
#[derive(Serialize, ToSchema)]
#[schema(as = ChatAnswer)]
struct ChatCompletion {
    #[serde(flatten)]
    #[schema(inline)]
    head: CompletionHead,
    choices: Vec<ChatChoice>,
    usage: TokenUsage,
    /// The parts of the request that the model did not get. A stream has them in its first chunk.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false, value_type = Vec<String>)]
    notes: Notes,
}

/// One choice of a chat completion.
#[derive(Serialize, ToSchema)]
struct ChatChoice {
    index: usize,
    message: ChatReply,
    logprobs: Option<ChatLogprobs>,
    /// `stop` or `tool_calls` if the model ended the completion, or `length` at `max_tokens`.
    finish_reason: String,
}

/// A message of the model.
#[derive(Serialize, ToSchema)]
struct ChatReply {
    /// Always the string `assistant`.
    role: &'static str,
    /// Null if the message has only tool calls.
    content: Option<String>,
    /// The model's reasoning before the content, if it has any.
    #[serde(skip_serializing_if = "String::is_empty")]
    #[schema(required = false)]
    reasoning_content: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    tool_calls: Vec<ChatToolCall>,
}

/// Log probabilities of the tokens of a choice.
#[derive(Serialize, ToSchema)]
struct ChatLogprobs {
    content: Vec<SampledToken>,
}

/// Creates a chat completion.
///
/// The completion is the output of an ordinary job: its proof is at `/v1/proofs/{slice_id}`.
#[utoipa::path(
    post, path = "/v1/chat/completions", operation_id = "chat", tag = "models",
    request_body = ChatBody,
    responses(
        (status = 200, description = "The completion; or with `stream`, its tokens as server-sent \
                                      events, ending with `[DONE]`.",
            content((ChatCompletion = "application/json"), (String = "text/event-stream"))),
    ),
)]
pub async fn chat(TextRequest(job, body): TextRequest<ChatBody>) -> Result<Response, HttpProblem> {
    let (fields, notes) = body.fields()?;
    job.respond(body.shared, fields, |head| ChatFormat { head, notes }).await
}

impl ChatBody {
    /// Returns this route's fields of the slice.
    fn fields(&self) -> Result<(Value, Notes), HttpProblem> {
        OTHER_FIELDS.check_all(&self.others)?;
        let mut conversation = Conversation::default();
        for message in &self.messages {
            conversation.add_message(message, ChatFormat::PROMPT)?;
        }
        conversation.check_question(ChatFormat::PROMPT)?;
        let (messages, notes) = conversation.finish();
        let tools = self.tools.as_deref().filter(|tools| !tools.is_empty());
        check_tools(tools.unwrap_or_default())?;
        let max_tokens = self.max_completion_tokens.or(self.max_tokens).unwrap_or(TOKENS);
        let fields = json!({
            "messages": messages,
            "max_tokens": token_limit(max_tokens),
            "n": self.n,
            "logprobs": self.logprobs.filter(|is_wanted| *is_wanted),
            "top_logprobs": self.top_logprobs,
            "response_format": self.response_format.as_ref().filter(|it| it["type"] != "text"),
            "tools": tools,
            "tool_choice": self.tool_choice,
            "parallel_tool_calls": self.parallel_tool_calls,
            "reasoning_effort": self.reasoning_effort,
            "chat_template_kwargs": self.chat_template_kwargs,
            "continue_final_message": self.continue_final_message,
            "add_generation_prompt": self.add_generation_prompt,
        });
        Ok((fields, notes))
    }
}

struct ChatFormat {
    head: ResponseHead,
    notes: Notes,
}

impl ChatFormat {
    fn choices(&self, output: GeneratedOutput) -> impl Iterator<Item = ChatChoice> {
        output.choices().map(|(index, choice)| {
            let tool_calls = choice.calls(&self.head.id, index);
            let content =
                Some(choice.text).filter(|text| !text.is_empty() || tool_calls.is_empty());
            let reasoning_content = choice.reasoning_content;
            ChatChoice {
                index,
                message: ChatReply { role: "assistant", content, reasoning_content, tool_calls },
                logprobs: choice.logprobs.map(|content| ChatLogprobs { content }),
                finish_reason: choice.finish_reason,
            }
        })
    }

    fn chunk_head(&self) -> CompletionHead {
        self.head.completion("chatcmpl", "chat.completion.chunk")
    }

    fn chunk(&self, index: usize, delta: &Value) -> Value {
        let choice =
            json!({ "index": index, "delta": delta, "logprobs": null, "finish_reason": null });
        self.chunk_head().chunk(choice)
    }
}

impl TextFormat for ChatFormat {
    const PROMPT: &str = "messages";

    fn body(&self, output: GeneratedOutput) -> impl Serialize {
        let (head, usage) = (self.head.completion("chatcmpl", "chat.completion"), output.usage());
        let choices = self.choices(output).collect();
        ChatCompletion { head, choices, usage, notes: self.notes.clone() }
    }
}

impl EventFormat for ChatFormat {
    fn begin(&self) -> Vec<Value> {
        let mut chunk = self.chunk(0, &json!({ "role": "assistant", "content": "" }));
        if !self.notes.is_empty() {
            chunk["notes"] = json!(self.notes);
        }
        vec![chunk]
    }

    fn reasoning_delta(&self, text: &str, _: &TurnText) -> Vec<Value> {
        vec![self.chunk(0, &json!({ "reasoning_content": text }))]
    }

    fn delta(&self, text: &str, _: &TurnText) -> Vec<Value> {
        vec![self.chunk(0, &json!({ "content": text }))]
    }

    /// Sends all but the reasoning and the text of the first choice.
    fn end(&self, output: &Value, usage: RunUsage) -> Vec<Value> {
        let (output, mut events) = (GeneratedOutput::of(output, usage), Vec::new());
        let usage = output.usage();
        for ChatChoice { index, mut message, logprobs, finish_reason } in self.choices(output) {
            let calls = std::mem::take(&mut message.tool_calls);
            if index > 0 {
                events.push(self.chunk(index, &json!(message)));
            }
            for (number, call) in calls.iter().enumerate() {
                let mut call = json!(call);
                call["index"] = number.into();
                events.push(self.chunk(index, &json!({ "tool_calls": [call] })));
            }
            events.push(self.chunk_head().chunk(json!({
                "index": index, "delta": {}, "logprobs": logprobs, "finish_reason": finish_reason,
            })));
        }
        self.head.add_usage(&mut events, usage);
        events
    }
}

#[cfg(test)]
mod tests {
    use super::super::fields::typed;
    use super::*;

    fn slice(more: &Value) -> Result<Value, HttpProblem> {
        let mut body = json!({ "model": "m", "messages": [{ "role": "user", "content": "Hi" }] });
        for (name, value) in more.as_object().unwrap() {
            body[name] = value.clone();
        }
        let body: ChatBody = typed(&body)?;
        body.shared.slice_with(body.fields()?.0).map(Value::from)
    }

    #[test]
    fn equal_requests_have_equal_slices() {
        let expected = json!({
            "messages": [{ "role": "user", "content": "Hi" }], "max_tokens": 1_024,
        });
        let parts = json!([{ "type": "text", "text": "Hi" }]);
        for same in [
            json!({}),
            json!({ "n": 1, "tools": [], "stop": null, "presence_penalty": 0, "logprobs": false }),
            json!({ "response_format": { "type": "text" }, "user": "someone", "stream": true }),
            json!({ "messages": [{ "role": "user", "content": parts, "refusal": null }] }),
        ] {
            assert_eq!(slice(&same).unwrap(), expected, "{same}");
        }
        for sampled in [json!({ "temperature": 0.5 }), json!({ "n": 2 }), json!({ "top_k": 5 })] {
            assert!(slice(&sampled).unwrap()["seed"].is_u64(), "{sampled}");
        }
        let chosen =
            slice(&json!({ "seed": 7, "stop": "\n", "max_completion_tokens": 3 })).unwrap();
        let values = [&chosen["seed"], &chosen["stop"], &chosen["max_tokens"]];
        assert_eq!(values, [&json!(7), &json!(["\n"]), &json!(3)]);
    }

    #[test]
    fn the_parts_of_a_message_are_lines() {
        let parts = json!([{ "type": "text", "text": "12" }, { "type": "text", "text": "34" }]);
        for role in ["user", "system", "tool"] {
            let slice = slice(&json!({ "messages": [{ "role": role, "content": parts }] }));
            assert_eq!(slice.unwrap()["messages"][0]["content"], "12\n34");
        }
    }

    #[test]
    fn a_refusal_is_a_line_of_its_message() {
        let cases = [("Sorry.", "No.", "Sorry.\nNo."), ("", "No.", "No."), ("Yes.", "", "Yes.")];
        for (content, refusal, expected) in cases {
            let message = json!({ "role": "assistant", "content": content, "refusal": refusal });
            let slice = slice(&json!({ "messages": [message] }));
            assert_eq!(slice.unwrap()["messages"][0]["content"], expected);
        }
    }

    #[test]
    fn a_developer_message_is_a_system_message() {
        let of = |role| slice(&json!({ "messages": [{ "role": role, "content": "Be brief." }] }));
        assert_eq!(of("developer").unwrap()["messages"][0]["role"], "system");
        for role in ["system", "user", "assistant", "tool"] {
            assert_eq!(of(role).unwrap()["messages"][0]["role"], role);
        }
        for role in ["human", "User", ""] {
            assert!(of(role).unwrap_err().detail().contains(&format!("role `{role}`")));
        }
    }

    #[test]
    fn unsupported_features_are_refused_by_name() {
        let image = json!([{ "type": "image_url", "image_url": { "url": "data:," } }]);
        for (name, more) in [
            ("mirostat", json!({ "mirostat": 2 })),
            ("modalities", json!({ "modalities": ["text", "audio"] })),
            ("tools", json!({ "tools": [{ "type": "custom" }] })),
            ("other", json!({ "stream_options": { "other": true } })),
            ("image_url", json!({ "messages": [{ "role": "user", "content": image }] })),
            ("images", json!({ "messages": [{ "role": "user", "content": "", "images": [""] }] })),
        ] {
            let refused = slice(&more).unwrap_err();
            assert_eq!((refused.status().as_u16(), refused.code()), (400, "unsupported"), "{name}");
            assert!(refused.detail().contains(&format!("`{name}`")), "{}", refused.detail());
        }
    }
}
