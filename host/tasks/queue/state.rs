//! State of the tasks that have not ended.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Instant;

use compute_base::shares::Share;
use compute_jobs::job::Tenant;
use tokio::sync::{Notify, watch};

use super::fair_queue::FairQueue;
use super::id::TaskId;
use super::kind::WaitingTask;
use super::retry;

/// Phase of a task with the progress `P` and the outcome `O`.
#[derive(Clone, Debug)]
pub enum TaskPhase<P, O> {
    /// `ahead` tasks run before this one. `attempts` attempts have been made and have failed.
    Waiting {
        ahead: u64,
        attempts: u32,
    },
    Running {
        progress: P,
    },
    Ended(O),
}

pub struct QueueState<P, O> {
    pub turns: FairQueue,
    /// Failed tasks, by the time of their next attempt.
    pub delayed: BTreeMap<(Instant, u64), WaitingTask>,
    pub tasks: HashMap<TaskId, LiveTask<P, O>>,
    pub running: u64,
}

pub struct LiveTask<P, O> {
    pub waiting: WaitingTask,
    /// Attempts since this process started.
    pub attempts: u32,
    /// The reason why the last attempt failed.
    pub failure: Option<String>,
    running: Option<RunningTask<P>>,
    /// Created for the first watcher, and closed when the task has ended.
    changes: Option<watch::Sender<TaskPhase<P, O>>>,
    _reservation: TaskReservation,
}

/// The part of the quota that an upload or a task holds. Dropping it releases that.
pub struct TaskReservation {
    pub _entry: Share<Tenant>,
    pub bytes: Share<Tenant>,
}

#[derive(Clone, Default)]
pub struct RunningTask<P> {
    pub progress: P,
    /// Cancels the task, which then ends without a result.
    pub cancel: Arc<Notify>,
    pub attempts: u32,
}

pub enum Dequeued<P, O> {
    Waited(WaitingTask),
    Runs { cancel: Arc<Notify>, changes: watch::Receiver<TaskPhase<P, O>> },
}

impl<P: Clone + Default, O> QueueState<P, O> {
    pub fn new() -> Self {
        Self {
            turns: FairQueue::default(),
            delayed: BTreeMap::new(),
            tasks: HashMap::new(),
            running: 0,
        }
    }

    pub fn phase(&self, id: &TaskId) -> Option<TaskPhase<P, O>> {
        let task = self.tasks.get(id)?;
        Some(match &task.running {
            Some(running) => TaskPhase::Running { progress: running.progress.clone() },
            None => TaskPhase::Waiting {
                ahead: self.turns.ahead(&task.waiting.tenant, task.waiting.number),
                attempts: task.attempts,
            },
        })
    }

    pub fn watch(
        &mut self,
        tenant: &Tenant,
        id: &TaskId,
    ) -> Option<watch::Receiver<TaskPhase<P, O>>> {
        let phase = self.phase(id)?;
        let task = self.tasks.get_mut(id).filter(|task| task.waiting.tenant == *tenant)?;
        Some(task.changes.get_or_insert_with(|| watch::Sender::new(phase)).subscribe())
    }

    /// Notifies the watchers of the task.
    pub fn notify(&self, id: &TaskId) {
        if let Some(changes) = self.tasks.get(id).and_then(|task| task.changes.as_ref())
            && let Some(phase) = self.phase(id)
        {
            changes.send_replace(phase);
        }
    }

    pub fn add(&mut self, waiting: WaitingTask, reservation: TaskReservation) {
        let task = LiveTask {
            waiting: waiting.clone(),
            attempts: 0,
            failure: None,
            running: None,
            changes: None,
            _reservation: reservation,
        };
        self.tasks.insert(waiting.id, task);
        self.turns.push(waiting);
    }

    /// Dequeues the next task and marks it as running.
    pub fn take<T>(
        &mut self,
        now: Instant,
        permit: impl Fn(&Tenant) -> Option<T>,
    ) -> Option<(WaitingTask, RunningTask<P>, T)> {
        while let Some(due) = self.delayed.first_entry().filter(|due| due.key().0 <= now) {
            let waiting = due.remove();
            self.turns.push(waiting);
        }
        let (waiting, permit) = self.turns.next(permit)?;
        let task = self.tasks.get_mut(&waiting.id)?;
        task.attempts += 1;
        let running = RunningTask { attempts: task.attempts, ..RunningTask::default() };
        task.running = Some(running.clone());
        self.running += 1;
        self.notify(&waiting.id);
        Some((waiting, running, permit))
    }

    /// Returns the number of tasks that do not run.
    pub fn waiting(&self) -> usize {
        self.tasks.len() - self.running as usize
    }

    /// Takes a waiting task out of the queue, for its cancellation.
    pub fn dequeue(&mut self, tenant: &Tenant, id: &TaskId) -> Option<Dequeued<P, O>> {
        let task = self.tasks.get_mut(id).filter(|task| task.waiting.tenant == *tenant)?;
        if let Some(running) = &task.running {
            let cancel = running.cancel.clone();
            return Some(Dequeued::Runs { cancel, changes: self.watch(tenant, id)? });
        }
        task.running = Some(RunningTask::default());
        self.running += 1;
        self.turns.remove(&task.waiting);
        self.delayed.retain(|_, delayed| delayed.id != *id);
        Some(Dequeued::Waited(task.waiting.clone()))
    }

    /// Requeues a task after a failed attempt, unless it has ended.
    pub fn requeue(&mut self, waiting: WaitingTask, now: Instant) {
        if let Some(task) = self.tasks.get_mut(&waiting.id) {
            self.running -= 1;
            task.running = None;
            let due = now + retry::delay(task.attempts);
            self.notify(&waiting.id);
            self.delayed.insert((due, waiting.number), waiting);
        }
    }

    /// Removes an ended task and notifies its watchers.
    pub fn end(&mut self, id: &TaskId, outcome: O) {
        let Some(changes) = self.tasks.remove(id).map(|task| task.changes) else { return };
        self.running -= 1;
        if let Some(changes) = changes {
            changes.send_replace(TaskPhase::Ended(outcome));
        }
    }
}
