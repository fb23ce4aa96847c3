//! `/v1/messages`: Anthropic's Messages API, which is translated to and from a chat completion.

mod thinking;
mod format;
mod input;

use std::collections::HashSet;

use axum::extract::Request;
use axum::http::header::{AUTHORIZATION, USER_AGENT};
use axum::http::{HeaderMap, HeaderValue};
use axum::middleware::Next;
use axum::response::Response;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use utoipa::ToSchema;

use self::format::{MessageResponse, MessagesFormat};
use self::input::{AnthropicContent, AnthropicMessage, AnthropicPrompt};
use self::thinking::{ThinkingConfig, ThinkingDisplay};
use super::errors::ANTHROPIC_PATH;
use super::fields::{KnownFields, unsupported};
use super::generation::conversation::{Notes, alternating};
use super::generation::request::{SharedFields, token_limit};
use super::generation::{TextRequest, present};
use compute_interface::problem::HttpProblem;

const OTHER_FIELDS: KnownFields = KnownFields {
    harmless: &["metadata", "cache_control", "service_tier", "speed", "diagnostics"],
    unsupported: &[
        ("mcp_servers", "[]", "the models have no network access; use `tools`"),
        ("container", "null", "the models run no code; use `tools`"),
        ("inference_geo", "global", "the model runs on this node"),
    ],
};

const OTHER_TOOL_FIELDS: KnownFields = KnownFields {
    harmless: &["cache_control", "eager_input_streaming"],
    unsupported: &[
        ("type", "custom", "each of `tools` must be a function with `input_schema`"),
        ("allowed_callers", r#"["direct"]"#, "the models run no code"),
        ("input_examples", "[]", "put the examples into `description`"),
    ],
};

/// A request for a message, in Anthropic's format.
///
/// An unlisted field is refused, unless it is known not to affect the message.
#[derive(Deserialize, ToSchema)]
pub struct MessagesBody {
    #[serde(flatten)]
    shared: SharedFields,
    /// The conversation so far. The model continues a last message of the assistant.
    #[schema(min_items = 1)]
    messages: Vec<AnthropicMessage>,
    system: Option<AnthropicContent>,
    /// Maximum number of tokens to generate, including those of the reasoning.
    max_tokens: i64,
    /// Sequences that end the message.
    stop_sequences: Option<Vec<String>>,
    /// Functions that the model may call.
    tools: Option<Vec<AnthropicTool>>,
    tool_choice: Option<AnthropicToolChoice>,
    thinking: Option<ThinkingConfig>,
    output_config: Option<OutputConfig>,
    /// Only edits that keep the whole conversation are supported.
    context_management: Option<Value>,
    #[serde(flatten)]
    #[schema(ignore)]
    others: Map<String, Value>,
}

/// A function that the model may call.
#[derive(Deserialize, ToSchema)]
struct AnthropicTool {
    name: String,
    description: Option<String>,
    /// JSON Schema of the arguments.
    input_schema: Option<Value>,
    /// Whether a keyword that cannot be enforced is an error.
    strict: Option<bool>,
    /// Whether the model gets the tool only after a `tool_reference` has named it.
    defer_loading: Option<bool>,
    #[serde(flatten)]
    #[schema(ignore)]
    others: Map<String, Value>,
}

/// Whether the model must call a tool, and which.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct AnthropicToolChoice {
    #[serde(rename = "type")]
    #[schema(inline)]
    kind: ToolChoiceKind,
    /// The function for the type `tool`.
    name: Option<String>,
    disable_parallel_tool_use: Option<bool>,
}

#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum ToolChoiceKind {
    Auto,
    Any,
    Tool,
    None,
}

/// The reasoning effort, and the format of the text.
#[derive(Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct OutputConfig {
    /// `low`, `medium` or `high`; `xhigh` and `max` mean `high`.
    effort: Option<String>,
    /// The type `json_schema`, with its `schema`.
    format: Option<Value>,
}

/// Creates a message, as Anthropic's API does.
///
/// The message is the output of an ordinary job: its proof is at `/v1/proofs/{slice_id}`.
#[utoipa::path(
    post, path = "/v1/messages", operation_id = "create_message", tag = "models",
    request_body = MessagesBody,
    responses(
        (status = 200, description = "The message; or with `stream`, its server-sent events.",
            content((MessageResponse = "application/json"), (String = "text/event-stream"))),
    ),
)]
pub async fn create(
    headers: HeaderMap,
    TextRequest(job, body): TextRequest<MessagesBody>,
) -> Result<Response, HttpProblem> {
    let display = body.thinking.as_ref().and_then(ThinkingConfig::display);
    let agent = headers.get(USER_AGENT).map(HeaderValue::as_bytes);
    let is_claude_code = agent.is_some_and(|agent| agent.starts_with(b"claude-cli/"));
    let (fields, notes) = body.fields(is_claude_code)?;
    let format = |head| MessagesFormat { head, display, notes, is_claude_code };
    job.respond(body.shared, fields, format).await
}

/// Middleware that reads `X-Api-Key` as a bearer token, unless there is an `Authorization`. On
/// other routes that header may belong to a handler.
pub async fn accept_api_key(mut request: Request, next: Next) -> Response {
    let is_own = request.uri().path().starts_with(ANTHROPIC_PATH);
    let headers = request.headers_mut();
    if is_own && !headers.contains_key(AUTHORIZATION) {
        let bearer = |key: &HeaderValue| [b"Bearer ", key.as_bytes()].concat().try_into().ok();
        let keys: Vec<HeaderValue> =
            headers.get_all("x-api-key").iter().filter_map(bearer).collect();
        for key in keys {
            headers.append(AUTHORIZATION, key);
        }
    }
    next.run(request).await
}

impl MessagesBody {
    /// Returns this route's fields of the slice.
    fn fields(&self, is_claude_code: bool) -> Result<(Value, Notes), HttpProblem> {
        OTHER_FIELDS.check_all(&self.others)?;
        self.context_management.iter().try_for_each(check_edits)?;
        let prompt = AnthropicPrompt::of(self.system.as_ref(), &self.messages)?;
        let tools = self.tools.iter().flatten().map(|tool| tool.json(&prompt.loaded_tools));
        let tools: Vec<Value> = tools.filter_map(Result::transpose).collect::<Result<_, _>>()?;
        let choice = self.tool_choice.as_ref();
        let is_serial = choice.is_some_and(|it| it.disable_parallel_tool_use == Some(true));
        let none = OutputConfig::default();
        let output = self.output_config.as_ref().unwrap_or(&none);
        let display = self.thinking.as_ref().and_then(ThinkingConfig::display);
        if !is_claude_code {
            prompt.conversation.check_question("messages")?;
        }
        let (messages, notes) = prompt.conversation.finish();
        let fields = json!({
            "messages": alternating(messages),
            "max_tokens": token_limit(self.max_tokens),
            "stop": self.stop_sequences.as_ref().filter(|all| !all.is_empty()),
            "response_format": output.response_format()?,
            "tools": Some(tools).filter(|tools| !tools.is_empty()),
            "tool_choice": choice.map(AnthropicToolChoice::json),
            "parallel_tool_calls": is_serial.then_some(false),
            "reasoning_effort_hint": output.effort(display)?,
        });
        Ok((fields, notes))
    }
}

impl AnthropicTool {
    /// Returns the tool for the workload, unless it is deferred.
    fn json(&self, loaded: &HashSet<String>) -> Result<Option<Value>, HttpProblem> {
        let checked = OTHER_TOOL_FIELDS.check_all(&self.others);
        checked.map_err(|problem| unsupported("tools", problem.detail()))?;
        let function = present(json!({
            "name": self.name,
            "description": self.description,
            "parameters": self.input_schema,
            "strict": self.strict,
        }));
        let is_loaded = self.defer_loading != Some(true) || loaded.contains(&self.name);
        Ok(is_loaded.then(|| json!({ "type": "function", "function": function })))
    }
}

impl AnthropicToolChoice {
    fn json(&self) -> Value {
        match self.kind {
            ToolChoiceKind::Auto => json!("auto"),
            ToolChoiceKind::Any => json!("required"),
            ToolChoiceKind::None => json!("none"),
            ToolChoiceKind::Tool => {
                json!({ "type": "function", "function": { "name": self.name } })
            }
        }
    }
}

impl OutputConfig {
    /// Returns the effort for a model that can reason. Without `display`, thinking is off.
    fn effort(&self, display: Option<ThinkingDisplay>) -> Result<&str, HttpProblem> {
        let effort = match self.effort.as_deref().unwrap_or("high") {
            effort @ ("low" | "medium") => effort,
            "high" | "xhigh" | "max" => "high",
            other => {
                let detail =
                    format!("the effort `{other:.32}` is unknown; use low, medium or high");
                return Err(unsupported("output_config", detail));
            }
        };
        Ok(if display.is_some() { effort } else { "none" })
    }

    fn response_format(&self) -> Result<Option<Value>, HttpProblem> {
        let Some(format) = &self.format else { return Ok(None) };
        if format["type"] != "json_schema" || !format["schema"].is_object() {
            let detail = "`output_config.format` must have the type `json_schema`, and a `schema`";
            return Err(unsupported("output_config", detail));
        }
        let schema = json!({ "schema": format["schema"], "strict": true });
        Ok(Some(json!({ "type": "json_schema", "json_schema": schema })))
    }
}

/// Refuses an edit that would remove a part of the conversation.
fn check_edits(management: &Value) -> Result<(), HttpProblem> {
    let keeps_all = |edit: &Value| {
        edit["type"].as_str().is_some_and(|kind| kind.starts_with("clear_thinking_"))
            && (edit["keep"] == "all" || edit["keep"]["type"] == "all")
    };
    if management["edits"].as_array().into_iter().flatten().all(keeps_all) {
        return Ok(());
    }
    let detail = "`context_management` may only keep all thinking; shorten `messages` instead";
    Err(unsupported("context_management", detail))
}
