//! The serving engine: compiles programs, and runs them in worker processes or in this one.

use std::io::Read;
use std::path::Path;
use std::sync::Arc;

use super::compiler::{Compiler, PrepareError, PreparedModule};
use super::engine::{CodeTier, Engine};
use super::error::SandboxError;
use super::guest_engine::{GuestEngine, LoadedProgram};
use super::isolation::{CodeFile, Isolation, WorkerPool};
use super::mapped::without_changes;
use super::native::NativeCode;
use super::threads::with_guest_stack;
use crate::digest::Digest;
use compute_world::gate::{Admitted, GateLimits};
use compute_world::invocation::Invocation;
use compute_world::run::Execution;

/// An engine for many runs at once: compiled with Cranelift, each run in an instance of its own.
///
/// One sandbox serves a process. Its address space, 4 GiB for each concurrent run, is reserved when
/// it is created.
pub struct Sandbox(GuestEngine);

/// A compiled module. One program can run any number of times, also concurrently.
#[derive(Clone)]
pub struct Program(ProgramPlace);

#[derive(Clone)]
enum ProgramPlace {
    /// Guests run in this process.
    Loaded(LoadedProgram),
    /// Guests run in worker processes.
    Isolated { pool: Arc<WorkerPool>, code: Arc<CodeFile>, module: Digest },
}

impl Program {
    /// Creates a program whose guests run in the workers of `pool`. `module` is the digest of the
    /// module, and `code` the result of a [`Compiler`] of this `tier`.
    ///
    /// # Errors
    ///
    /// [`SandboxError::CodeMemory`] if the system has too little memory for the code.
    pub fn isolated(
        pool: Arc<WorkerPool>,
        module: Digest,
        code: &[u8],
        tier: CodeTier,
    ) -> Result<Self, SandboxError> {
        Self::isolated_from(pool, module, code, tier)
    }

    /// Creates a program like [`Program::isolated`] does, from code that is read here. Nothing runs
    /// it yet.
    ///
    /// # Errors
    ///
    /// The same as [`Program::isolated`], also if `code` cannot be read.
    pub fn isolated_from(
        pool: Arc<WorkerPool>,
        module: Digest,
        code: impl Read,
        tier: CodeTier,
    ) -> Result<Self, SandboxError> {
        // Reading the code of a large module takes longer than starting a process.
        pool.warm_up();
        Ok(Self::in_file(pool, module, CodeFile::new(code, tier)?))
    }

    /// Creates a program whose workers map `code`.
    pub fn in_file(pool: Arc<WorkerPool>, module: Digest, code: CodeFile) -> Self {
        Self(ProgramPlace::Isolated { pool, code: Arc::new(code), module })
    }

    /// Returns the compiler of the native code.
    pub fn tier(&self) -> CodeTier {
        match &self.0 {
            ProgramPlace::Loaded(_) => CodeTier::Optimised,
            ProgramPlace::Isolated { code, .. } => code.tier(),
        }
    }

    /// Returns the memory that the native code takes, in bytes.
    pub fn code_bytes(&self) -> u64 {
        match &self.0 {
            ProgramPlace::Loaded(program) => program.code_bytes(),
            ProgramPlace::Isolated { code, .. } => code.bytes(),
        }
    }
}

impl Sandbox {
    /// Reserves address space for `concurrent_runs` guests at once. Starting one more guest than
    /// that is an error; it does not wait.
    ///
    /// # Errors
    ///
    /// [`SandboxError::AddressSpace`] if the system provides too little.
    pub fn new(concurrent_runs: u32) -> Result<Self, SandboxError> {
        Ok(Self(GuestEngine::new(Engine::new(CodeTier::Optimised, concurrent_runs)?)?))
    }

    /// Checks and compiles an untrusted module or component in a confined process. Each of its runs
    /// gets one, too. `program` is the result of [`serve_if_child`](crate::serve_if_child).
    ///
    /// # Errors
    ///
    /// [`PrepareError`] says whether the module or the host is the reason.
    pub fn compile_confined(&self, program: &Path, module: &[u8]) -> Result<Program, PrepareError> {
        let settings = self.settings_digest();
        let PreparedModule { admitted, code } =
            Compiler::child(program, settings).prepare(&GateLimits::DEFAULT, module)?;
        let workers = Arc::new(WorkerPool::new(program, settings, Isolation::Run));
        Ok(Program::isolated(workers, admitted.digest(), &code, CodeTier::Optimised)?)
    }

    /// Compiles in this process. Use it only for modules that the node's owner trusts.
    ///
    /// # Errors
    ///
    /// [`SandboxError::Compile`] if the module cannot be compiled; other errors are the host's.
    pub fn compile(&self, admitted: &Admitted) -> Result<Program, SandboxError> {
        let code = NativeCode::of(&Compiler::in_process()?.compile(admitted)?)?;
        // SAFETY: our own compiler has just produced the code.
        unsafe { self.load(code) }
    }

    /// Makes a program from native code.
    ///
    /// # Errors
    ///
    /// [`SandboxError::Engine`] if the engine rejects the code.
    ///
    /// # Safety
    ///
    /// `code` must be the result of [`Compiler::compile`] for an engine with the same
    /// [`Sandbox::settings_digest`]. The code becomes executable in this process.
    pub unsafe fn load(&self, code: NativeCode) -> Result<Program, SandboxError> {
        // SAFETY: the caller's promise is the condition.
        Ok(Program(ProgramPlace::Loaded(unsafe { self.0.load(code) }?)))
    }

    /// Returns a digest of everything except the module that native code depends on: the compiler,
    /// its settings, the CPU, and the meter. Code can be stored under it.
    pub fn settings_digest(&self) -> Digest {
        self.0.settings_digest()
    }

    /// Runs `program` to its end, in an instance of its own. A run in this process uses the calling
    /// thread if it belongs to a pool for guests ([`enter_guest_pool`](crate::enter_guest_pool)),
    /// and a new thread otherwise.
    ///
    /// # Errors
    ///
    /// Any termination that the guest causes is an [`Execution`]. A [`SandboxError`] is a failure
    /// of the host, a deadline or a cancellation; it proves nothing about the guest.
    pub fn run(
        &self,
        program: &Program,
        mut invocation: Invocation,
    ) -> Result<Execution, SandboxError> {
        invocation.may_use_snapshot &= !invocation.world.settings.is_on_demand();
        match &program.0 {
            ProgramPlace::Loaded(program) => {
                let assets = invocation.assets.iter().map(without_changes);
                invocation.assets = assets.collect::<Result<_, _>>()?;
                let run = || self.0.run(program, invocation);
                Ok(with_guest_stack(run).map_err(SandboxError::Thread)??.into_execution())
            }
            ProgramPlace::Isolated { pool, code, module } => {
                let ran = pool.run(code, *module, invocation);
                code.check().and(ran)
            }
        }
    }
}
