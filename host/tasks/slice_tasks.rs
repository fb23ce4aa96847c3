//! Slices as a kind of task. A task that starts again after a crash may have run already; the proof
//! store then provides the result.

mod task;
mod limits;
mod store;
mod kind;

use std::path::Path;
use std::sync::Arc;

use compute_base::semaphore::PermitRule;
use compute_base::time::Clock;
use compute_jobs::job::Tenant;
use compute_runner::WorkloadRunner;

pub use self::kind::{SliceJob, SliceKind};
pub use self::limits::QueueLimits;
use self::store::OpenedTasks;
pub use self::store::{TaskStore, encode_arguments, job_bytes, read_arguments};
pub use self::task::{Task, TaskOutcome, TaskOutput, TaskWorkload};
use crate::queue::{Queue, QueueCapacity, TaskId, TaskKind as _, TaskStatus, TaskStoreError};

/// Active tasks for each guest thread. While one task runs, the outcome of another is written to
/// disk.
const ACTIVE_PER_JOB: usize = 2;

/// Settings of the queue, including its limits.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    pub quota: QueueLimits,
    /// Maximum bytes of a slice.
    pub slice_bytes_max: u64,
    /// Number of guests that the runner runs at once for one tenant.
    pub jobs: usize,
    /// The same for all tenants together, if that is more.
    pub runs_max: usize,
    pub clock: Clock,
}

pub type SliceQueue = Queue<SliceKind>;
pub type SliceStatus = TaskStatus<SliceKind>;

impl SliceQueue {
    /// Opens or creates the queue in `directory`. No other process may have it open. Returns
    /// [`TaskStoreError::Damaged`] if it is damaged.
    pub fn open(
        directory: &Path,
        runner: WorkloadRunner,
        settings: Settings,
    ) -> Result<Arc<Self>, TaskStoreError> {
        let OpenedTasks { store, waiting } = TaskStore::open(directory, settings.quota)?;
        let permits = settings.jobs.max(1).saturating_mul(ACTIVE_PER_JOB);
        let capacity = QueueCapacity {
            entries_max: settings.quota.entries_max,
            bytes_max: settings.quota.bytes_max,
            active: PermitRule::PerOwner { permits, total: settings.runs_max.max(permits) },
            // `JobBacklog::cluster_jobs` is the limit.
            cluster_max: usize::MAX,
        };
        let kind = SliceKind {
            store,
            runner: runner.clone(),
            slice_bytes_max: settings.slice_bytes_max,
            outputs_bytes_max: settings.quota.outputs_bytes_max,
        };
        Ok(Self::new(kind, waiting, capacity, runner, settings.clock))
    }

    /// Returns the stored output of a task's guest. Returns [`TaskOutput::Gone`] if the task is not
    /// done or belongs to another tenant. Reads all of the output to check it;
    /// [`TaskStoreError::OutputDamaged`] means that the check failed.
    pub fn output(&self, tenant: &Tenant, id: &TaskId) -> Result<TaskOutput, TaskStoreError> {
        match self.kind().read(tenant, id)?.and_then(|known| known.ending) {
            Some(TaskOutcome::Done { .. }) => self.store().output(id),
            _ => Ok(TaskOutput::Gone),
        }
    }

    pub fn store(&self) -> &TaskStore {
        &self.kind().store
    }
}
