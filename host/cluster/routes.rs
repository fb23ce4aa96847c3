//! Routes of the commands about the cluster, for the node's owner alone.

use std::sync::Arc;

use axum::extract::State;
use axum::http::Method;
use axum::routing::{get, post};
use axum::{Json, Router};
use clap::Args;
use compute_interface::log::Routes as _;
use compute_interface::operation::{FieldLocation, Operation};
use compute_interface::problem::HttpProblem;
use compute_tasks::queue::TaskId;
use serde::{Deserialize, Serialize};
use tokio::task::block_in_place;

use super::Coordinator;
use super::status::ClusterStatus;
use crate::job::OwnerName;
use crate::runner::WorkloadRunner;
use crate::tasks::SliceQueue;

/// The cluster of a node, and what its routes need.
#[derive(Clone)]
pub struct ClusterService {
    /// `None` if the node is in no cluster.
    pub cluster: Option<Arc<Coordinator>>,
    pub queue: Arc<SliceQueue>,
    pub runner: WorkloadRunner,
}

#[derive(Serialize)]
pub struct ShowCluster {}

impl Operation for ShowCluster {
    type Answer = ClusterStatus;
    const PATH: &str = "/v1/local/cluster";
}

#[derive(Args, Serialize, Deserialize)]
pub struct ExpelOwner {
    /// The owner of the machines, as `status` shows it
    pub(crate) owner: OwnerName,
    /// Reason, which `status` shows
    #[arg(long, default_value = "by the node's owner")]
    reason: String,
}

impl Operation for ExpelOwner {
    type Answer = ();
    const METHOD: Method = Method::POST;
    const FIELDS: FieldLocation = FieldLocation::Body;
    const PATH: &str = "/v1/local/cluster/expel";
}

#[derive(Args, Serialize, Deserialize)]
pub struct ReadmitOwner {
    /// The expelled owner
    owner: OwnerName,
}

impl Operation for ReadmitOwner {
    type Answer = ();
    const METHOD: Method = Method::POST;
    const FIELDS: FieldLocation = FieldLocation::Body;
    const PATH: &str = "/v1/local/cluster/readmit";
}

#[derive(Args, Serialize, Deserialize)]
pub struct ExplainTask {
    /// The id that the node returned for the slice
    task: TaskId,
}

impl Operation for ExplainTask {
    type Answer = Vec<String>;
    const METHOD: Method = Method::POST;
    const FIELDS: FieldLocation = FieldLocation::Body;
    const PATH: &str = "/v1/local/cluster/why";
}

impl ClusterService {
    pub fn owner_routes(self) -> Router {
        Router::new()
            .at(ShowCluster::PATH, get(show))
            .at(ExpelOwner::PATH, post(expel))
            .at(ReadmitOwner::PATH, post(readmit))
            .at(ExplainTask::PATH, post(explain))
            .with_state(self)
    }

    fn cluster(&self) -> Result<&Coordinator, HttpProblem> {
        let detail = "the running node is in no cluster; start it with --cluster";
        self.cluster.as_deref().ok_or_else(|| HttpProblem::new(409, "no_cluster", detail))
    }
}

async fn show(State(service): State<ClusterService>) -> Result<Json<ClusterStatus>, HttpProblem> {
    let cluster = service.cluster()?;
    Ok(Json(block_in_place(|| cluster.status())))
}

async fn expel(
    State(service): State<ClusterService>,
    Json(ExpelOwner { owner, reason }): Json<ExpelOwner>,
) -> Result<Json<()>, HttpProblem> {
    let cluster = service.cluster()?;
    block_in_place(|| {
        cluster.expel(&owner, &reason, None);
        cluster.withdraw_results()
    })?;
    Ok(Json(()))
}

async fn readmit(
    State(service): State<ClusterService>,
    Json(ReadmitOwner { owner }): Json<ReadmitOwner>,
) -> Result<Json<()>, HttpProblem> {
    let cluster = service.cluster()?;
    let readmitted = block_in_place(|| cluster.readmit(&owner));
    readmitted.map(Json).map_err(|error| HttpProblem::of_host("cluster", &error))
}

/// Returns a sentence for each reason why a task has not ended.
async fn explain(
    State(service): State<ClusterService>,
    Json(ExplainTask { task }): Json<ExplainTask>,
) -> Result<Json<Vec<String>>, HttpProblem> {
    let cluster = service.cluster()?;
    let reasons = block_in_place(|| cluster.why(&task, &service.queue, &service.runner))?;
    let missing =
        || HttpProblem::new(404, "no_such_task", format!("the node has no task `{task}`"));
    reasons.map(Json).ok_or_else(missing)
}
