//! `/v1/responses`: the Responses API, which is translated to and from a chat completion.

mod format;
mod input;

use axum::response::Response;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use utoipa::ToSchema;

use self::format::{ModelResponse, ResponsesFormat};
use self::input::{EarlierResponses, ResponseInput};
use super::fields::KnownFields;
use super::generation::TextRequest;
use super::generation::messages::check_tools;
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
        ("summary", "auto", "a model's reasoning is a part of its text"),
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
    /// Functions that the model may call.
    tools: Option<Vec<Value>>,
    /// `auto`, `none`, `required`, or the function to call.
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
    let (mut fields, settings) = (body.fields()?, body.settings());
    let ResponsesBody { shared, input, instructions, previous_response_id, .. } = body;
    let (slices, tenant) = (&job.service.slices, &job.caller.tenant);
    let earlier = EarlierResponses { runner: slices.runner.clone(), tenant: tenant.clone() };
    let messages = move || input.messages(instructions, previous_response_id, &earlier);
    fields["messages"] = slices.pools.on_disk(tenant, messages).await??.into();
    job.respond(shared, fields, |head| ResponsesFormat { head, settings }).await
}

impl ResponsesBody {
    /// Returns this route's fields of the slice, without the messages.
    fn fields(&self) -> Result<Value, HttpProblem> {
        OTHER_FIELDS.check_all(&self.others)?;
        let format = only_field(self.text.as_ref(), "format")?;
        let tools = self.tools.as_deref().filter(|tools| !tools.is_empty());
        check_tools(tools.unwrap_or_default())?;
        let has_logprobs =
            self.include.iter().flatten().any(|name| name == "message.output_text.logprobs");
        Ok(json!({
            "messages": [],
            "max_tokens": token_limit(self.max_output_tokens.unwrap_or(TOKENS)),
            "logprobs": has_logprobs.then_some(true),
            "top_logprobs": self.top_logprobs,
            "response_format": format.filter(|format| format["type"] != "text").map(nested),
            "tools": tools.map(|tools| tools.iter().map(nested).collect::<Vec<_>>()),
            "tool_choice": self.tool_choice.as_ref().map(nested),
            "parallel_tool_calls": self.parallel_tool_calls,
            "reasoning_effort": only_field(self.reasoning.as_ref(), "effort")?,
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

/// Converts `{"type": T, ...}` to the form of chat completions, `{"type": T, T: {...}}`.
fn nested(value: &Value) -> Value {
    let (Some(fields), Some(kind)) = (value.as_object(), value["type"].as_str()) else {
        return value.clone();
    };
    let mut fields = fields.clone();
    fields.retain(|name, value| name != "type" && !value.is_null());
    json!({ "type": kind, kind: fields })
}
