//! `RunScope`: whose runs a request means. Only an admin may name others than its own.

use axum::extract::{FromRequestParts, Query};
use axum::http::request::Parts;
use compute_interface::access::Permission;
use compute_interface::auth::Caller;
use compute_interface::problem::HttpProblem;
use compute_jobs::job::{Conventions, Tenant};
use compute_tasks::routes::slices::output::EndedRun;
use compute_tasks::service::SliceService;
use serde::Deserialize;

use super::of_query;
use crate::http::AppState;

/// The value of `token` for the owner's runs. No token can have this name.
pub const OWNER: &str = "-";

/// The label of the owner's runs among those of tokens.
pub const OWNER_LABEL: &str = "command line";

#[derive(Clone)]
pub struct RunScope {
    pub caller: Caller,
    pub tenant: Tenant,
}

#[derive(Deserialize)]
struct ScopeQuery {
    #[serde(default)]
    token: String,
}

impl<S: Sync> FromRequestParts<S> for RunScope {
    type Rejection = HttpProblem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, HttpProblem> {
        let Query(ScopeQuery { token }) = Query::try_from_uri(&parts.uri).map_err(of_query)?;
        Self::new(Caller::from_request_parts(parts, state).await?, &token)
    }
}

impl RunScope {
    /// An empty `token` means the caller.
    pub fn new(caller: Caller, token: &str) -> Result<Self, HttpProblem> {
        let malformed = |error| HttpProblem::malformed(format!("`token`: {error}"));
        let tenant = match token {
            "" => caller.tenant.clone(),
            OWNER => Tenant::OWNER,
            name => name.parse::<Tenant>().map_err(malformed)?,
        };
        let scope = Self { caller, tenant };
        scope.caller.require(if scope.is_own() { Permission::Run } else { Permission::Admin })?;
        Ok(scope)
    }

    pub fn is_own(&self) -> bool {
        self.tenant == self.caller.tenant
    }

    /// Returns the end of an address in this scope.
    pub fn query(&self) -> String {
        token_query(&self.caller, self.tenant.token())
    }

    /// Calls `read`, which may wait for a disk.
    pub async fn read<T: Send + 'static>(
        &self,
        state: AppState,
        read: impl FnOnce(&AppState, &Self) -> Result<T, HttpProblem> + Send + 'static,
    ) -> Result<T, HttpProblem> {
        let pools = state.pools.clone();
        let scope = self.clone();
        pools.on_disk(&self.caller.tenant, move || read(&state, &scope)).await?
    }

    /// Finds a run whose output the caller may read. A completion with `store: false` stays in
    /// memory for a while, but only for its own token.
    pub fn readable_run(&self, service: &SliceService, id: &str) -> Result<EndedRun, HttpProblem> {
        let run = EndedRun::find(service, &self.tenant, id)?;
        if self.is_own() {
            return Ok(run);
        }
        let module = run.proof(service, &self.tenant)?.job().module;
        let stored = || service.runner.modules().parts()?.text(&self.tenant, &run.output.blake3);
        if Conventions::of(&module).completes_prompts && stored().is_none() {
            let detail = "the completion is not stored, so only its own token can read it";
            return Err(HttpProblem::new(410, "output_gone", detail));
        }
        Ok(run)
    }
}

/// Returns the query with which `caller` reaches the runs of `token`.
pub fn token_query(caller: &Caller, token: Option<&str>) -> String {
    if token == caller.tenant.token() {
        return String::new();
    }
    format!("?token={}", token.unwrap_or(OWNER))
}
