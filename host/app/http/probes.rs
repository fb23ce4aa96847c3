//! Requests of load balancers and monitors: health, readiness and metrics.

use axum::Json;
use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse as _, Response};
use compute_base::blocking::blocking;
use compute_interface::access::Permission;
use compute_interface::auth::Caller;
use compute_interface::problem::HttpProblem;
use compute_interface::schema::HealthBody;

use super::AppState;
use super::stores::not_ready;
use crate::metrics::{self, ScrapeSources};

/// Checks that the node is alive.
#[utoipa::path(
    get, path = "/healthz", operation_id = "isAlive", security(()),
    responses(
        (status = 200, description = "The node is alive.", body = HealthBody),
        (status = 503, description = "Some of its stores are stuck, or have failed although the \
            disk has space (`not_ready`); `stores` names these."),
    ),
)]
pub async fn alive(State(state): State<AppState>) -> Result<Json<HealthBody>, HttpProblem> {
    let stores = state.store_health().into_iter();
    let failed = stores.filter_map(|(name, health)| Some((name, health.problem?)));
    // A restart frees no space.
    let failed: Vec<_> = failed.filter(|(_, problem)| !problem.is_no_space()).collect();
    if failed.is_empty() {
        Ok(Json(HealthBody { status: "alive" }))
    } else {
        Err(not_ready(&failed))
    }
}

/// Checks that the node accepts work.
#[utoipa::path(
    get, path = "/readyz", operation_id = "isReady", security(()),
    responses(
        (status = 200, description = "The node accepts new work.", body = HealthBody),
        (status = 503, description = "The node is stopping (`stopping`), or some of its stores \
            accept no work (`not_ready`); `stores` names these."),
    ),
)]
pub async fn ready(State(state): State<AppState>) -> Result<Json<HealthBody>, HttpProblem> {
    if *state.stopping().borrow() {
        return Err(HttpProblem::new(503, "stopping", "this node is stopping"));
    }
    let failed = blocking(move || state.failed_stores()).await?;
    if failed.is_empty() {
        Ok(Json(HealthBody { status: "ready" }))
    } else {
        Err(not_ready(&failed))
    }
}

/// Shows the metrics for Prometheus.
#[utoipa::path(
    get, path = "/metrics", operation_id = "scrape",
    responses(
        (status = 200, body = String,
            description = "All metrics of the node, in Prometheus' text format."),
        (status = 403, description = "The node isolates its tenants, and the token lacks the \
            permission `metrics`."),
    ),
)]
pub async fn scrape(
    State(state): State<AppState>,
    caller: Caller,
) -> Result<Response, HttpProblem> {
    if caller.is_isolated() {
        // A total, less the caller's own share, would be the use of the others.
        caller.require(Permission::Metrics)?;
    }
    let pools = state.pools.clone();
    let text = pools.on_disk(&caller.tenant, move || {
        let AppState { slices, courier, metrics, cluster, reserve, .. } = &state;
        let (prices, cluster) = (&*state.prices.board, cluster.as_deref());
        let stores = &state.check_stores();
        let videos = &state.videos.queue;
        let splits = &state.splits.queue;
        metrics.text(&ScrapeSources {
            slices,
            videos,
            splits,
            prices,
            courier,
            cluster,
            stores,
            reserve,
        })
    });
    let text = text.await?.map_err(|error| HttpProblem::of_host(error.code(), &error))?;
    Ok(([(CONTENT_TYPE, metrics::CONTENT_TYPE)], text).into_response())
}
