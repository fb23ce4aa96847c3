//! Loop of the queue: runs several tasks at once, until it is stopped.

use std::cmp::Reverse;
use std::collections::HashSet;
use std::convert::Infallible;
use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use compute_market::within;
use tokio::task::{JoinError, JoinSet};

use super::task::{Task, TaskId, TaskOutcome, WaitingTask};
use super::{Dequeued, RunningTask, TaskQueue, TaskStoreError, retry};
use crate::job::{JobSpec, RunRequest, Tenant};
use crate::runner::{RunAnswer, RunError, RunProgress, RunResult};
use crate::storage::StorageError;

/// Interval at which the watchers of a running task get its progress.
const PROGRESS_EVERY: Duration = Duration::from_millis(500);

enum Attempt {
    Ended {
        ending: TaskOutcome,
        /// Present if the run has a result.
        result: Option<Arc<RunResult>>,
    },
    Retry,
}

/// Guard of an active task. If it is dropped before the task has ended, the task is requeued. On
/// disk the task never stopped waiting.
struct DequeuedTask {
    queue: Arc<TaskQueue>,
    /// `None` once the task has ended.
    waiting: Option<WaitingTask>,
}

impl Drop for DequeuedTask {
    fn drop(&mut self) {
        if let Some(waiting) = self.waiting.take() {
            self.queue.state().requeue(waiting, Instant::now());
            self.queue.new_work.notify_one();
        }
    }
}

impl TaskQueue {
    /// Runs tasks until `stop` completes. Then it starts no more, and returns when the active tasks
    /// have ended. A caller that cannot wait drops the future; active tasks then start again at the
    /// next start.
    pub async fn work(self: &Arc<Self>, stop: impl Future<Output = ()>) {
        // No owner: each task holds a permit, which has an owner.
        let mut active = JoinSet::new();
        let mut stop = pin!(stop);
        loop {
            loop {
                let next =
                    self.state().take(Instant::now(), |tenant| self.permits.try_acquire(tenant));
                let Some((waiting, running, permit)) = next else { break };
                let queue = self.clone();
                active.spawn(async move {
                    queue.run_task(waiting, running).await;
                    drop(permit);
                });
            }
            let due = self.state().delayed.first_key_value().map(|((due, _), _)| *due);
            tokio::select! {
                () = &mut stop => break,
                () = self.new_work.notified() => {}
                Some(_) = active.join_next() => {}
                () = until(due) => {}
            }
        }
        while active.join_next().await.is_some() {}
    }

    /// Cancels a task, which then ends without a result. If the task reaches an outcome first, that
    /// outcome counts. Returns `None` if `tenant` has no such task.
    pub async fn cancel(
        self: &Arc<Self>,
        tenant: &Tenant,
        id: &TaskId,
    ) -> Result<Option<TaskOutcome>, TaskStoreError> {
        loop {
            let dequeued = self.state().dequeue(tenant, id);
            match dequeued {
                Some(Dequeued::Waited(waiting)) => {
                    let mut dequeued =
                        DequeuedTask { queue: self.clone(), waiting: Some(waiting.clone()) };
                    let ended = self.end(&waiting, &cancelled(), None).await?;
                    dequeued.waiting = None;
                    self.state().end(id, &ended);
                    log_end(id, &cancelled(), None);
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
            break;
        }
        let known = self.store.task(id)?.filter(|known| known.task.options.tenant == *tenant);
        Ok(known.and_then(|known| known.ending))
    }

    /// Cancels the tasks of all tenants but `kept`, and returns their number.
    pub async fn cancel_all_but(
        self: &Arc<Self>,
        kept: &HashSet<Tenant>,
    ) -> Result<usize, TaskStoreError> {
        let mut tasks: Vec<(u64, Tenant, TaskId)> = {
            let state = self.state();
            let others = state.tasks.iter().filter(|(_, task)| !kept.contains(&task.tenant));
            others.map(|(id, task)| (task.number, task.tenant.clone(), *id)).collect()
        };
        // The newest first, so that none starts in the place of a cancelled one.
        tasks.sort_unstable_by_key(|(number, ..)| Reverse(*number));
        for (_, tenant, id) in &tasks {
            self.cancel(tenant, id).await?;
        }
        Ok(tasks.len())
    }

    async fn run_task(self: Arc<Self>, waiting: WaitingTask, running: RunningTask) {
        let mut dequeued = DequeuedTask { queue: self.clone(), waiting: Some(waiting.clone()) };
        let attempt = tokio::select! {
            attempt = self.attempt(&waiting, &running.progress) => attempt,
            () = running.cancel.notified() => Attempt::failed(cancelled()),
            never = self.report_progress(&waiting.id, &running.progress) => match never {},
        };
        let Attempt::Ended { ending, result } = attempt else { return };
        let mut tries = 0;
        let mut stored = result.clone();
        let ended = loop {
            let error = match self.end(&waiting, &ending, stored.clone()).await {
                Ok(ended) => break ended,
                // The task's record is gone, so there is nothing to store.
                Err(TaskStoreError::TaskDamaged { .. }) => break ending.clone(),
                Err(error) => error,
            };
            // The result must not be reported before it is on disk. The permit that this task holds
            // meanwhile slows the other tasks down.
            tracing::error!(task = %waiting.id, "cannot record that the task ended; retrying: \
            {error}");
            self.store.suspect_disk();
            tries += 1;
            tokio::time::sleep(retry::delay(tries.min(retry::STORE_ATTEMPTS))).await;
            if tries == retry::ATTEMPTS_MAX {
                // Drop the output: the outcome alone may fit on a full disk. No caller should wait
                // forever.
                stored = None;
            }
        };
        dequeued.waiting = None;
        self.state().end(&waiting.id, &ended);
        log_end(&waiting.id, &ending, result.as_deref());
    }

    /// Notifies the watchers of a task about its progress, as long as the future is polled.
    async fn report_progress(&self, id: &TaskId, progress: &RunProgress) -> Infallible {
        let far = || (progress.gas_granted(), progress.bytes_read());
        let mut reported = far();
        loop {
            tokio::time::sleep(PROGRESS_EVERY).await;
            if std::mem::replace(&mut reported, far()) != reported {
                self.state().notify(id);
            }
        }
    }

    async fn attempt(self: &Arc<Self>, waiting: &WaitingTask, progress: &RunProgress) -> Attempt {
        let (queue, id) = (self.clone(), waiting.id);
        let read = tokio::task::spawn_blocking(move || queue.request(id)).await;
        let request = match read {
            Ok(Ok(request)) => request,
            Ok(Err(TaskStoreError::TaskDamaged { .. })) => {
                return Attempt::failed(retry::damaged(&id));
            }
            Ok(Err(error)) => return self.failed(waiting, &StorageError::from(error).into()),
            Err(_) => return Attempt::Retry,
        };
        let (market, tenant) = (self.runner.market(), &request.options.tenant);
        let order = market.and_then(|market| market.resume(tenant, id.to_string()));
        let answered = match within(order, self.runner.run_watched(request.clone(), progress)).await
        {
            Ok(answer) if self.lacks_output(&answer) => {
                self.run_for_output(waiting, request, progress, answer).await
            }
            answered => answered,
        };
        match answered {
            Ok(RunAnswer { result, .. }) => {
                let (slice_id, output) = (result.proof.slice_id().clone(), result.proof.output());
                let ending = TaskOutcome::Done { slice_id, outcome: result.outcome, output };
                Attempt::Ended { ending, result: Some(result) }
            }
            Err(error) => self.failed(waiting, &error),
        }
    }

    /// Returns whether only the proof is stored, although the output would fit the quota.
    fn lacks_output(&self, answer: &RunAnswer) -> bool {
        let result = &answer.result;
        result.output.is_none()
            && result.proof.output().bytes <= self.settings.quota.outputs_bytes_max
    }

    /// Runs a known job again for its output. If that is impossible, for example because its module
    /// is gone, the known proof is still the result.
    async fn run_for_output(
        &self,
        waiting: &WaitingTask,
        request: RunRequest,
        progress: &RunProgress,
        known: RunAnswer,
    ) -> Result<RunAnswer, RunError> {
        match self.runner.run_again(request, progress).await {
            Err(error)
                if self.is_tried_again(waiting, &error)
                    || matches!(error, RunError::NotReproduced(_)) =>
            {
                Err(error)
            }
            Err(error) => {
                tracing::warn!(task = %waiting.id, "cannot produce the guest's output again: \
                {error}");
                Ok(known)
            }
            answered => answered,
        }
    }

    fn is_tried_again(&self, waiting: &WaitingTask, error: &RunError) -> bool {
        let mut state = self.state();
        let Some(task) = state.tasks.get_mut(&waiting.id) else { return false };
        task.failure = Some(error.to_string());
        if retry::is_for_waiting(error) {
            task.attempts = task.attempts.min(retry::STORE_ATTEMPTS);
        }
        retry::is_transient(error) && task.attempts < retry::ATTEMPTS_MAX
    }

    fn failed(&self, waiting: &WaitingTask, error: &RunError) -> Attempt {
        if self.is_tried_again(waiting, error) {
            return Attempt::Retry;
        }
        Attempt::failed(retry::ending(&waiting.id, error))
    }

    /// Reads the request of a task whose input is stored.
    pub(super) fn request(&self, id: TaskId) -> Result<RunRequest, TaskStoreError> {
        let known = self.store.task(&id)?.ok_or(TaskStoreError::TaskDamaged { id })?;
        let (settings, slice) = self.store.content(&id)?;
        let Task { workload, options, .. } = known.task;
        let job = JobSpec { workload: workload.into(), settings };
        Ok(RunRequest { job, slice, options })
    }

    /// Makes the outcome and the guest's output durable.
    async fn end(
        &self,
        waiting: &WaitingTask,
        ending: &TaskOutcome,
        result: Option<Arc<RunResult>>,
    ) -> Result<TaskOutcome, TaskStoreError> {
        let (store, id, ending) = (self.store.clone(), waiting.id, ending.clone());
        let end = move || {
            let output = result.as_ref().and_then(|result| result.output.as_deref());
            store.finish(&id, &ending, output)
        };
        let ended = tokio::task::spawn_blocking(end).await;
        let stopped = |error: JoinError| StorageError::Io {
            path: self.store.directory().to_owned(),
            cause: error.into(),
        };
        ended.map_err(stopped)?
    }
}

impl Attempt {
    const fn failed(ending: TaskOutcome) -> Self {
        Self::Ended { ending, result: None }
    }
}

/// Logs the outcome. The HTTP layer has already logged the task's id with the id of the request
/// that created it.
fn log_end(id: &TaskId, ending: &TaskOutcome, result: Option<&RunResult>) {
    match ending {
        TaskOutcome::Done { slice_id, outcome, .. } => {
            let claim = result.map(|result| tracing::field::display(result.proof.claim_digest()));
            let outcome = outcome.code().0;
            tracing::debug!(task = %id, %slice_id, outcome, claim, "task ended");
        }
        TaskOutcome::Failed { code, .. } => {
            tracing::debug!(task = %id, code, "task failed")
        }
    }
}

fn cancelled() -> TaskOutcome {
    TaskOutcome::failed("cancelled", "the task was cancelled by its client")
}

/// Waits until `due`, or forever if there is none.
async fn until(due: Option<Instant>) {
    match due {
        Some(due) => tokio::time::sleep_until(due.into()).await,
        None => std::future::pending().await,
    }
}
