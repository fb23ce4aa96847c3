//! Limits of a queue of jobs of many parts.

use serde::Deserialize;

/// Limits for the tasks of clients, set by the node's owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct PartsQuota {
    /// Maximum number of tasks that wait or run.
    pub entries_max: u64,
    /// Maximum size of these tasks, in bytes. While a task runs, its parts count, too.
    pub bytes_max: u64,
    /// Maximum number of results that clients can still fetch. Beyond it, the tenant with the
    /// most results loses its oldest one.
    pub finished_max: u64,
    /// Maximum size of results, and of the inputs of failed tasks, in bytes. Beyond it, the
    /// tenant with the most bytes loses its oldest task.
    pub finished_bytes_max: u64,
}

impl PartsQuota {
    /// Upper bound for both limits on tasks. Each uses up to four kibibytes of memory.
    pub const ENTRIES_MAX: u64 = 100_000;
}

impl Default for PartsQuota {
    fn default() -> Self {
        Self {
            entries_max: 1_000,
            bytes_max: 64 << 30,
            finished_max: 1_000,
            finished_bytes_max: 64 << 30,
        }
    }
}
