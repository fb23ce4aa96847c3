//! `/v1/splits/{task}`: the status of a split job, and what `/v1/runs` lacks.

use std::sync::Arc;

use axum::Json;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use serde::Serialize;
use utoipa::ToSchema;

use crate::queue::{SplitKind, SplitQueue, WARNING};
use crate::request::notes_of_request;
use crate::tasks::{PartsOutcome, PartsResult};
use compute_interface::auth::Caller;
use compute_interface::problem::HttpProblem;
use compute_interface::query::KnownParameters;
use compute_interface::schema::{BinarySchema, TaskIdSchema};
use compute_market::Money;
use compute_tasks::queue::{TaskPhase, TaskStatus};
use compute_tasks::routes::schema::TaskErrorBody;
use compute_tasks::routes::slices::output::RunOutputQuery;
use compute_tasks::routes::slices::tasks::{no_such_task, parse_task};
use compute_tasks::runs::{RunState, withdrawn_output};
use compute_tasks::service::SliceService;

/// The split jobs of a node's clients.
#[derive(Clone)]
pub struct SplitService {
    pub slices: SliceService,
    pub queue: Arc<SplitQueue>,
}

impl SplitService {
    /// Returns a split job of the caller.
    pub(crate) fn find(
        &self,
        caller: &Caller,
        id: &str,
    ) -> Result<TaskStatus<SplitKind>, HttpProblem> {
        let (tenant, id) = parse_task(caller, id)?;
        self.queue.status(&tenant, &id)?.ok_or_else(no_such_task)
    }
}

/// Status of a split job. Fields that are not required depend on the state.
#[derive(Default, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = SplitTask)]
pub struct SplitTaskBody {
    #[schema(value_type = TaskIdSchema)]
    task: String,
    state: RunState,
    /// Length of the input that was sent.
    input_bytes: u64,
    accepted_unix_ms: u64,
    /// Path of this status.
    pub status: String,
    /// Its charges so far; absent if it is free.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    cost: Option<Money>,
    /// `waiting`: present if the job waits for a deposit, and says how much it needs.
    /// `done`: present if its result is withdrawn.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    reason: Option<String>,
    /// `running` and `done`: number of the parts; absent until the input is cut.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    parts: Option<u64>,
    /// `running`: number of the parts that are done.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    parts_done: Option<u64>,
    /// `done`: path of the result.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    output: Option<String>,
    /// `done`: length of the result.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    output_bytes: Option<u64>,
    /// `done`: path of the outputs of the parts, if they were reduced.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    part_outputs: Option<String>,
    /// `done`: path of the proof.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    proof: Option<String>,
    /// `done`: reasons why the result may differ from that of one run.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    warnings: Option<Vec<String>>,
    /// `done`: checks that the job has not had, such as a run on a sample.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    notes: Option<Vec<String>>,
    /// `failed`: why there is no result.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    error: Option<TaskErrorBody>,
}

impl From<TaskStatus<SplitKind>> for SplitTaskBody {
    fn from(TaskStatus { id, known, phase, shortfall, cost }: TaskStatus<SplitKind>) -> Self {
        let body = Self {
            task: id.to_string(),
            input_bytes: known.input_bytes,
            accepted_unix_ms: known.accepted_ms,
            status: format!("/v1/splits/{id}"),
            cost,
            ..Self::default()
        };
        match phase {
            TaskPhase::Waiting { .. } => Self { reason: shortfall, ..body },
            TaskPhase::Running { progress } => {
                let counts = progress.counts();
                let parts = Some(counts.units).filter(|parts| *parts > 0);
                Self { state: RunState::Running, parts, parts_done: Some(counts.finished), ..body }
            }
            TaskPhase::Ended(PartsOutcome::Done(result)) => {
                let PartsResult { units, output, notes, part_outputs, .. } = result;
                let warnings = notes.iter().filter_map(|note| note.strip_prefix(WARNING));
                Self {
                    state: RunState::Done,
                    parts: Some(units),
                    output: Some(format!("/v1/runs/{id}/output")),
                    output_bytes: Some(output.bytes),
                    part_outputs: part_outputs.map(|_| format!("/v1/splits/{id}/parts")),
                    proof: Some(format!("/v1/runs/{id}/proof")),
                    warnings: Some(warnings.map(str::to_owned).collect()),
                    notes: Some(notes_of_request(units)),
                    ..body
                }
            }
            TaskPhase::Ended(PartsOutcome::Failed { code, message, .. }) => {
                let error = Some(TaskErrorBody { code, message });
                Self { state: RunState::Failed, error, ..body }
            }
        }
    }
}

/// Shows the status of a split job.
#[utoipa::path(
    get, path = "/v1/splits/{task}", operation_id = "showSplit", tag = "slices",
    params(("task" = TaskIdSchema, Path, description = "The field `task` of the response 202.")),
    responses(
        (status = 200, body = SplitTaskBody, description = "The status at this moment."),
        (status = 404, description = "The caller has no such split job, or it was evicted."),
    ),
)]
pub async fn show(
    State(service): State<SplitService>,
    caller: Caller,
    Path(task): Path<String>,
) -> Result<Json<SplitTaskBody>, HttpProblem> {
    let status = service.find(&caller, &task)?;
    let reason = service.queue.withdrawal(&service.slices.pools, &caller.tenant, &status).await?;
    let body = SplitTaskBody::from(status);
    Ok(Json(SplitTaskBody { reason: reason.or(body.reason), ..body }))
}

/// Returns the outputs that a split job has reduced: the file `.parts` of `node verify`.
#[utoipa::path(
    get, path = "/v1/splits/{task}/parts", operation_id = "showSplitParts", tag = "slices",
    params(
        ("task" = TaskIdSchema, Path, description = "The field `task` of the response 202."),
        RunOutputQuery,
    ),
    responses(
        (status = 200, body = BinarySchema, content_type = "application/octet-stream",
            description = "The outputs of all parts, in their order."),
        (status = 404, description = "The caller has no such split job, or it was evicted."),
        (status = 409, description = "The job is not done, or it has no reduce step."),
        (status = 410, description = "The result is withdrawn."),
        (status = 422, description = "A parameter is invalid."),
    ),
)]
pub async fn parts(
    State(service): State<SplitService>,
    caller: Caller,
    Path(task): Path<String>,
    KnownParameters(RunOutputQuery { withdrawn }): KnownParameters<RunOutputQuery>,
    headers: HeaderMap,
) -> Result<Response, HttpProblem> {
    let status = service.find(&caller, &task)?;
    let reason = service.queue.withdrawal(&service.slices.pools, &caller.tenant, &status).await?;
    if reason.is_some() && withdrawn != Some(true) {
        return Err(withdrawn_output());
    }
    let open = move || service.queue.kind().open_part_outputs(&status.id);
    let content = service.slices.pools.on_disk(&caller.tenant, open).await??;
    let detail = "only a job that is done and has a reduce step has this file; see its status";
    content.ok_or_else(|| HttpProblem::new(409, "not_done", detail))?.respond(&headers)
}

/// Stops a split job, and deletes its input, its result and its proof.
#[utoipa::path(
    delete, path = "/v1/splits/{task}", operation_id = "removeSplit", tag = "slices",
    params(("task" = TaskIdSchema, Path, description = "The field `task` of the response 202.")),
    responses(
        (status = 204, description = "The files of the job are deleted."),
        (status = 404, description = "The caller has no such split job, or it was evicted."),
    ),
)]
pub async fn remove(
    State(service): State<SplitService>,
    caller: Caller,
    Path(task): Path<String>,
) -> Result<StatusCode, HttpProblem> {
    let id = service.find(&caller, &task)?.id;
    let _permit = service.slices.pools.disk_permit(&caller.tenant).await?;
    SplitKind::remove(service.queue, caller.tenant, id).await.map(|()| StatusCode::NO_CONTENT)
}
