//! Module store: admitted modules by their digest, and their compiled code. Each module is
//! compiled once. The result stays in memory while it is in use, and on disk for the next start.

mod names;
mod proof_parts;
mod stored;
mod code_files;
mod code;
mod cache;
mod error;
mod shipped;
mod baseline_cost;
mod later;
mod failures;
mod tiers;
mod problem;
pub mod library;
pub mod commands;

use std::io::Read;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use compute_base::digest::Digest;
use compute_base::process;
use compute_base::semaphore::{FairSemaphore, Permit};
use compute_sandbox::isolation::{CodeFile, WorkerPool};
use compute_sandbox::library::{LinkOrder, NotLinked};
use compute_sandbox::{
    Admitted, CodeTier, Compiler, Confinement, GateLimits, ModuleFormat, NativeCode, Program,
    Sandbox, SandboxError, format_of,
};

pub use self::cache::{CacheContents, RemovedCode, settings_of, verifier_code_name};
pub use self::code::CompiledCode;
pub use self::code::contents::ContentFiles;
pub use self::error::ModulesError;
use self::failures::KnownFailures;
pub use self::later::{LATER_COMMAND, LaterCompiler};
pub use self::names::{ModuleKey, ModuleName, NotAName};
pub use self::problem::{of_module, of_stored};
pub use self::proof_parts::{ProofParts, TEXT_BYTES_MAX};
pub use self::shipped::read_by as read_shipped;
pub use self::shipped::write_sections;
pub use self::stored::{
    AddedParts, EarlierBuild, Listed, ModuleRecord, ModuleView, NameClaim, NameMove, Page, Quota,
    StoredError, StoredModules, StoredTotals, tenant_of,
};
pub use self::tiers::Recompile;
use self::tiers::Recompiler;
use crate::job::{Tenant, TokenLimitTable, WorkloadGuest, built_in, is_reference};

/// Maximum size of the native code in memory, in bytes. No program counts for more than half of
/// it, so the largest ones fit, and none evicts all others.
const PROGRAMS_BYTES_MAX: u64 = 512 << 20;
/// Maximum number of programs in memory. Each may hold a file with its memory image.
const PROGRAMS_MAX: u64 = 4_096;
/// Memory that a program uses besides its code, in bytes.
const PROGRAM_BYTES: u64 = 16 << 10;

/// Maximum number of modules that wait for a compiler. Further callers get an error, and can retry.
const COMPILATIONS_WAITING_MAX: u64 = 256;
/// Extra compilers for a tenant that has none while others use all regular ones.
const COMPILERS_SPARE: usize = 2;
/// Suggested retry delay: a compilation takes some seconds at most.
pub const COMPILER_RETRY: Duration = Duration::from_secs(5);

/// Event of a module, for an observer.
#[derive(Clone, Copy, Debug)]
pub enum ModuleEvent<'a> {
    /// The gate has refused a module. `rule` is the first broken rule, as `sandbox::Refusal::code`
    /// names it.
    Refused { rule: &'static str },
    /// The compiler has run.
    Compiled { duration: Duration, result: Result<(), &'a SandboxError> },
}

type ModuleObserver = Box<dyn Fn(&ModuleEvent<'_>) + Send + Sync>;

/// Permit for a compilation, and the tenant that holds it.
pub struct CompilerPermit {
    tenant: Tenant,
    _permit: Permit<Tenant>,
}

/// Native code that nobody has used yet.
enum PlacedCode {
    Here(NativeCode),
    InWorkers(Program),
}

/// The modules of a runner: checks and compiles them, and keeps their code.
pub struct Modules {
    sandbox: Arc<Sandbox>,
    compiler: Compiler,
    /// Present if new modules are first compiled by the baseline compiler.
    recompiler: Option<Recompiler>,
    /// Permits for compilations.
    compilers: FairSemaphore<Tenant>,
    gate: GateLimits,
    programs: moka::sync::Cache<Digest, Program>,
    failures: KnownFailures,
    code: Option<CompiledCode>,
    stored: Option<StoredModules>,
    token_limits: Arc<TokenLimitTable>,
    parts: Option<ProofParts>,
    /// Processes for the guests of others. Without them, all guests run in this process.
    workers: Option<Arc<WorkerPool>>,
    observer: OnceLock<ModuleObserver>,
}

impl Modules {
    /// Creates a store without files: modules come with each request and stay only in memory. The
    /// number of concurrent compilations is the number of cores that the system reports.
    pub fn new(sandbox: Arc<Sandbox>, compiler: Compiler, gate: GateLimits) -> Self {
        let jobs = process::cores();
        // One weight bounds both the bytes and the files: each program weighs at least its share of
        // the files.
        let share =
            PROGRAMS_BYTES_MAX / process::programs_max(process::files_max()).clamp(1, PROGRAMS_MAX);
        let weight = move |_: &Digest, program: &Program| {
            let bytes = (program.code_bytes() + PROGRAM_BYTES).min(PROGRAMS_BYTES_MAX / 2);
            (bytes.max(share) >> 10) as u32
        };
        Self {
            sandbox,
            compiler,
            recompiler: None,
            compilers: FairSemaphore::new(jobs, COMPILERS_SPARE, COMPILATIONS_WAITING_MAX),
            gate,
            programs: moka::sync::Cache::builder()
                .max_capacity(PROGRAMS_BYTES_MAX >> 10)
                .weigher(weight)
                .build(),
            failures: KnownFailures::default(),
            code: None,
            stored: None,
            token_limits: Arc::default(),
            parts: None,
            workers: None,
            observer: OnceLock::new(),
        }
    }

    /// Creates a store for trusted modules: they are compiled in this process, within a node's
    /// default limits.
    pub fn in_process(sandbox: Arc<Sandbox>) -> Result<Self, SandboxError> {
        Ok(Self::new(sandbox, Compiler::in_process()?, GateLimits::DEFAULT))
    }

    /// Sets the number of concurrent compilations.
    pub fn with_jobs(self, jobs: usize) -> Self {
        let compilers = FairSemaphore::new(jobs.max(1), COMPILERS_SPARE, COMPILATIONS_WAITING_MAX);
        Self { compilers, ..self }
    }

    /// Sets the store for modules.
    pub fn with_store(self, stored: StoredModules) -> Self {
        Self { stored: Some(stored.with_token_limits(self.token_limits.clone())), ..self }
    }

    /// Returns the limits of the tokens, which apply to their modules and to their runs.
    pub const fn token_limits(&self) -> &Arc<TokenLimitTable> {
        &self.token_limits
    }

    /// Sets the store for what proofs name by digest.
    pub fn with_parts(self, parts: ProofParts) -> Self {
        Self { parts: Some(parts), ..self }
    }

    /// Returns the store for what proofs name by digest, if there is one.
    pub const fn parts(&self) -> Option<&ProofParts> {
        self.parts.as_ref()
    }

    /// Sets the processes in which all guests run but the reference guests, which are code of this
    /// program.
    pub fn with_workers(self, workers: Arc<WorkerPool>) -> Self {
        Self { workers: Some(workers), ..self }
    }

    /// Sets a baseline compiler. A new module runs as soon as that one has compiled it. Its code
    /// needs worker processes, so call [`Modules::with_workers`] as well.
    pub fn with_baseline(self, baseline: Compiler, reason: Recompile) -> Self {
        Self { recompiler: Some(Recompiler::new(baseline, reason)), ..self }
    }

    /// Returns the processes for guests, if there are any.
    pub fn workers(&self) -> Option<&WorkerPool> {
        self.workers.as_deref()
    }

    /// Sets the store for native code, which is then available at the next start.
    pub fn with_code(self, code: CompiledCode) -> Self {
        Self { code: Some(code), ..self }
    }

    /// Sets the observer, which is called for each module that is refused or compiled. The caller
    /// with the module waits for it. Only the first observer counts.
    pub fn observe(&self, observer: impl Fn(&ModuleEvent<'_>) + Send + Sync + 'static) {
        // An earlier observer stays.
        let _ = self.observer.set(Box::new(observer));
    }

    fn notify(&self, event: &ModuleEvent<'_>) {
        if let Some(observer) = self.observer.get() {
            observer(event);
        }
    }

    /// Waits until `tenant` may compile a module.
    pub async fn compiler_permit(&self, tenant: &Tenant) -> Result<CompilerPermit, ModulesError> {
        Ok(CompilerPermit {
            _permit: self.compilers.acquire(tenant).await?,
            tenant: tenant.clone(),
        })
    }

    /// Returns whether a module is being compiled for a caller that waits for it.
    pub fn is_compiling(&self) -> bool {
        self.compilers.in_use() > 0
    }

    /// Returns the number of modules that wait for a compiler.
    pub fn waiting(&self) -> u64 {
        self.compilers.waiting()
    }

    /// Prepares a module as [`Modules::prepare_with`] does, in the owner's tenant.
    pub fn prepare(&self, bytes: impl Into<Arc<[u8]>>) -> Result<Admitted, Arc<ModulesError>> {
        let permit = self
            .compilers
            .acquire_blocking(&Tenant::OWNER)
            .map_err(|error| Arc::new(error.into()))?;
        self.prepare_with(&CompilerPermit { _permit: permit, tenant: Tenant::OWNER }, bytes)
    }

    /// Checks and compiles `bytes`, a module in text or binary format, or a component. Its program
    /// is then in memory. Concurrent callers with the same binary share one compilation.
    pub fn prepare_with(
        &self,
        permit: &CompilerPermit,
        bytes: impl Into<Arc<[u8]>>,
    ) -> Result<Admitted, Arc<ModulesError>> {
        let (bytes, tenant) = (bytes.into(), &permit.tenant);
        let digest = Digest::of(&bytes);
        let form = format_of(&bytes).map_err(|error| Arc::new(error.into()))?;
        self.failures.check(&digest)?;
        if form != ModuleFormat::Binary {
            return match self.compiler.to_binary(&self.gate, &bytes) {
                Ok(module) => self.prepare_with(permit, module),
                Err(error) => self
                    .compiled(|| Err(error))
                    .map_err(|error| self.failures.note(digest, Arc::new(error))),
            };
        }
        let compile = |compiler: &Compiler| {
            Ok(self.compiled(|| compiler.prepare(&self.gate, bytes.clone()))?.code)
        };
        self.load_or_compile(digest, tenant, || {
            self.compile_new(&digest, bytes.len() as u64, compile)
        })?;
        // The module has native code, so it has passed the gate.
        Ok(Admitted::passed(&self.gate, bytes))
    }

    /// Returns the gate's report on a module, and the limits that it applied.
    pub fn report(
        &self,
        _permit: &CompilerPermit,
        wasm: &[u8],
    ) -> Result<(compute_sandbox::GateReport, &GateLimits), ModulesError> {
        Ok((self.compiler.report(&self.gate, wasm)?, &self.gate))
    }

    /// Links a library in any format with its driver, in a confined process.
    pub fn link(
        &self,
        _permit: &CompilerPermit,
        library: &[u8],
        order: &LinkOrder,
    ) -> Result<Result<Vec<u8>, NotLinked>, ModulesError> {
        Ok(self.compiler.link(&self.gate, library, order)?)
    }

    /// Returns the program of `guest`. A compilation runs in the owner's tenant.
    pub fn program(&self, guest: WorkloadGuest<'_>) -> Result<Program, Arc<ModulesError>> {
        self.program_for(guest, &Tenant::OWNER)
    }

    /// Returns the program of `guest`. If it must be compiled, waits for a permit of `tenant`.
    /// Concurrent callers share one compilation.
    pub fn program_for(
        &self,
        guest: WorkloadGuest<'_>,
        tenant: &Tenant,
    ) -> Result<Program, Arc<ModulesError>> {
        let digest = match guest {
            WorkloadGuest::Admitted(module) => module.digest(),
            // A removed module may still be in memory.
            WorkloadGuest::Stored(digest) => {
                self.find(&ModuleKey::Digest(digest)).map_err(|error| Arc::new(error.into()))?
            }
        };
        self.failures.check(&digest)?;
        self.load_or_compile(digest, tenant, || {
            let _permit = self.compilers.acquire_blocking(tenant)?;
            let bytes = match guest {
                WorkloadGuest::Admitted(admitted) => admitted.wasm().len() as u64,
                WorkloadGuest::Stored(_) => self.store()?.bytes_of(&digest)?,
            };
            self.compile_new(&digest, bytes, |compiler| self.compile(compiler, guest))
        })
    }

    /// Returns the program of the module with this digest: from memory, from a file, or from the
    /// native code that `compile` returns.
    fn load_or_compile(
        &self,
        digest: Digest,
        tenant: &Tenant,
        compile: impl FnOnce() -> Result<(Vec<u8>, CodeTier), ModulesError>,
    ) -> Result<Program, Arc<ModulesError>> {
        let make = || {
            let load = |tier| self.load_file(digest, tier, tenant);
            let shipped = || {
                let place = self.place(digest, CodeTier::Optimised);
                self.load(shipped::read_by(built_in(&digest)?, &self.gate, place)?).ok()
            };
            let found = load(CodeTier::Optimised).or_else(shipped);
            if let Some(program) = found.or_else(|| load(CodeTier::Baseline)) {
                return Ok(program);
            }
            // Another command may be compiling the module.
            let _compiling = self.code.as_ref().and_then(|files| files.lock_compilation(&digest));
            if let Some(program) = load(CodeTier::Optimised).or_else(|| load(CodeTier::Baseline)) {
                return Ok(program);
            }
            let (code, tier) = compile()?;
            self.store_and_load(digest, &code, tier, tenant)
        };
        self.programs.try_get_with(digest, make).map_err(|error| self.failures.note(digest, error))
    }

    /// Makes a program from a file with native code, if there is one.
    fn load_file(&self, module: Digest, tier: CodeTier, tenant: &Tenant) -> Option<Program> {
        // The MAC of the file proves that this node wrote exactly these bytes under this name. The
        // name covers the engine's settings. Only `store` creates such a MAC, and it gets the
        // output of the node's compiler.
        let name = self.file_name(&module, tier)?;
        let files = self.code.as_ref()?;
        // A node copies the code once, so that nothing in the cache can disturb it later.
        if let Some(workers) = &self.workers
            && self.recompiler.as_ref().is_some_and(Recompiler::is_for_command)
            && let Some((file, stamp)) = files.map(&name, tenant)
        {
            let code = CodeFile::in_place(file, stamp, tier);
            return Some(Program::in_file(workers.clone(), module, code));
        }
        self.load(files.read_by(&name, tenant, self.place(module, tier))?).ok()
    }

    /// Runs a compilation, and notifies the observer.
    fn compiled<T, E: Into<ModulesError>>(
        &self,
        compile: impl FnOnce() -> Result<T, E>,
    ) -> Result<T, ModulesError> {
        let started = Instant::now();
        let result = compile().map_err(Into::into);
        match &result {
            Ok(_) => {
                self.notify(&ModuleEvent::Compiled { duration: started.elapsed(), result: Ok(()) })
            }
            Err(ModulesError::Sandbox(error)) => {
                self.notify(&ModuleEvent::Compiled {
                    duration: started.elapsed(),
                    result: Err(error),
                });
            }
            Err(ModulesError::Refused(report)) => {
                if let Some(refusal) = report.refusals.first() {
                    self.notify(&ModuleEvent::Refused { rule: refusal.code() });
                }
            }
            Err(_) => {}
        }
        result
    }

    /// Returns the file name of native code, if this store has a compiler of this tier.
    fn file_name(&self, digest: &Digest, tier: CodeTier) -> Option<Digest> {
        let settings = match tier {
            CodeTier::Optimised => self.sandbox.settings_digest(),
            CodeTier::Baseline => self.recompiler.as_ref()?.baseline.settings_digest(),
        };
        Some(code_name(digest, &settings, &self.gate))
    }

    /// Makes a program from native code, which may also be stored for the next start.
    fn store_and_load(
        &self,
        module: Digest,
        code: &[u8],
        tier: CodeTier,
        tenant: &Tenant,
    ) -> Result<Program, ModulesError> {
        if let (Some(files), Some(name)) = (&self.code, self.file_name(&module, tier)) {
            files.store(&name, code, tenant);
        }
        self.load(self.place(module, tier)(&mut &*code, code.len())?).map_err(Into::into)
    }

    /// Returns a function that reads native code to where the guests of `module` run.
    fn place(
        &self,
        module: Digest,
        tier: CodeTier,
    ) -> impl FnOnce(&mut dyn Read, usize) -> Result<PlacedCode, SandboxError> {
        let workers = self.workers.clone().filter(|_| !is_reference(&module));
        move |code, bytes| match workers {
            Some(workers) => {
                Program::isolated_from(workers, module, code, tier).map(PlacedCode::InWorkers)
            }
            None => {
                let mut native = NativeCode::zeroed(bytes)?;
                code.read_exact(native.bytes_mut())?;
                Ok(PlacedCode::Here(native))
            }
        }
    }

    /// Makes a program from `code`, which must be the output of the node's compiler for its module.
    fn load(&self, code: PlacedCode) -> Result<Program, SandboxError> {
        match code {
            PlacedCode::InWorkers(program) => Ok(program),
            // SAFETY: the caller guarantees the code, and the compiler has the settings of this
            // sandbox.
            PlacedCode::Here(code) => unsafe { self.sandbox.load(code) },
        }
    }

    /// Starts a compiler without input, so that [`Modules::confinement`] is known.
    pub fn probe_compiler(&self) -> Result<(), SandboxError> {
        self.compiler.probe()
    }

    /// Returns the confinement of the compiler, once one was started.
    pub fn confinement(&self) -> Option<Confinement> {
        let baseline = self.recompiler.as_ref().map(|recompiler| &recompiler.baseline);
        self.compiler.confinement().or_else(|| baseline?.confinement())
    }

    /// Returns the store for modules, if there is one.
    pub fn store(&self) -> Result<&StoredModules, StoredError> {
        self.stored.as_ref().ok_or(StoredError::NoStore)
    }

    /// Returns the first name of a module; or else that of its workload, or its digest. May read
    /// the disk.
    pub fn name_of(&self, module: &Digest, workload: &str) -> String {
        let name = self.store().ok().and_then(|stored| stored.name_of(module).ok()?);
        name.unwrap_or_else(|| match workload {
            "module" => module.to_string(),
            workload => workload.to_owned(),
        })
    }

    pub fn find(&self, key: &ModuleKey) -> Result<Digest, StoredError> {
        self.store()?.find(key)
    }

    /// Compiles `admitted`, and stores it if that succeeds. Durable on return. The name's owner is
    /// checked twice: before the compilation, so that none is in vain, and when the name is
    /// assigned.
    pub fn add(
        &self,
        admitted: &Admitted,
        claim: Option<NameClaim<'_>>,
        record: &ModuleRecord,
    ) -> Result<AddedParts, Arc<ModulesError>> {
        let of_store = |error: StoredError| Arc::new(ModulesError::from(error));
        if let Some(claim) = claim {
            self.store()
                .and_then(|stored| stored.check_name(claim, &record.added_by))
                .map_err(of_store)?;
        }
        self.program_for(WorkloadGuest::Admitted(admitted), &tenant_of(&record.added_by))?;
        let stored = self.store().map_err(of_store)?;
        stored.add(&admitted.digest(), admitted.wasm(), record, claim).map_err(of_store)
    }
}

/// Returns the name of native code. It identifies the module, the gate that the module passed, and
/// the settings of the engine.
pub fn code_name(module: &Digest, settings: &Digest, gate: &GateLimits) -> Digest {
    let parts = [*module.as_bytes(), *settings.as_bytes(), *gate.digest().as_bytes()];
    Digest::of(&parts.concat())
}
