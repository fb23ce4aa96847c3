//! `/v1/responses`: the Responses API, which is translated to and from a chat completion.

mod tools;
mod format;
mod input;

use axum::response::Response;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use utoipa::ToSchema;

use self::format::{ModelResponse, ResponsesFormat};
use self::input::{EarlierResponses, ResponseInput};
use self::tools::{ResponseTools, nested, tool_choice};
use super::fields::KnownFields;
use super::generation::TextRequest;
use super::generation::conversation::alternating;
use super::generation::request::{HARMLESS, SharedFields, TOKENS, token_limit};
use compute_interface::problem::HttpProblem;

const OTHER_FIELDS: KnownFields = KnownFields {
    harmless: HARMLESS,
    unsupported: &[
        ("background", "false", "use `stream`"),
        ("conversation", "null", "use `previous_response_id`"),
        ("prompt", "null", "the node stores no prompt templates; use `instructions`"),
        ("truncation", "disabled", "shorten `input` after `context_length_exceeded`"),
        ("verbosity", "medium", "ask for the length in `instructions`"),
        ("summary", "auto", "a reasoning item has the whole reasoning as its `content`"),
        ("context", "auto", "the chat template decides which reasoning the model sees"),
    ],
};

/// A request for a response.
///
/// An unlisted field is refused, unless it is known not to affect the response.
#[derive(Deserialize, ToSchema)]
pub struct ResponsesBody {
    #[serde(flatten)]
    shared: SharedFields,
    input: ResponseInput,
    /// A system prompt for this response only.
    instructions: Option<String>,
    /// A stored response whose conversation precedes `input`.
    previous_response_id: Option<String>,
    /// Maximum number of tokens to generate; 1,024 by default.
    max_output_tokens: Option<i64>,
    /// Its `format` has the type `text`, `json_object`, or `json_schema` with its schema.
    #[schema(value_type = Option<Object>)]
    text: Option<Map<String, Value>>,
    /// Functions that the model may call, also in a `namespace`.
    tools: Option<Vec<Value>>,
    /// `auto`, `none`, `required`, the function to call, or `allowed_tools`.
    tool_choice: Option<Value>,
    /// Whether a response may have several calls.
    parallel_tool_calls: Option<bool>,
    /// The `effort` `none` turns the reasoning of a model off.
    #[schema(value_type = Option<Object>)]
    reasoning: Option<Map<String, Value>>,
    /// `message.output_text.logprobs` adds log probabilities. Other values name outputs that no
    /// response has.
    include: Option<Vec<String>>,
    /// Number of the most likely tokens to return for each position.
    #[schema(maximum = 20)]
    top_logprobs: Option<u32>,
    /// Variables for the chat template, such as `enable_thinking`.
    #[schema(value_type = Option<Object>)]
    chat_template_kwargs: Option<Map<String, Value>>,
    /// Marks a request of Codex, if `store` is false: `max_output_tokens` has no default, system
    /// messages are joined, and an `effort` has no effect on a model that cannot reason.
    #[schema(value_type = Option<Object>)]
    client_metadata: Option<Map<String, Value>>,
    #[serde(flatten)]
    #[schema(ignore)]
    others: Map<String, Value>,
}

/// Creates a response.
///
/// The response is the output of an ordinary job: its proof is at `/v1/proofs/{slice_id}`.
#[utoipa::path(
    post, path = "/v1/responses", operation_id = "respond", tag = "models",
    request_body = ResponsesBody,
    responses(
        (status = 200, description = "The response; or with `stream`, its server-sent events.",
            content((ModelResponse = "application/json"), (String = "text/event-stream"))),
    ),
)]
pub async fn respond(
    TextRequest(job, body): TextRequest<ResponsesBody>,
) -> Result<Response, HttpProblem> {
    let tools = ResponseTools::of(body.tools.as_deref().unwrap_or_default())?;
    let mut fields = body.fields(&tools)?;
    let settings = body.settings();
    let is_codex = body.is_codex();
    let ResponsesBody { shared, input, instructions, previous_response_id, .. } = body;
    let (slices, tenant) = (&job.service.slices, &job.caller.tenant);
    let earlier = EarlierResponses { runner: slices.runner.clone(), tenant: tenant.clone() };
    let read = move || input.conversation(instructions, previous_response_id, &earlier);
    let conversation = slices.pools.on_disk(tenant, read).await??;
    if !is_codex {
        conversation.check_question("input")?;
    }
    let (messages, notes) = conversation.finish();
    fields["messages"] = if is_codex { alternating(messages) } else { messages }.into();
    let format = |head| ResponsesFormat { head, settings, tools, notes, is_codex };
    job.respond(shared, fields, format).await
}

impl ResponsesBody {
    /// Returns whether the client is Codex, which can neither set a token limit nor adapt its
    /// requests to a model.
    fn is_codex(&self) -> bool {
        self.client_metadata.is_some() && self.shared.store == Some(false)
    }

    /// Returns this route's fields of the slice, without the messages.
    fn fields(&self, tools: &ResponseTools) -> Result<Value, HttpProblem> {
        OTHER_FIELDS.check_all(&self.others)?;
        let format = only_field(self.text.as_ref(), "format")?;
        let max_tokens =
            self.max_output_tokens.unwrap_or(if self.is_codex() { -1 } else { TOKENS });
        let effort = if self.is_codex() { "reasoning_effort_hint" } else { "reasoning_effort" };
        let has_logprobs =
            self.include.iter().flatten().any(|name| name == "message.output_text.logprobs");
        Ok(json!({
            "messages": [],
            "max_tokens": token_limit(max_tokens),
            "logprobs": has_logprobs.then_some(true),
            "top_logprobs": self.top_logprobs,
            "response_format": format.filter(|format| format["type"] != "text").map(nested),
            "tools": Some(&tools.functions).filter(|functions| !functions.is_empty()),
            "tool_choice": self.tool_choice.as_ref().map(tool_choice),
            "parallel_tool_calls": self.parallel_tool_calls,
            effort: only_field(self.reasoning.as_ref(), "effort")?,
            "chat_template_kwargs": self.chat_template_kwargs,
        }))
    }

    /// Returns the fields that a response repeats.
    fn settings(&self) -> Value {
        json!({
            "instructions": self.instructions,
            "previous_response_id": self.previous_response_id,
            "max_output_tokens": self.max_output_tokens,
            "text": self.text,
            "tools": self.tools.as_deref().unwrap_or_default(),
            "tool_choice": self.tool_choice.as_ref().unwrap_or(&json!("auto")),
            "parallel_tool_calls": self.parallel_tool_calls.unwrap_or(true),
            "metadata": self.others.get("metadata"),
        })
    }
}

/// Returns the field `name` of an object, and checks its other fields.
fn only_field<'a>(
    object: Option<&'a Map<String, Value>>,
    name: &str,
) -> Result<Option<&'a Value>, HttpProblem> {
    let mut others = object.into_iter().flatten().filter(|(other, _)| *other != name);
    others.try_for_each(|(name, value)| OTHER_FIELDS.check(name, value))?;
    Ok(object.and_then(|object| object.get(name)).filter(|value| !value.is_null()))
}
