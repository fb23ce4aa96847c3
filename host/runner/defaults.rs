//! Defaults of a run: what it may use, and which machines may run it, if its caller leaves that
//! open.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU8;

use compute_base::digest::Digest;
use compute_jobs::job::{
    Allowance, Placement, Policy, PolicyChoice, PolicyError, Tenant, Workload, built_in,
};

use crate::WorkloadRunner;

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
    /// Modules that were built in before an upgrade, and keep that allowance.
    pub earlier_workloads: BTreeSet<Digest>,
    pub policy: Policy,
    /// Policies by the names of tokens.
    pub policies: BTreeMap<String, PolicyChoice>,
    /// The setting `cluster.quorum_max`.
    pub quorum_max: Option<NonZeroU8>,
}

/// The reason why this node does not follow a policy.
#[derive(Debug, thiserror::Error)]
pub enum PolicyRefusal {
    #[error(transparent)]
    Impossible(#[from] PolicyError),
    #[error("`quorum` is {quorum}; this node allows at most {max} (`cluster.quorum_max`)")]
    QuorumMax { quorum: NonZeroU8, max: NonZeroU8 },
}

impl PolicyRefusal {
    pub const fn code(&self) -> &'static str {
        match self {
            Self::Impossible(error) => error.code(),
            Self::QuorumMax { .. } => "malformed",
        }
    }
}

impl RunDefaults {
    /// Returns what a run of `workload` may use.
    pub fn allowance(&self, workload: &Workload) -> Allowance {
        let module = workload.digest();
        match built_in(&module).is_some() || self.earlier_workloads.contains(&module) {
            true => self.of_built_in,
            false => self.of_strangers,
        }
    }

    /// Returns the policy of a run. It is kept without a cluster too, because a task can outlast a
    /// restart into one.
    pub fn policy(
        &self,
        tenant: &Tenant,
        choice: &PolicyChoice,
        runner: &WorkloadRunner,
    ) -> Result<Policy, PolicyRefusal> {
        choice.check()?;
        let mut policy = self.merged(tenant, choice);
        if !runner.has_cluster() && policy.quorum().is_some() {
            if choice.quorum.is_some() {
                return Err(PolicyError::NoCluster.into());
            }
            policy.placement = Placement::Here;
        }
        let raised = choice.quorum.filter(|it| Some(*it) > self.policy_of(tenant).quorum());
        if let Some((quorum, max)) = raised.zip(self.quorum_max).filter(|(it, max)| it > max) {
            return Err(PolicyRefusal::QuorumMax { quorum, max });
        }
        // A quorum and its owners can come from different sources.
        PolicyChoice::from(policy.clone()).check()?;
        Ok(policy)
    }

    /// Merges the policies of a request, its token and the config.
    pub(crate) fn merged(&self, tenant: &Tenant, choice: &PolicyChoice) -> Policy {
        let mut policy = choice.or(self.policy_of(tenant));
        if policy.placement == Placement::Anywhere && self.policy.quorum().is_some() {
            // `here=false` has lifted the token's `here`, which hid the config's quorum.
            policy.placement = self.policy.placement;
        }
        policy
    }

    /// Returns the policy for the slices of `tenant`, as far as a request leaves it open.
    pub fn policy_of(&self, tenant: &Tenant) -> Policy {
        match tenant.token().and_then(|name| self.policies.get(name)) {
            Some(choice) => choice.or(self.policy.clone()),
            None => self.policy.clone(),
        }
    }
}
