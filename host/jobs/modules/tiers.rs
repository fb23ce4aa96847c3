//! Tiers: a new module that is not short first runs on code of the baseline compiler. Meanwhile the
//! optimising compiler compiles it again. The results are the same.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::Builder;
use std::time::Duration;

use compute_base::digest::Digest;
use compute_base::semaphore::FairSemaphore;
use compute_sandbox::{CodeTier, Compiler, SandboxError, SharedCell, lower_background_thread};

use super::baseline_cost::BaselineCost;
use super::later::{LaterCompiler, origin_of};
use super::{ModuleKey, Modules, ModulesError};
use crate::job::{Tenant, Workload, WorkloadGuest, is_reference};

/// Modules from this length on, in bytes, are first compiled by the baseline compiler. The other
/// one takes at most a tenth of a second for an ordinary module that is shorter.
const BASELINE_BYTES_MIN: u64 = 32 << 10;

/// Maximum number of modules that wait for another compilation. A module that finds no place asks
/// again when its runs have used more gas.
const WAITING_MAX: u64 = 256;

/// Modules whose baseline code is known to this process. A module is begun again after some time,
/// even if the compiler failed.
const COSTS_MAX: u64 = 10_000;
const COSTS_FOR: Duration = Duration::from_secs(600);

/// Interval at which the gas of a run counts while the run lasts.
const COUNT_EVERY: Duration = Duration::from_secs(1);

/// When and where a module with baseline code is compiled again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Recompile {
    /// A node serves for long: it compiles each module again at the first run, on cores that are
    /// idle. If no core is idle, it begins once more when baseline code has cost as much, and then
    /// takes its part of the busy ones.
    WhenIdle,
    /// A command often ends after a few runs. When baseline code has cost as much, in all commands
    /// together, another process compiles the module again. For a built-in module, that process
    /// starts at the first run.
    ForLater(LaterCompiler),
}

pub struct Recompiler {
    pub baseline: Compiler,
    reason: Recompile,
    /// One module is compiled at a time on idle cores, and one on busy cores, in turns of tenants.
    idle_turns: FairSemaphore<Tenant>,
    due_turns: FairSemaphore<Tenant>,
    costs: moka::sync::Cache<Digest, Arc<BaselineCost>>,
}

impl Recompiler {
    pub fn new(baseline: Compiler, reason: Recompile) -> Self {
        // No owner: a digest that is lost here costs another compilation, in its tenant's turn.
        let costs = moka::sync::Cache::builder();
        Self {
            baseline,
            reason,
            idle_turns: FairSemaphore::new(1, 0, WAITING_MAX),
            due_turns: FairSemaphore::new(1, 0, WAITING_MAX),
            costs: costs.max_capacity(COSTS_MAX).time_to_live(COSTS_FOR).build(),
        }
    }

    /// Returns whether this process is a command, and no node that serves for long.
    pub const fn is_for_command(&self) -> bool {
        matches!(self.reason, Recompile::ForLater(_))
    }
}

/// A run on baseline code. Its gas counts, and may lead to better code for later runs.
pub struct BaselineRun {
    modules: Arc<Modules>,
    workload: Workload,
    tenant: Tenant,
    cost: Arc<BaselineCost>,
    /// Gas that has been counted.
    counted: AtomicU64,
}

impl BaselineRun {
    /// Counts the run's gas so far, which is `gas`.
    pub fn count(&self, gas: u64) {
        let more = gas.saturating_sub(self.counted.fetch_max(gas, Ordering::Relaxed));
        let Some(recompiler) = &self.modules.recompiler else { return };
        let name = self.modules.cost_name(&self.workload);
        if !self.cost.add(more, self.modules.code.as_ref().zip(name.as_ref())) {
            return;
        }
        match &recompiler.reason {
            Recompile::WhenIdle => self.modules.recompile_in_turn(
                &recompiler.due_turns,
                Cores::Busy,
                &self.workload,
                &self.tenant,
            ),
            // A failure is like one of the compiler: the module keeps its code.
            Recompile::ForLater(compiler) => {
                let _ = self.modules.start_later(compiler, &self.workload, &self.tenant);
            }
        }
    }

    /// Counts the gas of a long run while it lasts.
    fn watch(self: &Arc<Self>, gas_granted: SharedCell<AtomicU64>) {
        let run = Arc::downgrade(self);
        tokio::spawn(async move {
            loop {
                tokio::time::sleep(COUNT_EVERY).await;
                let Some(run) = run.upgrade() else { return };
                run.count(gas_granted.load(Ordering::Relaxed));
            }
        });
    }
}

/// The cores on which a module is compiled again.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Cores {
    Idle,
    Busy,
}

impl Modules {
    /// Compiles a module that has no native code here. Returns the code, and which compiler it
    /// comes from. The baseline compiler comes first if the module is long, and second otherwise.
    pub(super) fn compile_new(
        &self,
        digest: &Digest,
        bytes: u64,
        compile: impl Fn(&Compiler) -> Result<Vec<u8>, ModulesError>,
    ) -> Result<(Vec<u8>, CodeTier), ModulesError> {
        let optimised = (&self.compiler, CodeTier::Optimised);
        let Some(recompiler) = self.recompiler.as_ref().filter(|_| !is_reference(digest)) else {
            return Ok((compile(optimised.0)?, optimised.1));
        };
        let baseline = (&recompiler.baseline, CodeTier::Baseline);
        let (first, second) = match bytes {
            BASELINE_BYTES_MIN.. => (baseline, optimised),
            _ => (optimised, baseline),
        };
        match compile(first.0) {
            // Some code takes the optimising compiler more time or memory than its bounds allow,
            // and the baseline compiler lacks some instructions on some CPUs.
            Err(ModulesError::Sandbox(
                SandboxError::Compile(_) | SandboxError::CompileLimit { .. },
            )) => Ok((compile(second.0)?, second.1)),
            compiled => Ok((compiled?, first.1)),
        }
    }

    /// Compiles a guest, whether it is stored or not.
    pub(super) fn compile(
        &self,
        compiler: &Compiler,
        guest: WorkloadGuest<'_>,
    ) -> Result<Vec<u8>, ModulesError> {
        match guest {
            WorkloadGuest::Admitted(admitted) => self.compiled(|| compiler.compile(admitted)),
            WorkloadGuest::Stored(digest) => {
                let wasm = self.store()?.read(&digest)?;
                let origin = origin_of(&digest);
                match self.compiled(|| compiler.prepare_from(origin, &self.gate, wasm)) {
                    Err(ModulesError::Refused(report)) => {
                        Err(ModulesError::NoLongerAdmitted(report))
                    }
                    prepared => Ok(prepared?.code),
                }
            }
        }
    }

    /// Begins to count a run on baseline code, whose progress is `gas_granted`. The first one may
    /// start the optimising compiler: see [`Recompile`]. Call it in a runtime of tokio.
    pub fn begin_baseline_run(
        self: &Arc<Self>,
        workload: &Workload,
        tenant: &Tenant,
        gas_granted: SharedCell<AtomicU64>,
    ) -> Option<Arc<BaselineRun>> {
        let recompiler = self.recompiler.as_ref()?;
        let digest = workload.digest();
        if recompiler.is_for_command() {
            self.adopt_optimised(digest, tenant);
        }
        let is_first = !recompiler.costs.contains_key(&digest);
        let cost = recompiler.costs.get_with(digest, || Arc::new(self.cost_of(workload)));
        match &recompiler.reason {
            Recompile::WhenIdle if is_first => {
                self.recompile_in_turn(&recompiler.idle_turns, Cores::Idle, workload, tenant);
            }
            // After a failure, the gas of the runs leads to the next attempt.
            Recompile::ForLater(compiler) if is_first && self.begin_eager_attempt(&digest) => {
                let _ = self.start_later(compiler, workload, tenant);
            }
            Recompile::WhenIdle | Recompile::ForLater(_) => {}
        }
        let run = Arc::new(BaselineRun {
            modules: self.clone(),
            workload: workload.clone(),
            tenant: tenant.clone(),
            cost,
            counted: AtomicU64::new(0),
        });
        run.watch(gas_granted);
        Some(run)
    }

    /// Lets later runs use the optimised code that another process has stored meanwhile.
    pub(super) fn adopt_optimised(&self, module: Digest, tenant: &Tenant) -> bool {
        let program = self.load_file(module, CodeTier::Optimised, tenant);
        program.map(|program| self.programs.insert(module, program)).is_some()
    }

    /// Returns the name under which commands add up the cost of baseline code.
    fn cost_name(&self, workload: &Workload) -> Option<Digest> {
        self.recompiler.as_ref().filter(|recompiler| recompiler.is_for_command())?;
        self.file_name(&workload.digest(), CodeTier::Baseline)
    }

    fn cost_of(&self, workload: &Workload) -> BaselineCost {
        let bytes = match workload.module() {
            WorkloadGuest::Admitted(module) => module.wasm().len() as u64,
            // A module that was removed meanwhile is not worth another compilation.
            WorkloadGuest::Stored(digest) => {
                self.store().and_then(|stored| stored.bytes_of(&digest)).unwrap_or(u64::MAX)
            }
        };
        let name = self.cost_name(workload);
        let gas = self.code.as_ref().zip(name).map_or(0, |(files, name)| files.cost(&name));
        BaselineCost::new(bytes, gas)
    }

    /// Compiles a module with the optimising compiler, beside its runs. Later runs use that code.
    fn recompile_in_turn(
        self: &Arc<Self>,
        turns: &FairSemaphore<Tenant>,
        cores: Cores,
        workload: &Workload,
        tenant: &Tenant,
    ) {
        let modules = self.clone();
        let workload = workload.clone();
        let tenant = tenant.clone();
        let turns = turns.clone();
        tokio::spawn(async move {
            let Ok(turn) = turns.acquire(&tenant).await else { return };
            // A thread of its own: its priority may be low, and the node does not wait for its end.
            let thread = Builder::new().name("recompiler".to_owned()).spawn(move || {
                if cores == Cores::Idle {
                    lower_background_thread();
                }
                // The observer has been notified of a failure. The module keeps its code.
                let _ = modules.recompile(&workload, &tenant);
                drop(turn);
            });
            // Without a thread, the gas of later runs leads to the next attempt.
            drop(thread);
        });
    }

    fn recompile(&self, workload: &Workload, tenant: &Tenant) -> Result<(), ModulesError> {
        let digest = workload.digest();
        let tier = CodeTier::Optimised;
        if self.programs.get(&digest).is_some_and(|program| program.tier() == tier) {
            return Ok(());
        }
        // The process that `module get` has started may be compiling the module.
        if let Some((files, name)) = self.code.as_ref().zip(self.file_name(&digest, tier)) {
            files.wait_for_claim(&name);
        }
        if self.adopt_optimised(digest, tenant) {
            return Ok(());
        }
        let code = self.compile(&self.compiler, workload.module())?;
        // A module that was removed meanwhile must leave no code.
        if let WorkloadGuest::Stored(_) = workload.module() {
            self.find(&ModuleKey::Digest(digest))?;
        }
        self.programs.insert(digest, self.store_and_load(digest, &code, tier, tenant)?);
        Ok(())
    }
}
