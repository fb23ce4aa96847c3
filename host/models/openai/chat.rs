//! `/v1/chat/completions`: conversations with a stored model.

mod body;

use axum::Json;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};

use self::body::{ChatAnswer, ChatBody, TokenUsage};
use super::job::{self, ModelJob};
use super::stream::{AnswerParts, EventForm};
use super::{now_seconds, proof_headers};
use crate::service::ModelService;
use crate::store::ModelTask;
use compute_interface::access::Permission;
use compute_interface::auth::Caller;
use compute_interface::problem::HttpProblem;
use compute_proof::Blob;
use compute_slices::job::{Slice, SliceId};

/// Continues a conversation.
///
/// The answer is that of an ordinary job: its proof is at `/v1/proofs/{slice_id}`.
#[utoipa::path(
    post, path = "/v1/chat/completions", operation_id = "chat", tag = "models",
    request_body = ChatBody,
    responses(
        (status = 200, description = "The answer; or with `stream`, its words as the model writes \
            them, as server-sent events up to `[DONE]`.",
            headers(
                ("Slice-Id" = String, description = "Slice id of the answer's proof."),
                ("Link" = String, description = "Path of the proof, with `rel=\"describedby\"`."),
            ),
            content((ChatAnswer = "application/json"), (String = "text/event-stream"))),
        (status = 400, description = "The body is invalid, or asks for what no model here has, such \
            as tools or images; `param` names it."),
        (status = 403, description = "The token lacks the right `run`."),
        (status = 404, description = "No model with this name is stored."),
        (status = 413, description = "The conversation is too long for this node."),
        (status = 422, description = "The model refuses the conversation, for example because it \
            is longer than it can read."),
        (status = 504, description = "The time limit passed before the answer ended."),
    ),
)]
pub async fn chat(
    State(service): State<ModelService>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpProblem> {
    caller.require(Permission::Run)?;
    let run = service.slices.pools.runs.reserve(&caller.tenant, 1)?;
    let mut memory = service.slices.pools.memory_of(&caller.tenant)?;
    let body: ChatBody = job::read(&service, &caller, request, &mut memory).await?;
    let slice = body.slice()?;
    let (name, stream) = (body.model, body.stream.unwrap_or(false));
    // One prepared model answers all conversations, so all differences are in the slice.
    let args = ["output=json".to_owned()];
    let model = ModelJob::find(&service, &caller, name, &[ModelTask::Generate], &args).await?;
    let input =
        Blob { blake3: compute_base::digest::Digest::of(&slice), bytes: slice.len() as u64 };
    let request = model.on(Slice::from_bytes(slice));
    let id = SliceId::derived(request.job.on(input).digest());
    drop(memory);
    let (created, name) = (now_seconds(), model.record.name.to_string());
    if stream {
        let has_usage = body.stream_options.is_some_and(|options| options.include_usage);
        let form = ChatEvents { id: id.clone(), created, model: name, has_usage };
        let _shares = [run, service.slices.pools.event_streams.reserve(&caller.tenant, 1)?];
        let run = service.slices.runner.run_streaming(request);
        return AnswerParts { model, run, form, _shares }.respond(&id).await;
    }
    let answer = model.answered(service.slices.runner.run_for_output(request).await)?;
    let output = answer.result.output.as_deref().unwrap_or_default();
    let output = serde_json::from_slice(output)
        .map_err(|error| HttpProblem::internal(format!("the answer is no JSON: {error}")))?;
    Ok((proof_headers(&id), Json(ChatAnswer::of(&id, name, created, output))).into_response())
}

/// Events of an answer in parts.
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

impl EventForm for ChatEvents {
    fn begin(&self) -> Vec<Value> {
        vec![self.chunk(&json!({ "role": "assistant", "content": "" }), &Value::Null)]
    }

    fn words(&self, words: &str) -> Value {
        self.chunk(&json!({ "content": words }), &Value::Null)
    }

    fn end(&self, answer: &Value) -> Vec<Value> {
        let mut events = vec![self.chunk(&json!({}), &answer["finish_reason"])];
        if self.has_usage {
            let mut last = self.with(&json!([]));
            last["usage"] = json!(TokenUsage::of(answer));
            events.push(last);
        }
        events
    }
}
