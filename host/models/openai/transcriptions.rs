//! `/v1/audio/transcriptions` and `/v1/audio/translations`: speech recognition by a stored model.

mod form;

use std::sync::atomic::AtomicU64;

use axum::extract::{Request, State};
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use serde_json::{Value, json};
use utoipa::ToSchema;

use self::form::{TranscriptFormat, TranscriptionFields, TranscriptionFormSchema};
use super::fields::malformed;
use super::job::ModelJob;
use super::proof_headers;
use super::stream::{EventFormat, StreamedResponse};
use super::usage::RunUsage;
use crate::notes;
use crate::service::ModelService;
use crate::store::ModelTask;
use crate::streamed_text::TurnText;
use compute_interface::access::Permission;
use compute_interface::auth::Caller;
use compute_interface::body::{FormReader, UploadSource, is_form};
use compute_interface::problem::HttpProblem;
use compute_interface::query::KnownParameters;
use compute_interface::spool::SpooledFile;
use compute_jobs::job::{LimitsChoice, Slice, SliceError, SliceId};
use compute_proof::Blob;
use compute_sandbox::Input as _;
use compute_sandbox::digest::HashThreads;
use compute_tasks::routes::slices::of_run;
use compute_tasks::routes::slices::upload::{ReceivedSlice, RunSink, SliceSink as _};

/// Most parts of the form, and the longest part that is no file.
const PARTS_MAX: usize = 128;
const FIELD_BYTES_MAX: u64 = 16 << 10;

/// The transcript of a recording.
#[derive(Serialize, ToSchema)]
pub struct Transcription {
    text: String,
    /// Slice id of the proof.
    slice_id: String,
    /// Notes of the model, such as on damaged audio.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    notes: Vec<String>,
    usage: RunUsage,
}

/// Transcribes speech in an audio file.
///
/// The transcript is the output of an ordinary job: its proof is at `/v1/proofs/{slice_id}`.
#[utoipa::path(
    post, path = "/v1/audio/transcriptions", operation_id = "transcribe", tag = "models",
    request_body(content((TranscriptionFormSchema = "multipart/form-data"))),
    responses(
        (status = 200, description = "The transcript in the format that `response_format` names; \
            or with `stream`, its text as server-sent events up to `[DONE]`.",
            content(
                (Transcription = "application/json"), (String = "text/plain"),
                (String = "application/x-subrip"), (String = "text/vtt"),
                (String = "text/event-stream"),
            )),
    ),
)]
pub async fn transcribe(
    State(service): State<ModelService>,
    caller: Caller,
    KnownParameters(limits): KnownParameters<LimitsChoice>,
    request: Request,
) -> Result<Response, HttpProblem> {
    respond(service, caller, limits, request, &[]).await
}

/// Translates speech in an audio file into English.
///
/// The transcript is the output of an ordinary job: its proof is at `/v1/proofs/{slice_id}`.
#[utoipa::path(
    post, path = "/v1/audio/translations", operation_id = "translate", tag = "models",
    request_body(content((TranscriptionFormSchema = "multipart/form-data"))),
    responses(
        (status = 200, description = "The transcript in the format that `response_format` names; \
            or with `stream`, its text as server-sent events up to `[DONE]`.",
            content(
                (Transcription = "application/json"), (String = "text/plain"),
                (String = "application/x-subrip"), (String = "text/vtt"),
                (String = "text/event-stream"),
            )),
    ),
)]
pub async fn translate(
    State(service): State<ModelService>,
    caller: Caller,
    KnownParameters(limits): KnownParameters<LimitsChoice>,
    request: Request,
) -> Result<Response, HttpProblem> {
    respond(service, caller, limits, request, &["translate"]).await
}

/// `task` has the workload's arguments for the route.
async fn respond(
    service: ModelService,
    caller: Caller,
    limits: LimitsChoice,
    request: Request,
    task: &[&str],
) -> Result<Response, HttpProblem> {
    caller.require(Permission::Run)?;
    let run = service.slices.pools.runs.reserve(&caller.tenant, 1)?;
    let (fields, file) = receive(&service, &caller, request).await?;
    let missing = |name| malformed(name, format!("the form must have a part `{name}`"));
    let mut args = fields.arguments()?;
    args.extend(task.iter().map(ToString::to_string));
    let name = fields.model.ok_or_else(|| missing("model"))?;
    let file = file.ok_or_else(|| missing("file"))?;
    let (_, media_type) = fields.format.output();
    let model =
        ModelJob::find(&service, &caller, name, &[ModelTask::Transcribe], &args, limits).await?;
    let ReceivedSlice { slice, file } = file;
    let input = blob_of(&service, &caller, slice.clone()).await?;
    let request = model.on(slice);
    let id = SliceId::derived(request.job.on(input).digest());
    if fields.stream {
        let _shares = [run, service.slices.pools.event_streams.reserve(&caller.tenant, 1)?];
        let (run, format) =
            (service.slices.runner.run_streaming(request), SpeechEvents { _file: file });
        let explain = Box::new(std::convert::identity);
        return StreamedResponse { model, run, format, explain, _shares }.respond(&id).await;
    }
    let ran = service.slices.runner.run_for_output(request).await;
    drop(file);
    let answer = model.succeeded(ran)?;
    let output = answer.result.output.as_deref().unwrap_or_default();
    let body = match fields.format {
        TranscriptFormat::Json | TranscriptFormat::Verbose => {
            let mut transcript: Value = serde_json::from_slice(output).unwrap_or_default();
            // Clients require the fields of OpenAI's usage.
            let mut usage = json!(RunUsage::of(answer.result.proof.claim().gas()));
            (usage["type"], usage["seconds"]) = ("duration".into(), transcript["duration"].clone());
            if fields.format == TranscriptFormat::Json {
                transcript = json!({ "text": transcript["text"] });
            }
            transcript["slice_id"] = id.as_str().into();
            transcript["usage"] = usage;
            let notes = notes::in_log(&answer.result.log);
            if !notes.is_empty() {
                transcript["notes"] = notes.into();
            }
            transcript.to_string().into_bytes()
        }
        _ => output.to_vec(),
    };
    Ok((proof_headers(&id), [(CONTENT_TYPE, media_type)], body).into_response())
}

/// Receives the parts of the form, in any order.
async fn receive(
    service: &ModelService,
    caller: &Caller,
    request: Request,
) -> Result<(TranscriptionFields, Option<ReceivedSlice>), HttpProblem> {
    let (parts, body) = request.into_parts();
    if !is_form(&parts.headers) {
        return Err(HttpProblem::malformed("the body must be a form, `multipart/form-data`"));
    }
    let mut memory = service.slices.pools.memory_of(&caller.tenant)?;
    let mut form = FormReader::new(&parts.headers, body)?;
    let (mut fields, mut file) = (TranscriptionFields::default(), None);
    for _ in 0..PARTS_MAX {
        let Some(name) = form.next_part().await? else { return Ok((fields, file)) };
        let mut source = UploadSource::Part(&mut form);
        if name == "file" {
            let sink = RunSink { service: &service.slices, tenant: &caller.tenant };
            file = Some(sink.store(&mut source, &mut memory).await?);
        } else {
            let value = source.collect(FIELD_BYTES_MAX, &mut memory).await?;
            fields.set(&name, &String::from_utf8_lossy(&value))?;
        }
    }
    Err(HttpProblem::malformed(format!("the form has more than {PARTS_MAX} parts")))
}

/// Returns length and digest of a file, from which the id of its run follows.
async fn blob_of(
    service: &ModelService,
    caller: &Caller,
    slice: Slice,
) -> Result<Blob, HttpProblem> {
    let read = move || {
        let slice = slice.open(&HashThreads::new(1), &AtomicU64::new(0))?;
        Ok::<_, SliceError>(Blob { blake3: slice.digest(), bytes: slice.len() })
    };
    let blob = service.slices.pools.on_disk(&caller.tenant, read).await?;
    blob.map_err(|error| of_run(&error.into()))
}

/// Events of a streamed transcript.
struct SpeechEvents {
    /// The file that the run reads.
    _file: Option<SpooledFile>,
}

impl EventFormat for SpeechEvents {
    fn delta(&self, text: &str, _: &TurnText) -> Vec<Value> {
        vec![json!({ "type": "transcript.text.delta", "delta": text })]
    }

    fn end(&self, output: &Value, usage: RunUsage) -> Vec<Value> {
        // OpenAI's `usage` of this event has token counts, which the output lacks.
        vec![json!({ "type": "transcript.text.done", "text": output["text"], "run_usage": usage })]
    }
}
