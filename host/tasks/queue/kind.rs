//! `TaskKind`: what differs between slices, videos and other tasks.

use std::fmt::Debug;

use compute_base::shares::Share;
use compute_jobs::job::{LimitsChoice, Slice, Tenant};
use parking_lot::Mutex;

use super::error::{InputLimit, QueueError, RetryError, TaskStoreError};
use super::id::TaskId;
use super::retry::{self, AttemptError};

/// Part of the space for results that the input of one failed task may take. So a failure evicts
/// few results of others.
pub const KEPT_INPUT_SHARE: u64 = 16;

/// A kind of task: its files, and its work. The methods that are not `async` may wait for a disk.
pub trait TaskKind: Send + Sync + Sized + 'static {
    /// Name in messages and in the list of runs.
    const NAME: &str;
    /// Table in the config that has the quota.
    const TABLE: &str;
    /// Whether an interrupted attempt keeps its work. A node that stops then does not wait for it.
    const RESUMES: bool;

    /// The request of a client, without the input.
    type Job;
    /// An input that is being written. Dropping it deletes the bytes.
    type Staged: Send;
    /// The request as it is stored.
    type Task: Clone + Debug;
    /// Counters that an attempt shares with its watchers.
    type Progress: Clone + Debug + Default + Send + Sync;
    type Outcome: Clone + Debug + Send + Sync;
    /// A result that is stored with the outcome if the disk has space for it.
    type Output: Clone + Send + Sync;

    /// `share` is the most that the tenant can have in the queue.
    fn input_limit(&self, share: u64) -> InputLimit;

    /// Checks a job, and returns the bytes that it adds to its input.
    fn admit(_job: &Self::Job) -> Result<u64, QueueError> {
        Ok(0)
    }

    fn stage(&self) -> Result<Self::Staged, TaskStoreError>;

    fn write(&self, staged: &mut Self::Staged, bytes: &[u8]) -> Result<(), TaskStoreError>;

    /// Makes a task durable. Returns its number, which grows with each accepted task.
    fn accept(
        &self,
        new: &NewTask,
        job: Self::Job,
        input: Self::Staged,
    ) -> Result<u64, TaskStoreError>;

    /// Returns the task if it belongs to `tenant`.
    fn read(&self, tenant: &Tenant, id: &TaskId) -> Result<Option<InfoOf<Self>>, TaskStoreError>;

    /// Runs a task. The queue drops the future to cancel it.
    fn attempt(
        &self,
        task: &ActiveTask<Self::Progress>,
    ) -> impl Future<Output = Result<(Self::Outcome, Self::Output), AttemptError>> + Send;

    /// Returns the outcome of a task without a result.
    fn failure(code: &str, message: &str) -> Self::Outcome;

    /// Makes the outcome durable, and evicts the oldest results above the quota. If the task had
    /// ended already, returns its first outcome.
    fn finish(
        &self,
        id: &TaskId,
        outcome: &Self::Outcome,
        output: Option<&Self::Output>,
    ) -> Result<Self::Outcome, TaskStoreError>;

    /// Prepares the cancellation of a task whose client is gone.
    fn abandon(&self, _id: &TaskId) {}

    /// Returns the job and the input of a task that [keeps its input](TaskInfo::keeps_input).
    fn kept_input(
        &self,
        id: &TaskId,
        limits: LimitsChoice,
    ) -> Result<(Self::Job, Slice), RetryError>;

    /// Returns the bytes that ended tasks hold.
    fn held_bytes(&self) -> u64;
}

/// A task that is being accepted.
pub struct NewTask {
    pub id: TaskId,
    pub tenant: Tenant,
    pub accepted_ms: u64,
}

/// A task that has not ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WaitingTask {
    /// Grows with each accepted task.
    pub number: u64,
    pub tenant: Tenant,
    pub id: TaskId,
    /// Its part of the quota: the bytes of its input and its job.
    pub bytes: u64,
}

/// The stored data of a task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskInfo<T, O> {
    pub task: T,
    pub input_bytes: u64,
    pub accepted_ms: u64,
    /// `None` while the task has not ended.
    pub ending: Option<O>,
    /// Whether the task has ended and can be submitted again, because its input is still stored.
    pub keeps_input: bool,
}

pub type InfoOf<K> = TaskInfo<<K as TaskKind>::Task, <K as TaskKind>::Outcome>;

/// A task during an attempt.
pub struct ActiveTask<P> {
    pub id: TaskId,
    pub tenant: Tenant,
    pub progress: P,
    /// Attempts since this process started, including this one.
    pub(super) attempts: u32,
    /// The part of the quota that the attempt holds in addition to the task.
    pub(super) scratch: Mutex<Share<Tenant>>,
}

impl<P> ActiveTask<P> {
    /// Counts temporary files for the tenant. They may exceed its share: an accepted task runs, and
    /// only new ones have to wait.
    pub fn set_scratch_bytes(&self, bytes: u64) {
        self.scratch.lock().set(bytes);
    }

    /// Returns whether another attempt follows if this one fails with `error`.
    pub fn is_retried_after(&self, error: &AttemptError) -> bool {
        error.retry.counted(self.attempts).is_some_and(|count| count < retry::ATTEMPTS_MAX)
    }
}
