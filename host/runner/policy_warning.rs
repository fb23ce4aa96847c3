//! `PolicyWarning`: tells a client that its job runs without a part of its policy.

use std::convert::Infallible;

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use axum::response::{IntoResponseParts, ResponseParts};
use compute_interface::problem::HttpProblem;
use compute_interface::terminal::print_error;
use compute_jobs::job::{Placement, Policy, PolicyChoice, Tenant};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::WorkloadRunner;
use crate::defaults::{PolicyRefusal, RunDefaults};

const POLICY_WARNING: HeaderName = HeaderName::from_static("policy-warning");

/// Longest warning of a remote that is shown. Those of this release are half as long.
const TEXT_BYTES_MAX: usize = 400;

const NO_CLUSTER: &str = "the node is in no cluster; start it with `--cluster`";

/// The last warning of this command. All parts of a job have the same one.
static PRINTED: Mutex<Option<PolicyWarning>> = Mutex::new(None);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PolicyWarning(String);

impl PolicyWarning {
    /// Returns the warning for a job that members can run.
    pub fn of_job(
        defaults: &RunDefaults,
        tenant: &Tenant,
        choice: &PolicyChoice,
        runner: &WorkloadRunner,
    ) -> Option<Self> {
        let policy = defaults.merged(tenant, choice);
        if policy.placement == Placement::Here {
            Self::of_local_job(defaults, tenant, choice, "`here` is set")
        } else if runner.has_cluster() {
            Self::of_relaxed(&defaults.policy_of(tenant), &policy)
        } else {
            Self::of_local_job(defaults, tenant, choice, NO_CLUSTER)
        }
    }

    /// Returns the warning for a job that stays on the node for this `reason`.
    pub fn of_local_job(
        defaults: &RunDefaults,
        tenant: &Tenant,
        choice: &PolicyChoice,
        reason: &str,
    ) -> Option<Self> {
        let standing = defaults.policy_of(tenant);
        let policy = defaults.merged(tenant, choice);
        let expects_owners = policy.placement != Placement::Here && !policy.owners.is_empty();
        let unused = names([
            ("`quorum`", policy.quorum().or(standing.quorum()).is_some()),
            ("`owners`", expects_owners || choice.owners.is_some()),
            ("`audit_one_in`", choice.audit_one_in.is_some()),
            ("`price_max`", choice.price_max.is_some()),
        ])?;
        Some(Self(format!("the job runs on this node only, without {unused}: {reason}")))
    }

    fn of_relaxed(standing: &Policy, policy: &Policy) -> Option<Self> {
        let relaxed = names([
            ("`here`", standing.placement == Placement::Here),
            ("`quorum`", policy.quorum() < standing.quorum()),
            ("`owners`", !policy.owners.iter().all(|owner| standing.allows(owner))),
            ("`price_max`", standing.price_max.is_some() && policy.price_max > standing.price_max),
        ])?;
        Some(Self(format!("the request relaxes {relaxed} of the token's or the config's policy")))
    }

    /// Reads the warning of a remote's response.
    pub fn from_headers(headers: &HeaderMap) -> Option<Self> {
        let text = headers.get(POLICY_WARNING)?.to_str().ok()?;
        Some(Self(format!("on the remote, {}", text.get(..TEXT_BYTES_MAX).unwrap_or(text))))
    }

    pub fn text(&self) -> &str {
        &self.0
    }

    /// Prints the warning to standard error, unless it repeats the last one.
    pub fn print(&self) {
        let last = PRINTED.lock().replace(self.clone());
        if last.as_ref() != Some(self) {
            print_error("warning", &self.0);
        }
    }

    /// Returns the warning that was printed since the last call.
    pub fn take_printed() -> Option<Self> {
        PRINTED.lock().take()
    }
}

/// Lists the names whose condition holds.
fn names(all: [(&str, bool); 4]) -> Option<String> {
    let names: Vec<_> = all.into_iter().filter_map(|(name, holds)| holds.then_some(name)).collect();
    (!names.is_empty()).then(|| names.join(" and "))
}

impl IntoResponseParts for PolicyWarning {
    type Error = Infallible;

    fn into_response_parts(self, mut parts: ResponseParts) -> Result<ResponseParts, Infallible> {
        if let Ok(value) = HeaderValue::try_from(self.0) {
            parts.headers_mut().insert(POLICY_WARNING, value);
        }
        Ok(parts)
    }
}

impl From<PolicyRefusal> for HttpProblem {
    fn from(error: PolicyRefusal) -> Self {
        Self::new(422, error.code(), error.to_string())
    }
}
