//! Tasks: slices that the node has accepted to run later. `TaskQueue` runs each of them to an end.
//! A task is on disk before its id is returned. A task that had not ended when the process died
//! starts again at the next start. If the task had already run, the proof store provides the
//! result.

mod task;
mod quota;
mod store;
mod fair_queue;
/// Retry policy, which videos follow too.
pub mod retry;
mod upload;
mod worker;
mod resubmit;

use std::collections::{BTreeMap, HashMap};
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, watch};

use self::fair_queue::FairQueue;
pub use self::quota::QueueLimits;
pub use self::resubmit::RetryError;
pub use self::store::{AcceptError, OpenedTasks, StagedTask, TaskStore, TaskStoreError};
pub use self::task::{
    NotATaskId, Task, TaskId, TaskInfo, TaskOutcome, TaskOutput, TaskWorkload, WaitingTask,
};
pub use self::upload::{QueueError, TaskUpload};
use crate::job::Tenant;
use crate::runner::{RunProgress, WorkloadRunner};

/// Active tasks for each guest thread. While one task runs, the outcome of another is written to
/// disk.
const ACTIVE_PER_JOB: usize = 2;

/// Settings of the queue, including its limits.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    pub quota: QueueLimits,
    /// Maximum bytes of a slice.
    pub slice_bytes_max: u64,
    /// Number of guests that the runner runs at once.
    pub jobs: usize,
    /// Additional guests for tenants that run nothing.
    pub spare_jobs: usize,
    /// Returns the time in milliseconds since 1970-01-01 UTC.
    pub clock: fn() -> u64,
}

pub struct TaskQueue {
    store: Arc<TaskStore>,
    runner: WorkloadRunner,
    settings: Settings,
    state: Mutex<QueueState>,
    /// Permits for active tasks.
    permits: crate::base::semaphore::FairSemaphore<Tenant>,
    /// Wakes the worker loop when a new task can run.
    new_work: Notify,
}

/// State of the tasks that have not ended.
#[derive(Default)]
struct QueueState {
    turns: FairQueue,
    /// Failed tasks, by the time of their next attempt.
    delayed: BTreeMap<(Instant, u64), WaitingTask>,
    tasks: HashMap<TaskId, LiveTask>,
    running: u64,
}

struct LiveTask {
    number: u64,
    tenant: Tenant,
    /// Attempts since this process started.
    attempts: u32,
    /// The reason why the last attempt failed.
    failure: Option<String>,
    running: Option<RunningTask>,
    /// Created on the first call of `watch`, and closed when the task has ended.
    changes: Option<watch::Sender<TaskPhase>>,
}

#[derive(Clone, Default)]
struct RunningTask {
    progress: RunProgress,
    /// Cancels the task, which then ends without a result.
    cancel: Arc<Notify>,
}

/// Snapshot of a task.
#[derive(Clone, Debug)]
pub struct Status {
    pub known: TaskInfo,
    pub phase: TaskPhase,
    /// The reason why the task cannot go on, if it waits for a deposit.
    pub shortfall: Option<String>,
}

#[derive(Clone, Debug)]
pub enum TaskPhase {
    /// `ahead` tasks run before this one. `attempts` attempts have been made and have failed.
    Waiting {
        ahead: u64,
        attempts: u32,
    },
    Running {
        progress: RunProgress,
    },
    Ended(TaskOutcome),
}

/// Size of the queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QueueStats {
    pub waiting: u64,
    pub running: u64,
    /// Bytes of slices, arguments and assets of these tasks, and of uploads in progress.
    pub bytes: u64,
    /// Bytes that ended tasks hold: output, and the input of failed ones.
    pub output_bytes: u64,
}

impl TaskQueue {
    /// Opens or creates the queue in `directory`. No other process may have it open. Returns
    /// [`TaskStoreError::Damaged`] if it is damaged.
    pub fn open(
        directory: &Path,
        runner: WorkloadRunner,
        settings: Settings,
    ) -> Result<Arc<Self>, TaskStoreError> {
        let OpenedTasks { store, waiting } = TaskStore::open(directory, settings.quota)?;
        let mut state = QueueState::default();
        waiting.into_iter().for_each(|waiting| state.add(waiting));
        let active_max = settings.jobs.max(1).saturating_mul(ACTIVE_PER_JOB);
        // No wait list (0 places): waiting tasks have their own fair queue.
        let permits =
            crate::base::semaphore::FairSemaphore::new(active_max, settings.spare_jobs, 0);
        Ok(Arc::new(Self {
            store,
            runner,
            settings,
            state: Mutex::new(state),
            permits,
            new_work: Notify::new(),
        }))
    }

    /// Returns the task if it belongs to `tenant`. Reads the disk.
    pub fn status(&self, tenant: &Tenant, id: &TaskId) -> Result<Option<Status>, TaskStoreError> {
        // A live task is reported as not ended, even if the store already has its outcome.
        let phase = {
            let state = self.state();
            state.tasks.get(id).map(|task| state.phase(task))
        };
        let known = self.store.task(id)?.filter(|known| known.task.options.tenant == *tenant);
        Ok(known.and_then(|known| {
            let phase = phase.or_else(|| known.ending.clone().map(TaskPhase::Ended))?;
            Some(Status { known, shortfall: self.shortfall(id, &phase), phase })
        }))
    }

    /// Returns [`Status::shortfall`] for a task in this phase.
    pub(crate) fn shortfall(&self, id: &TaskId, phase: &TaskPhase) -> Option<String> {
        let waits = matches!(phase, TaskPhase::Waiting { .. });
        self.runner.market().filter(|_| waits)?.shortfall(&id.to_string())
    }

    /// Returns the tasks of `tenant` that have not ended, newest first, with their numbers. These
    /// are below `before`.
    pub fn live(&self, tenant: &Tenant, before: u64) -> Vec<(u64, TaskId)> {
        let state = self.state();
        let of_tenant = state.tasks.iter().filter(|(_, task)| task.tenant == *tenant);
        let mut live: Vec<_> = of_tenant.map(|(id, task)| (task.number, *id)).collect();
        drop(state);
        live.retain(|(number, _)| *number < before);
        live.sort_unstable_by(|one, other| other.cmp(one));
        live
    }

    pub const fn runner(&self) -> &WorkloadRunner {
        &self.runner
    }

    /// Returns why the last attempt at a task failed, for the node's owner.
    pub fn last_failure(&self, id: &TaskId) -> Option<String> {
        self.state().tasks.get(id)?.failure.clone()
    }

    /// Watches the task's phase. The phase changes when the task starts, makes progress, waits
    /// again, and ends; the end is the last change. Returns `None` if the task has ended or belongs
    /// to another tenant.
    pub fn watch(&self, tenant: &Tenant, id: &TaskId) -> Option<watch::Receiver<TaskPhase>> {
        let mut state = self.state();
        state.changes(tenant, id)
    }

    /// Returns how many tasks of one tenant wait, and the first `max` of them in the order of their
    /// turns. Reads the disk.
    pub fn waiting(
        &self,
        tenant: &Tenant,
        max: usize,
    ) -> Result<(u64, Vec<Status>), TaskStoreError> {
        let (count, first) = {
            let state = self.state();
            let (in_turn, mut first) = state.turns.first_of(tenant, max);
            let later: Vec<TaskId> = state
                .delayed
                .values()
                .filter(|waiting| waiting.tenant == *tenant)
                .map(|waiting| waiting.id)
                .collect();
            first.extend(later.iter().take(max - first.len()));
            (in_turn + later.len() as u64, first)
        };
        let mut waiting = Vec::new();
        for id in first {
            // The task may have started in the meantime.
            waiting.extend(
                self.status(tenant, &id)?
                    .filter(|status| matches!(status.phase, TaskPhase::Waiting { .. })),
            );
        }
        Ok((count, waiting))
    }

    /// Returns the stored output of a task's guest. Returns [`TaskOutput::Gone`] if the task is not
    /// done or belongs to another tenant. Reads all of the output to check it;
    /// [`TaskStoreError::OutputDamaged`] means that the check failed.
    pub fn output(&self, tenant: &Tenant, id: &TaskId) -> Result<TaskOutput, TaskStoreError> {
        match self.store.task(id)?.filter(|known| known.task.options.tenant == *tenant) {
            Some(TaskInfo { ending: Some(TaskOutcome::Done { .. }), .. }) => self.store.output(id),
            _ => Ok(TaskOutput::Gone),
        }
    }

    pub fn store(&self) -> &TaskStore {
        &self.store
    }

    pub fn depth(&self) -> QueueStats {
        let (_, bytes) = self.store.reserved();
        let state = self.state();
        let waiting = state.tasks.len() as u64 - state.running;
        QueueStats {
            waiting,
            running: state.running,
            bytes,
            output_bytes: self.store.output_bytes(),
        }
    }

    fn state(&self) -> MutexGuard<'_, QueueState> {
        self.state.lock()
    }
}

enum Dequeued {
    Waited(WaitingTask),
    Runs { cancel: Arc<Notify>, changes: watch::Receiver<TaskPhase> },
}

impl QueueState {
    fn phase(&self, task: &LiveTask) -> TaskPhase {
        match &task.running {
            Some(running) => TaskPhase::Running { progress: running.progress.clone() },
            None => TaskPhase::Waiting {
                ahead: self.turns.ahead(&task.tenant, task.number),
                attempts: task.attempts,
            },
        }
    }

    fn changes(&mut self, tenant: &Tenant, id: &TaskId) -> Option<watch::Receiver<TaskPhase>> {
        let task = self.tasks.get(id).filter(|task| task.tenant == *tenant)?;
        let phase = self.phase(task);
        let task = self.tasks.get_mut(id)?;
        Some(task.changes.get_or_insert_with(|| watch::Sender::new(phase)).subscribe())
    }

    /// Notifies the watchers of the task.
    fn notify(&self, id: &TaskId) {
        if let Some((task, changes)) =
            self.tasks.get(id).and_then(|task| Some((task, task.changes.as_ref()?)))
        {
            changes.send_replace(self.phase(task));
        }
    }

    fn add(&mut self, waiting: WaitingTask) {
        let WaitingTask { number, tenant, id } = waiting.clone();
        self.tasks.insert(
            id,
            LiveTask { number, tenant, attempts: 0, failure: None, running: None, changes: None },
        );
        self.turns.push(waiting);
    }

    /// Dequeues the next task and marks it as running.
    fn take<P>(
        &mut self,
        now: Instant,
        permit: impl Fn(&Tenant) -> Option<P>,
    ) -> Option<(WaitingTask, RunningTask, P)> {
        while let Some(due) = self.delayed.first_entry().filter(|due| due.key().0 <= now) {
            let waiting = due.remove();
            self.turns.push(waiting);
        }
        let (waiting, permit) = self.turns.next(permit)?;
        let task = self.tasks.get_mut(&waiting.id)?;
        let running = task.running.insert(RunningTask::default()).clone();
        task.attempts += 1;
        self.running += 1;
        self.notify(&waiting.id);
        Some((waiting, running, permit))
    }

    /// Takes a waiting task out of the queue, for its cancellation.
    fn dequeue(&mut self, tenant: &Tenant, id: &TaskId) -> Option<Dequeued> {
        let task = self.tasks.get_mut(id).filter(|task| task.tenant == *tenant)?;
        if let Some(running) = &task.running {
            let cancel = running.cancel.clone();
            return Some(Dequeued::Runs { cancel, changes: self.changes(tenant, id)? });
        }
        let waiting = WaitingTask { number: task.number, tenant: tenant.clone(), id: *id };
        task.running = Some(RunningTask::default());
        self.running += 1;
        self.turns.remove(&waiting);
        self.delayed.retain(|_, delayed| delayed.id != *id);
        Some(Dequeued::Waited(waiting))
    }

    /// Requeues a task after a failed attempt.
    fn requeue(&mut self, waiting: WaitingTask, now: Instant) {
        if let Some(task) = self.tasks.get_mut(&waiting.id) {
            self.running -= 1;
            task.running = None;
            let due = now + retry::delay(task.attempts);
            self.notify(&waiting.id);
            self.delayed.insert((due, waiting.number), waiting);
        }
    }

    /// Removes an ended task and notifies its watchers.
    fn end(&mut self, id: &TaskId, ending: &TaskOutcome) {
        if let Some(task) = self.tasks.remove(id) {
            self.running -= 1;
            if let Some(changes) = task.changes {
                changes.send_replace(TaskPhase::Ended(ending.clone()));
            }
        }
    }
}
