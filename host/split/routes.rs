//! `/v1/splits`: runs a job of many parts on the body of a request.

use std::path::Path;
use std::sync::{Arc, LazyLock};

use axum::extract::{Request, State};
use axum::routing::post;
use axum::{Json, Router};
use data_encoding::BASE64;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use utoipa::openapi::path::Parameter;
use utoipa::{IntoParams, OpenApi, ToSchema};

use crate::cut::{CutInputs, SplitInput};
use crate::job::{PartSteps, SplitJob, SplitResult};
use crate::part_files::PartFiles;
use crate::proof::LENGTHS_ASSET;
use crate::records::{RecordFormat, RecordRule};
use compute_base::digest::Digest;
use compute_base::process::cores;
use compute_base::shares::Share;
use compute_base::tenant::Tenant;
use compute_interface::access::Permission;
use compute_interface::auth::Caller;
use compute_interface::log::Routes as _;
use compute_interface::problem::HttpProblem;
use compute_interface::query;
use compute_interface::schema::{BinarySchema, NameSchema};
use compute_interface::spool::SpooledFile;
use compute_sandbox::OutputSource;
use compute_slices::job::{Asset, JobSpec, RunOptions, RunRequest, RunSettings, Slice};
use compute_slices::routes::remedy::Remedies;
use compute_slices::routes::schema::SliceFormSchema;
use compute_slices::routes::slices::query::{RequestHead, SliceQuery};
use compute_slices::routes::slices::upload::{FileSink, RunSink, Upload, receive};
use compute_slices::routes::slices::{check_tree, guest_failed, of_run_with};
use compute_slices::runner::RunAnswer;
use compute_slices::service::SliceService;

/// The jobs of many parts of a node's clients. The description of its route is its `OpenApi`.
#[derive(OpenApi)]
#[openapi(paths(run), components(schemas(RecordFormat)))]
pub struct SplitService(pub SliceService);

impl SplitService {
    pub fn routes(self) -> Router {
        Router::new().at("/v1/splits", post(run)).with_state(self.0)
    }
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct StepsQuery {
    /// Most bytes of a part; only a single longer record exceeds it.
    #[param(minimum = 1, maximum = 9_223_372_036_854_775_807_u64)]
    split_bytes: u64,
    /// How the input is cut; by default into lines.
    records: Option<RecordFormat>,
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
}

/// Cuts the input into parts, runs a guest on each, and joins or reduces their outputs.
#[utoipa::path(
    post, path = "/v1/splits", operation_id = "runSplit", tag = "slices",
    params(StepsQuery, SliceQuery),
    request_body(content(
        (BinarySchema = "application/octet-stream"), (SliceFormSchema = "multipart/form-data"),
    )),
    responses(
        (status = 200, body = SplitBody, description = "All steps have succeeded."),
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
    State(service): State<SliceService>,
    caller: Caller,
    request: Request,
) -> Result<Json<SplitBody>, HttpProblem> {
    caller.require(Permission::Run)?;
    let SplitQuery { steps, map } = query::parse(request.uri().query().unwrap_or(""), &PARAMETERS)?;
    let (pools, tenant) = (&service.pools, &caller.tenant);
    let map = map.resolve(&service, &caller)?;
    let remedies = map.remedies(&caller);
    let reduce = steps.reduce.map(|module| RequestHead::of_module(&service, &caller, module));
    let reduce = reduce.transpose()?;
    if reduce.is_none() && !steps.reduce_arg.is_empty() {
        return Err(HttpProblem::malformed("`reduce_arg` needs `reduce`"));
    }
    let _run = pools.runs.reserve(tenant, 1)?;
    let sink = FileSink(RunSink { service: &service, tenant });
    let Upload { slice: SpooledFile { path, share }, args, assets, mut memory } =
        receive(&service, tenant, pools.memory_of(tenant)?, request, sink).await?;
    let (map, options) = map.with_body(args, assets);
    check_tree(&map.settings)?;
    if options.id.is_some() || map.settings.world.output == OutputSource::Tree {
        return Err(HttpProblem::malformed(
            "a job of many parts has neither `id` nor `output=tree`",
        ));
    }
    let reduce_args = steps.reduce_arg.into_iter().map(String::into_bytes).collect();
    let reduce = reduce.map(|head| head.with_body(reduce_args, Vec::new()).0);

    let format = steps.records.unwrap_or(RecordFormat::Lines);
    let rule = Some(RecordRule { format, header_lines: steps.header_lines });
    let input = SplitInput { name: "the input".to_owned(), path: path.to_path_buf(), rule };
    let part_bytes = steps.split_bytes;
    let cut = pools.on_disk(tenant, move || CutInputs::of(vec![input], part_bytes)).await?;
    let cut = Arc::new(cut.map_err(|error| HttpProblem::malformed(format!("{error:#}")))?);
    let directory =
        tempfile::tempdir_in(&pools.directory).map_err(|error| of_host(error.into()))?;
    let files = PartFiles::open(directory.path(), &Digest::of(b"")).map_err(of_host)?;
    let disk = Mutex::new(pools.spool.reserve(tenant, 0)?);
    let steps = RequestSteps {
        service: &service,
        map,
        reduce,
        options,
        remedies,
        files: files.clone(),
        disk,
    };
    let job = SplitJob { cut, files, parts_ahead: 2 * cores(), former: None };
    let ran = job.run(&steps).await;
    let mut result =
        ran.map_err(|error| error.downcast().map_or_else(of_host, |StepProblem(it)| it))?;
    drop((path, share));
    let steps = [&steps.map].into_iter().chain(&steps.reduce);
    result.proof.texts = steps.map(|step| step.settings.args.to_vec()).collect();
    // The bytes, their base64, and the JSON text.
    let bytes = job.files.bytes() as usize + result.reduced.as_ref().map_or(0, Vec::len);
    memory.hold(bytes.saturating_mul(4))?;
    Ok(Json(pools.on_disk(tenant, move || body_of(result)).await?.map_err(of_host)?))
}

fn body_of(SplitResult { proof, joined, reduced }: SplitResult) -> anyhow::Result<SplitBody> {
    let joined = BASE64.encode(&std::fs::read(joined)?);
    let (output, part_outputs) = match reduced {
        Some(reduced) => (BASE64.encode(&reduced), Some(joined)),
        None => (joined, None),
    };
    let (parts, gas) = (proof.parts.len(), proof.gas());
    Ok(SplitBody { parts, gas, output, part_outputs, proof: BASE64.encode(&proof.to_bytes()?) })
}

fn of_host(error: anyhow::Error) -> HttpProblem {
    HttpProblem::of_host("storage_failed", &*error)
}

/// The response to a step without a result.
#[derive(Debug, thiserror::Error)]
#[error("a step was refused")]
struct StepProblem(HttpProblem);

fn refused(problem: impl Into<HttpProblem>) -> StepProblem {
    StepProblem(problem.into())
}

struct RequestSteps<'a> {
    service: &'a SliceService,
    map: JobSpec,
    /// Only its module, its arguments and its limits count. All else is that of `map`.
    reduce: Option<JobSpec>,
    options: RunOptions,
    remedies: Remedies,
    files: PartFiles,
    /// The token's share of the disk for `files`.
    disk: Mutex<Share<Tenant>>,
}

impl RequestSteps<'_> {
    async fn run(&self, name: &str, job: JobSpec, slice: &Path) -> anyhow::Result<RunAnswer> {
        self.disk.lock().grow_to(self.files.bytes()).map_err(refused)?;
        let slice = Slice::from_file(slice, u64::MAX)?;
        let request = RunRequest { job, slice, options: self.options.clone() };
        let ran = self.service.runner.run_for_output(request).await;
        let answer = ran.map_err(|error| refused(of_run_with(&error, &self.remedies)))?;
        if answer.result.outcome.is_done() {
            return Ok(answer);
        }
        let problem = guest_failed(&answer.result, &self.remedies);
        Err(refused(problem.with(|body| body.detail = format!("{name}: {}", body.detail).into()))
            .into())
    }
}

impl PartSteps for RequestSteps<'_> {
    async fn map(&self, name: &str, slice: &Path, _: Option<Digest>) -> anyhow::Result<RunAnswer> {
        self.run(name, self.map.clone(), slice).await
    }

    async fn reduce(&self, slice: &Path, lengths: Vec<u8>) -> anyhow::Result<Option<RunAnswer>> {
        let Some(JobSpec { workload, settings: own }) = self.reduce.clone() else {
            return Ok(None);
        };
        let mut settings =
            RunSettings { args: own.args, limits: own.limits, ..self.map.settings.clone() };
        let names = &mut Arc::make_mut(&mut settings.world).asset_names;
        names.extend((names.len()..settings.assets.len()).map(|index| index.to_string()));
        names.push(LENGTHS_ASSET.to_owned());
        settings.assets.push(Asset::new(lengths));
        self.run("the reduce step", JobSpec { workload, settings }, slice).await.map(Some)
    }
}
