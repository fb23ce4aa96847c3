//! Upload of a task: first the bytes of the slice as they arrive, then the request. The task's id
//! is returned when all of it is on disk.

use std::io;
use std::sync::Arc;

use compute_market::{Order, PaymentError};

use super::TaskQueue;
use super::store::{AcceptError, StagedTask};
use super::task::{Task, TaskId, TaskWorkload};
use crate::base::random::random_bytes;
use crate::job::{JobError, JobSpec, RunOptions, Tenant};

/// The reason why a task is not accepted. Nothing of it is stored then.
#[derive(Debug, thiserror::Error)]
pub enum QueueError {
    #[error(transparent)]
    Accept(#[from] AcceptError),
    #[error(
        "the slice has more than the {max} bytes that `serve.slice_bytes_max` in config.toml allows"
    )]
    TooLarge { max: u64 },
    #[error(transparent)]
    Job(JobError),
    #[error(transparent)]
    Payment(#[from] PaymentError),
    #[error("cannot create an id: the system returned no random bytes: {0}")]
    Random(io::Error),
}

impl QueueError {
    /// Returns a stable name for programs.
    pub fn code(&self) -> &'static str {
        match self {
            Self::Accept(AcceptError::Full { .. }) => "queue_full",
            Self::Accept(AcceptError::Store(_)) => "store",
            Self::TooLarge { .. } => "slice_too_large",
            Self::Job(error) => error.code(),
            Self::Payment(error) => error.code(),
            Self::Random(_) => "no_randomness",
        }
    }
}

/// An upload in progress. If it is dropped, nothing of it is stored.
pub struct TaskUpload {
    queue: Arc<TaskQueue>,
    staged: StagedTask,
    order: Option<Arc<Order>>,
}

impl TaskQueue {
    /// Starts the upload of a slice from `tenant`.
    pub fn begin(self: &Arc<Self>, tenant: &Tenant) -> Result<TaskUpload, QueueError> {
        let order = self.runner.market().and_then(|market| market.order_of(tenant));
        Ok(TaskUpload { queue: self.clone(), staged: self.store.begin(tenant)?, order })
    }
}

impl TaskUpload {
    /// Checks, before any byte is received, that the quota has space for a slice of `bytes`.
    pub fn check_quota(&self, bytes: u64) -> Result<(), QueueError> {
        let max = self.queue.settings.slice_bytes_max;
        if bytes > max {
            return Err(QueueError::TooLarge { max });
        }
        Ok(self.staged.check_quota(bytes)?)
    }

    /// Appends bytes to the slice. Writes to disk.
    pub fn write(&mut self, bytes: &[u8]) -> Result<(), QueueError> {
        let max = self.queue.settings.slice_bytes_max;
        if self.staged.bytes().saturating_add(bytes.len() as u64) > max {
            return Err(QueueError::TooLarge { max });
        }
        Ok(self.staged.write(bytes)?)
    }

    /// Makes the whole task durable and returns its id. From then on the task will have an outcome,
    /// whatever happens to the process. The task belongs to the tenant of [`TaskQueue::begin`].
    pub fn finish(self, job: JobSpec, options: RunOptions) -> Result<TaskId, QueueError> {
        let Self { queue, staged, order } = self;
        job.settings.check().map_err(QueueError::Job)?;
        let task = Task {
            id: random_bytes().map(TaskId::from_bytes).map_err(QueueError::Random)?,
            workload: TaskWorkload::from(&job.workload),
            limits: job.settings.limits,
            options: RunOptions { tenant: staged.tenant().clone(), ..options },
            accepted_ms: (queue.settings.clock)(),
        };
        order.map_or(Ok(()), |order| order.accept(task.id.to_string()))?;
        let waiting = staged.finish(&task, &job.settings)?;
        queue.state().add(waiting);
        queue.new_work.notify_one();
        Ok(task.id)
    }
}
