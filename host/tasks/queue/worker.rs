//! Loop of the queue: runs several tasks at once, until it is stopped.

use std::collections::HashSet;
use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use compute_base::blocking::blocking;
use compute_base::storage::{Reserve, StorageError};
use compute_jobs::job::Tenant;
use compute_market::within;
use parking_lot::Mutex;
use tokio::task::JoinSet;

use super::Queue;
use super::error::TaskStoreError;
use super::id::TaskId;
use super::kind::{ActiveTask, TaskKind, WaitingTask};
use super::retry::{self, AttemptError, RetryRule};
use super::state::{Dequeued, RunningTask};

/// Interval at which the watchers of a running task get its progress.
const PROGRESS_EVERY: Duration = Duration::from_millis(500);

/// Guard of a task that has left the queue. If it is dropped before the task has ended, the task is
/// requeued. On disk the task never stopped waiting.
struct DequeuedTask<K: TaskKind> {
    queue: Arc<Queue<K>>,
    waiting: WaitingTask,
}

impl<K: TaskKind> Drop for DequeuedTask<K> {
    fn drop(&mut self) {
        self.queue.state.lock().requeue(self.waiting.clone(), Instant::now());
        self.queue.new_work.notify_one();
    }
}

impl<K: TaskKind> Queue<K> {
    /// Runs tasks until `stop` completes. Then it starts no more, and returns when the active tasks
    /// have ended, or at once if they [resume](TaskKind::RESUMES). A caller that cannot wait drops
    /// the future; active tasks then start again at the next start.
    pub async fn work(self: &Arc<Self>, stop: impl Future<Output = ()>) {
        // No owner: each task holds a permit, which has an owner.
        let mut active = JoinSet::new();
        let mut stop = pin!(stop);
        let mut backlog = self.runner.backlog();
        loop {
            loop {
                let has_cores = self.cluster_permits.in_use() < backlog.cluster_jobs();
                let further = has_cores.then_some(&self.cluster_permits);
                let permit = |tenant: &_| {
                    self.permits.try_acquire(tenant).or_else(|| further?.try_acquire(tenant))
                };
                let next = self.state.lock().take(Instant::now(), permit);
                let Some((waiting, running, permit)) = next else { break };
                let task = DequeuedTask { queue: self.clone(), waiting };
                active.spawn(async move {
                    task.run(running).await;
                    drop(permit);
                });
            }
            backlog.set(self.state.lock().waiting());
            let due = self.state.lock().delayed.first_key_value().map(|((due, _), _)| *due);
            tokio::select! {
                () = &mut stop => break,
                () = self.new_work.notified() => {}
                Some(_) = active.join_next() => {}
                () = backlog.resized() => {}
                () = until(due) => {}
            }
        }
        if K::RESUMES {
            active.abort_all();
        }
        while active.join_next().await.is_some() {}
    }

    /// Cancels a task, which then ends without a result. If the task reaches an outcome first, that
    /// outcome counts. Returns `None` if `tenant` has no such task.
    pub async fn cancel(
        self: &Arc<Self>,
        tenant: &Tenant,
        id: &TaskId,
    ) -> Result<Option<K::Outcome>, TaskStoreError> {
        loop {
            let dequeued = self.state.lock().dequeue(tenant, id);
            match dequeued {
                Some(Dequeued::Waited(waiting)) => {
                    let task = Arc::new(DequeuedTask { queue: self.clone(), waiting });
                    task.end(cancelled::<K>(), None).await?;
                }
                Some(Dequeued::Runs { cancel, mut changes }) => {
                    cancel.notify_one();
                    // A requeued task is cancelled by the next iteration.
                    if changes.changed().await.is_ok() {
                        continue;
                    }
                }
                None => {}
            }
            return Ok(self.kind.read(tenant, id)?.and_then(|known| known.ending));
        }
    }

    /// Cancels the tasks of all tenants but `kept`, and returns their number.
    pub async fn cancel_all_but(
        self: &Arc<Self>,
        kept: &HashSet<Tenant>,
    ) -> Result<usize, TaskStoreError> {
        // The newest first, so that none starts in the place of a cancelled one.
        let tasks = self.live(|tenant| !kept.contains(tenant));
        for WaitingTask { tenant, id, .. } in &tasks {
            self.kind.abandon(id);
            self.cancel(tenant, id).await?;
        }
        Ok(tasks.len())
    }
}

impl<K: TaskKind> DequeuedTask<K> {
    /// Makes one attempt. Unless another one follows, ends the task.
    async fn run(self, running: RunningTask<K::Progress>) {
        let Some((outcome, mut output)) = self.attempt(running).await else { return };
        let task = Arc::new(self);
        let mut tries = 0;
        // The result must not be reported before it is on disk. The permit that this task holds
        // meanwhile slows the other tasks down.
        while let Err(error) = task.clone().end(outcome.clone(), output.clone()).await {
            let id = task.waiting.id;
            tracing::error!(task = %id, "cannot record that the task ended; retrying: {error}");
            task.queue.reserve.get().into_iter().for_each(Reserve::suspect);
            tries += 1;
            tokio::time::sleep(retry::delay(tries.min(retry::STORE_ATTEMPTS))).await;
            if tries == retry::ATTEMPTS_MAX {
                // The outcome alone may fit on a full disk. No caller should wait forever.
                output = None;
            }
        }
    }

    /// Returns the outcome and the output, or `None` if another attempt follows.
    async fn attempt(
        &self,
        running: RunningTask<K::Progress>,
    ) -> Option<(K::Outcome, Option<K::Output>)> {
        let Self { queue, waiting: WaitingTask { id, tenant, .. } } = self;
        let task = ActiveTask {
            id: *id,
            tenant: tenant.clone(),
            progress: running.progress,
            attempts: running.attempts,
            scratch: Mutex::new(queue.bytes.restore(tenant, 0)),
        };
        let order = queue.runner.market().map_or(Ok(None), |it| it.resume(tenant, id.to_string()));
        let attempt = async {
            let order = order.map_err(|error| AttemptError::of_run(id, &error.into()))?;
            within(order, queue.kind.attempt(&task)).await
        };
        let attempted = tokio::select! {
            attempted = attempt => attempted,
            () = running.cancel.notified() => return Some((cancelled::<K>(), None)),
            never = self.report_progress() => match never {},
        };
        match attempted {
            Ok((outcome, output)) => Some((outcome, Some(output))),
            Err(error) if task.is_retried_after(&error) => {
                self.note_failure(error);
                None
            }
            Err(AttemptError { code, message, cause, .. }) => {
                if cause != message {
                    tracing::error!(task = %id, "the node has failed to run a task: {cause}");
                }
                Some((K::failure(code, &message), None))
            }
        }
    }

    fn note_failure(&self, AttemptError { retry, cause, .. }: AttemptError) {
        if retry == RetryRule::Counted {
            tracing::warn!(task = %self.waiting.id, "the task is tried again: {cause}");
        }
        if let Some(task) = self.queue.state.lock().tasks.get_mut(&self.waiting.id) {
            task.attempts = retry.counted(task.attempts).unwrap_or(task.attempts);
            task.failure = Some(cause);
        }
    }

    /// Notifies the watchers of the task, as long as the future is polled.
    async fn report_progress(&self) -> Infallible {
        loop {
            tokio::time::sleep(PROGRESS_EVERY).await;
            self.queue.state.lock().notify(&self.waiting.id);
        }
    }

    /// Makes the outcome durable, and then reports it. Both happen even if the caller goes away.
    async fn end(
        self: Arc<Self>,
        outcome: K::Outcome,
        output: Option<K::Output>,
    ) -> Result<(), TaskStoreError> {
        let end = move || {
            let id = &self.waiting.id;
            let outcome = match self.queue.kind.finish(id, &outcome, output.as_ref()) {
                // The task's record is gone, so there is nothing to store.
                Err(TaskStoreError::TaskDamaged { .. }) => outcome,
                finished => finished?,
            };
            self.queue.state.lock().end(id, outcome);
            Ok(())
        };
        blocking(end).await.map_err(|error| StorageError::Owner(error.into()))?
    }
}

fn cancelled<K: TaskKind>() -> K::Outcome {
    K::failure("cancelled", "the task was cancelled by its client")
}

/// Waits until `due`, or forever if there is none.
async fn until(due: Option<Instant>) {
    match due {
        Some(due) => tokio::time::sleep_until(due.into()).await,
        None => std::future::pending().await,
    }
}
