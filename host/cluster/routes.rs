//! Route of the commands about the cluster, for the node's owner alone.

use std::sync::Arc;

use axum::extract::State;
use axum::http::Method;
use axum::routing::post;
use axum::{Json, Router};
use compute_interface::log::Routes as _;
use compute_interface::operation::{FieldLocation, Operation};
use compute_interface::problem::HttpProblem;
use tokio::task::block_in_place;

use super::{ClusterRequest, ClusterResponse, Coordinator};
use crate::runner::{Earnings, WorkloadRunner};
use crate::tasks::SliceQueue;

/// The cluster of a node, and what its route needs.
#[derive(Clone)]
pub struct ClusterService {
    /// `None` if the node is in no cluster.
    pub cluster: Option<Arc<Coordinator>>,
    pub queue: Arc<SliceQueue>,
    pub runner: WorkloadRunner,
}

impl Operation for ClusterRequest {
    type Answer = ClusterResponse;
    const METHOD: Method = Method::POST;
    const FIELDS: FieldLocation = FieldLocation::Body;
    const PATH: &str = "/v1/local/cluster";
}

impl ClusterService {
    pub fn owner_routes(self) -> Router {
        Router::new().at(ClusterRequest::PATH, post(execute)).with_state(self)
    }

    /// Reads the disk.
    fn respond(&self, request: ClusterRequest) -> Result<ClusterResponse, HttpProblem> {
        let Some(cluster) = &self.cluster else {
            let detail = "the running node is in no cluster; start it with --cluster";
            return Err(HttpProblem::new(409, "no_cluster", detail));
        };
        if let ClusterRequest::Why(task) = &request {
            let why = cluster.why(task, &self.queue, &self.runner)?;
            let missing =
                || HttpProblem::new(404, "no_such_task", format!("the node has no task `{task}`"));
            return why.map(ClusterResponse::Why).ok_or_else(missing);
        }
        cluster.execute(request).map_err(|error| HttpProblem::of_host("cluster", &error))?;
        let earnings = self.runner.market().map(|market| Earnings::of_owners(market));
        Ok(ClusterResponse::Status(cluster.status(earnings.unwrap_or_default())))
    }
}

async fn execute(
    State(service): State<ClusterService>,
    Json(request): Json<ClusterRequest>,
) -> Result<Json<ClusterResponse>, HttpProblem> {
    block_in_place(|| service.respond(request)).map(Json)
}
