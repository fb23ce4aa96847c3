//! Pool of workers: keeps spare new ones, and decides who gets a used one.

use std::collections::HashMap;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread::Builder;
use std::time::{Duration, Instant};

use crossbeam_channel::{RecvTimeoutError, Sender, unbounded};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::code_file::CodeFile;
use super::cores::CoreShare;
use super::host::WorkerProcess;
use super::preparation::{COSTLY_BYTES, PreparationRole, Preparations, WorkerKey};
use super::starter::Starter;
use super::watch::CHECK_EVERY;
use crate::available::available_memory;
use crate::digest::Digest;
use crate::error::{SandboxError, WorkerError};
use crate::mapped::MappedFiles;
use crate::priority::Priority;
use crate::snapshot::{SnapshotKey, SnapshotStore, StoredSnapshot};
use compute_world::invocation::Invocation;
use compute_world::run::Execution;

/// Which runs share a process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Isolation {
    /// Runs of one tenant with the same module use the same workers, one after another.
    #[default]
    Tenant,
    /// Each run has a worker of its own.
    Run,
    /// Guests run in the process of the host.
    None,
}

/// Most workers that wait for another run of their module, unless the machine has more cores.
const IDLE_MAX: u64 = 8;

/// Bytes that waiting workers may always keep for their next runs: assets and snapshots. They may
/// keep more, as long as the system still has as much available memory.
const IDLE_BYTES: u64 = 1 << 30;

/// Memory of a guest from which a snapshot is taken only if the system has twice as much available.
const SNAPSHOT_BYTES: u64 = 512 << 20;

/// Longest time that a worker waits for another run. After [`AWAKE_TIME`] it is stopped, because a
/// guest that has escaped could use the CPU meanwhile. A worker without a snapshot ends then.
const IDLE_TIME_MAX: Duration = Duration::from_secs(60 * 60);
const AWAKE_TIME: Duration = Duration::from_secs(10);

/// Limit on worker deaths. A module with this many deaths within [`DEATHS_TIME`] is refused until
/// one of them is older than that.
const DEATHS_MAX: usize = 3;
const DEATHS_TIME: Duration = Duration::from_secs(60);

/// Runs guests in worker processes.
pub struct WorkerPool {
    program: PathBuf,
    settings: Digest,
    isolation: Isolation,
    /// Maximum bytes that waiting workers keep, also if the system has more.
    kept_bytes_max: u64,
    idle: Arc<Mutex<Vec<IdleWorker>>>,
    preparations: Preparations,
    snapshots: Option<Arc<dyn SnapshotStore>>,
    /// Recent deaths by tenant and module.
    deaths: Mutex<HashMap<WorkerKey, Vec<Instant>>>,
    starter: OnceLock<Starter>,
    reaper: OnceLock<Sender<WorkerProcess>>,
    share: CoreShare,
    died: AtomicU64,
    restored: AtomicU64,
}

struct IdleWorker {
    key: WorkerKey,
    process: WorkerProcess,
    since: Instant,
}

/// An amount of something limited that an idle worker holds.
type HeldAmount = fn(&IdleWorker) -> u64;

/// The thread that waits for the end of killed workers, and ends those that are idle for too long.
/// To free the memory of a worker takes the system some time.
fn start_reaper(
    idle: Arc<Mutex<Vec<IdleWorker>>>,
    kept_bytes_max: u64,
) -> io::Result<Sender<WorkerProcess>> {
    // No owner: the channel holds killed workers, of which there are no more than there were runs.
    let (killed, waiting) = unbounded();
    Builder::new().name("worker-reaper".to_owned()).spawn(move || {
        loop {
            match waiting.recv_timeout(AWAKE_TIME / 4) {
                Ok(worker) => drop::<WorkerProcess>(worker),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
            let mut idle = idle.lock();
            let is_expired = |worker: &mut IdleWorker| worker.expires();
            let mut ended: Vec<IdleWorker> = idle.extract_if(.., is_expired).collect();
            ended.extend(surplus(&mut idle, kept_bytes_max));
            drop(idle);
            drop(ended);
        }
    })?;
    Ok(killed)
}

impl IdleWorker {
    /// Returns whether the worker has waited for too long. One that keeps a snapshot waits longer,
    /// and is stopped meanwhile.
    fn expires(&mut self) -> bool {
        let time = self.since.elapsed();
        if time <= AWAKE_TIME {
            return false;
        }
        self.process.snapshot().is_none() || time > IDLE_TIME_MAX || !self.process.stop()
    }
}

/// Removes the workers above a limit that were idle longest, of the tenant that holds most. So a
/// tenant with many workers does not end those of others.
fn surplus(idle: &mut Vec<IdleWorker>, kept_bytes_max: u64) -> Vec<IdleWorker> {
    let cores = compute_primitives::cores::cores() as u64;
    let kept_bytes: HeldAmount =
        |worker| worker.process.kept_bytes() + worker.process.prefix_bytes();
    let kept: u64 = idle.iter().map(kept_bytes).sum();
    let bytes_max = if kept > IDLE_BYTES { idle_bytes_max(kept, available_memory()) } else { kept };
    let bytes_max = bytes_max.min(kept_bytes_max);
    let mut surplus = Vec::new();
    for (max, amount) in [(IDLE_MAX.max(cores), (|_| 1) as HeldAmount), (bytes_max, kept_bytes)] {
        while idle.iter().map(amount).sum::<u64>() > max {
            let held: Vec<(&str, u64)> =
                idle.iter().map(|worker| (&*worker.key.0, amount(worker))).collect();
            let Some(at) = oldest_of_largest(&held) else { break };
            surplus.push(idle.remove(at));
        }
    }
    surplus
}

/// Returns how much idle workers may keep that keep `kept` bytes now: as much as they then leave
/// available.
fn idle_bytes_max(kept: u64, available: u64) -> u64 {
    (kept.saturating_add(available) / 2).max(IDLE_BYTES)
}

/// Number of workers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PoolCounts {
    /// Workers that run a guest.
    pub running: u64,
    /// Workers that wait for another run.
    pub idle: u64,
    /// Workers that died during a run, since the start of the pool.
    pub died: u64,
    /// Runs that began from a snapshot, since the start of the pool.
    pub restored: u64,
}

impl WorkerPool {
    /// Creates a pool of processes that run `program`, which must be the same binary as this one
    /// and call [`serve_runs`](super::serve_runs) for the subcommand [`COMMAND`](super::COMMAND).
    /// `settings` are those of [`Sandbox::settings_digest`](crate::Sandbox::settings_digest). The
    /// first worker starts with the first run.
    pub fn new(program: impl Into<PathBuf>, settings: Digest, isolation: Isolation) -> Self {
        Self {
            program: program.into(),
            settings,
            isolation,
            kept_bytes_max: u64::MAX,
            idle: Arc::default(),
            preparations: Preparations::default(),
            snapshots: None,
            deaths: Mutex::default(),
            starter: OnceLock::new(),
            reaper: OnceLock::new(),
            share: CoreShare::new(usize::MAX),
            died: AtomicU64::new(0),
            restored: AtomicU64::new(0),
        }
    }

    /// Sets the most bytes of assets and prepared guests that waiting workers keep. By default they
    /// keep as much as the system has available besides them.
    #[must_use]
    pub fn keeping(self, bytes_max: u64) -> Self {
        Self { kept_bytes_max: bytes_max, ..self }
    }

    /// Sets the store for the snapshots of the owner's jobs that have a large root tree.
    #[must_use]
    pub fn with_snapshots(self, store: Arc<dyn SnapshotStore>) -> Self {
        Self { snapshots: Some(store), ..self }
    }

    /// Sets the most threads of a run. By default, a run with a large model may use all cores.
    #[must_use]
    pub fn with_threads(self, threads: usize) -> Self {
        Self { share: CoreShare::new(threads), ..self }
    }

    /// Starts some workers, so that a run finds one that is ready. Each one that is taken is
    /// replaced.
    ///
    /// # Errors
    ///
    /// The system cannot start a thread.
    pub fn fill_stock(&self) -> Result<(), WorkerError> {
        self.starter()?.fill_stock();
        Ok(())
    }

    /// Starts the zygote in the background. If that fails, the first run reports it.
    pub(crate) fn warm_up(&self) {
        let _ = self.starter();
    }

    /// Starts a worker without a module. Returns whether workers have namespaces of their own.
    ///
    /// # Errors
    ///
    /// The process cannot start.
    pub fn probe(&self) -> Result<bool, WorkerError> {
        let starter = self.starter()?;
        starter.take()?;
        Ok(starter.has_namespaces())
    }

    /// Returns the number of workers.
    pub fn counts(&self) -> PoolCounts {
        PoolCounts {
            running: self.share.running.load(Ordering::Relaxed),
            idle: self.idle.lock().len() as u64,
            died: self.died.load(Ordering::Relaxed),
            restored: self.restored.load(Ordering::Relaxed),
        }
    }

    /// Runs the module `digest`, whose native code is `code`, in a worker.
    pub fn run(
        &self,
        code: &CodeFile,
        digest: Digest,
        mut invocation: Invocation,
    ) -> Result<Execution, SandboxError> {
        if invocation.trace.is_some() {
            // The verifier traces guests in processes of its own.
            return Err(SandboxError::Engine("no trace of a guest in a worker".to_owned()));
        }
        let key = (invocation.tenant.clone(), digest, code.tier(), Priority::current());
        self.check_deaths(&key)?;
        let _running = RunningGuard::new(&self.share.running);
        let began = Instant::now();
        let taken = self.take(&key, &invocation, code);
        let mut process = taken.inspect_err(|error| self.record_death(&key, error))?;
        if let Some(deadline) = &mut invocation.control.deadline {
            // The guest has not run yet.
            *deadline += began.elapsed();
        }
        let snapshot_max = match invocation.limits.memory_bytes {
            ..=SNAPSHOT_BYTES => SNAPSHOT_BYTES,
            _ => (available_memory() / 2).max(SNAPSHOT_BYTES),
        };
        let (result, is_reusable) = process.run(invocation, snapshot_max);
        self.restored.fetch_add(process.was_restored().into(), Ordering::Relaxed);
        if let Err(error) = &result {
            self.record_death(&key, error);
        }
        if is_reusable && self.isolation == Isolation::Tenant {
            self.keep(IdleWorker { key, process, since: Instant::now() });
        } else {
            self.retire(process);
        }
        result
    }

    /// Returns the worker that keeps the snapshot of this run, or else one without any. So a run of
    /// another kind does not replace a snapshot. If the preparation takes long, only one worker
    /// does it, and the caller waits for its snapshot.
    fn take(
        &self,
        key: &WorkerKey,
        invocation: &Invocation,
        code: &CodeFile,
    ) -> Result<WorkerProcess, SandboxError> {
        let snapshot = invocation.may_use_snapshot.then(|| SnapshotKey::of(invocation));
        let assets_bytes = invocation.assets.iter().map(|asset| asset.bytes().len() as u64);
        let is_large = assets_bytes.sum::<u64>() >= COSTLY_BYTES;
        let is_costly = is_large && self.isolation == Isolation::Tenant;
        let mapped = MappedFiles::of(&invocation.assets);
        mapped.check()?;
        let common = loop {
            if let Some(process) = self.take_idle(key, snapshot.as_ref(), &mapped) {
                return Ok(process);
            }
            let Some(job) = snapshot.as_ref().filter(|_| is_costly) else { break None };
            match self.preparations.role(key, job, &mapped) {
                PreparationRole::Prepare(common) => {
                    if let Some(stored) = self.stored(&key.1, invocation) {
                        common.load(stored);
                    }
                    break Some((common, job.clone()));
                }
                PreparationRole::Use(common) => break Some((common, job.clone())),
                PreparationRole::Alone => break None,
                PreparationRole::Wait => {}
            }
            if invocation.control.is_cancelled.load(Ordering::Relaxed) {
                return Err(SandboxError::CANCELLED);
            }
            std::thread::sleep(CHECK_EVERY);
        };
        if common.is_none()
            && let Some(process) = self.take_idle(key, None, &mapped)
        {
            return Ok(process);
        }
        let starter = self.starter()?;
        let mut process = if is_large {
            starter.start_with_threads(self.share.clone())?
        } else {
            starter.take()?
        };
        process.load(code, &self.settings, key.3, common, mapped)?;
        Ok(process)
    }

    /// Returns the place of a run's snapshot in the store. A token's jobs would displace the
    /// owner's, and a prepared model is as large as its files.
    fn stored(&self, module: &Digest, invocation: &Invocation) -> Option<StoredSnapshot> {
        let has_root = invocation.assets.iter().any(|asset| asset.is_root_tree());
        let store = self.snapshots.clone().filter(|_| has_root && invocation.tenant.is_empty())?;
        let job = SnapshotKey::of(invocation).to_bytes()?;
        Some(StoredSnapshot::new(store, &[module.as_bytes(), self.settings.as_bytes(), &job]))
    }

    /// Returns an idle worker that maps these assets, and keeps `snapshot`, or keeps none.
    fn take_idle(
        &self,
        key: &WorkerKey,
        snapshot: Option<&SnapshotKey>,
        mapped: &MappedFiles,
    ) -> Option<WorkerProcess> {
        let mut idle = self.idle.lock();
        let fits = |worker: &IdleWorker| {
            worker.key == *key
                && worker.process.snapshot() == snapshot
                && worker.process.mapped.can_replace(mapped)
        };
        while let Some(at) = idle.iter().rposition(fits) {
            let mut process = idle.remove(at).process;
            if process.is_alive() && process.go_on() {
                return Some(process);
            }
        }
        None
    }

    /// Keeps a worker for another run.
    fn keep(&self, worker: IdleWorker) {
        let mut idle = self.idle.lock();
        idle.push(worker);
        let surplus = surplus(&mut idle, self.kept_bytes_max);
        drop(idle);
        surplus.into_iter().for_each(|worker| self.retire(worker.process));
    }

    /// Kills a worker.
    fn retire(&self, mut process: WorkerProcess) {
        process.kill();
        if let Some(reaper) = self.reaper.get() {
            // The thread lives as long as this sender.
            let _ = reaper.send(process);
        }
    }

    fn starter(&self) -> Result<&Starter, WorkerError> {
        if let Some(starter) = self.starter.get() {
            return Ok(starter);
        }
        let reaper =
            start_reaper(self.idle.clone(), self.kept_bytes_max).map_err(WorkerError::Resources)?;
        self.reaper.get_or_init(|| reaper);
        let starter = Starter::new(self.program.clone()).map_err(WorkerError::Resources)?;
        // If another thread was quicker, this starter ends.
        Ok(self.starter.get_or_init(|| starter))
    }

    /// Refuses a module whose workers died too often for this tenant.
    fn check_deaths(&self, key: &WorkerKey) -> Result<(), WorkerError> {
        let mut deaths = self.deaths.lock();
        deaths.retain(|_, times| times.last().is_some_and(|last| last.elapsed() < DEATHS_TIME));
        let Some(times) = deaths.get_mut(key) else { return Ok(()) };
        times.retain(|time| time.elapsed() < DEATHS_TIME);
        if times.len() < DEATHS_MAX { Ok(()) } else { Err(WorkerError::TooManyDeaths) }
    }

    fn record_death(&self, key: &WorkerKey, error: &SandboxError) {
        if matches!(error, SandboxError::Worker(WorkerError::Died { .. })) {
            self.died.fetch_add(1, Ordering::Relaxed);
            self.deaths.lock().entry(key.clone()).or_default().push(Instant::now());
        }
    }
}

/// Returns the first holder that holds anything, of the tenant that holds most. `held` has the
/// tenant and the amount of each holder.
fn oldest_of_largest(held: &[(&str, u64)]) -> Option<usize> {
    let sum_of = |tenant: &str| {
        held.iter().filter(|(other, _)| *other == tenant).map(|(_, amount)| amount).sum::<u64>()
    };
    let most = held.iter().map(|(tenant, _)| sum_of(tenant)).max()?;
    held.iter().position(|(tenant, amount)| *amount > 0 && sum_of(tenant) == most)
}

struct RunningGuard<'a>(&'a AtomicU64);

impl<'a> RunningGuard<'a> {
    fn new(running: &'a AtomicU64) -> Self {
        running.fetch_add(1, Ordering::Relaxed);
        Self(running)
    }
}

impl Drop for RunningGuard<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_workers_keep_no_more_than_they_leave() {
        let gib = 1 << 30;
        assert_eq!(idle_bytes_max(2 * gib, 10 * gib), 6 * gib);
        assert_eq!(idle_bytes_max(6 * gib, 2 * gib), 4 * gib, "others need the memory now");
        assert_eq!(idle_bytes_max(2 * gib, 0), gib);
    }

    #[test]
    fn the_tenant_that_holds_most_loses_its_oldest() {
        for (held, at) in [
            (&[("a", 1), ("b", 1), ("b", 1)][..], Some(1)),
            (&[("a", 500), ("b", 0), ("b", 300), ("b", 300)], Some(2)),
            (&[("a", 700), ("b", 300), ("b", 300)], Some(0)),
            (&[("a", 0)], None),
            (&[], None),
        ] {
            assert_eq!(oldest_of_largest(held), at, "{held:?}");
        }
    }
}
