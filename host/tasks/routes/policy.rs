//! The policy parameters of a route that runs jobs.

use compute_jobs::job::PolicyChoice;
use serde::Deserialize;
use utoipa::IntoParams;
use utoipa::openapi::path::{Parameter, ParameterIn};

/// A query with the parameters of `Q` and those of a policy.
#[derive(Deserialize)]
pub struct PolicyQuery<Q> {
    #[serde(flatten)]
    pub query: Q,
    #[serde(flatten)]
    pub policy: PolicyChoice,
}

impl<Q: IntoParams> IntoParams for PolicyQuery<Q> {
    fn into_params(place: impl Fn() -> Option<ParameterIn>) -> Vec<Parameter> {
        [Q::into_params(&place), PolicyChoice::into_params(&place)].concat()
    }
}
