//! Defaults of a run: what it may use, and which machines may run it, if its caller leaves that
//! open.

use std::collections::BTreeMap;

use crate::job::{Allowance, Policy, PolicyChoice, PolicyError, Tenant, Workload, built_in};
use crate::runner::WorkloadRunner;

/// Limit on `compute.jobs`. Each job is a thread and reserves 4 GiB of address space, of which a
/// process has 128 TiB.
pub const JOBS_MAX: usize = 1024;

/// Decisions of the node's owner for all runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunDefaults {
    /// Longest slice of a command.
    pub slice_bytes_max: u64,
    /// Allowance of an untrusted module.
    pub of_strangers: Allowance,
    /// Use of a module that comes with this program.
    pub of_built_in: Allowance,
    pub policy: Policy,
    /// Policies by the names of tokens.
    pub policies: BTreeMap<String, PolicyChoice>,
}

impl RunDefaults {
    /// Returns what a run of `workload` may use.
    pub fn allowance(&self, workload: &Workload) -> Allowance {
        match built_in(&workload.digest()) {
            Some(_) => self.of_built_in,
            None => self.of_strangers,
        }
    }

    /// Returns the policy of a run. Defaults only matter in a cluster.
    pub fn policy(
        &self,
        tenant: &Tenant,
        choice: &PolicyChoice,
        runner: &WorkloadRunner,
    ) -> Result<Policy, PolicyError> {
        choice.check()?;
        match (runner.has_cluster(), choice.quorum) {
            (true, _) => Ok(choice.or(self.policy_of(tenant))),
            (false, Some(_)) => Err(PolicyError::NoCluster),
            (false, None) => Ok(Policy::default()),
        }
    }

    /// Returns the policy for the slices of `tenant`, as far as a request leaves it open.
    pub fn policy_of(&self, tenant: &Tenant) -> Policy {
        match tenant.token().and_then(|name| self.policies.get(name)) {
            Some(choice) => choice.or(self.policy.clone()),
            None => self.policy.clone(),
        }
    }
}
