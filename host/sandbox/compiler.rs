//! Compiler: reads, checks, meters and compiles modules. An untrusted module is compiled in a child
//! process that has nothing but its pipes, with bounded time and memory.
//!
//! The result is native code, which worker processes or this process run. The child protects this
//! process from the cost of a module, and from crashes of the code that reads it. A module could
//! still exploit a fault of the compiler to produce bad code.

mod bounds;
mod library;
mod pipe;
mod work;
mod child;
mod children;

use std::path::PathBuf;
use std::sync::Arc;

use compute_meter as meter;

pub use self::child::{COMMAND, serve_arguments, serve_one_module};
use self::children::{Children, Reply};
pub use self::library::{LinkOrder, NotLinked};
use self::pipe::PrepareGoal;
use super::engine::{self, CodeTier, CompileEngine, IMAGE_BYTES_ALWAYS};
use super::error::SandboxError;
use super::worker::confine::Confinement;
use crate::digest::Digest;
use compute_world::format::{ModuleFormat, NotAModule, format_of};
use compute_world::gate::{Admitted, GateLimits, GateReport, Refusal};

/// Maximum size of native code, as a multiple of its module. Usual code is about three times as
/// long as its module.
const CODE_FACTOR: u64 = 16;
/// Maximum size of native code for an empty module. It includes the image of a memory with distant
/// segments.
const CODE_BYTES_BASE: u64 = (1 << 20) + IMAGE_BYTES_ALWAYS;
/// Maximum size of the native code of any module, in bytes. Baseline code is eight times as
/// long as its module.
pub const CODE_BYTES_MAX: u64 = 1 << 30;

/// Checks, meters and compiles modules, in this process or in child processes.
pub struct Compiler(CompilerPlace);

enum CompilerPlace {
    InProcess(CompileEngine),
    /// Each module has its own child process.
    Child(Children),
}

/// A module that was received, admitted and compiled.
pub struct PreparedModule {
    /// The module, in binary format.
    pub admitted: Admitted,
    /// Native code for [`Sandbox::load`](super::Sandbox::load). Load it only if you trust this
    /// compiler.
    pub code: Vec<u8>,
}

/// An admitted module, and its metered form.
#[derive(Clone)]
pub struct MeteredModule {
    /// The module, in binary format.
    pub admitted: Admitted,
    /// The output of [`meter::rewrite`], for [`Reference`](super::Reference).
    pub metered: Arc<[u8]>,
}

/// The author of a module, on whom the time of its compilation depends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ModuleOrigin {
    /// The compiler has a bound of CPU time for each untrusted module.
    Stranger,
    /// A module that comes with this program may take any time.
    Program,
}

/// Purpose of a metered module.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MeterFor {
    /// Runs that count their gas.
    Runs,
    /// Runs that also count the gas of each function.
    Profiles,
}

/// The reason why a received module has no native code.
#[derive(Debug, thiserror::Error)]
pub enum PrepareError {
    /// The bytes are not a module.
    #[error(transparent)]
    NotAModule(#[from] NotAModule),
    /// The gate refuses the module. The report has at least one refusal; the first one is the
    /// reason.
    #[error("{}", first_refusal(.0))]
    Refused(Box<GateReport>),
    /// The module cannot be compiled, or the host failed.
    #[error(transparent)]
    Sandbox(#[from] SandboxError),
}

fn first_refusal(report: &GateReport) -> String {
    report.refusals.first().map(Refusal::to_string).unwrap_or_default()
}

impl Compiler {
    /// Creates a compiler that works in this process. Use it only for trusted modules.
    ///
    /// # Errors
    ///
    /// [`SandboxError::Engine`] if the engine does not support this machine.
    pub fn in_process() -> Result<Self, SandboxError> {
        CompileEngine::new(CodeTier::Optimised).map(|engine| Self(CompilerPlace::InProcess(engine)))
    }

    /// Creates a compiler that works in this process, on all cores, and to code that
    /// [other machines](portable_settings) run as well. Use it only for trusted modules.
    ///
    /// # Errors
    ///
    /// [`SandboxError::Engine`] if the engine does not support this machine.
    pub fn portable() -> Result<Self, SandboxError> {
        CompileEngine::portable().map(|engine| Self(CompilerPlace::InProcess(engine)))
    }

    /// Creates a compiler that starts a child process for each module. `program` must call
    /// [`serve_if_child`](crate::serve_if_child). `settings` is the
    /// [`Sandbox::settings_digest`](super::Sandbox::settings_digest) of the engine that loads the
    /// code. A child with other settings is refused.
    pub fn child(program: impl Into<PathBuf>, settings: Digest) -> Self {
        Self(CompilerPlace::Child(Children::new(program.into(), CodeTier::Optimised, settings)))
    }

    /// Creates a compiler like [`Compiler::child`] does, for code of [`CodeTier::Baseline`].
    ///
    /// # Errors
    ///
    /// [`SandboxError::Engine`] if the baseline compiler does not support this machine.
    pub fn baseline_child(program: impl Into<PathBuf>) -> Result<Self, SandboxError> {
        let (tier, program) = (CodeTier::Baseline, program.into());
        let settings = CompileEngine::new(tier)?.settings_digest();
        Ok(Self(CompilerPlace::Child(Children::new(program, tier, settings))))
    }

    /// Lets each child compile on this many threads, for a process in which nobody else waits.
    #[must_use]
    pub fn with_threads(self, threads: usize) -> Self {
        match self.0 {
            CompilerPlace::InProcess(_) => self,
            CompilerPlace::Child(children) => {
                Self(CompilerPlace::Child(children.with_threads(threads)))
            }
        }
    }

    /// Returns the digest of the settings of its engine.
    pub fn settings_digest(&self) -> Digest {
        match &self.0 {
            CompilerPlace::InProcess(engine) => engine.settings_digest(),
            CompilerPlace::Child(children) => children.settings_digest(),
        }
    }

    /// Returns how the kernel confines children. `None` before the first child has run.
    pub fn confinement(&self) -> Option<Confinement> {
        match &self.0 {
            CompilerPlace::InProcess(_) => None,
            CompilerPlace::Child(children) => children.confinement(),
        }
    }

    /// Starts a child without a module, so that [`Compiler::confinement`] is known.
    ///
    /// # Errors
    ///
    /// [`SandboxError::Compiler`] if the child cannot start.
    pub fn probe(&self) -> Result<(), SandboxError> {
        match &self.0 {
            CompilerPlace::InProcess(_) => Ok(()),
            CompilerPlace::Child(children) => children.probe(),
        }
    }

    /// Returns the binary module for a text or a component. It has not passed the gate yet.
    ///
    /// # Errors
    ///
    /// The same as [`Compiler::prepare`].
    pub fn to_binary(&self, limits: &GateLimits, bytes: &[u8]) -> Result<Vec<u8>, PrepareError> {
        let CompilerPlace::Child(children) = &self.0 else {
            let binary = work::binary_of(bytes)?;
            if format_of(&binary) != Ok(ModuleFormat::Binary) {
                // Text can stand for any bytes, also for text.
                return Err(PrepareError::Refused(Box::new(GateReport::of(&binary, limits))));
            }
            return Ok(binary.into_owned());
        };
        match children.request(PrepareGoal::Binary, limits, bytes, ModuleOrigin::Stranger)? {
            (Reply::Binary(binary), _) => Ok(binary),
            (Reply::Report(report), _) => Err(PrepareError::Refused(report)),
            _ => Err(unexpected_reply().into()),
        }
    }

    /// Links a library in any format with its driver. The result has not passed the gate yet.
    ///
    /// # Errors
    ///
    /// The same as [`Compiler::prepare`].
    pub fn link(
        &self,
        limits: &GateLimits,
        library: &[u8],
        order: &LinkOrder,
    ) -> Result<Result<Vec<u8>, NotLinked>, PrepareError> {
        let CompilerPlace::Child(children) = &self.0 else {
            return Ok(order.link(&work::binary_of(library)?));
        };
        let goal = PrepareGoal::Binary;
        let origin = ModuleOrigin::Stranger;
        match children.request_linked(goal, limits, library, Some(order), origin)? {
            (Reply::Binary(linked), _) => Ok(Ok(linked)),
            (Reply::NotLinked(reason), _) => Ok(Err(reason)),
            (Reply::Report(report), _) => Err(PrepareError::Refused(report)),
            _ => Err(unexpected_reply().into()),
        }
    }

    /// Checks and compiles `bytes`, a module in text or binary format.
    ///
    /// # Errors
    ///
    /// [`PrepareError`] says whether the module or the host is the reason.
    pub fn prepare(
        &self,
        limits: &GateLimits,
        bytes: impl Into<Arc<[u8]>>,
    ) -> Result<PreparedModule, PrepareError> {
        self.prepare_from(ModuleOrigin::Stranger, limits, bytes)
    }

    /// Does the same as [`Compiler::prepare`], for a module of any origin.
    ///
    /// # Errors
    ///
    /// The same as [`Compiler::prepare`].
    pub fn prepare_from(
        &self,
        origin: ModuleOrigin,
        limits: &GateLimits,
        bytes: impl Into<Arc<[u8]>>,
    ) -> Result<PreparedModule, PrepareError> {
        let bytes = bytes.into();
        match &self.0 {
            CompilerPlace::InProcess(engine) => {
                let admitted = admitted_here(limits, &bytes)?;
                Ok(PreparedModule { code: work::native_code(engine, &admitted)?, admitted })
            }
            CompilerPlace::Child(children) => {
                match children.request(PrepareGoal::Code, limits, &bytes, origin)? {
                    (Reply::Code(code), binary) => {
                        let wasm = binary.map_or(bytes, Into::into);
                        Ok(PreparedModule { admitted: Admitted::passed(limits, wasm), code })
                    }
                    (Reply::Report(report), _) => Err(PrepareError::Refused(report)),
                    _ => Err(unexpected_reply().into()),
                }
            }
        }
    }

    /// Checks and meters `bytes`, a module in text or binary format, for the verification engines.
    ///
    /// # Errors
    ///
    /// The same as [`Compiler::prepare`].
    pub fn meter(
        &self,
        purpose: MeterFor,
        limits: &GateLimits,
        bytes: impl Into<Arc<[u8]>>,
    ) -> Result<MeteredModule, PrepareError> {
        let bytes = bytes.into();
        match &self.0 {
            CompilerPlace::InProcess(_) => {
                let admitted = admitted_here(limits, &bytes)?;
                let metered = match purpose {
                    MeterFor::Runs => admitted.metered(),
                    MeterFor::Profiles => {
                        meter::rewrite_with_counters(&admitted.lowered()).map(Into::into)
                    }
                };
                Ok(MeteredModule { metered: metered.map_err(SandboxError::Meter)?, admitted })
            }
            CompilerPlace::Child(children) => {
                let goal = match purpose {
                    MeterFor::Runs => PrepareGoal::Metered,
                    MeterFor::Profiles => PrepareGoal::MeteredWithCounters,
                };
                match children.request(goal, limits, &bytes, ModuleOrigin::Stranger)? {
                    (Reply::Metered(metered), binary) => {
                        let wasm = binary.map_or(bytes, Into::into);
                        Ok(MeteredModule {
                            admitted: Admitted::passed(limits, wasm),
                            metered: metered.into(),
                        })
                    }
                    (Reply::Report(report), _) => Err(PrepareError::Refused(report)),
                    _ => Err(unexpected_reply().into()),
                }
            }
        }
    }

    /// Returns the full report on `bytes`, a module in text or binary format. A module that the
    /// gate refuses is not an error here.
    ///
    /// # Errors
    ///
    /// The same as [`Compiler::prepare`].
    pub fn report(&self, limits: &GateLimits, bytes: &[u8]) -> Result<GateReport, PrepareError> {
        match &self.0 {
            CompilerPlace::InProcess(_) => match work::binary_of(bytes) {
                Err(PrepareError::Refused(report)) => Ok(*report),
                binary => Ok(GateReport::of(&binary?, limits)),
            },
            CompilerPlace::Child(children) => {
                let origin = ModuleOrigin::Stranger;
                match children.request(PrepareGoal::Report, limits, bytes, origin)? {
                    (Reply::Report(report), _) => Ok(*report),
                    _ => Err(unexpected_reply().into()),
                }
            }
        }
    }

    /// Compiles `admitted` to native code for [`Sandbox::load`](super::Sandbox::load). Load it only
    /// if you trust this compiler.
    ///
    /// # Errors
    ///
    /// [`SandboxError::Compile`] or [`SandboxError::CompileLimit`] if the module is the reason;
    /// [`SandboxError::Compiler`] if the child failed.
    pub fn compile(&self, admitted: &Admitted) -> Result<Vec<u8>, SandboxError> {
        match &self.0 {
            CompilerPlace::InProcess(engine) => work::native_code(engine, admitted),
            CompilerPlace::Child(children) => {
                let (limits, wasm) = (admitted.limits(), admitted.wasm());
                match children.request(PrepareGoal::Code, limits, wasm, ModuleOrigin::Stranger) {
                    Ok((Reply::Code(code), _)) => Ok(code),
                    Ok((Reply::Report(report), _)) => {
                        Err(SandboxError::Compile(first_refusal(&report)))
                    }
                    Ok(_) => Err(unexpected_reply()),
                    Err(PrepareError::Sandbox(error)) => Err(error),
                    Err(error) => Err(SandboxError::Compile(error.to_string())),
                }
            }
        }
    }
}

/// Returns the digest of the settings of [`Compiler::portable`], if this CPU can run its code.
pub fn portable_settings() -> Option<Digest> {
    let engine = engine::runs_portable_code().then(CompileEngine::portable)?;
    engine.ok().map(|engine| engine.settings_digest())
}

/// Checks a module in this process. Only for modules that the caller trusts.
fn admitted_here(limits: &GateLimits, bytes: &[u8]) -> Result<Admitted, PrepareError> {
    let admitted = Admitted::within(limits, &*work::binary_of(bytes)?);
    admitted
        .map_err(|refusal| PrepareError::Refused(Box::new(GateReport::of_refusal(bytes, refusal))))
}

fn unexpected_reply() -> SandboxError {
    SandboxError::Compile("the compiler sent another kind of reply than requested".into())
}

fn code_bytes_max(metered_bytes: usize) -> u64 {
    (metered_bytes as u64 * CODE_FACTOR + CODE_BYTES_BASE).min(CODE_BYTES_MAX)
}
