//! `/v1/splits`: runs a job of many parts on the body of a request, now or as a task.

use std::fs::File;
use std::num::NonZeroU16;
use std::path::Path;
use std::sync::LazyLock;

use axum::extract::{Request, State};
use axum::http::header::{HeaderMap, HeaderName, HeaderValue, LINK, LOCATION};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use data_encoding::BASE64;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use utoipa::openapi::path::Parameter;
use utoipa::{IntoParams, OpenApi, ToSchema};

use crate::checks::digest_of_file;
use crate::job::SplitResult;
use crate::part_files::PartFiles;
use crate::queue::{StoredSplit, write_result};
use crate::records::{RecordFormat, RuleChoice};
use crate::request::{
    CutChoice, FinishedSplit, SplitError, SplitOrder, SplitPlace, notes_of_request,
};
use crate::status::{self, SplitService, SplitTaskBody};
use compute_base::digest::Digest;
use compute_base::random::random_bytes;
use compute_base::shares::Share;
use compute_base::tenant::Tenant;
use compute_interface::access::Permission;
use compute_interface::auth::Caller;
use compute_interface::disk::{of_storage, refused};
use compute_interface::log::Routes as _;
use compute_interface::negotiate::{ResponseFormat, negotiate, prefers_async};
use compute_interface::problem::HttpProblem;
use compute_interface::query;
use compute_interface::schema::{BinarySchema, NameSchema};
use compute_jobs::job::JobSpec;
use compute_tasks::queue::{NewTask, TaskId};
use compute_tasks::routes::remedy::Remedies;
use compute_tasks::routes::schema::SliceFormSchema;
use compute_tasks::routes::slices::query::{RequestHead, SliceQuery};
use compute_tasks::routes::slices::tasks::{accepted_at, no_such_task};
use compute_tasks::routes::slices::upload::{FileSink, FormAsset, RunSink, Upload, receive};
use compute_tasks::routes::slices::{check_tree, guest_failed, of_run_with};
use compute_tasks::runs::{AnyQueue as _, TaskFile};
use compute_tasks::service::SliceService;

const SPLIT_WARNINGS: HeaderName = HeaderName::from_static("split-warnings");

/// OpenAPI description of the routes.
#[derive(OpenApi)]
#[openapi(
    paths(run, status::show, status::parts, status::remove),
    components(schemas(RecordFormat))
)]
pub struct SplitApi;

impl SplitService {
    pub fn routes(self) -> Router {
        Router::new()
            .at("/v1/splits", post(run).put(run))
            .at("/v1/splits/{task}", get(status::show).delete(status::remove))
            .at("/v1/splits/{task}/parts", get(status::parts))
            .with_state(self)
    }
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct StepsQuery {
    /// Most bytes of a part; only a single longer record exceeds it.
    #[param(minimum = 1, maximum = 9_223_372_036_854_775_807_u64)]
    split_bytes: u64,
    /// How the input is cut; by default the content decides.
    records: Option<RecordFormat>,
    /// Lines of each record, such as 4 for FASTQ; instead of `records`.
    #[param(value_type = Option<u16>, minimum = 1, maximum = 65_535)]
    record_lines: Option<NonZeroU16>,
    /// Lines at the start that each part repeats; by default the header of a table.
    #[param(minimum = 0, maximum = 65_535)]
    header_lines: Option<u16>,
    /// The stored module that reduces the outputs. Without it, they are joined.
    #[param(value_type = Option<NameSchema>)]
    reduce: Option<String>,
    /// Argument for the reduce step; may be repeated.
    #[serde(default)]
    #[param(style = Form, explode, required = false)]
    reduce_arg: Vec<String>,
}

#[derive(Deserialize)]
struct SplitQuery {
    #[serde(flatten)]
    steps: StepsQuery,
    #[serde(flatten)]
    map: SliceQuery,
}

static PARAMETERS: LazyLock<Vec<Parameter>> =
    LazyLock::new(|| [StepsQuery::into_params(|| None), SliceQuery::into_params(|| None)].concat());

/// The result of a job of many parts.
#[derive(Serialize, ToSchema)]
#[schema(as = Split)]
struct SplitBody {
    /// Number of the parts.
    parts: usize,
    /// Gas of all steps.
    gas: u64,
    /// The result in base64: the output of the reduce step, or else those of the parts.
    output: String,
    /// The outputs of the parts in base64, if they were reduced. `node verify` needs them.
    part_outputs: Option<String>,
    /// The proof of all steps, in base64.
    proof: String,
    /// Reasons why the result may differ from that of one run.
    warnings: Vec<String>,
    /// Checks that the job has not had, such as a run on a sample.
    notes: Vec<String>,
}

/// The part of a request that is known before its body.
struct SplitHead {
    cut: CutChoice,
    map: RequestHead,
    reduce: Option<JobSpec>,
}

impl SplitHead {
    fn read(service: &SliceService, caller: &Caller, query: &str) -> Result<Self, HttpProblem> {
        let SplitQuery { steps, map } = query::parse(query, &PARAMETERS)?;
        let map = map.resolve(service, caller)?;
        if steps.reduce.is_none() && !steps.reduce_arg.is_empty() {
            return Err(HttpProblem::malformed("`reduce_arg` needs `reduce`"));
        }
        let args = steps.reduce_arg.into_iter().map(String::into_bytes).collect();
        let reduce = steps.reduce.map(|module| RequestHead::of_module(service, caller, module));
        let reduce = reduce.transpose()?.map(|head| head.with_body(args, Vec::new()));
        let reduce = reduce.transpose()?.map(|(job, _)| job);
        if steps.records.is_some() && steps.record_lines.is_some() {
            return Err(HttpProblem::malformed("give either `records` or `record_lines`"));
        }
        let records = steps.record_lines.map(RecordFormat::LineGroups).or(steps.records);
        let rule = RuleChoice { records, header_lines: steps.header_lines };
        Ok(Self { cut: CutChoice { part_bytes: steps.split_bytes, rule }, map, reduce })
    }

    fn with_body(
        self,
        args: Vec<Vec<u8>>,
        assets: Vec<FormAsset>,
    ) -> Result<SplitOrder, HttpProblem> {
        if self.map.names.file.is_some() {
            let detail = "a job of many parts keeps no `file_name`; leave it out";
            return Err(HttpProblem::malformed(detail));
        }
        let (map, options) = self.map.with_body(args, assets)?;
        check_tree(&map.settings)?;
        if options.id.is_some() || map.settings.world.output.is_tree() {
            let detail = "a job of many parts has neither `id` nor `output=tree`, nor `changes`";
            return Err(HttpProblem::malformed(detail));
        }
        Ok(SplitOrder { cut: self.cut, map, reduce: self.reduce, options })
    }
}

/// Cuts the input into parts, runs a guest on each, and joins or reduces their outputs.
#[utoipa::path(
    post, path = "/v1/splits", operation_id = "runSplit", tag = "slices",
    params(
        StepsQuery, SliceQuery,
        ("Prefer" = Option<String>, Header, nullable = false,
            description = "`respond-async` accepts the job now and runs it later (RFC 7240)."),
    ),
    request_body(content(
        (BinarySchema = "application/octet-stream"), (SliceFormSchema = "multipart/form-data"),
    )),
    responses(
        (status = 200, description = "All steps have succeeded. If the body is the output, the \
            node keeps the job as a task that has ended.",
            headers(
                ("Location" = String, description = "Path of that task's status."),
                ("Link" = String, description = "Path of its proof, with `rel=\"describedby\"`."),
                ("Split-Warnings" = String, description = "Number of the warnings in its status."),
            ),
            content((SplitBody = "application/json"), (BinarySchema = "application/octet-stream"))),
        (status = 202, body = SplitTaskBody, description = "The job is on disk, and runs later.",
            headers(("Location" = String, description = "Path of the task's status."))),
        (status = 404, description = "No stored module has this digest or name, or an asset \
            must be sent first."),
        (status = 413, description = "The input or the outputs exceed the share of one token."),
        (status = 422, description = "A parameter or the form is invalid, the input is not text, \
            or a guest has failed."),
        (status = 504, description = "The time limit of a step has passed."),
        (status = 507, description = "The disk has too little free space."),
    ),
)]
async fn run(
    State(service): State<SplitService>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpProblem> {
    caller.require(Permission::Run)?;
    let head = SplitHead::read(&service.slices, &caller, request.uri().query().unwrap_or(""))?;
    let warning = head.map.warning.clone();
    let response = match prefers_async(request.headers()) {
        true => enqueue(&service, &caller, head, request).await,
        false => run_now(&service, &caller, head, request).await,
    };
    Ok((warning, response?).into_response())
}

async fn enqueue(
    service: &SplitService,
    caller: &Caller,
    head: SplitHead,
    request: Request,
) -> Result<Response, HttpProblem> {
    let tenant = &caller.tenant;
    // The quota limits the length of the input.
    let slices = SliceService { upload_bytes_max: u64::MAX, ..service.slices.clone() };
    let staged = service.queue.begin(tenant)?;
    let Upload { slice: staged, args, assets, memory: _memory } =
        receive(&slices, tenant, slices.pools.memory_of(tenant)?, request, staged).await?;
    let order = head.with_body(args, assets)?;
    let id = slices.pools.on_disk(tenant, move || staged.finish(order)).await??;
    tracing::debug!(task = %id, "accepted a split job");
    let body = SplitTaskBody::from(service.find(caller, &id.to_string())?);
    accepted_at(body.status.clone(), body)
}

async fn run_now(
    service: &SplitService,
    caller: &Caller,
    head: SplitHead,
    request: Request,
) -> Result<Response, HttpProblem> {
    let slices = &service.slices;
    let pools = &slices.pools;
    let tenant = &caller.tenant;
    let format = negotiate(request.headers(), &[ResponseFormat::Json, ResponseFormat::Output]);
    let remedies = head.map.remedies;
    let failed = |error| problem_of(error, &remedies);
    let _run = pools.runs.reserve(tenant, 1)?;
    let sink = FileSink(RunSink { service: slices, tenant });
    let Upload { slice: source, args, assets, mut memory } =
        receive(slices, tenant, pools.memory_of(tenant)?, request, sink).await?;
    let order = head.with_body(args, assets)?;
    let accepted_ms = slices.now_ms();

    let path = source.path.to_path_buf();
    let choice = order.cut;
    let spool = pools.directory.clone();
    let bytes_max = slices.upload_bytes_max;
    let mut content = pools.spool.reserve(tenant, 0)?;
    let cut = move || {
        let input = choice.apply(&path, &spool, bytes_max, |bytes| grow_to(&mut content, bytes));
        input.map(|input| (input, content))
    };
    let (input, _content) = pools.on_disk(tenant, cut).await?.map_err(failed)?;
    let directory = tempfile::tempdir_in(&pools.directory).map_err(of_host)?;
    let files = PartFiles::open(directory.path(), &Digest::of(b"")).map_err(of_host)?;
    let disk = Mutex::new(pools.spool.reserve(tenant, 0)?);
    let place = SplitPlace {
        runner: &slices.runner,
        files: files.clone(),
        parts_ahead: service.queue.kind().parts_ahead,
        bytes_max: u64::MAX,
        report: &|_| {},
        check_bytes: &|bytes| grow_to(&mut disk.lock(), bytes),
    };
    let finished = order.run(input, place).await.map_err(failed)?;

    let bytes = files.bytes() + finished.result.reduced.as_ref().map_or(0, Vec::len) as u64;
    if !matches!(format, Ok(ResponseFormat::Output)) {
        // The bytes, their base64, and the JSON text.
        memory.hold(bytes.saturating_mul(4) as usize)?;
        let body = pools.on_disk(tenant, move || body_of(finished)).await?;
        return Ok(Json(body.map_err(of_host)?).into_response());
    }
    let id = TaskId::from_bytes(random_bytes().map_err(of_host)?);
    let new = NewTask { id, tenant: tenant.clone(), accepted_ms };
    let service = service.clone();
    let stream = move || keep_and_stream(&service, &new, &order, &source.path, finished, bytes);
    pools.on_disk(tenant, stream).await?
}

/// Stores a result of `bytes` as a task that has ended, and responds with its output.
fn keep_and_stream(
    SplitService { queue, slices }: &SplitService,
    new: &NewTask,
    order: &SplitOrder,
    source: &Path,
    finished: FinishedSplit,
    bytes: u64,
) -> Result<Response, HttpProblem> {
    let NewTask { id, tenant, .. } = new;
    let store = &queue.kind().store;
    let bytes = bytes + finished.result.proof.to_bytes().map_err(of_host)?.len() as u64;
    if bytes > store.quota.finished_bytes_max {
        return Err(HttpProblem::new(413, "too_large", queue.kind().too_large()));
    }
    slices.pools.reserve.check(bytes).map_err(|error| refused(&error))?;
    let headers = [
        (LOCATION, HeaderValue::try_from(format!("/v1/splits/{id}"))?),
        (LINK, HeaderValue::try_from(format!("</v1/runs/{id}/proof>; rel=\"describedby\""))?),
        (SPLIT_WARNINGS, finished.warnings.len().into()),
    ];
    let source = File::open(source).map_err(of_host)?;
    let stored = digest_of_file(&source).and_then(|digest| StoredSplit::of_finished(order, digest));
    let stored = stored.map_err(of_host)?;
    let input_bytes = source.metadata().map_err(of_host)?.len();
    let kept = store.keep(new, stored, input_bytes, |files| write_result(finished, files));
    kept.map_err(|error| of_storage("store", &error))?;
    let output = queue.open(tenant, id, TaskFile::Output)?.ok_or_else(no_such_task)?;
    Ok((headers, output.respond(&HeaderMap::new())?).into_response())
}

fn body_of(FinishedSplit { result, warnings, .. }: FinishedSplit) -> std::io::Result<SplitBody> {
    let SplitResult { proof, joined, reduced } = result;
    let joined = BASE64.encode(&std::fs::read(joined)?);
    let (output, part_outputs) = match reduced {
        Some(reduced) => (BASE64.encode(&reduced), Some(joined)),
        None => (joined, None),
    };
    let (parts, gas) = (proof.parts.len(), proof.gas());
    let proof = BASE64.encode(&proof.to_bytes()?);
    let notes = notes_of_request(parts as u64);
    Ok(SplitBody { parts, gas, output, part_outputs, proof, warnings, notes })
}

/// Returns the response to a job without a result.
fn problem_of(error: anyhow::Error, remedies: &Remedies) -> HttpProblem {
    if let Some(error) = error.downcast_ref() {
        return of_run_with(error, remedies);
    }
    match error.downcast() {
        Ok(SplitError::Refused(problem)) => problem,
        Ok(SplitError::Guest { step, lines, result }) => guest_failed(&result, remedies)
            .with(|body| body.detail = format!("{step}: {}{lines}", body.detail).into()),
        Err(error) => of_host(error),
    }
}

fn of_host(error: impl std::fmt::Display) -> HttpProblem {
    HttpProblem::of_host("storage_failed", &format_args!("{error:#}"))
}

/// Grows a token's share of the disk, for the temporary files of a request.
fn grow_to(share: &mut Share<Tenant>, bytes: u64) -> Result<(), SplitError> {
    share.grow_to(bytes).map_err(|error| SplitError::Refused(error.into()))
}
