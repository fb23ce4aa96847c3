//! `Queue`: work that the node has accepted to do later. A task is on disk before its id is
//! returned, and runs to an end. If the process dies first, the task begins again at the next
//! start.
//!
//! The queue has the quota, uploads, turns, retries and cancellation. A `TaskKind` has the files
//! and the work. Each kind has its own quota and its own permits, so that a long video delays no
//! slice.

mod id;
mod error;
mod retry;
mod kind;
mod fair_queue;
mod state;
mod upload;
mod worker;
mod resubmit;

use std::sync::{Arc, OnceLock};

use compute_base::semaphore::{FairSemaphore, PermitRule};
use compute_base::shares::Pool;
use compute_base::storage::Reserve;
use compute_base::time::Clock;
use compute_jobs::job::Tenant;
use compute_market::Money;
use compute_runner::WorkloadRunner;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

pub use self::error::{InputLimit, QueueError, RetryError, TaskStoreError};
pub use self::id::TaskId;
pub use self::kind::{
    ActiveTask, InfoOf, KEPT_INPUT_SHARE, NewTask, TaskInfo, TaskKind, WaitingTask,
};
pub use self::retry::AttemptError;
pub use self::state::TaskPhase;
use self::state::{QueueState, TaskReservation};
pub use self::upload::TaskUpload;

/// Size of a queue.
#[derive(Clone, Copy, Debug)]
pub struct QueueCapacity {
    /// Maximum number of tasks that have not ended, and of their bytes.
    pub entries_max: u64,
    pub bytes_max: u64,
    /// Tasks that run at once.
    pub active: PermitRule,
    /// Most additional ones for the cores of a cluster.
    pub cluster_max: usize,
}

pub struct Queue<K: TaskKind> {
    kind: K,
    runner: WorkloadRunner,
    clock: Clock,
    /// The quota, which includes uploads in progress. The owner may use all of it, a token only its
    /// share.
    entries: Pool<Tenant>,
    bytes: Pool<Tenant>,
    /// Disk space that uploads must leave free for running work.
    reserve: OnceLock<Reserve>,
    state: Mutex<QueueState<K::Progress, K::Outcome>>,
    /// Permits for active tasks.
    permits: FairSemaphore<Tenant>,
    /// Further permits, which are used as far as the cluster has cores.
    cluster_permits: FairSemaphore<Tenant>,
    /// Wakes the worker loop when a new task can run.
    new_work: Notify,
    /// Locks of the ids that are being accepted, by their first byte.
    accepting: [Mutex<()>; 16],
}

pub type PhaseOf<K> = TaskPhase<<K as TaskKind>::Progress, <K as TaskKind>::Outcome>;

/// Snapshot of a task.
pub struct TaskStatus<K: TaskKind> {
    pub id: TaskId,
    pub known: InfoOf<K>,
    pub phase: PhaseOf<K>,
    /// The reason why the task cannot go on, if it waits for a deposit.
    pub shortfall: Option<String>,
    /// Its charges so far; `None` if it is free.
    pub cost: Option<Money>,
}

/// Figures of a queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QueueStats {
    pub waiting: u64,
    pub running: u64,
    /// Bytes of these tasks, and of uploads in progress.
    pub bytes: u64,
    /// Bytes that ended tasks hold: output, and the input of failed ones.
    pub output_bytes: u64,
}

impl<K: TaskKind> Queue<K> {
    /// Creates the queue of a kind. The tasks in `waiting` stay accepted, even if they exceed the
    /// quota.
    pub fn new(
        kind: K,
        waiting: Vec<WaitingTask>,
        capacity: QueueCapacity,
        runner: WorkloadRunner,
        clock: Clock,
    ) -> Arc<Self> {
        let entries = Pool::new(capacity.entries_max);
        let bytes = Pool::new(capacity.bytes_max);
        let mut state = QueueState::new();
        for task in waiting {
            let reservation = TaskReservation {
                _entry: entries.restore(&task.tenant, 1),
                bytes: bytes.restore(&task.tenant, task.bytes),
            };
            state.add(task, reservation);
        }
        Arc::new(Self {
            kind,
            runner,
            clock,
            entries,
            bytes,
            reserve: OnceLock::new(),
            state: Mutex::new(state),
            // No wait list (0 places): waiting tasks have their own fair queue.
            permits: FairSemaphore::with_rule(capacity.active, 0),
            cluster_permits: FairSemaphore::new(capacity.cluster_max, 0, 0),
            new_work: Notify::new(),
            accepting: Default::default(),
        })
    }

    pub const fn kind(&self) -> &K {
        &self.kind
    }

    pub const fn runner(&self) -> &WorkloadRunner {
        &self.runner
    }

    /// Sets the disk reserve that later uploads must leave free. Only the first call has an effect.
    pub fn set_reserve(&self, reserve: Reserve) {
        self.reserve.get_or_init(|| reserve);
    }

    /// Returns the task if it belongs to `tenant`. May read the disk.
    pub fn status(
        &self,
        tenant: &Tenant,
        id: &TaskId,
    ) -> Result<Option<TaskStatus<K>>, TaskStoreError> {
        // A live task is reported as not ended, even if the store already has its outcome.
        let phase = self.state.lock().phase(id);
        Ok(self.kind.read(tenant, id)?.and_then(|known| {
            let phase = phase.or_else(|| known.ending.clone().map(TaskPhase::Ended))?;
            let shortfall = self.shortfall(id, &phase);
            Some(TaskStatus { id: *id, known, shortfall, cost: self.cost(tenant, id), phase })
        }))
    }

    /// Returns [`TaskStatus::shortfall`] for a task in this phase.
    pub(crate) fn shortfall(&self, id: &TaskId, phase: &PhaseOf<K>) -> Option<String> {
        let waits = matches!(phase, TaskPhase::Waiting { .. });
        self.runner.market().filter(|_| waits)?.shortfall(&id.to_string())
    }

    pub(crate) fn cost(&self, tenant: &Tenant, id: &TaskId) -> Option<Money> {
        self.runner.market()?.cost_of(tenant, &id.to_string())
    }

    /// Returns the tasks that have not ended and whose tenant `is_wanted`, newest first.
    pub(crate) fn live(&self, is_wanted: impl Fn(&Tenant) -> bool) -> Vec<WaitingTask> {
        let state = self.state.lock();
        let all = state.tasks.values().map(|task| &task.waiting);
        let mut live: Vec<_> = all.filter(|task| is_wanted(&task.tenant)).cloned().collect();
        drop(state);
        live.sort_unstable_by_key(|task| std::cmp::Reverse(task.number));
        live
    }

    /// Returns why the last attempt at a task failed, for the node's owner.
    pub fn last_failure(&self, id: &TaskId) -> Option<String> {
        self.state.lock().tasks.get(id)?.failure.clone()
    }

    /// Watches the task's phase. The phase changes when the task starts, while it runs, when it
    /// waits again, and when it ends; the end is the last change. Returns `None` if the task has
    /// ended or belongs to another tenant.
    pub fn watch(&self, tenant: &Tenant, id: &TaskId) -> Option<watch::Receiver<PhaseOf<K>>> {
        self.state.lock().watch(tenant, id)
    }

    pub fn depth(&self) -> QueueStats {
        let output_bytes = self.kind.held_bytes();
        let state = self.state.lock();
        QueueStats {
            waiting: state.waiting() as u64,
            running: state.running,
            bytes: self.bytes.reserved(),
            output_bytes,
        }
    }
}
