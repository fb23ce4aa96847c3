//! The common part of the routes that generate text: one request is one job of the workload
//! `language`, which also validates the values of the fields.

pub mod request;
pub mod messages;
pub mod conversation;
pub mod output;

use axum::Json;
use axum::extract::{FromRequest, FromRequestParts as _, Request};
use axum::response::{IntoResponse as _, Response};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use self::output::{GeneratedOutput, ResponseHead};
use self::request::SharedFields;
use super::fields::{self, bad_request};
use super::job::{self, ModelJob};
use super::stream::{EventFormat, StreamedResponse};
use super::usage::RunUsage;
use super::{now_seconds, proof_headers};
use crate::service::ModelService;
use crate::store::ModelTask;
use compute_base::digest::Digest;
use compute_base::shares::Share;
use compute_interface::access::Permission;
use compute_interface::auth::Caller;
use compute_interface::pools::RequestMemory;
use compute_interface::problem::HttpProblem;
use compute_interface::query::KnownParameters;
use compute_jobs::job::{LimitsChoice, Slice, SliceId, Tenant};
use compute_proof::Blob;
use compute_runner::{RunProgress, WantedParts};

/// Starts of the workload's messages for more tokens than the context or the memory limit allows.
const CONTEXT_IS_FULL: [&str; 2] = ["the prompt has ", "the KV cache of "];

/// The responses of one route, whole and streamed.
pub trait TextFormat: EventFormat {
    /// The field of a request that has the prompt.
    const PROMPT: &str;

    /// Other fields of the slice that have another name in a request.
    const RENAMED: &[(&str, &str)] = &[];

    /// Start of the error for a prompt that exceeds the context. LiteLLM recognizes these words.
    const TOO_LONG: &str = "this model's maximum context length is exceeded";

    fn body(&self, output: GeneratedOutput) -> impl Serialize;
}

/// An admitted request, and its body.
pub struct TextRequest<T>(pub TextJob, pub T);

/// The caller of a request, and the shares of the node that the request holds.
pub struct TextJob {
    pub service: ModelService,
    pub caller: Caller,
    limits: LimitsChoice,
    run: Share<Tenant>,
    memory: RequestMemory,
}

impl<T: DeserializeOwned> FromRequest<ModelService> for TextRequest<T> {
    type Rejection = HttpProblem;

    async fn from_request(request: Request, service: &ModelService) -> Result<Self, HttpProblem> {
        let (mut parts, body) = request.into_parts();
        let caller = Caller::from_request_parts(&mut parts, service).await?;
        let KnownParameters(limits) = KnownParameters::from_request_parts(&mut parts, &()).await?;
        caller.require(Permission::Run)?;
        let run = service.slices.pools.runs.reserve(&caller.tenant, 1)?;
        let mut memory = service.slices.pools.memory_of(&caller.tenant)?;
        let request = Request::from_parts(parts, body);
        let body: Value = job::read(service, &caller, request, &mut memory).await?;
        // An error in a flattened struct has no path.
        fields::typed::<SharedFields>(&body)?;
        let job = TextJob { service: service.clone(), caller, limits, run, memory };
        Ok(Self(job, fields::typed(&body)?))
    }
}

impl TextJob {
    /// Runs the model on the route's `own` fields and the `shared` ones, and responds.
    pub async fn respond<F: TextFormat>(
        self,
        shared: SharedFields,
        own: Value,
        format: impl FnOnce(ResponseHead) -> F,
    ) -> Result<Response, HttpProblem> {
        let Self { service, caller, limits, run, memory } = self;
        let fields = shared.slice_with(own)?;
        let names: Vec<String> = fields.keys().cloned().collect();
        let slice = Value::from(fields).to_string().into_bytes();
        // One model snapshot serves all conversations, so all parameters are in the slice.
        let (name, args) = (shared.model.clone(), ["output=json".to_owned()]);
        let model =
            ModelJob::find(&service, &caller, name, &[ModelTask::Generate], &args, limits).await?;
        let input = Blob { blake3: Digest::of(&slice), bytes: slice.len() as u64 };
        let request = model.on(match shared.store {
            Some(false) => Slice::confidential(slice),
            _ => Slice::from_bytes(slice),
        });
        let id = SliceId::derived(request.job.on(input).digest());
        drop(memory);
        let format = format(ResponseHead {
            id: id.clone(),
            created: now_seconds(),
            model: model.record.name.to_string(),
            streams_usage: shared.streams_usage(),
        });
        let explain = Box::new(move |problem| with_field::<F>(problem, &names));
        if shared.stream == Some(true) {
            let _shares = [run, service.slices.pools.event_streams.reserve(&caller.tenant, 1)?];
            let run = service.slices.runner.run_streaming(request);
            return StreamedResponse { model, run, format, explain, _shares }.respond(&id).await;
        }
        let progress = RunProgress::default();
        let ran =
            service.slices.runner.run_for(request, &WantedParts::OUTPUT, None, &progress).await;
        let answer = model.succeeded(ran).map_err(explain)?;
        let output = answer.result.output.as_deref().unwrap_or_default();
        let output: GeneratedOutput = serde_json::from_slice(output)
            .map_err(|error| HttpProblem::internal(format!("the output is not JSON: {error}")))?;
        let output = output.with_usage(RunUsage::of_answer(&answer, &progress));
        Ok((proof_headers(&id), Json(format.body(output))).into_response())
    }
}

/// Turns the workload's refusal of one of the slice's fields into OpenAI's error for it.
fn with_field<F: TextFormat>(problem: HttpProblem, names: &[String]) -> HttpProblem {
    let reason = problem.detail();
    if problem.code() != "guest_failed" {
        return problem;
    }
    if CONTEXT_IS_FULL.iter().any(|start| reason.starts_with(start)) {
        let detail = format!("{}: {reason}", F::TOO_LONG);
        return bad_request("context_length_exceeded", F::PROMPT, detail);
    }
    let Some(name) = reason.split('`').nth(1).filter(|name| names.iter().any(|it| it == name))
    else {
        return problem;
    };
    let param = match name {
        "messages" | "raw_prompt" => F::PROMPT,
        _ => F::RENAMED.iter().find(|(own, _)| *own == name).map_or(name, |(_, param)| param),
    };
    let code = if reason.starts_with("invalid") { "malformed" } else { "unsupported" };
    bad_request(code, param, reason.replace(&format!("`{name}`"), &format!("`{param}`")))
}

/// Returns the fields of a JSON object that are not null.
pub fn present(object: Value) -> Map<String, Value> {
    let Value::Object(mut fields) = object else { return Map::new() };
    fields.retain(|_, value| !value.is_null());
    fields
}
