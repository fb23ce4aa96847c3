//! Routes of the list of tasks and runs, and of single ones.

use axum::extract::{Path, State};
use axum::routing::{get, post};
use axum::{Json, Router};
use compute_interface::access::Permission;
use compute_interface::auth::Caller;
use compute_interface::log::Routes as _;
use compute_interface::operation::Operation as _;
use compute_interface::problem::HttpProblem;
use compute_interface::query::Parameters;
use utoipa::OpenApi;

use super::{CancelRun, ListRuns, RetryRun, RunPage, ShowRun, ShownRun};
use crate::job::{Allowance, LimitsChoice, Tenant};
use crate::service::SliceService;

/// OpenAPI description of the routes.
#[derive(OpenApi)]
#[openapi(paths(list, show, cancel, retry))]
pub struct RunApi;

/// Returns the routes.
pub fn routes(service: SliceService) -> Router {
    Router::new()
        .at(ListRuns::PATH, get(list))
        .at(ShowRun::PATH, get(show))
        .at(CancelRun::PATH, post(cancel))
        .at(RetryRun::PATH, post(retry))
        .at("/v1/runs/{id}/again", post(retry))
        .with_state(service)
}

/// Returns the tenant whose runs `caller` asks for: its own, or those of `token`.
fn tenant_of(caller: &Caller, token: Option<&str>) -> Result<Tenant, HttpProblem> {
    caller.require(Permission::Run)?;
    let Some(token) = token else { return Ok(caller.tenant.clone()) };
    caller.require(Permission::Admin)?;
    token.parse().map_err(|error| HttpProblem::malformed(format!("`token`: {error}")))
}

/// Refuses limits above `max`, which are those of the config. A higher limit needs a token with the
/// permission `admin`.
pub fn check_limits(
    caller: &Caller,
    choice: &LimitsChoice,
    max: &Allowance,
) -> Result<(), HttpProblem> {
    let limits = [
        ("limits", "gas", choice.gas, max.limits.gas),
        ("limits", "memory_bytes", choice.memory_bytes, max.limits.memory_bytes),
        ("compute", "timeout_ms", choice.timeout_ms, max.timeout_ms),
    ];
    for (table, name, requested, max) in limits {
        if let Some(requested) = requested.filter(|requested| *requested > max)
            && !caller.holds(Permission::Admin)
        {
            let detail = format!(
                "`{name}` is {requested}, and this node allows at most {max}; its owner can raise \
                `{name}` below `[{table}]` in config.toml, and start the node again"
            );
            return Err(HttpProblem::new(422, "limit_too_high", detail));
        }
    }
    Ok(())
}

/// Lists the caller's tasks and runs.
///
/// Tasks that have not ended come first, then all else by time; the newest is always first.
#[utoipa::path(
    get, path = "/v1/slices", operation_id = "listRuns", tag = "slices", params(ListRuns),
    responses(
        (status = 200, body = RunPage, description = "A page of the list. With a filter it \
            may be short or empty although others follow."),
        (status = 404, description = "No stored module has this name."),
        (status = 422, description = "A parameter is invalid or unknown."),
    ),
)]
async fn list(
    State(service): State<SliceService>,
    caller: Caller,
    Parameters(list): Parameters<ListRuns>,
) -> Result<Json<RunPage>, HttpProblem> {
    let tenant = tenant_of(&caller, list.token.as_deref())?;
    let read = move || RunPage::read(&service.queue, &tenant, &list);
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
async fn show(
    State(service): State<SliceService>,
    caller: Caller,
    Path(id): Path<String>,
    Parameters(ShowRun { token, .. }): Parameters<ShowRun>,
) -> Result<Json<ShownRun>, HttpProblem> {
    let tenant = tenant_of(&caller, token.as_deref())?;
    let read = move || super::show(&service.queue, &tenant, &id);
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
async fn cancel(
    State(service): State<SliceService>,
    caller: Caller,
    Path(id): Path<String>,
    Parameters(CancelRun { token, .. }): Parameters<CancelRun>,
) -> Result<Json<ShownRun>, HttpProblem> {
    let tenant = tenant_of(&caller, token.as_deref())?;
    Ok(Json(super::cancel(&service.queue, &tenant, &id).await?))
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
async fn retry(
    State(service): State<SliceService>,
    caller: Caller,
    Path(id): Path<String>,
    Parameters(query): Parameters<RetryRun>,
) -> Result<Json<ShownRun>, HttpProblem> {
    let tenant = tenant_of(&caller, query.token.as_deref())?;
    let SliceService { queue, pools, defaults, .. } = service;
    let owner = caller.tenant.clone();
    let submit = move || {
        super::repeat(&queue, &tenant, &id, |workload| {
            let RetryRun { gas, timeout_ms, .. } = query;
            let limits = LimitsChoice { gas, timeout_ms, ..LimitsChoice::default() };
            check_limits(&caller, &limits, &defaults.allowance(workload))?;
            Ok::<_, HttpProblem>(limits)
        })
    };
    Ok(Json(pools.on_disk(&owner, compute_market::carry(submit)).await??))
}
