//! List of active runs: at most one entry for each guest thread, so reading the list is always
//! cheap.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use compute_base::digest::Digest;
use compute_jobs::job::{OpenSlice, RunRequest, SliceId, Tenant};
use compute_sandbox::meter::QUANTUM;
use compute_sandbox::{CodeTier, Execution, OutputListener};
use parking_lot::Mutex;

/// Resources that one run has used so far. All clones share the same counters. The gas stays 0 if
/// another caller's run or an earlier run provides the result.
#[derive(Clone, Default)]
pub struct RunProgress(Arc<Counters>);

#[derive(Default)]
struct Counters {
    gas_granted: Arc<AtomicU64>,
    cached_tokens: Arc<AtomicU64>,
    bytes_read: AtomicU64,
    slice_id: OnceLock<SliceId>,
    listener: Option<OutputListener>,
    timeout_log: Mutex<Vec<u8>>,
    finished: Mutex<Option<FinishedGuest>>,
    /// The slice that such a guest has read.
    slice: Mutex<Option<OpenSlice>>,
}

/// A guest that has ended, before its result has a proof.
pub struct FinishedGuest {
    pub execution: Execution,
    pub started: SystemTime,
    pub duration: Duration,
    pub tier: CodeTier,
}

impl fmt::Debug for RunProgress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {} gas, {} bytes", self.slice_id(), self.gas_granted(), self.bytes_read())
    }
}

impl RunProgress {
    /// Creates the counters of a run whose output is streamed to `listener`.
    pub(super) fn with_listener(listener: OutputListener) -> Self {
        Self(Arc::new(Counters { listener: Some(listener), ..Counters::default() }))
    }

    /// Creates the counters of a run whose guest has ended already.
    pub(super) fn after(guest: FinishedGuest, slice: Option<OpenSlice>) -> Self {
        let finished = Mutex::new(Some(guest));
        Self(Arc::new(Counters { finished, slice: Mutex::new(slice), ..Counters::default() }))
    }

    pub(super) fn take_slice(&self) -> Option<OpenSlice> {
        self.0.slice.lock().take()
    }

    pub(super) fn take_finished(&self) -> Option<FinishedGuest> {
        let guest = self.0.finished.lock().take()?;
        self.0.gas_granted.store(guest.execution.usage.gas, Ordering::Relaxed);
        Some(guest)
    }

    pub(super) fn listener(&self) -> Option<OutputListener> {
        self.0.listener.clone()
    }

    pub(super) fn keep_timeout_log(&self, log: Vec<u8>) {
        *self.0.timeout_log.lock() = log;
    }

    /// Returns whether a thread may still report here.
    pub(super) fn is_shared(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }

    /// Returns the log of a guest that reached its time limit, or was cancelled, on this machine.
    pub fn timeout_log(&self) -> String {
        String::from_utf8_lossy(&self.0.timeout_log.lock()).into_owned()
    }

    /// Returns the id of the slice, which is known once the slice is hashed.
    pub fn slice_id(&self) -> Option<&SliceId> {
        self.0.slice_id.get()
    }

    /// Returns the gas granted to the guest: whole quanta, except for the last.
    pub fn gas_granted(&self) -> u64 {
        self.0.gas_granted.load(Ordering::Relaxed)
    }

    /// Returns the bytes of the slice that were hashed before the guest began.
    pub fn bytes_read(&self) -> u64 {
        self.0.bytes_read.load(Ordering::Relaxed)
    }

    /// Returns the tokens that the ended run has taken from the prefix cache.
    pub fn cached_tokens(&self) -> u64 {
        self.0.cached_tokens.load(Ordering::Relaxed)
    }

    pub(super) fn cached_tokens_counter(&self) -> Arc<AtomicU64> {
        self.0.cached_tokens.clone()
    }

    /// Returns the gas that the guest has certainly used. Its last quantum may be unused.
    pub fn gas_used(&self) -> u64 {
        self.gas_granted().saturating_sub(QUANTUM)
    }

    pub(super) fn gas_counter(&self) -> Arc<AtomicU64> {
        self.0.gas_granted.clone()
    }

    pub(super) fn bytes_counter(&self) -> &AtomicU64 {
        &self.0.bytes_read
    }

    fn begin(&self) {
        self.0.gas_granted.store(0, Ordering::Relaxed);
        self.0.bytes_read.store(0, Ordering::Relaxed);
    }
}

/// Snapshot of one active run.
#[derive(Clone, Debug)]
pub struct ActiveRun {
    pub tenant: Tenant,
    /// If the caller gave no id, it is known only after the slice is hashed.
    pub id: Option<SliceId>,
    pub workload: &'static str,
    pub module: Digest,
    pub since: SystemTime,
    pub gas_granted: u64,
    pub input_bytes: u64,
    pub bytes_read: u64,
}

/// The active runs. The lock is held for a few loads and stores, three times per run.
#[derive(Default)]
pub struct ActiveRuns(Arc<Mutex<RunSlots>>);

#[derive(Default)]
struct RunSlots {
    runs: Vec<Option<RunEntry>>,
    free: Vec<usize>,
    /// Gas of runs that have ended. The gas of active runs is added when it is read, so no run
    /// counts twice.
    gas_granted: u64,
    bytes_read: u64,
}

struct RunEntry {
    info: ActiveRun,
    progress: RunProgress,
}

impl ActiveRuns {
    /// Adds an entry for `request`. The drop of the returned guard removes it.
    pub fn begin(&self, request: &RunRequest, progress: &RunProgress) -> ActiveRunGuard {
        let RunRequest { job, slice, options } = request;
        let info = ActiveRun {
            tenant: options.tenant.clone(),
            id: options.id.clone(),
            workload: job.workload.name(),
            module: job.workload.digest(),
            since: SystemTime::now(),
            gas_granted: 0,
            input_bytes: slice.bytes(),
            bytes_read: 0,
        };
        let run = Some(RunEntry { info, progress: progress.clone() });
        let mut slots = self.0.lock();
        progress.begin();
        let slot = match slots.free.pop() {
            Some(slot) => {
                slots.runs[slot] = run;
                slot
            }
            None => {
                slots.runs.push(run);
                slots.runs.len() - 1
            }
        };
        drop(slots);
        ActiveRunGuard { slots: self.0.clone(), slot, progress: progress.clone() }
    }

    pub fn running(&self) -> Vec<ActiveRun> {
        let slots = self.0.lock();
        let runs = slots.runs.iter().flatten();
        runs.map(|run| {
            let (gas_granted, bytes_read) = (run.progress.gas_granted(), run.progress.bytes_read());
            ActiveRun { gas_granted, bytes_read, ..run.info.clone() }
        })
        .collect()
    }

    pub fn gas_granted(&self) -> u64 {
        let slots = self.0.lock();
        slots.gas_granted
            + slots.runs.iter().flatten().map(|run| run.progress.gas_granted()).sum::<u64>()
    }

    pub fn bytes_read(&self) -> u64 {
        let slots = self.0.lock();
        slots.bytes_read
            + slots.runs.iter().flatten().map(|run| run.progress.bytes_read()).sum::<u64>()
    }
}

/// Guard of an entry in the list of active runs.
pub struct ActiveRunGuard {
    slots: Arc<Mutex<RunSlots>>,
    slot: usize,
    progress: RunProgress,
}

impl ActiveRunGuard {
    pub const fn progress(&self) -> &RunProgress {
        &self.progress
    }

    /// Sets the id, which is known once the slice is hashed.
    pub fn identify(&self, id: &SliceId) {
        // An earlier attempt had the same slice, so it set the same id.
        let _ = self.progress.0.slice_id.set(id.clone());
        if let Some(run) = &mut self.slots.lock().runs[self.slot] {
            run.info.id = Some(id.clone());
        }
    }
}

impl Drop for ActiveRunGuard {
    fn drop(&mut self) {
        let mut slots = self.slots.lock();
        if let Some(run) = slots.runs[self.slot].take() {
            slots.gas_granted = slots.gas_granted.saturating_add(run.progress.gas_granted());
            slots.bytes_read += run.progress.bytes_read();
            slots.free.push(self.slot);
        }
    }
}
