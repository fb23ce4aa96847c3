//! Pool of workers: keeps spare new ones, and decides who gets a used one.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::code_file::CodeFile;
use super::cores::CoreShare;
use super::host::WorkerProcess;
use super::idle::IdleWorkers;
use super::preparation::{COSTLY_BYTES, PreparationRole, Preparations, WorkerKey};
use super::starter::Starter;
use super::turns::CoreTurns;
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

/// The share of the machine that a pool may use.
#[derive(Clone, Copy, Debug)]
pub struct PoolLimits {
    /// Most threads of a run, and most long runs of a server that have a core at once.
    pub cores: usize,
    /// Most workers that wait for another run, unless the machine has more cores.
    pub idle_max: usize,
    /// Most bytes of assets and prepared guests that these keep.
    pub kept_bytes_max: u64,
    /// Most bytes that the long runs of a server use together.
    pub running_bytes_max: u64,
}

impl PoolLimits {
    /// All cores, and the memory that the system has available.
    pub const DEFAULT: Self = Self {
        cores: usize::MAX,
        idle_max: 8,
        kept_bytes_max: u64::MAX,
        running_bytes_max: u64::MAX,
    };
}

/// Memory of a guest from which a snapshot is taken only if the system has twice as much available.
const SNAPSHOT_BYTES: u64 = 512 << 20;

/// Limit on worker deaths. A module with this many deaths within [`DEATHS_TIME`] is refused until
/// one of them is older than that.
const DEATHS_MAX: usize = 3;
const DEATHS_TIME: Duration = Duration::from_secs(60);

/// Runs guests in worker processes.
pub struct WorkerPool {
    program: PathBuf,
    settings: Digest,
    isolation: Isolation,
    idle: Arc<IdleWorkers>,
    turns: Arc<CoreTurns>,
    preparations: Preparations,
    snapshots: Option<Arc<dyn SnapshotStore>>,
    /// Recent deaths by tenant and module.
    deaths: Mutex<HashMap<WorkerKey, Vec<Instant>>>,
    starter: OnceLock<Starter>,
    share: CoreShare,
    died: AtomicU64,
    restored: AtomicU64,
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
        let (idle, turns) = places_within(PoolLimits::DEFAULT);
        Self {
            program: program.into(),
            settings,
            isolation,
            idle,
            turns,
            preparations: Preparations::default(),
            snapshots: None,
            deaths: Mutex::default(),
            starter: OnceLock::new(),
            share: CoreShare::new(usize::MAX),
            died: AtomicU64::new(0),
            restored: AtomicU64::new(0),
        }
    }

    /// Sets other limits than [`PoolLimits::DEFAULT`].
    #[must_use]
    pub fn within(self, limits: PoolLimits) -> Self {
        let (idle, turns) = places_within(limits);
        Self { idle, turns, share: CoreShare::new(limits.cores), ..self }
    }

    /// Sets the store for the snapshots of the owner's jobs that have a large root tree.
    #[must_use]
    pub fn with_snapshots(self, store: Arc<dyn SnapshotStore>) -> Self {
        Self { snapshots: Some(store), ..self }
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
            idle: self.idle.count() as u64,
            died: self.died.load(Ordering::Relaxed),
            restored: self.restored.load(Ordering::Relaxed),
        }
    }

    /// Ends the idle workers of a tenant, which may have its last inputs in memory.
    pub fn end_idle_of(&self, tenant: &str) {
        self.idle.end_all_of(tenant);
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
            self.idle.keep(key, process);
        } else {
            self.idle.retire(process);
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
        if key.3 == Priority::Background {
            process.take_turns(self.turns.clone(), key.0.clone());
        }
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
        self.idle.take(key, |it| it.snapshot() == snapshot && it.mapped.can_replace(mapped))
    }

    fn starter(&self) -> Result<&Starter, WorkerError> {
        if let Some(starter) = self.starter.get() {
            return Ok(starter);
        }
        self.idle.start_reaper().map_err(WorkerError::Resources)?;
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

fn places_within(limits: PoolLimits) -> (Arc<IdleWorkers>, Arc<CoreTurns>) {
    let cores = compute_primitives::cores::cores();
    let idle = IdleWorkers::new(limits.idle_max.max(cores), limits.kept_bytes_max);
    let turns = CoreTurns::new(limits.cores.min(cores), limits.running_bytes_max, idle.clone());
    (idle, turns)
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
