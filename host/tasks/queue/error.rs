//! Errors of the queue, and of the stores of its kinds.

use std::io;
use std::path::{Path, PathBuf};

use compute_base::storage::StorageError;
use compute_jobs::job::{JobError, SliceError};
use compute_market::PaymentError;

use super::id::TaskId;

#[derive(Debug, thiserror::Error)]
pub enum TaskStoreError {
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(
        "the queue of tasks `{}` is damaged: {message}; restore it from a backup, or move the \
        directory away: the node then starts with an empty queue, and the tasks that had not \
        ended are lost",
        path.display()
    )]
    Damaged { path: PathBuf, message: String },
    #[error("the stored input of task `{id}` is damaged; submit the slice again")]
    TaskDamaged { id: TaskId },
    #[error("the stored output `{}` is damaged or missing; submit the slice again to get \
    it", path.display())]
    OutputDamaged { path: PathBuf },
}

impl TaskStoreError {
    pub(crate) fn at(path: &Path) -> impl Fn(io::Error) -> Self + Copy + '_ {
        move |cause| StorageError::at(path)(cause).into()
    }
}

impl From<TaskStoreError> for StorageError {
    fn from(error: TaskStoreError) -> Self {
        match error {
            TaskStoreError::Storage(error) => error,
            error => Self::Owner(Box::new(error)),
        }
    }
}

/// The reason why a task is not accepted. Nothing of it is stored then.
#[derive(Debug, thiserror::Error)]
pub enum QueueError {
    #[error(
        "{entries} tasks with {bytes} bytes are waiting, and your share of the queue is full; try \
        again when some have ended, or ask this node's owner to raise `{table}.entries_max` or \
        `{table}.bytes_max` in config.toml"
    )]
    Full { table: &'static str, entries: u64, bytes: u64 },
    #[error("the {kind} has more than the {} bytes that `{}` in config.toml allows you", limit.bytes, limit.key)]
    TooLarge { kind: &'static str, limit: InputLimit },
    #[error(transparent)]
    Store(#[from] TaskStoreError),
    #[error(transparent)]
    Job(JobError),
    #[error(transparent)]
    Payment(#[from] PaymentError),
    #[error("cannot create an id: the system returned no random bytes: {0}")]
    Random(io::Error),
}

/// Maximum length of the input of a task.
#[derive(Debug)]
pub struct InputLimit {
    pub bytes: u64,
    /// The key in the config that decides it.
    pub key: &'static str,
    /// Code of the error for a longer input.
    pub code: &'static str,
}

impl QueueError {
    /// Returns a stable name for programs.
    pub fn code(&self) -> &'static str {
        match self {
            Self::Full { .. } => "queue_full",
            Self::TooLarge { limit, .. } => limit.code,
            Self::Store(_) => "store",
            Self::Job(error) => error.code(),
            Self::Payment(error) => error.code(),
            Self::Random(_) => "no_randomness",
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub enum RetryError {
    #[error("there is no task `{0}`")]
    NoSuchTask(TaskId),
    #[error("the task has not ended; cancel it first, or wait")]
    NotEnded,
    #[error(
        "the node keeps the input of a task only if it failed, and not forever; submit the {0} again"
    )]
    NoInput(&'static str),
    #[error("a {0} always has the limits of the node; retry it without other limits")]
    FixedLimits(&'static str),
    #[error(transparent)]
    Store(#[from] TaskStoreError),
    #[error(transparent)]
    Slice(#[from] SliceError),
    #[error(transparent)]
    Queue(#[from] QueueError),
}
