//! `MarkRun`: a session tells its node that a run was no success. The guest has ended as `done`.

use axum::http::Method;
use compute_interface::operation::Operation;
use compute_jobs::job::Tenant;
use compute_runner::{RunMark, WorkloadRunner};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::{RunsError, ShownRun};

#[derive(Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct MarkRun {
    #[serde(skip)]
    #[param(ignore)]
    pub id: String,
    /// `failed` if the code of the cell ended with an error; `refused` if its changes were not
    /// applied.
    #[param(inline)]
    pub mark: CellMark,
}

/// A mark that a client may set.
#[derive(Clone, Copy, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum CellMark {
    Failed,
    Refused,
}

impl Operation for MarkRun {
    type Answer = ShownRun;
    const METHOD: Method = Method::POST;
    const PATH: &str = "/v1/runs/{id}/mark";

    fn name(&self) -> Option<String> {
        Some(self.id.clone())
    }
}

impl MarkRun {
    pub fn execute(&self, runner: &WorkloadRunner, tenant: &Tenant) -> Result<(), RunsError> {
        let missing = || RunsError::NoSuchRun(self.id.clone());
        let (store, id) = runner.store().zip(self.id.parse().ok()).ok_or_else(missing)?;
        let proof = store.proof(tenant, &id)?.ok_or_else(missing)?;
        let mark = match self.mark {
            CellMark::Failed => RunMark::Failed,
            CellMark::Refused => RunMark::Refused,
        };
        Ok(store.mark(tenant, &[proof], mark)?)
    }
}
