//! `Node`: all components that work on one data directory.

mod data_dir;
mod market;
mod queues;
pub(crate) mod tokens;
mod required;
mod check;
mod fsck;
mod backup;
pub(crate) mod token_data;
mod command_routes;

use std::fs::{DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use compute_agents::Runtimes;
use compute_base::digest::Digest;
use compute_base::key::{KeyError, Keyring, Signer};
use compute_base::storage::{RecordCheck, Reserve, StorageError, if_exists};
use compute_base::time::system_clock;
use compute_courier::{Courier, CourierError};
use compute_interface::pools::ServicePools;
use compute_jobs::job::{Tenant, Workload};
use compute_jobs::modules::{
    CompiledCode, LaterCompiler, Modules, ModulesError, ProofParts, Recompile, StoredModules,
};
use compute_market::Market;
use compute_models::Models;
use compute_prices::SharedBoard;
use compute_runner::batch::{AssetStores, BatchRunner};
use compute_runner::defaults::RunDefaults;
use compute_runner::{Capacity, Earnings, ProofStore, ThreadsError, WorkloadRunner};
use compute_sandbox::isolation::{Isolation, PoolLimits, WorkerPool};
use compute_sandbox::{Compiler, Sandbox, SandboxError, THIS_PROGRAM};
use compute_tasks::disputes::DisputeJudge;
use compute_tasks::handlers::{HandlerStore, NodeUsers};
use compute_tasks::queue::TaskStoreError;
use compute_tasks::recordings::RecordingStore;
use compute_tasks::service::SliceService;
use tokio::sync::watch;

pub use self::data_dir::{DataDir, DirAccess, LockedDataDir, OpenState};
pub(crate) use self::fsck::StoreFindings;
pub use self::queues::Queues;
use crate::config::{Config, ConfigError};
use compute_rerun::{GuestReader, Verifier};

pub struct Node {
    pub config: Config,
    pub keyring: Keyring,
    pub signer: Arc<Signer>,
    pub runner: WorkloadRunner,
    pub reserve: Reserve,
    pub models: Arc<Models>,
    pub runtimes: Arc<Runtimes>,
    handlers: Arc<HandlerStore>,
    recordings: Arc<RecordingStore>,
    _lock: Option<File>,
}

/// Components of a serving node, which holds the lock of its data directory while it is open.
pub struct Services {
    pub node: Node,
    pub courier: Courier,
    pub queues: Queues,
    pub prices: SharedBoard,
    pub market: Arc<Market>,
    pub judge: DisputeJudge,
    /// An empty directory for temporary files.
    pub spool: PathBuf,
}

/// Messages to the owner while the node opens.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OpenNotice {
    #[error("waiting until another process releases `{}`", directory.display())]
    Waiting { directory: PathBuf },
    /// Others had access to the state, which is private again.
    #[error("{0}")]
    StateWasOpen(OpenState),
    /// The config file was empty, as after a first start on a full disk.
    #[error("`{}` was empty; it now contains the defaults", path.display())]
    ConfigWasEmpty { path: PathBuf },
    #[error("the proof store {finding}; it was moved to `{}`, and a new one was created", to.display())]
    StoreMovedAside { to: PathBuf, finding: &'static str },
    /// The price board could not be read, and starts empty. `result` says why.
    #[error("{result}")]
    PricesLost { result: String },
}

#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    #[error("cannot use the data directory `{}`: {cause}; choose another with \
    --data-dir", path.display())]
    DataDirectory { path: PathBuf, cause: io::Error },
    /// Like [`Self::DataDirectory`], but without the advice to choose another directory: that would
    /// be another node. The cause names the remedy.
    #[error("cannot use the data directory `{}`: {cause}", path.display())]
    Unfit { path: PathBuf, cause: io::Error },
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error(transparent)]
    Sandbox(#[from] SandboxError),
    #[error(transparent)]
    Modules(#[from] ModulesError),
    #[error(transparent)]
    Threads(#[from] ThreadsError),
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(transparent)]
    Tasks(#[from] TaskStoreError),
    #[error(transparent)]
    Key(#[from] KeyError),
    #[error(transparent)]
    Courier(#[from] CourierError),
    #[error(transparent)]
    Market(anyhow::Error),
}

impl Node {
    /// Returns what runs the batches of the node's owner.
    pub fn batch_runner(&self) -> BatchRunner {
        let defaults = Arc::new(self.run_defaults());
        let stores = AssetStores(vec![self.models.clone(), self.runtimes.clone()]);
        BatchRunner::of_owner(self.runner.clone(), Arc::new(stores), defaults)
    }

    fn run_defaults(&self) -> RunDefaults {
        let parts = self.runner.modules().parts();
        let earlier_workloads = parts.map(ProofParts::earlier_workloads).unwrap_or_default();
        RunDefaults { earlier_workloads, ..self.config.run_defaults() }
    }

    /// Returns what the routes of slices need.
    pub fn slices(
        &self,
        queues: &Queues,
        pools: ServicePools,
        stopping: watch::Receiver<bool>,
    ) -> SliceService {
        let BatchRunner { runner, stored_assets, defaults, .. } = self.batch_runner();
        let upload_bytes_max = self.config.serve.slice_bytes_max;
        SliceService {
            runner,
            stored_assets,
            uploaded_assets: Arc::default(),
            handlers: self.handlers.clone(),
            recordings: self.recordings.clone(),
            queue: queues.slices.clone(),
            runs: queues.runs(),
            defaults,
            upload_bytes_max,
            pools,
            stopping,
        }
    }
}

impl DataDir {
    /// Compiles a module for later commands, as [`LaterCompiler`] says. Needs no lock: the cache
    /// accepts whole files from any process with its key.
    pub fn compile_for_later(&self, wasm: Vec<u8>) -> Result<(), NodeError> {
        let config = self.config()?;
        let Some(code) = self.code(&config) else { return Ok(()) };
        let sandbox = Arc::new(Sandbox::new(1)?);
        let compiler = Compiler::child(THIS_PROGRAM, sandbox.settings_digest());
        let compiler = compiler.with_threads(config.capacity(None).jobs);
        let modules = Modules::new(sandbox, compiler, config.gate).with_code(code);
        Ok(modules.compile_for_later(wasm)?)
    }
}

impl LockedDataDir {
    /// Opens the node. This program starts itself to compile and run modules, so it must be `node`.
    /// `jobs` overrides the config.
    pub fn open_node(self, jobs: Option<usize>, notify: fn(OpenNotice)) -> Result<Node, NodeError> {
        let config = self.directory.complete_config()?;
        let capacity = config.capacity(jobs);
        let proofs = self.open_proofs(&config, notify)?;
        let recompile = config.modules.tiering.then_some(self.recompile_for_later());
        self.open(config, capacity, recompile, Some(proofs), 0)
    }

    /// Returns the policy of a process that may end before the optimising compiler does.
    pub fn recompile_for_later(&self) -> Recompile {
        let data_dir = self.directory.path().into();
        Recompile::ForLater(LaterCompiler { program: THIS_PROGRAM.into(), data_dir })
    }

    /// Opens a node that works for others, who store its proofs.
    pub fn open_member(self, jobs: Option<usize>) -> Result<Node, NodeError> {
        let config = self.directory.complete_config()?;
        let capacity = config.capacity(jobs).for_several();
        let recompile = config.modules.tiering.then_some(Recompile::WhenIdle);
        self.open(config, capacity, recompile, None, 0)
    }

    fn open_proofs(
        &self,
        config: &Config,
        notify: fn(OpenNotice),
    ) -> Result<ProofStore, NodeError> {
        let path = self.directory.state().join("proofs");
        let opened = ProofStore::open(&path, config.store.proofs_max)?;
        if let Some((to, finding)) = opened.moved_aside {
            notify(OpenNotice::StoreMovedAside { to, finding });
        }
        let proofs = opened.store;
        let newest = proofs.newest(&Tenant::OWNER, u64::MAX).filter_map(Result::ok);
        let proved =
            newest.flat_map(|(_, proof)| [proof.output().blake3, Digest::of(&proof.to_bytes())]);
        // Without this list, commands only replace fewer files.
        let _ = self.directory.made_files().create(proved);
        Ok(proofs)
    }

    fn open(
        self,
        config: Config,
        capacity: Capacity,
        recompile: Option<Recompile>,
        proofs: Option<ProofStore>,
        auditors: u32,
    ) -> Result<Node, NodeError> {
        let Self { directory, cache_key, lock, access } = self;
        let keyring = directory.keyring();
        let signer = signer(&keyring)?;
        let sandbox = Arc::new(Sandbox::new(capacity.guests().saturating_add(auditors))?);
        // The user of a command waits for its code, and nobody else does.
        let threads = if capacity.is_shared { 1 } else { capacity.jobs };
        let compiler =
            Compiler::child(THIS_PROGRAM, sandbox.settings_digest()).with_threads(threads);
        let reserve = Reserve::new(directory.disks(), config.store.reserve_bytes);
        let stored = directory.modules(&config).with_reserve(reserve.clone());
        let stored = stored.with_earlier_workloads(directory.proof_parts());
        let stored = if access == DirAccess::Shared { stored.shared() } else { stored };
        let handlers = Arc::new(open_handlers(&directory, &config, &stored)?);
        let models = Arc::new(directory.models(&config).with_reserve(reserve.clone()));
        let code = CompiledCode::new(directory.cache(), cache_key, config.modules.code_bytes_max);
        let snapshots = Arc::new(code.for_snapshots());
        let modules = Modules::new(sandbox.clone(), compiler, config.gate).with_jobs(capacity.jobs);
        let mut modules = modules.with_store(stored).with_code(code);
        modules.token_limits().replace(config.token_limits());
        if proofs.is_some() {
            modules = modules.with_parts(directory.proof_parts().with_reserve(reserve.clone()));
        }
        if config.sandbox.isolation != Isolation::None {
            let settings = sandbox.settings_digest();
            let limits = PoolLimits {
                cores: capacity.jobs,
                idle_max: capacity.runs_max().max(PoolLimits::DEFAULT.idle_max),
                kept_bytes_max: config.sandbox.kept_bytes_max.unwrap_or(u64::MAX),
                running_bytes_max: config.sandbox.running_bytes_max.unwrap_or(u64::MAX),
            };
            let workers = WorkerPool::new(THIS_PROGRAM, settings, config.sandbox.isolation);
            let workers = workers.within(limits).with_snapshots(snapshots);
            modules = modules.with_workers(Arc::new(workers));
            // A CPU without a baseline compiler is no error.
            if let Some(reason) = recompile
                && let Ok(baseline) = Compiler::baseline_child(THIS_PROGRAM)
            {
                modules = modules.with_baseline(baseline.with_threads(threads), reason);
            }
        }
        // The directory stays locked as long as its store is open, or else as long as the node.
        let (proofs, lock) = match proofs {
            Some(proofs) => (Some(proofs.guarded_by(lock)), None),
            None => (None, Some(lock)),
        };
        let runner = WorkloadRunner::new(sandbox, modules, signer.clone(), proofs, capacity)?;
        runner.set_keyring(directory.keyring());
        if runner.store().is_some() {
            runner.set_output_cache(directory.outputs(&config), reserve.clone());
        }
        let runtimes = Arc::new(Runtimes::in_state(&directory.state()));
        let recordings = Arc::new(RecordingStore::in_state(&directory.state(), reserve.clone()));
        Ok(Node {
            config,
            keyring,
            signer,
            runner,
            reserve,
            models,
            runtimes,
            handlers,
            recordings,
            _lock: lock,
        })
    }

    /// Opens all components of a serving node. In a cluster, other machines run up to
    /// `cluster_jobs` of its guests at once.
    pub fn open_services(
        self,
        cluster_jobs: usize,
        recompile: Recompile,
        notify: fn(OpenNotice),
    ) -> Result<Services, NodeError> {
        let directory = self.directory.clone();
        let config = directory.complete_config()?;
        let spool = empty_spool(&directory)?;
        let capacity = config.capacity(None).for_several();
        let recompile = config.modules.tiering.then_some(recompile);
        let proofs = self.open_proofs(&config, notify)?;
        proofs.open_table()?;
        proofs.trim()?;
        let market = open_market(&directory, &config)?;
        Earnings::import(&market, proofs.earnings()?)?;
        // The results of other machines are audited one at a time.
        let auditors = cluster_jobs.min(1) as u32;
        let node = self.open(config, capacity, recompile, Some(proofs), auditors)?;
        let defaults = node.run_defaults();
        let timeout_of = move |workload: &Workload| {
            Duration::from_millis(defaults.allowance(workload).timeout_ms)
        };
        node.runner.set_market(market.clone(), Box::new(timeout_of));
        let courier =
            open_courier(&directory, node.signer.clone(), &node.config, RecordCheck::AtOpening)?;
        let queues = Queues::open(&directory, &node, capacity, cluster_jobs)?;
        queues.set_reserve(&node.reserve);
        courier.store().set_reserve(&node.reserve);
        courier.set_market(market.clone());
        // Counts the stored modules now, so that a later request finds the count.
        let _ = node.runner.modules().store().map(StoredModules::totals);
        if let Some(workers) = node.runner.modules().workers() {
            workers.fill_stock().map_err(SandboxError::from)?;
        }
        let prices = open_prices(&directory, &node.config, &notify);
        let judge = open_judge(&directory, &node.config)?;
        Ok(Services { node, courier, queues, prices, market, judge, spool })
    }

    /// Returns the node's keys. No other process replaces them meanwhile.
    pub fn keyring(&self) -> Keyring {
        self.directory.keyring()
    }
}

fn signer(keyring: &Keyring) -> Result<Arc<Signer>, KeyError> {
    let (key, _) = keyring.node_key(SystemTime::now())?;
    Ok(Arc::new(Signer::new(key)))
}

fn open_handlers(
    directory: &DataDir,
    config: &Config,
    stored: &StoredModules,
) -> Result<HandlerStore, StorageError> {
    let handlers = HandlerStore::in_state(&directory.state());
    let users = if config.tokens.is_empty() {
        NodeUsers::OwnerOnly
    } else {
        let key = directory.keyring().path();
        let written = key.metadata().and_then(|file| file.modified());
        NodeUsers::WithTokens { key_written: written.map_err(StorageError::at(&key))? }
    };
    handlers.migrate(stored, users)?;
    Ok(handlers)
}

fn open_market(directory: &DataDir, config: &Config) -> Result<Arc<Market>, NodeError> {
    let market = Market::open(&directory.ledger())?;
    market.offer(directory.market_terms(config)).map_err(NodeError::Market)?;
    Ok(market)
}

fn open_judge(directory: &DataDir, config: &Config) -> Result<DisputeJudge, SandboxError> {
    let reader = GuestReader::new(Path::new(THIS_PROGRAM), directory.modules(config), config.gate)?;
    let reader = reader.with_parts(directory.proof_parts()).with_caches(directory.code_caches());
    Ok(DisputeJudge::new(reader, Verifier::with_caches(THIS_PROGRAM, directory.code_caches())))
}

fn open_courier(
    directory: &DataDir,
    signer: Arc<Signer>,
    config: &Config,
    check: RecordCheck,
) -> Result<Courier, NodeError> {
    let state = directory.state();
    let mut courier =
        Courier::open_with(&state, signer, config.courier.clone(), system_clock, check)?;
    if let Some(inbox) = &config.courier.inbox {
        courier.set_inbox(directory.path().join(inbox), state, config.store.reserve_bytes);
    }
    Ok(courier)
}

fn open_prices(directory: &DataDir, config: &Config, notify: &impl Fn(OpenNotice)) -> SharedBoard {
    let file = directory.path().join(&config.prices.file);
    let (board, loaded) = SharedBoard::open(file, &config.prices, system_clock());
    if loaded.is_loss() {
        notify(OpenNotice::PricesLost { result: loaded.to_string() });
    }
    board
}

/// Returns the directory for temporary files. Its content belonged to a process that has ended.
fn empty_spool(directory: &DataDir) -> Result<PathBuf, NodeError> {
    let path = directory.cache().join("spool");
    let removed = if_exists(std::fs::remove_dir_all(&path));
    match removed.and_then(|_| DirBuilder::new().mode(0o700).create(&path)) {
        Ok(()) => Ok(path),
        Err(cause) => Err(NodeError::DataDirectory { path, cause }),
    }
}
