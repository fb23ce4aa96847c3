//! `/v1/chat/completions`: conversations with a stored model.

mod body;

use axum::Json;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};

use self::body::{ChatBody, ChatCompletion, TokenUsage};
use super::job::{self, ModelJob};
use super::stream::{EventFormat, StreamedResponse};
use super::{now_seconds, proof_headers};
use crate::service::ModelService;
use crate::store::ModelTask;
use compute_interface::access::Permission;
use compute_interface::auth::Caller;
use compute_interface::problem::HttpProblem;
use compute_interface::query::KnownParameters;
use compute_proof::Blob;
use compute_slices::job::{LimitsChoice, Slice, SliceId};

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
pub async fn chat(
    State(service): State<ModelService>,
    caller: Caller,
    KnownParameters(limits): KnownParameters<LimitsChoice>,
    request: Request,
) -> Result<Response, HttpProblem> {
    caller.require(Permission::Run)?;
    let run = service.slices.pools.runs.reserve(&caller.tenant, 1)?;
    let mut memory = service.slices.pools.memory_of(&caller.tenant)?;
    let body: ChatBody = job::read(&service, &caller, request, &mut memory).await?;
    let slice = body.slice()?;
    let (name, stream) = (body.model, body.stream.unwrap_or(false));
    // One model snapshot serves all conversations, so all parameters are in the slice.
    let args = ["output=json".to_owned()];
    let model =
        ModelJob::find(&service, &caller, name, &[ModelTask::Generate], &args, limits).await?;
    let input =
        Blob { blake3: compute_base::digest::Digest::of(&slice), bytes: slice.len() as u64 };
    let request = model.on(match body.store {
        Some(false) => Slice::confidential(slice),
        _ => Slice::from_bytes(slice),
    });
    let id = SliceId::derived(request.job.on(input).digest());
    drop(memory);
    let (created, name) = (now_seconds(), model.record.name.to_string());
    if stream {
        let has_usage = body.stream_options.is_some_and(|options| options.include_usage);
        let format = ChatEvents { id: id.clone(), created, model: name, has_usage };
        let _shares = [run, service.slices.pools.event_streams.reserve(&caller.tenant, 1)?];
        let run = service.slices.runner.run_streaming(request);
        return StreamedResponse { model, run, format, _shares }.respond(&id).await;
    }
    let answer = model.succeeded(service.slices.runner.run_for_output(request).await)?;
    let output = answer.result.output.as_deref().unwrap_or_default();
    let output = serde_json::from_slice(output)
        .map_err(|error| HttpProblem::internal(format!("the output is not JSON: {error}")))?;
    Ok((proof_headers(&id), Json(ChatCompletion::of(&id, name, created, output))).into_response())
}

/// Events of a streamed completion.
struct ChatEvents {
    id: SliceId,
    created: u64,
    model: String,
    /// Whether the client wants the number of tokens.
    has_usage: bool,
}

impl ChatEvents {
    fn chunk(&self, delta: &Value, finish_reason: &Value) -> Value {
        let choice = json!({
            "index": 0, "delta": delta, "logprobs": null, "finish_reason": finish_reason,
        });
        self.with(&json!([choice]))
    }

    fn with(&self, choices: &Value) -> Value {
        json!({
            "id": body::chat_id(&self.id),
            "object": "chat.completion.chunk",
            "created": self.created,
            "model": self.model,
            "choices": choices,
            "slice_id": self.id.as_str(),
        })
    }
}

impl EventFormat for ChatEvents {
    fn begin(&self) -> Vec<Value> {
        vec![self.chunk(&json!({ "role": "assistant", "content": "" }), &Value::Null)]
    }

    fn delta(&self, text: &str) -> Value {
        self.chunk(&json!({ "content": text }), &Value::Null)
    }

    fn end(&self, output: &Value) -> Vec<Value> {
        let mut events = vec![self.chunk(&json!({}), &output["finish_reason"])];
        if self.has_usage {
            let mut last = self.with(&json!([]));
            last["usage"] = json!(TokenUsage::of(output));
            events.push(last);
        }
        events
    }
}
