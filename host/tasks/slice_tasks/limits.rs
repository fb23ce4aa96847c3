//! Limits of the queue of slices.

use serde::Deserialize;

/// Limits for tasks, set by the node's owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct QueueLimits {
    /// Maximum number of tasks that have not ended.
    pub entries_max: u64,
    /// Maximum size of their slices, arguments and assets, in bytes.
    pub bytes_max: u64,
    /// Maximum number of ended tasks that clients can still fetch. Beyond it, the tenant with the
    /// most such tasks loses the one that ended first.
    pub finished_max: u64,
    /// Maximum size of what ended tasks hold, in bytes: output, or the input of a failed task.
    /// Beyond it, the tenant with the most bytes loses those of the task that ended first. A single
    /// output above this limit is not stored.
    pub outputs_bytes_max: u64,
}

impl QueueLimits {
    /// Upper bound for both limits on tasks. Each task uses half a kibibyte of memory.
    pub const ENTRIES_MAX: u64 = 1_000_000;
}

impl Default for QueueLimits {
    fn default() -> Self {
        Self {
            entries_max: 10_000,
            bytes_max: 16 << 30,
            finished_max: 10_000,
            outputs_bytes_max: 4 << 30,
        }
    }
}
