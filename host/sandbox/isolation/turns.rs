//! `CoreTurns`: the long runs of a server take turns on its cores, and share its memory.
//!
//! A short run needs no turn, so it competes with one long run for each core, however many there
//! are. The next turn goes to the tenant that has had least time lately. So a run of a second does
//! not wait for those that have run for minutes, and those still get their share.

use std::collections::HashMap;
use std::sync::Arc;
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Time after which a turn counts half.
const HALF_LIFE: Duration = Duration::from_secs(10);

/// Memory that the system must have available for each core, while runs wait for one. A guest
/// cannot touch so much within [`RELIEF_TIME`].
const RESERVE_BYTES_PER_CORE: u64 = 128 << 20;

/// Time for the system to free the memory of a worker, before the next one is ended.
const RELIEF_TIME: Duration = Duration::from_millis(20);

/// The memory of the system, and a way to get more of it.
pub trait SystemMemory: Send + Sync {
    fn available(&self) -> u64;

    /// Frees memory that no run needs. Returns whether there was any.
    fn free_some(&self) -> bool;
}

pub struct CoreTurns {
    cores: usize,
    /// Most memory of all long runs together.
    bytes_max: u64,
    memory: Arc<dyn SystemMemory>,
    state: Mutex<TurnState>,
}

#[derive(Default)]
struct TurnState {
    /// In the order in which they have begun to wait.
    // No owner: each entry is a run, which holds a permit of its tenant.
    runs: Vec<LongRun>,
    next_id: u64,
    /// The tenants that have had a turn lately.
    recent: HashMap<Arc<str>, RecentTime>,
    relieved: Option<Instant>,
}

struct LongRun {
    id: u64,
    tenant: Arc<str>,
    /// The thread that watches the run.
    thread: Thread,
    status: TurnStatus,
    bytes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TurnStatus {
    Running,
    Waiting,
    /// The run must end, because memory is short and its tenant uses most.
    Refused,
}

#[derive(Clone, Copy)]
struct RecentTime {
    seconds: f64,
    counted: Instant,
}

/// The place of one long run. Dropping it passes its turn on.
pub struct CoreTurn {
    turns: Arc<CoreTurns>,
    id: u64,
}

impl CoreTurns {
    pub fn new(cores: usize, bytes_max: u64, memory: Arc<dyn SystemMemory>) -> Arc<Self> {
        Arc::new(Self { cores: cores.max(1), bytes_max, memory, state: Mutex::default() })
    }

    /// Adds a run of the calling thread, which is unparked at each change of its status.
    pub fn join(self: &Arc<Self>, tenant: Arc<str>, now: Instant) -> CoreTurn {
        let mut state = self.state.lock();
        let id = state.next_id;
        state.next_id += 1;
        let status = TurnStatus::Waiting;
        state.runs.push(LongRun { id, tenant, thread: thread::current(), status, bytes: 0 });
        state.fill(self.cores, now);
        CoreTurn { turns: self.clone(), id }
    }

    /// Ends idle workers or a run if memory is short. No more runs than cores may use all that the
    /// system has, as a command may.
    fn relieve(&self, now: Instant) {
        let mut state = self.state.lock();
        if state.relieved.is_some_and(|time| now < time + RELIEF_TIME) {
            return;
        }
        let is_above_limit = state.live().map(|run| run.bytes).sum::<u64>() > self.bytes_max;
        if !is_above_limit && state.live().count() <= self.cores {
            return;
        }
        state.relieved = Some(now);
        drop(state);
        let reserve = RESERVE_BYTES_PER_CORE * self.cores as u64;
        if is_above_limit || self.memory.available() < reserve && !self.memory.free_some() {
            self.state.lock().refuse_largest();
        }
    }
}

impl CoreTurn {
    pub fn status(&self) -> TurnStatus {
        let state = self.turns.state.lock();
        let own = state.runs.iter().find(|run| run.id == self.id);
        own.map_or(TurnStatus::Refused, |run| run.status)
    }

    /// Ends a turn that has taken `time`, after which the run has `bytes` of memory. The run gets
    /// the next turn too if no tenant that waits has had less.
    pub fn pass(&self, time: Duration, bytes: u64, now: Instant) {
        let mut state = self.turns.state.lock();
        if let Some(run) = state.remove(self.id) {
            let seconds = state.seconds_of(&run.tenant, now) + time.as_secs_f64();
            state.recent.insert(run.tenant.clone(), RecentTime { seconds, counted: now });
            let is_refused = run.status == TurnStatus::Refused;
            let status = if is_refused { TurnStatus::Refused } else { TurnStatus::Waiting };
            state.runs.push(LongRun { status, bytes, ..run });
            state.fill(self.turns.cores, now);
        }
        drop(state);
        self.turns.relieve(now);
    }
}

impl Drop for CoreTurn {
    fn drop(&mut self) {
        let (mut state, now) = (self.turns.state.lock(), Instant::now());
        state.remove(self.id);
        state.recent.retain(|_, time| now < time.counted + 10 * HALF_LIFE);
        state.fill(self.turns.cores, now);
    }
}

impl TurnState {
    fn live(&self) -> impl Iterator<Item = &LongRun> {
        self.runs.iter().filter(|run| run.status != TurnStatus::Refused)
    }

    fn remove(&mut self, id: u64) -> Option<LongRun> {
        let at = self.runs.iter().position(|run| run.id == id)?;
        Some(self.runs.remove(at))
    }

    fn seconds_of(&self, tenant: &str, now: Instant) -> f64 {
        self.recent.get(tenant).map_or(0.0, |RecentTime { seconds, counted }| {
            seconds / now.saturating_duration_since(*counted).div_duration_f64(HALF_LIFE).exp2()
        })
    }

    /// Gives each free core to a run.
    fn fill(&mut self, cores: usize, now: Instant) {
        let running = self.runs.iter().filter(|run| run.status == TurnStatus::Running).count();
        for _ in running..cores {
            let all = self.runs.iter().enumerate();
            let waiting = all.filter(|(_, run)| run.status == TurnStatus::Waiting);
            let times = waiting.map(|(at, run)| (at, self.seconds_of(&run.tenant, now)));
            let Some((at, _)) = times.min_by(|one, other| one.1.total_cmp(&other.1)) else {
                return;
            };
            self.runs[at].set(TurnStatus::Running);
        }
    }

    /// Refuses the largest run of the tenant whose runs use most memory.
    fn refuse_largest(&mut self) {
        let mut totals = HashMap::<_, u64>::new();
        self.live().for_each(|run| *totals.entry(run.tenant.clone()).or_default() += run.bytes);
        let live = self.runs.iter_mut().filter(|run| run.status != TurnStatus::Refused);
        if let Some(run) = live.max_by_key(|run| (totals[&run.tenant], run.bytes)) {
            run.set(TurnStatus::Refused);
        }
    }
}

impl LongRun {
    fn set(&mut self, status: TurnStatus) {
        self.status = status;
        self.thread.unpark();
    }
}

#[cfg(test)]
mod tests;
