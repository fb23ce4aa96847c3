//! Remedies in messages about limits: a message of the runner names all ways to raise a limit, and
//! the response to a request only the one that its caller has.

use compute_jobs::job::Allowance;
use compute_proof::JobLimits;
use compute_sandbox::remedies;

/// The limits of a run, and those that its caller may set.
pub struct Remedies {
    /// Whether the caller may exceed the limits of the node.
    pub is_admin: bool,
    pub max: Allowance,
    pub used: JobLimits,
    pub timeout_ms: u64,
}

impl Remedies {
    /// Returns `message` with the remedies that the caller can use.
    pub fn in_message(&self, message: &str) -> String {
        let Self { used, max: Allowance { limits: max, timeout_ms: max_ms }, timeout_ms, .. } =
            self;
        let gas = self.of_limit("limits", "gas", used.gas, max.gas);
        let memory = self.of_limit("limits", "memory_bytes", used.memory_bytes, max.memory_bytes);
        let time = self.of_limit("compute", "timeout_ms", *timeout_ms, *max_ms);
        message
            .replace(remedies::GAS, &gas)
            .replace(remedies::MEMORY, &memory)
            .replace(remedies::TIME, &time)
    }

    fn of_limit(&self, table: &str, key: &str, used: u64, max: u64) -> String {
        if self.is_admin {
            format!("`{key}` in the request raises it")
        } else if used < max {
            format!("`{key}` in the request raises it, to at most {max}")
        } else {
            format!(
                "the node's owner can raise `{key}` below `[{table}]` in config.toml, and start it \
                again"
            )
        }
    }
}
