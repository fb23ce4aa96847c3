//! Probes and metrics of a member. They need no token, so they name no tenant, module or job.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use axum::routing::get;
use axum::{Json, Router};
use compute_interface::metrics::{register, register_counter, register_gauge};
use compute_interface::problem::HttpProblem;
use compute_interface::schema::HealthBody;
use prometheus::{IntCounterVec, Registry, TEXT_FORMAT, TextEncoder};

use super::Member;
use crate::message::SliceEnd;
use crate::reporter::Ended;

compute_interface::metrics! {
    CONNECTED: Gauge "node_member_connected" [],
        "1 if the member is connected to the server of its cluster";
    JOBS: Gauge "node_member_jobs" [],
        "guests that the member can run at once";
    RUNNING: Gauge "node_member_guests_running" [],
        "running guests";
    BATCHES: Gauge "node_member_batches" [],
        "accepted batches that have not ended";
    RUNS: Counter "node_member_runs_total" ["result"],
        "runs, by result: `proved`, `deadline`, or `failed`";
    FETCHED: Counter "node_member_fetched_bytes_total" [],
        "bytes of modules, assets and long inputs fetched from nodes or from S3";
}

/// Creates each series at zero: an increase from a missing series would not be visible.
pub fn run_counter() -> IntCounterVec {
    let runs = RUNS.counter();
    for result in ["proved", "deadline", "failed"] {
        runs.with_label_values(&[result]);
    }
    runs
}

impl Member {
    /// Returns the routes `/healthz`, `/readyz` and `/metrics`.
    pub fn routes(self: Arc<Self>) -> Router {
        let detail = "a member has only the paths /healthz, /readyz and /metrics";
        Router::new()
            .route("/healthz", get(async || Json(HealthBody { status: "alive" })))
            .route("/readyz", get(ready))
            .route("/metrics", get(scrape))
            .fallback(async move || HttpProblem::new(404, "not_found", detail))
            .with_state(self)
    }

    pub(super) fn count_run(&self, end: &Ended) {
        let result = match end {
            Ended::Ran(_) => "proved",
            Ended::Not(SliceEnd::Deadline) => "deadline",
            Ended::Not(_) => "failed",
        };
        self.runs.with_label_values(&[result]).inc();
    }
}

async fn ready(State(member): State<Arc<Member>>) -> Result<Json<HealthBody>, HttpProblem> {
    if member.is_leaving.load(Ordering::Relaxed) {
        return Err(HttpProblem::new(503, "stopping", "this member is stopping"));
    }
    if !member.connection.is_open() {
        let detail = "this member is not connected to the server of its cluster; its log says why";
        return Err(HttpProblem::new(503, "not_ready", detail));
    }
    Ok(Json(HealthBody { status: "ready" }))
}

async fn scrape(State(member): State<Arc<Member>>) -> impl IntoResponse {
    let registry = Registry::new();
    let gauge = |family, value: u64| register_gauge(&registry, family, [(&[], value as f64)]);
    gauge(&CONNECTED, member.connection.is_open().into());
    gauge(&JOBS, member.jobs);
    gauge(&RUNNING, member.runner.running().len() as u64);
    gauge(&BATCHES, member.batches.lock().len() as u64);
    register_counter(&registry, &FETCHED, [(&[], member.contents.fetched_bytes())]);
    register(&registry, member.runs.clone());
    let families = registry.gather();
    debug_assert_eq!(families.len(), TABLE.len(), "each declared metric is exported");
    // Writing to memory does not fail.
    let text = TextEncoder::new().encode_to_string(&families).unwrap_or_default();
    ([(CONTENT_TYPE, TEXT_FORMAT)], text)
}
