//! `/v1/slices`: runs a guest on a slice, and returns the output and its proof.

pub mod upload;
pub mod query;
pub mod media;
pub mod output;
pub mod tasks;
pub mod events;
pub mod handler;

use std::sync::Arc;

use axum::Json;
use axum::body::Bytes;
use axum::extract::{Path, Request, State};
use axum::http::HeaderMap;
use axum::http::header::{CONTENT_TYPE, HeaderName, HeaderValue, LINK};
use axum::response::{IntoResponse, Response};
use compute_interface::access::Permission;
use compute_interface::auth::Caller;
use compute_interface::body::{content_length, is_form};
use compute_interface::interim::InterimSender;
use compute_interface::negotiate::{self, ResponseFormat};
use compute_interface::problem::HttpProblem;
use compute_interface::query::Parameters;
use compute_interface::response::{ContentLocation, ImmutableContent};
use compute_interface::schema::{BinarySchema, NameSchema, SliceIdSchema};
use compute_jobs::job::{NotASliceId, RunOptions, RunRequest, RunSettings, SliceId, Tenant};
use compute_proof::SliceProof;
use compute_runner::{RunAnswer, RunError, RunPart, RunResult, StreamingRun};
use data_encoding::BASE64;
use serde::Deserialize;
use tokio::task::block_in_place;
use utoipa::IntoParams;

use self::query::{RequestHead, SliceQuery};
use self::upload::{ReceivedSlice, RunSink, Upload};
use super::remedy::Remedies;
use super::schema::{ProofSchema, RunBody, SliceFormSchema, TaskBody};
use crate::problems::of_job;
pub use crate::problems::of_run;
use crate::service::SliceService;
use crate::slice_tasks::SliceJob;

pub const SLICE_ID: HeaderName = HeaderName::from_static("slice-id");
const SLICE_OUTCOME: HeaderName = HeaderName::from_static("slice-outcome");
const SLICE_PROOF: HeaderName = HeaderName::from_static("slice-proof");

/// Longest `Slice-Proof`: proofs of jobs with some tens of assets are longer. With this limit, all
/// response headers fit in 4 KiB. Behind nginx, whose default that is, longer headers would cause a
/// 502.
const PROOF_HEADER_BYTES_MAX: usize = 3 << 10;

/// Runs a guest on a slice, now or later.
#[utoipa::path(
    post, path = "/v1/slices", operation_id = "runSlice",
    params(
        SliceQuery,
        ("Prefer" = Option<String>, Header, nullable = false,
            description = "`respond-async` accepts the slice now and runs it later (RFC 7240)."),
    ),
    request_body(content(
        (BinarySchema = "application/octet-stream"), (SliceFormSchema = "multipart/form-data"),
    )),
    responses(
        (status = 200,
            description = "The run has ended; the response is its proof or its output. A run whose \
                guest failed is a 200 too, with a proof.",
            headers(
                ("Slice-Id" = String, description = "Slice id, if the body is the output."),
                ("Slice-Outcome" = String, description = "Code of the outcome, if the body is the \
                    output."),
                ("Slice-Proof" = String, description = "Canonical bytes of the proof in base64, if \
                    the body is the output; absent above 3 KiB."),
                ("Link" = String, description = "Path of the proof, with `rel=\"describedby\"`, if \
                    the body is the output."),
            ),
            content(
                (ProofSchema = "application/json"), (BinarySchema = "application/octet-stream"),
                (BinarySchema = "application/vnd.compute-host.proof"),
                (BinarySchema = "image/*"), (BinarySchema = "audio/*"),
            )),
        (status = 202, body = TaskBody,
            description = "The slice is on disk and will run later; `Location` is the path of its \
                status.",
            headers(("Location" = String, description = "Path of the task's status."))),
        (status = 404, description = "No stored module has this digest or name, or an asset \
            must be sent first."),
        (status = 406, description = "The `Accept` header allows neither JSON, nor the proof's \
            bytes, nor the output's; or it allows only images or audio, and the output is none."),
        (status = 409, description = "The slice id already stands for another job."),
        (status = 413, description = "The slice, the arguments or the assets are too long, or \
            longer than one token may hold in memory or on disk."),
        (status = 422, description = "A parameter or the form is invalid, a limit is higher than \
            that of the node (which needs the permission `admin`), the workload is unknown, there \
            are too many assets, or the module is refused; or the guest failed, and `fail` is \
            `true` or the `Accept` header allows only images or audio."),
        (status = 429, description = "The token has reached a rate or a share, or the queue is \
            full; retry after the seconds in `Retry-After`."),
        (status = 504, description = "The time limit passed before the guest ended."),
        (status = 507, description = "The disk has too little free space; the node's owner can \
            lower `store.reserve_bytes`."),
    ),
)]
pub async fn run(
    State(service): State<SliceService>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpProblem> {
    caller.require(Permission::Run)?;
    let head = RequestHead::read(&service, &caller, request.uri())?;
    let warning = head.warning.clone();
    let response = if negotiate::prefers_async(request.headers()) {
        enqueue(&service, head, request).await
    } else {
        let remedies = head.remedies;
        run_now(&service, head, request, &remedies).await
    };
    Ok((warning, response?).into_response())
}

async fn run_now(
    service: &SliceService,
    head: RequestHead,
    request: Request,
    remedies: &Remedies,
) -> Result<Response, HttpProblem> {
    let formats = [
        ResponseFormat::Json,
        ResponseFormat::Output,
        ResponseFormat::Proof,
        ResponseFormat::Image,
        ResponseFormat::Audio,
    ];
    let format = negotiate::negotiate(request.headers(), &formats)?;
    let tenant = head.options.tenant.clone();
    let _run = service.pools.runs.reserve(&tenant, 1)?;
    let memory = service.pools.memory_of(&tenant)?;
    check_id(service, &head, request.headers()).await?;
    let may_be_stripped = is_default_type_of_curl(request.headers());
    let interim = request.extensions().get::<InterimSender>().cloned();
    let sink = RunSink { service, tenant: &tenant };
    let Upload { slice, args, assets, memory } =
        upload::receive(service, &tenant, memory, request, sink).await?;
    let ReceivedSlice { slice, file } = slice;
    let slice = slice.with_names(head.names.clone());
    let must_succeed =
        head.must_succeed || matches!(format, ResponseFormat::Image | ResponseFormat::Audio);
    let (job, options) = head.with_body(args, assets)?;
    check_tree(&job.settings)?;
    let request = RunRequest { job, slice, options };
    let runner = &service.runner;
    let ran = match (interim, format) {
        (Some(client), _) => streamed(runner.run_streaming(request), client).await?,
        (_, ResponseFormat::Output | ResponseFormat::Image | ResponseFormat::Audio) => {
            runner.run_for_output(request).await
        }
        _ => runner.run(request).await,
    };
    // Frees the memory of the request before the response reserves its own.
    drop((memory, file));
    let answer = ran.map_err(|error| of_run_with(&error, remedies))?;
    tracing::debug!(
        slice_id = %answer.result.proof.slice_id(),
        outcome = answer.result.outcome.code().0,
        claim = %answer.result.proof.claim_digest(),
        "answered a slice"
    );
    if must_succeed && !answer.result.outcome.is_done() {
        return Err(guest_failed(&answer.result, remedies).with(|body| {
            if may_be_stripped && body.failure == Some(1) {
                body.detail = format!("{}; {CURL_HINT}", body.detail).into();
            }
        }));
    }
    respond(answer, format, remedies)
}

/// Sends the output of a run while the guest writes it, and returns the end of the run.
async fn streamed(
    mut run: StreamingRun,
    mut client: InterimSender,
) -> Result<Result<RunAnswer, RunError>, HttpProblem> {
    loop {
        match run.next().await.ok_or_else(|| HttpProblem::internal("the run has no end"))? {
            RunPart::Written(output) => client.send(output),
            RunPart::Ended(ran) => return Ok(ran),
        }
    }
}

/// The usual cause of a damaged upload.
const CURL_HINT: &str = "`curl -d` removes line ends from a file, and `--data-binary` does not";

fn is_default_type_of_curl(headers: &HeaderMap) -> bool {
    headers.get(CONTENT_TYPE).is_some_and(|kind| kind == "application/x-www-form-urlencoded")
}

/// Refuses a tree that a program would misread. Only a job that has one keeps this thread for so
/// long that another must do its other work.
pub fn check_tree(settings: &RunSettings) -> Result<(), HttpProblem> {
    if !settings.has_tree() {
        return Ok(());
    }
    block_in_place(|| settings.check_tree()).map_err(|error| of_job(&error))
}

/// Returns the failure of a guest as an error, for clients that want an output or nothing.
pub fn guest_failed(result: &RunResult, remedies: &Remedies) -> HttpProblem {
    of_guest(422, result, remedies)
}

fn of_guest(status: u16, result: &RunResult, remedies: &Remedies) -> HttpProblem {
    let (outcome, failure) = result.outcome.code();
    let reason = remedies.in_message(&result.reason());
    HttpProblem::new(status, "guest_failed", reason).with(|body| {
        (body.outcome, body.failure) = (Some(outcome), failure);
        let log = remedies.in_message(&String::from_utf8_lossy(&result.log));
        body.log = Some(log).filter(|log| !log.is_empty());
    })
}

/// Length from which a lookup on disk before the upload is worth its cost.
const LONG_BYTES: u64 = 256 << 10;

/// Refuses a job whose id already belongs to another job, as far as the request's head shows.
async fn check_id(
    service: &SliceService,
    head: &RequestHead,
    headers: &HeaderMap,
) -> Result<(), HttpProblem> {
    let length = content_length(headers);
    let RunOptions { tenant, id, .. } = &head.options;
    let Some(id) = id.clone().filter(|_| length.is_none_or(|length| length > LONG_BYTES)) else {
        return Ok(());
    };
    let (runner, owner, key) = (service.runner.clone(), tenant.clone(), id.clone());
    let known = service.pools.on_disk(tenant, move || runner.proof(&owner, &key)).await??;
    let input_bytes = length.filter(|_| !is_form(headers));
    match known {
        Some(known) if !head.may_be(known.job(), input_bytes) => {
            Err(of_run(&RunError::SliceIdConflict(id)))
        }
        _ => Ok(()),
    }
}

/// Responds with a task's id, for clients that fetch the result later. The slice is on disk before
/// the response is sent.
async fn enqueue(
    service: &SliceService,
    head: RequestHead,
    request: Request,
) -> Result<Response, HttpProblem> {
    let tenant = head.options.tenant.clone();
    let staged = service.queue.begin(&tenant)?;
    let memory = service.pools.memory_of(&tenant)?;
    let Upload { slice: staged, args, assets, memory: _memory } =
        upload::receive(service, &tenant, memory, request, staged).await?;
    let names = head.names.clone();
    let (job, options) = head.with_body(args, assets)?;
    check_tree(&job.settings)?;
    let job = SliceJob { job, options, names };
    let id = service.pools.on_disk(&tenant, move || staged.finish(job)).await??;
    tracing::debug!(task = %id, "accepted a task");
    tasks::accepted(service, tenant, id).await
}

fn respond(
    answer: RunAnswer,
    format: ResponseFormat,
    remedies: &Remedies,
) -> Result<Response, HttpProblem> {
    let RunAnswer { result, source } = answer;
    Ok(match format {
        ResponseFormat::Output => describe(&result, content_of(result.clone(), negotiate::BYTES))?,
        ResponseFormat::Image | ResponseFormat::Audio => media::respond(&result, format)?,
        ResponseFormat::Proof => proof_response(&result.proof, format),
        ResponseFormat::Json | ResponseFormat::Certificate | ResponseFormat::Wasm => {
            let log = (!result.log.is_empty())
                .then(|| remedies.in_message(&String::from_utf8_lossy(&result.log)).into());
            Json(RunBody { source, proof: result.proof.to_json(), log }).into_response()
        }
    })
}

/// Returns a response with the output of a run, whose headers describe the run.
fn describe(result: &RunResult, output: ImmutableContent) -> Result<Response, HttpProblem> {
    let mut response = output.respond(&HeaderMap::new())?;
    response.headers_mut().extend(headers_of(result));
    Ok(response)
}

/// Returns the headers that name a run and its proof.
fn headers_of(result: &RunResult) -> HeaderMap {
    let (id, proof) = (result.proof.slice_id(), BASE64.encode(&result.proof.to_bytes()));
    let link = format!("<{}>; rel=\"describedby\"", tasks::proof_path(id));
    let headers = [
        (SLICE_ID, id.as_str()),
        (SLICE_OUTCOME, result.outcome.code().0),
        (LINK, &link),
        (SLICE_PROOF, &proof),
    ];
    let headers = headers
        .into_iter()
        .filter(|(name, value)| *name != SLICE_PROOF || value.len() <= PROOF_HEADER_BYTES_MAX);
    let value = |(name, text): (HeaderName, &str)| Some((name, HeaderValue::from_str(text).ok()?));
    headers.filter_map(value).collect()
}

/// Returns the guest's output without a copy, which would need memory until the client has read it.
fn content_of(result: Arc<RunResult>, media_type: &'static str) -> ImmutableContent {
    let digest = result.proof.output().blake3;
    let bytes = ContentLocation::Memory(bytes_of(result));
    ImmutableContent { media_type, digest, bytes }
}

fn bytes_of(result: Arc<RunResult>) -> Bytes {
    Bytes::from_owner(OutputBytes(result))
}

struct OutputBytes(Arc<RunResult>);

impl AsRef<[u8]> for OutputBytes {
    fn as_ref(&self) -> &[u8] {
        self.0.output.as_deref().unwrap_or_default()
    }
}

fn proof_response(proof: &SliceProof, format: ResponseFormat) -> Response {
    match format {
        ResponseFormat::Proof => {
            ([(CONTENT_TYPE, negotiate::PROOF)], proof.to_bytes()).into_response()
        }
        _ => Json(proof.to_json()).into_response(),
    }
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct TenantQuery {
    /// Name of the token whose proof is meant; needs the permission `admin`. The default is the
    /// caller's own.
    #[param(value_type = Option<NameSchema>)]
    token: Option<String>,
    /// Whether to return the proof of the cluster member that ran the slice, and not the node's.
    member: Option<bool>,
}

/// Shows the proof of a slice.
#[utoipa::path(
    get, path = "/v1/proofs/{slice_id}", operation_id = "showProof",
    params(
        ("slice_id" = SliceIdSchema, Path,
            description = "Slice id, percent-encoded: `a/b` is `a%2Fb`."),
        TenantQuery,
    ),
    responses(
        (status = 200, description = "The proof, as JSON or as its canonical bytes; or its \
            certificate, if machines of several owners have run the slice.",
            content(
                (ProofSchema = "application/json"),
                (BinarySchema = "application/vnd.compute-host.proof"),
                (BinarySchema = "application/vnd.compute-host.certificate"),
            )),
        (status = 403, description = "The token lacks the permission `run`, or `admin` for \
            another's proof."),
        (status = 404, description = "No proof, or no certificate, is stored under this slice \
            id."),
        (status = 406, description = "The `Accept` header allows neither JSON nor the bytes of a \
            proof or a certificate."),
        (status = 422, description = "The slice id or the name of the token is invalid, or the \
            query has an unknown parameter."),
    ),
)]
pub async fn proof(
    State(service): State<SliceService>,
    caller: Caller,
    Path(id): Path<String>,
    Parameters(TenantQuery { token, member }): Parameters<TenantQuery>,
    headers: HeaderMap,
) -> Result<Response, HttpProblem> {
    caller.require(Permission::Run)?;
    let tenant = match token {
        None => caller.tenant.clone(),
        Some(name) => {
            caller.require(Permission::Admin)?;
            name.parse::<Tenant>().map_err(|error| HttpProblem::malformed(error.to_string()))?
        }
    };
    let formats = [ResponseFormat::Json, ResponseFormat::Proof, ResponseFormat::Certificate];
    let is_of_member = member == Some(true);
    let format =
        negotiate::negotiate(&headers, if is_of_member { &formats[..2] } else { &formats })?;
    let id: Result<SliceId, NotASliceId> = id.parse();
    let id = id.map_err(|error| HttpProblem::malformed(error.to_string()))?;
    let runner = service.runner.clone();
    if format == ResponseFormat::Certificate {
        let find = move || runner.certificate(&tenant, &id);
        let found = service.pools.on_disk(&caller.tenant, find).await??;
        let found = found.ok_or_else(|| {
            let detail = "no several owners have run this slice; run it with `quorum`";
            HttpProblem::new(404, "no_certificate", detail)
        })?;
        return Ok(([(CONTENT_TYPE, negotiate::CERTIFICATE)], found.to_bytes()).into_response());
    }
    let find = move || match runner.proof(&tenant, &id)? {
        Some(_) if is_of_member => runner.member_proof(&tenant, &id)?.ok_or_else(|| {
            HttpProblem::new(404, "no_member_proof", "the node has run this slice itself")
        }),
        proof => proof.ok_or_else(|| {
            HttpProblem::new(404, "no_such_proof", "this node has no proof for this slice id")
        }),
    };
    let proof = service.pools.on_disk(&caller.tenant, find).await??;
    Ok(proof_response(&proof, format))
}

pub fn of_run_with(error: &RunError, remedies: &Remedies) -> HttpProblem {
    of_run(error).with(|body| body.detail = remedies.in_message(&body.detail).into())
}
