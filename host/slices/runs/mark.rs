//! `MarkRun`: a session tells its node that a run was no success. The guest has ended as `done`.

use axum::http::Method;
use compute_interface::operation::{FieldLocation, Operation};
use serde::{Deserialize, Serialize};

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
    pub fn execute(&self, runner: &WorkloadRunner, tenant: &Tenant) -> Result<(), StorageError> {
        let (Some(store), Ok(id)) = (runner.store(), self.slice_id.parse()) else { return Ok(()) };
        store.mark(tenant, store.proof(tenant, &id)?.as_slice(), self.mark)
    }
}
