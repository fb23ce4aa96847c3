//! Retry of a failed task.

use axum::extract::{Path, State};
use axum::response::Response;
use serde::Deserialize;
use utoipa::IntoParams;

use super::super::schema::TaskBody;
use super::tasks::{accepted, parse_task, status_of};
use crate::job::LimitsChoice;
use crate::runs::check_limits;
use crate::service::SliceService;
use compute_interface::auth::Caller;
use compute_interface::problem::HttpProblem;
use compute_interface::query::Parameters;
use compute_interface::schema::TaskIdSchema;

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct RetryQuery {
    /// Gas limit in place of that of the failed task.
    #[param(minimum = 1, maximum = 9_223_372_036_854_775_807_u64)]
    gas: Option<u64>,
    /// Time limit in milliseconds in place of that of the failed task.
    #[param(minimum = 1, maximum = 9_223_372_036_854_775_807_u64)]
    timeout_ms: Option<u64>,
}

/// Submits a failed task once more.
///
/// The new task has the same module, arguments and input, and runs even if the result is known.
#[utoipa::path(
    post, path = "/v1/slices/{task}/retry", operation_id = "retryTask",
    params(("task" = TaskIdSchema, Path,
        description = "Task id: the field `task` of the response 202."), RetryQuery),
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
    Parameters(RetryQuery { gas, timeout_ms }): Parameters<RetryQuery>,
) -> Result<Response, HttpProblem> {
    let (tenant, id) = parse_task(&caller, &task)?;
    let workload = status_of(&service, &tenant, &id).await?.known.task.workload.into();
    let limits = LimitsChoice { gas, timeout_ms, ..LimitsChoice::default() };
    check_limits(&caller, &limits, &service.defaults.allowance(&workload))?;
    let queue = service.queue.clone();
    let owner = tenant.clone();
    let submit = compute_market::carry(move || queue.resubmit(&owner, &id, limits));
    let new = service.pools.on_disk(&tenant, submit).await??;
    accepted(&service, tenant, new).await
}
