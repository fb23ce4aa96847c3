//! Verification engines. The serving process uses only Cranelift. Run each other engine in a
//! confined process of its own.

use std::fmt;
use std::fs::File;
use std::str::FromStr;
use std::sync::Arc;

use wasmtime::Strategy;

use super::engine::{Backtraces, CodeTier, Engine};
use super::error::SandboxError;
use super::guest_engine::{GuestEngine, LoadedProgram};
use super::snapshot::{SNAPSHOT_BYTES_MAX, SnapshotMemory, SnapshotProgram, SnapshotWanted};
use super::threads::with_guest_stack;
use super::wasmi::Interpreter;
use compute_world::invocation::Invocation;
use compute_world::run::{Execution, GuestEnd};

/// An engine for the verification of runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum EngineKind {
    /// wasmtime's optimising compiler, which also serves runs.
    Cranelift,
    /// wasmtime's baseline compiler. It has no SIMD on CPUs without AVX, and runs only on
    /// x86-64 and arm64.
    Winch,
    /// wasmtime's interpreter of code from Cranelift.
    Pulley,
    /// An interpreter by other authors.
    Wasmi,
}

impl EngineKind {
    /// All engines. The first one serves runs.
    pub const ALL: [Self; 4] = [Self::Cranelift, Self::Winch, Self::Pulley, Self::Wasmi];

    /// Returns the name that [`FromStr`] parses.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Cranelift => "cranelift",
            Self::Winch => "winch",
            Self::Pulley => "pulley",
            Self::Wasmi => "wasmi",
        }
    }

    /// Returns the tier of this engine, if it also compiles code for runs.
    pub const fn tier(self) -> Option<CodeTier> {
        match self {
            Self::Cranelift => Some(CodeTier::Optimised),
            Self::Winch => Some(CodeTier::Baseline),
            Self::Pulley | Self::Wasmi => None,
        }
    }

    /// Returns the name with the version, as proofs show it.
    pub const fn full_name(self) -> &'static str {
        match self {
            Self::Cranelift => CodeTier::Optimised.engine(),
            Self::Winch => CodeTier::Baseline.engine(),
            Self::Pulley => "wasmtime 48 pulley",
            Self::Wasmi => "wasmi 2",
        }
    }
}

impl fmt::Display for EngineKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for EngineKind {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|engine| engine.name() == name);
        found.ok_or_else(|| format!("the engines are {}", Self::ALL.map(Self::name).join(", ")))
    }
}

/// A verification engine for any number of modules. Its creation takes longer than the compilation
/// of a small module.
pub struct ReferenceEngine(BuiltEngine);

enum BuiltEngine {
    Compiler(Arc<GuestEngine>),
    Interpreter,
}

impl ReferenceEngine {
    /// Creates an engine in this process, for one run at a time.
    ///
    /// # Errors
    ///
    /// [`SandboxError::Engine`] if the engine does not support this machine.
    pub fn new(engine: EngineKind) -> Result<Self, SandboxError> {
        Self::with_threads(engine, 1)
    }

    /// Does the same, and starts the threads that compile. A process can start them only once.
    pub fn with_threads(engine: EngineKind, threads: usize) -> Result<Self, SandboxError> {
        Self::build(engine, threads, Backtraces::Off)
    }

    /// Does the same for an engine that records the stack of a failed guest. wasmi records none.
    pub fn with_backtraces(engine: EngineKind, threads: usize) -> Result<Self, SandboxError> {
        Self::build(engine, threads, Backtraces::Recorded)
    }

    fn build(
        engine: EngineKind,
        threads: usize,
        backtraces: Backtraces,
    ) -> Result<Self, SandboxError> {
        let compiler = |strategy, target| {
            let pool = rayon::ThreadPoolBuilder::new().num_threads(threads);
            // If the system has no threads to give, the compilation takes longer.
            let is_parallel = threads > 1 && pool.build_global().is_ok();
            let engine = Engine::to_verify(strategy, target, is_parallel, backtraces)?;
            Ok::<_, SandboxError>(BuiltEngine::Compiler(Arc::new(GuestEngine::new(engine)?)))
        };
        Ok(Self(match engine {
            EngineKind::Cranelift => compiler(Strategy::Cranelift, None)?,
            EngineKind::Winch => compiler(Strategy::Winch, None)?,
            EngineKind::Pulley => compiler(Strategy::Cranelift, Some(PULLEY))?,
            EngineKind::Wasmi => BuiltEngine::Interpreter,
        }))
    }

    /// Compiles `metered` in this process. `metered` is the output of [`compute_meter::rewrite`].
    ///
    /// # Errors
    ///
    /// [`SandboxError::Compile`] if the engine rejects the module.
    pub fn compile(&self, metered: &[u8]) -> Result<Reference, SandboxError> {
        Ok(Reference(match &self.0 {
            BuiltEngine::Compiler(engine) => {
                CompiledFor::Compiler(engine.clone(), Box::new(engine.compile(metered)?))
            }
            BuiltEngine::Interpreter => CompiledFor::Interpreter(Interpreter::new(metered)?),
        }))
    }

    /// Creates an engine that loads the code of a [`Compiler`](crate::Compiler) of this tier.
    ///
    /// # Errors
    ///
    /// The same as [`ReferenceEngine::new`].
    pub fn of_tier(tier: CodeTier) -> Result<Self, SandboxError> {
        let engine = GuestEngine::new(Engine::without_pool(tier)?)?;
        Ok(Self(BuiltEngine::Compiler(Arc::new(engine))))
    }

    /// Creates an engine for the same code, whose instances begin faster but take no snapshot.
    /// Returns `None` for an interpreter, and if the address space is too small.
    pub fn with_pool(&self) -> Option<Self> {
        let BuiltEngine::Compiler(engine) = &self.0 else { return None };
        Some(Self(BuiltEngine::Compiler(Arc::new(engine.with_pool().ok()?))))
    }

    /// Does the same as [`ReferenceEngine::load_file`], with a copy of `code`.
    ///
    /// # Safety
    ///
    /// `code` must be the output of [`Reference::code`].
    pub unsafe fn load(&self, code: &[u8]) -> Result<Reference, SandboxError> {
        // SAFETY: the caller's promise is the condition.
        self.load_by(|engine| unsafe { engine.load_copy(code) })
    }

    /// Maps code that was compiled for an engine of this kind.
    ///
    /// # Errors
    ///
    /// [`SandboxError::Engine`] if the code is for other settings or another CPU, or if this
    /// engine compiles nothing.
    ///
    /// # Safety
    ///
    /// `code` must be the output of [`Reference::code`] or of a compiler, and stay unchanged.
    pub unsafe fn load_file(&self, code: File) -> Result<Reference, SandboxError> {
        // SAFETY: the caller's promise is the condition.
        self.load_by(|engine| unsafe { engine.load_file(code) })
    }

    fn load_by(
        &self,
        load: impl FnOnce(&GuestEngine) -> Result<LoadedProgram, SandboxError>,
    ) -> Result<Reference, SandboxError> {
        let BuiltEngine::Compiler(engine) = &self.0 else {
            return Err(SandboxError::Engine("an interpreter loads no code".to_owned()));
        };
        let program = load(engine)?;
        Ok(Reference(CompiledFor::Compiler(engine.clone(), Box::new(program))))
    }
}

/// One module, compiled for one engine.
pub struct Reference(CompiledFor);

enum CompiledFor {
    Compiler(Arc<GuestEngine>, Box<LoadedProgram>),
    Interpreter(Interpreter),
}

impl Reference {
    /// Does [`ReferenceEngine::new`], then [`ReferenceEngine::compile`].
    pub fn new(engine: EngineKind, metered: &[u8]) -> Result<Self, SandboxError> {
        ReferenceEngine::new(engine)?.compile(metered)
    }

    /// Returns the compiled code; `None` for an interpreter, which has none.
    pub fn code(&self) -> Option<Vec<u8>> {
        match &self.0 {
            CompiledFor::Compiler(_, program) => program.code().ok(),
            CompiledFor::Interpreter(_) => None,
        }
    }

    /// Returns whether a run can begin from the snapshot of another.
    pub fn allows_snapshots(&self) -> bool {
        matches!(&self.0, CompiledFor::Compiler(_, program) if program.exports_whole_state())
    }

    /// Runs the module to its end, like [`Sandbox::run`](crate::Sandbox::run).
    ///
    /// # Errors
    ///
    /// The same as [`Sandbox::run`](crate::Sandbox::run).
    pub fn run(&self, invocation: Invocation) -> Result<Execution, SandboxError> {
        Ok(ReferenceRuns::new(self, None).run(invocation)?.into_execution())
    }
}

/// Runs of one [`Reference`], one after the other.
pub struct ReferenceRuns<'a> {
    reference: &'a Reference,
    snapshots: Option<SnapshotProgram<'a>>,
}

impl<'a> ReferenceRuns<'a> {
    /// With `memory`, a run may begin from the snapshot of an earlier one. The engine must then
    /// have no pool.
    pub fn new(reference: &'a Reference, memory: Option<SnapshotMemory>) -> Self {
        let snapshots = match (&reference.0, memory) {
            (CompiledFor::Compiler(engine, program), Some(memory))
                if program.exports_whole_state() =>
            {
                Some(SnapshotProgram::new(engine, (**program).clone(), memory))
            }
            _ => None,
        };
        Self { reference, snapshots }
    }

    /// Does the same as [`Reference::run`], and keeps the state in which the guest ended.
    pub fn run(&mut self, invocation: Invocation) -> Result<GuestEnd, SandboxError> {
        let is_varied = !invocation.world.variation.choices.is_empty();
        let snapshots = self.snapshots.as_mut().filter(|_| !is_varied);
        let run = || match (&self.reference.0, snapshots) {
            (CompiledFor::Compiler(engine, program), Some(snapshots)) => {
                let wanted = SnapshotWanted { bytes_max: SNAPSHOT_BYTES_MAX, is_for_others: false };
                let (end, _) = snapshots.run(engine, program, invocation, wanted, |_, _| {});
                snapshots.reset();
                end
            }
            (CompiledFor::Compiler(engine, program), None) => engine.run(program, invocation),
            (CompiledFor::Interpreter(interpreter), _) => interpreter.run(invocation),
        };
        with_guest_stack(run).map_err(SandboxError::Thread)?
    }
}

/// Pulley's target for the address width of this machine.
const PULLEY: &str = if cfg!(target_pointer_width = "64") { "pulley64" } else { "pulley32" };
