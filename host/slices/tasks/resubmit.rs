//! Retry of a failed task, with the input that the store has kept.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use super::store::TaskStoreError;
use super::task::TaskId;
use super::upload::QueueError;
use super::{TaskInfo, TaskQueue};
use crate::digest::HashThreads;
use crate::job::{LimitsChoice, Reuse, RunOptions, RunRequest, SliceError, Tenant};
use crate::sandbox::Input as _;

/// Bytes of a slice that are copied at once.
const PIECE_BYTES: u64 = 256 << 10;

#[derive(Debug, thiserror::Error)]
pub enum RetryError {
    #[error("there is no task `{0}`")]
    NoSuchTask(TaskId),
    #[error("the task has not ended; cancel it first, or wait")]
    NotEnded,
    #[error(
        "the node keeps the input of a task only if it failed, and not forever; submit the \
    slice again"
    )]
    NoInput,
    #[error(transparent)]
    Store(#[from] TaskStoreError),
    #[error(transparent)]
    Slice(#[from] SliceError),
    #[error(transparent)]
    Queue(#[from] QueueError),
}

impl TaskQueue {
    /// Submits the job of a failed task once more, with other limits if `limits` has some, and
    /// returns the new task's id. It runs even if the result is known. Reads the disk.
    pub fn resubmit(
        self: &Arc<Self>,
        tenant: &Tenant,
        id: &TaskId,
        limits: LimitsChoice,
    ) -> Result<TaskId, RetryError> {
        match self.store.task(id)?.filter(|known| known.task.options.tenant == *tenant) {
            None => return Err(RetryError::NoSuchTask(*id)),
            Some(TaskInfo { ending: None, .. }) => return Err(RetryError::NotEnded),
            Some(TaskInfo { keeps_input: false, .. }) => return Err(RetryError::NoInput),
            Some(_) => {}
        }
        let RunRequest { mut job, slice, options } = self.request(*id)?;
        let mut upload = self.begin(tenant)?;
        let mut slice = slice.open(&HashThreads::new(1), &AtomicU64::new(0))?;
        upload.check_quota(slice.len())?;
        let mut piece = Vec::new();
        for offset in (0..slice.len()).step_by(PIECE_BYTES as usize) {
            piece.resize(PIECE_BYTES.min(slice.len() - offset) as usize, 0);
            let damaged = |_| TaskStoreError::TaskDamaged { id: *id };
            slice.read(offset, &mut piece).map_err(damaged)?;
            upload.write(&piece)?;
        }
        let former = job.settings.limits;
        job.settings.limits = limits.limits_or(former);
        let options = RunOptions {
            // A slice's id belongs to one job, and the limits are a part of that.
            id: options.id.filter(|_| job.settings.limits == former),
            timeout: limits.timeout_ms.map(Duration::from_millis).or(options.timeout),
            reuse: Reuse::Never,
            ..options
        };
        Ok(upload.finish(job, options)?)
    }
}
