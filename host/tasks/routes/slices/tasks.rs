//! Tasks: slices that were accepted to be run later. Their status, cancellation and retry.

use axum::Json;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::http::header::{HeaderName, HeaderValue, LOCATION};
use axum::response::{IntoResponse, Response};
use compute_interface::access::Permission;
use compute_interface::auth::Caller;
use compute_interface::negotiate::RESPOND_ASYNC;
use compute_interface::problem::HttpProblem;
use compute_interface::query::Parameters;
use compute_interface::schema::TaskIdSchema;
use compute_jobs::job::{SliceId, Tenant, built_in};
use compute_proof::SliceProof;
use compute_runner::RecordedResult;
use compute_sandbox::Outcome;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Serialize;

use crate::queue::{TaskId, TaskInfo, TaskPhase};
use crate::routes::runs::{resubmit, tenant_of};
use crate::routes::schema::{TaskBody, TaskErrorBody};
use crate::runs::{RetryRun, RunState};
use crate::service::SliceService;
use crate::slice_tasks::{SliceStatus, TaskOutcome, TaskWorkload};

const PREFERENCE_APPLIED: HeaderName = HeaderName::from_static("preference-applied");

/// Returns the response for an accepted task: the task's status and its address.
pub async fn accepted(
    service: &SliceService,
    tenant: Tenant,
    id: TaskId,
) -> Result<Response, HttpProblem> {
    let status = body_of(service, &tenant, &id).await?;
    accepted_at(path_of(&id), status)
}

/// Returns that response for a task of any kind, whose status is at `path`.
pub fn accepted_at(path: String, status: impl Serialize) -> Result<Response, HttpProblem> {
    let location = HeaderValue::try_from(path)?;
    let headers =
        [(LOCATION, location), (PREFERENCE_APPLIED, HeaderValue::from_static(RESPOND_ASYNC))];
    Ok((StatusCode::ACCEPTED, headers, Json(status)).into_response())
}

/// Shows the status of a task.
#[utoipa::path(
    get, path = "/v1/slices/{task}", operation_id = "showTask",
    params(("task" = TaskIdSchema, Path,
        description = "Task id: the field `task` of the response 202.")),
    responses(
        (status = 200, body = TaskBody, description = "The status of the task at this moment."),
        (status = 404, description = "The caller has no task with this id, or the task ended long \
            ago and was forgotten."),
    ),
)]
pub async fn status(
    State(service): State<SliceService>,
    caller: Caller,
    Path(task): Path<String>,
) -> Result<Json<TaskBody>, HttpProblem> {
    let (tenant, id) = parse_task(&caller, &task)?;
    body_of(&service, &tenant, &id).await.map(Json)
}

/// Cancels a task.
#[utoipa::path(
    post, path = "/v1/slices/{task}/cancel", operation_id = "cancelTask",
    params(("task" = TaskIdSchema, Path,
        description = "Task id: the field `task` of the response 202.")),
    responses(
        (status = 200, body = TaskBody, description = "The ended task. Its error code is \
            `cancelled`, unless it ended by itself first."),
        (status = 404, description = "The caller has no task with this id, or the task ended long \
            ago and was forgotten."),
    ),
)]
pub async fn cancel(
    State(service): State<SliceService>,
    caller: Caller,
    Path(task): Path<String>,
) -> Result<Json<TaskBody>, HttpProblem> {
    let (tenant, id) = parse_task(&caller, &task)?;
    let permit = service.pools.disk_permit(&tenant).await?;
    let cancelled = service.queue.cancel(&tenant, &id).await;
    drop(permit);
    cancelled?;
    body_of(&service, &tenant, &id).await.map(Json)
}

/// Submits a failed task once more.
///
/// The new task has the same module, arguments and input, and runs even if the result is known.
#[utoipa::path(
    post, path = "/v1/slices/{task}/retry", operation_id = "retryTask", tag = "retry",
    params(("task" = TaskIdSchema, Path,
        description = "Task id: the field `task` of the response 202."), RetryRun),
    responses(
        (status = 202, body = TaskBody, description = "The new task is accepted, and on disk."),
        (status = 404, description = "The caller has no task with this id, or the task ended long \
            ago and was forgotten."),
        (status = 409, description = "The task has not ended."),
        (status = 410, description = "The node has no copy of the input: it keeps only that of \
            failed tasks, and not forever. Submit the slice again."),
        (status = 422, description = "A parameter is invalid, unknown, or higher than this node \
            allows."),
        (status = 429, description = "The queue or the token's share of it is full; retry after \
            the seconds in `Retry-After`."),
    ),
)]
pub async fn retry(
    State(service): State<SliceService>,
    caller: Caller,
    Path(task): Path<String>,
    Parameters(query): Parameters<RetryRun>,
) -> Result<Response, HttpProblem> {
    let tenant = tenant_of(&caller, query.token.as_deref())?;
    status_of(&service, &tenant, &task.parse().map_err(|_| no_such_task())?).await?;
    let new = resubmit(&service, caller, RetryRun { id: task, ..query }).await?;
    accepted(&service, tenant, new).await
}

/// Returns the caller's tenant and the id of its task.
pub fn parse_task(caller: &Caller, task: &str) -> Result<(Tenant, TaskId), HttpProblem> {
    caller.require(Permission::Run)?;
    Ok((caller.tenant.clone(), task.parse().map_err(|_| no_such_task())?))
}

/// Returns the body that shows the present status of a task.
async fn body_of(
    service: &SliceService,
    tenant: &Tenant,
    id: &TaskId,
) -> Result<TaskBody, HttpProblem> {
    explain(service, tenant, &status_of(service, tenant, id).await?).await
}

/// Returns the body for a status, with the log and the withdrawal of an ended task.
pub async fn explain(
    service: &SliceService,
    tenant: &Tenant,
    status: &SliceStatus,
) -> Result<TaskBody, HttpProblem> {
    let mut body = describe(status, log_of(service, tenant, status).await?);
    if let Some(reason) = service.queue.withdrawal(&service.pools, tenant, status).await? {
        body.reason = Some(reason);
        // The slice id may have a new proof.
        body.proof = Some(format!("/v1/runs/{}/proof", status.id));
    }
    Ok(body)
}

/// Returns the log of a task whose guest did not end as `done`. The text of a guest may have any
/// bytes.
async fn log_of(
    service: &SliceService,
    tenant: &Tenant,
    status: &SliceStatus,
) -> Result<Option<String>, HttpProblem> {
    let result = match status.phase {
        TaskPhase::Ended(TaskOutcome::Done { ref slice_id, outcome, output })
            if outcome != Outcome::Done =>
        {
            RecordedResult { slice_id, outcome, output: output.blake3 }
        }
        _ => return Ok(None),
    };
    let (runner, owner, id) = (service.runner.clone(), tenant.clone(), result.slice_id.clone());
    let logged = service.pools.on_disk(tenant, move || runner.logged(&owner, &id)).await??;
    // Once the proof is evicted, the slice's id may belong to another job.
    let is_of_task = |proof: &SliceProof| {
        result.is_of(proof) && proof.job().input.bytes == status.known.input_bytes
    };
    let log = logged.filter(|(proof, log)| is_of_task(proof) && !log.is_empty());
    Ok(log.map(|(_, log)| String::from_utf8_lossy(&log).into_owned()))
}

pub async fn status_of(
    service: &SliceService,
    tenant: &Tenant,
    id: &TaskId,
) -> Result<SliceStatus, HttpProblem> {
    let queue = service.queue.clone();
    let owner = tenant.clone();
    let id = *id;
    service
        .pools
        .on_disk(tenant, move || queue.status(&owner, &id))
        .await??
        .ok_or_else(no_such_task)
}

pub fn no_such_task() -> HttpProblem {
    let detail = "this token has no task with this id, or the task ended long ago";
    HttpProblem::new(404, "no_such_task", detail)
}

fn path_of(id: &TaskId) -> String {
    format!("/v1/slices/{id}")
}

/// Returns the body for a status. `log` is that of a guest that failed.
pub fn describe(status: &SliceStatus, log: Option<String>) -> TaskBody {
    let id = &status.id;
    let TaskInfo { task, input_bytes, .. } = &status.known;
    let workload = match task.workload {
        TaskWorkload::Transcode => "transcode".to_owned(),
        TaskWorkload::Inference => "inference".to_owned(),
        TaskWorkload::Stored(digest) => {
            built_in(&digest).map_or_else(|| digest.to_string(), |module| module.name.to_owned())
        }
    };
    let body = TaskBody {
        task: id.to_string(),
        workload,
        slice_bytes: *input_bytes,
        accepted_unix_ms: task.accepted_ms,
        status: path_of(id),
        events: path_of(id) + "/events",
        log,
        reason: status.shortfall.clone(),
        cost: status.cost,
        ..TaskBody::default()
    };
    match &status.phase {
        TaskPhase::Waiting { ahead, attempts } => {
            TaskBody { ahead: Some(*ahead), attempts: Some(*attempts), ..body }
        }
        TaskPhase::Running { progress } => TaskBody {
            state: RunState::Running,
            gas: Some(progress.gas_granted()),
            gas_max: Some(task.limits.gas),
            bytes_read: Some(progress.bytes_read()),
            ..body
        },
        TaskPhase::Ended(TaskOutcome::Done { slice_id, outcome, output }) => TaskBody {
            state: RunState::Done,
            slice_id: Some(slice_id.as_str().to_owned()),
            outcome: Some(outcome.code().0),
            proof: Some(proof_path(slice_id)),
            output: Some(format!("/v1/runs/{id}/output")),
            output_bytes: Some(output.bytes),
            ..body
        },
        TaskPhase::Ended(TaskOutcome::Failed { code, message }) => {
            let error = TaskErrorBody { code: code.clone(), message: message.clone() };
            TaskBody { state: RunState::Failed, error: Some(error), ..body }
        }
    }
}

pub fn proof_path(id: &SliceId) -> String {
    format!("/v1/proofs/{}", utf8_percent_encode(id.as_str(), NON_ALPHANUMERIC))
}
