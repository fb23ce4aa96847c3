//! Retry of a failed task, with the input that its kind has kept.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use compute_jobs::job::{LimitsChoice, Tenant};
use compute_sandbox::Input as _;
use compute_sandbox::digest::HashThreads;

use super::Queue;
use super::error::{RetryError, TaskStoreError};
use super::id::TaskId;
use super::kind::{TaskInfo, TaskKind};

/// Bytes of an input that are copied at once.
const PIECE_BYTES: u64 = 256 << 10;

impl<K: TaskKind> Queue<K> {
    /// Submits the job of a failed task once more, with other limits if `limits` has some, and
    /// returns the new task's id. Reads the disk.
    pub fn resubmit(
        self: &Arc<Self>,
        tenant: &Tenant,
        id: &TaskId,
        limits: LimitsChoice,
    ) -> Result<TaskId, RetryError> {
        match self.kind.read(tenant, id)? {
            None => return Err(RetryError::NoSuchTask(*id)),
            Some(TaskInfo { ending: None, .. }) => return Err(RetryError::NotEnded),
            Some(TaskInfo { keeps_input: false, .. }) => return Err(RetryError::NoInput(K::NAME)),
            Some(_) => {}
        }
        let (job, input) = self.kind.kept_input(id, limits)?;
        let mut upload = self.begin(tenant)?;
        upload.reserve(input.bytes())?;
        let mut input = input.open(&HashThreads::new(1), &AtomicU64::new(0))?;
        let mut piece = Vec::new();
        for offset in (0..input.len()).step_by(PIECE_BYTES as usize) {
            piece.resize(PIECE_BYTES.min(input.len() - offset) as usize, 0);
            let damaged = |_| TaskStoreError::TaskDamaged { id: *id };
            input.read(offset, &mut piece).map_err(damaged)?;
            upload.write(&piece)?;
        }
        Ok(upload.finish(job)?)
    }
}
