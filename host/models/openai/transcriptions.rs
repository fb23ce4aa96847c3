//! `/v1/audio/transcriptions`: speech recognition by a stored model.

use std::sync::atomic::AtomicU64;

use axum::extract::{Request, State};
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use utoipa::ToSchema;

use super::fields::{malformed, unsupported};
use super::job::ModelJob;
use super::proof_headers;
use super::stream::{EventFormat, StreamedResponse};
use crate::service::ModelService;
use crate::store::ModelTask;
use compute_interface::access::Permission;
use compute_interface::auth::Caller;
use compute_interface::body::{FormReader, UploadSource, is_form};
use compute_interface::negotiate::JSON;
use compute_interface::problem::HttpProblem;
use compute_interface::query::KnownParameters;
use compute_interface::schema::BinarySchema;
use compute_interface::spool::SpooledFile;
use compute_proof::Blob;
use compute_sandbox::Input as _;
use compute_sandbox::digest::HashThreads;
use compute_slices::job::{LimitsChoice, Slice, SliceError, SliceId};
use compute_slices::routes::slices::of_run;
use compute_slices::routes::slices::upload::{ReceivedSlice, RunSink, SliceSink as _};

/// Most parts of the form, and the longest part that is no file.
const PARTS_MAX: usize = 32;
const FIELD_BYTES_MAX: u64 = 4 << 10;

/// A request for a transcription.
#[derive(Deserialize, Serialize, ToSchema)]
#[schema(as = TranscriptionForm)]
pub struct TranscriptionFormSchema {
    /// An audio file in any common format.
    file: BinarySchema,
    /// Name of a stored speech recognition model.
    model: String,
    /// Language code, such as `de`; detected by default.
    #[serde(default)]
    language: Option<String>,
    /// `json`, `verbose_json` with segment timestamps, `text`, `srt` or `vtt`.
    #[serde(default)]
    response_format: Option<String>,
    /// `true` streams the text as server-sent events.
    #[serde(default)]
    stream: Option<bool>,
}

/// The transcript of a recording.
#[derive(Serialize, ToSchema)]
pub struct Transcription {
    text: String,
    /// Slice id of the proof.
    slice_id: String,
}

/// Fields of the form, besides the file.
#[derive(Default)]
struct TranscriptionFields {
    model: Option<String>,
    language: Option<String>,
    format: TranscriptFormat,
    stream: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum TranscriptFormat {
    #[default]
    Json,
    Verbose,
    Text,
    Srt,
    Vtt,
}

impl TranscriptFormat {
    fn named(name: &str) -> Option<Self> {
        Some(match name {
            "json" => Self::Json,
            "verbose_json" => Self::Verbose,
            "text" => Self::Text,
            "srt" => Self::Srt,
            "vtt" => Self::Vtt,
            _ => return None,
        })
    }

    /// Returns the workload's argument for the format, and the media type of the response.
    const fn output(self) -> (&'static str, &'static str) {
        match self {
            Self::Json | Self::Verbose => ("output=json", JSON),
            Self::Text => ("output=text", "text/plain; charset=utf-8"),
            Self::Srt => ("output=srt", "application/x-subrip; charset=utf-8"),
            Self::Vtt => ("output=vtt", "text/vtt; charset=utf-8"),
        }
    }
}

impl TranscriptionFields {
    /// Sets a field of the form.
    fn set(&mut self, name: &str, value: String) -> Result<(), HttpProblem> {
        match (name, &*value) {
            ("model", _) => self.model = Some(value),
            ("language", "") => {}
            // A model knows codes of letters. A comma or a zero byte would begin another argument.
            ("language", _) if value.bytes().all(|byte| byte.is_ascii_alphabetic()) => {
                self.language = Some(value);
            }
            ("language", _) => {
                return Err(unsupported("language", "`language` is a code such as `de`"));
            }
            ("response_format", format) => {
                self.format = TranscriptFormat::named(format).ok_or_else(|| {
                    let detail = "`response_format` is json, verbose_json, text, srt or vtt";
                    unsupported("response_format", detail)
                })?;
            }
            ("stream", flag) => self.stream = flag.eq_ignore_ascii_case("true"),
            ("timestamp_granularities[]" | "timestamp_granularities", "word") => {
                let detail = "word timestamps are not supported, only segment timestamps";
                return Err(unsupported("timestamp_granularities", detail));
            }
            ("prompt", text) if !text.is_empty() => {
                return Err(unsupported("prompt", "`prompt` is not supported for transcriptions"));
            }
            // Others change nothing here, such as the temperature: the model tries several.
            _ => {}
        }
        Ok(())
    }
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
    caller.require(Permission::Run)?;
    let run = service.slices.pools.runs.reserve(&caller.tenant, 1)?;
    let (fields, file) = receive(&service, &caller, request).await?;
    let missing = |name| malformed(name, format!("the form must have a part `{name}`"));
    let name = fields.model.ok_or_else(|| missing("model"))?;
    let file = file.ok_or_else(|| missing("file"))?;
    let (output, media_type) = fields.format.output();
    let language = fields.language.map(|code| format!("language={code}"));
    let args: Vec<String> = [output.to_owned()].into_iter().chain(language).collect();
    let model =
        ModelJob::find(&service, &caller, name, &[ModelTask::Transcribe], &args, limits).await?;
    let ReceivedSlice { slice, file } = file;
    let input = blob_of(&service, &caller, slice.clone()).await?;
    let request = model.on(slice);
    let id = SliceId::derived(request.job.on(input).digest());
    if fields.stream && matches!(fields.format, TranscriptFormat::Json | TranscriptFormat::Verbose)
    {
        let _shares = [run, service.slices.pools.event_streams.reserve(&caller.tenant, 1)?];
        let (run, format) =
            (service.slices.runner.run_streaming(request), SpeechEvents { _file: file });
        return StreamedResponse { model, run, format, _shares }.respond(&id).await;
    }
    let ran = service.slices.runner.run_for_output(request).await;
    drop(file);
    let answer = model.succeeded(ran)?;
    let output = answer.result.output.as_deref().unwrap_or_default();
    let body = match fields.format {
        TranscriptFormat::Json | TranscriptFormat::Verbose => {
            let mut transcript: Value = serde_json::from_slice(output).unwrap_or_default();
            if fields.format == TranscriptFormat::Json {
                transcript = json!({ "text": transcript["text"] });
            }
            transcript["slice_id"] = id.as_str().into();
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
            fields.set(&name, String::from_utf8_lossy(&value).into_owned())?;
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
    fn delta(&self, text: &str) -> Value {
        json!({ "type": "transcript.text.delta", "delta": text })
    }

    fn end(&self, output: &Value) -> Vec<Value> {
        vec![json!({ "type": "transcript.text.done", "text": output["text"] })]
    }
}
