//! Remedies in messages about limits: a message of the runner names all ways to raise a limit, and
//! the response to a request only the one that its caller has.

use compute_jobs::job::Allowance;
use compute_sandbox::remedies;

use crate::limits::{CallerLimits, LimitKey};

/// The limits that the caller of a run may set, and those of the run.
#[derive(Clone, Copy)]
pub struct Remedies {
    pub limits: CallerLimits,
    pub used: Allowance,
}

impl Remedies {
    /// Returns `message` with the remedies that the caller can use.
    pub fn in_message(&self, message: &str) -> String {
        let remedy = |limit| self.limits.remedy(limit, &self.used);
        message
            .replace(remedies::GAS, &remedy(LimitKey::GAS))
            .replace(remedies::MEMORY, &remedy(LimitKey::MEMORY))
            .replace(remedies::TIME, &remedy(LimitKey::TIME))
    }
}
