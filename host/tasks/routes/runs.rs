//! Routes of the list of tasks and runs, and of single ones.

use axum::Json;
use axum::extract::{Path, State};
use compute_interface::access::Permission;
use compute_interface::auth::Caller;
use compute_interface::problem::HttpProblem;
use compute_interface::query::Parameters;
use compute_interface::schema::SliceIdSchema;
use compute_jobs::job::{LimitsChoice, Tenant, Workload};

use crate::limits::CallerLimits;
use crate::queue::TaskId;
use crate::runs::{CancelRun, ListRuns, MarkRun, RetryRun, RunPage, RunsError, ShowRun, ShownRun};
use crate::service::SliceService;

/// Returns the tenant whose runs `caller` asks for: its own, or those of `token`.
pub fn tenant_of(caller: &Caller, token: Option<&str>) -> Result<Tenant, HttpProblem> {
    caller.require(Permission::Run)?;
    let Some(token) = token else { return Ok(caller.tenant.clone()) };
    caller.require(Permission::Admin)?;
    token.parse().map_err(|error| HttpProblem::malformed(format!("`token`: {error}")))
}

/// Lists the caller's tasks, videos and runs.
///
/// Tasks that have not ended come first, then all else by time; the newest is always first.
#[utoipa::path(
    get, path = "/v1/runs", operation_id = "listAllRuns", tag = "slices", params(ListRuns),
    responses(
        (status = 200, body = RunPage, description = "A page of the list. With a filter it \
            may be short or empty although others follow."),
        (status = 404, description = "No stored module has this name."),
        (status = 422, description = "A parameter is invalid or unknown."),
    ),
)]
pub async fn list(
    State(service): State<SliceService>,
    caller: Caller,
    Parameters(list): Parameters<ListRuns>,
) -> Result<Json<RunPage>, HttpProblem> {
    let tenant = tenant_of(&caller, list.token.as_deref())?;
    let list = ListRuns { is_isolated: caller.is_isolated(), ..list };
    let read = move || service.runs.page(&tenant, &list);
    Ok(Json(service.pools.on_disk(&caller.tenant, read).await??))
}

/// Shows a task or run with its log.
#[utoipa::path(
    get, path = "/v1/runs/{id}", operation_id = "showRun", tag = "slices",
    params(("id" = String, Path,
        description = "Slice id or task id, or a prefix of one."), ShowRun),
    responses(
        (status = 200, body = ShownRun, description = "The task or run."),
        (status = 403, description = "The token lacks the permission `run`, or `admin` for \
            `token`."),
        (status = 404, description = "No task or run has this id."),
        (status = 422, description = "The prefix is ambiguous, or a parameter is invalid."),
    ),
)]
pub async fn show(
    State(service): State<SliceService>,
    caller: Caller,
    Path(id): Path<String>,
    Parameters(ShowRun { token, .. }): Parameters<ShowRun>,
) -> Result<Json<ShownRun>, HttpProblem> {
    let tenant = tenant_of(&caller, token.as_deref())?;
    let read = move || service.runs.show(&tenant, &id);
    Ok(Json(service.pools.on_disk(&caller.tenant, read).await??))
}

/// Cancels a task that waits or runs.
#[utoipa::path(
    post, path = "/v1/runs/{id}/cancel", operation_id = "cancelRun", tag = "slices",
    params(("id" = String, Path, description = "Task id, or a prefix of one."), CancelRun),
    responses(
        (status = 200, body = ShownRun, description = "The task, which has ended."),
        (status = 403, description = "The token lacks the permission `run`, or `admin` for \
            `token`."),
        (status = 404, description = "No task has this id."),
        (status = 422, description = "The task has ended, the prefix is ambiguous, or a parameter \
            is invalid."),
    ),
)]
pub async fn cancel(
    State(service): State<SliceService>,
    caller: Caller,
    Path(id): Path<String>,
    Parameters(CancelRun { token, .. }): Parameters<CancelRun>,
) -> Result<Json<ShownRun>, HttpProblem> {
    let tenant = tenant_of(&caller, token.as_deref())?;
    Ok(Json(service.runs.cancel(&tenant, &id).await?))
}

/// Marks the run of a cell as failed or refused, which only the client of a session knows.
#[utoipa::path(
    post, path = "/v1/runs/{id}/mark", operation_id = "markRun", tag = "slices",
    params(("id" = SliceIdSchema, Path, description = "Slice id, percent-encoded."), MarkRun),
    responses(
        (status = 200, body = ShownRun, description = "The run. A withdrawn one keeps that mark."),
        (status = 404, description = "The caller has no run with this id."),
        (status = 422, description = "A parameter is missing, invalid or unknown."),
    ),
)]
pub async fn mark(
    State(service): State<SliceService>,
    caller: Caller,
    Path(id): Path<String>,
    Parameters(query): Parameters<MarkRun>,
) -> Result<Json<ShownRun>, HttpProblem> {
    let run = MarkRun { id, ..query };
    let marked = service.read_for(&caller, move |service, tenant| {
        run.execute(&service.runner, tenant)?;
        service.runs.show(tenant, &run.id)
    });
    Ok(Json(marked.await??))
}

/// Submits a failed task once more, also with other limits.
#[utoipa::path(
    post, path = "/v1/runs/{id}/retry", operation_id = "retryRun", tag = "slices",
    params(("id" = String, Path, description = "Task id, or a prefix of one."), RetryRun),
    responses(
        (status = 200, body = ShownRun, description = "The new task, which is on disk."),
        (status = 403, description = "The token lacks the permission `run`, or `admin` for \
            `token`."),
        (status = 404, description = "No task has this id."),
        (status = 409, description = "The task has not ended."),
        (status = 410, description = "The node has no copy of the input."),
        (status = 422, description = "The prefix is ambiguous, a parameter is invalid, or a limit \
            is higher than this node allows."),
    ),
)]
pub async fn retry(
    State(service): State<SliceService>,
    caller: Caller,
    Path(id): Path<String>,
    Parameters(query): Parameters<RetryRun>,
) -> Result<Json<ShownRun>, HttpProblem> {
    let tenant = tenant_of(&caller, query.token.as_deref())?;
    let new = resubmit(&service, caller, RetryRun { id, ..query }).await?;
    Ok(Json(service.runs.show(&tenant, &new.to_string())?))
}

/// Submits a failed task of any kind once more, and returns the id of the new one.
pub async fn resubmit(
    service: &SliceService,
    caller: Caller,
    RetryRun { id, gas, timeout_ms, token }: RetryRun,
) -> Result<TaskId, HttpProblem> {
    let tenant = tenant_of(&caller, token.as_deref())?;
    let (pools, service) = (&service.pools, service.clone());
    let owner = caller.tenant.clone();
    let submit = move || {
        let task = service.runs.task_named(&tenant, &id)?.ok_or(RunsError::NoTask(id))?;
        let limits = LimitsChoice { gas, timeout_ms, ..LimitsChoice::default() };
        CallerLimits::of(&service, &caller, &Workload::Stored(task.module)).grant(&limits)?;
        Ok(task.queue.retry(&tenant, &task.id, limits)?)
    };
    pools.on_disk(&owner, compute_market::carry(submit)).await?
}
