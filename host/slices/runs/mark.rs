//! `MarkRun`: a session tells its node that a run was no success. The guest has ended as `done`.

use axum::http::Method;
use axum::routing::post;
use axum::{Json, Router};
use compute_interface::log::Routes as _;
use compute_interface::operation::{FieldLocation, Operation};
use compute_interface::problem::HttpProblem;
use serde::{Deserialize, Serialize};
use tokio::task::block_in_place;

use crate::job::Tenant;
use crate::runner::{RunMark, WorkloadRunner};
use crate::storage::StorageError;

#[derive(Serialize, Deserialize)]
pub struct MarkRun {
    pub slice_id: String,
    pub mark: RunMark,
}

impl Operation for MarkRun {
    type Answer = ();
    const METHOD: Method = Method::POST;
    const FIELDS: FieldLocation = FieldLocation::Body;
    const PATH: &str = "/v1/local/mark";
}

impl MarkRun {
    pub(crate) fn owner_route(runner: WorkloadRunner) -> Router {
        let mark = move |Json(mark): Json<Self>| async move {
            let marked = block_in_place(|| mark.execute(&runner, &Tenant::OWNER));
            marked.map(Json).map_err(HttpProblem::from)
        };
        Router::new().at(Self::PATH, post(mark))
    }

    pub fn execute(&self, runner: &WorkloadRunner, tenant: &Tenant) -> Result<(), StorageError> {
        let (Some(store), Ok(id)) = (runner.store(), self.slice_id.parse()) else { return Ok(()) };
        store.mark(tenant, store.proof(tenant, &id)?.as_slice(), self.mark)
    }
}
