//! Parent side of the compiler: starts a child process for each module, sends it the module, and
//! reads its messages.

use std::io;
use std::os::unix::process::ExitStatusExt as _;
use std::path::PathBuf;
use std::process::{Child, ChildStdin, ChildStdout};
use std::sync::OnceLock;

use rustix::process::Signal;

use super::bounds::{bounds, with_driver};
use super::child::{BASELINE, COMMAND, THREADS};
use super::library::{LinkOrder, NotLinked};
use super::pipe::{self, ChildFrame, CompileStage, PrepareGoal};
use super::{CODE_BYTES_MAX, ModuleOrigin, PrepareError};
use crate::digest::Digest;
use crate::engine::CodeTier;
use crate::error::{CompilerError, SandboxError};
use crate::worker::confine::Confinement;
use crate::worker::{self, Bounds, Hello, HelloError, IDLE_MAX, ProcessExit};
use compute_world::format::{ModuleFormat, NotAModule, format_of};
use compute_world::gate::{GateLimits, GateReport, LongestFunction};

/// Message of the runtime when an allocation fails. The usual reason is the bound on address space.
const OUT_OF_MEMORY: &str = "memory allocation of";

/// Child processes that run `program`, which must be the same binary as this `node`.
pub struct Children {
    program: PathBuf,
    tier: CodeTier,
    /// Threads of each child that compile.
    threads: usize,
    settings: Digest,
    /// Confinement that the first child reported.
    confinement: OnceLock<Confinement>,
}

/// The last message of a child that succeeded.
pub enum Reply {
    Binary(Vec<u8>),
    Code(Vec<u8>),
    Metered(Vec<u8>),
    Report(Box<GateReport>),
    NotLinked(NotLinked),
}

/// The reason why a child sent no reply.
enum ChildFailure {
    OtherBuild,
    Pipe(io::Error),
    NotText(String),
    NotCompilable(String),
}

impl From<io::Error> for ChildFailure {
    fn from(error: io::Error) -> Self {
        Self::Pipe(error)
    }
}

impl From<HelloError> for ChildFailure {
    fn from(error: HelloError) -> Self {
        match error {
            HelloError::OtherBuild => Self::OtherBuild,
            HelloError::Pipe(error) => Self::Pipe(error),
        }
    }
}

/// The messages that a child has sent so far.
#[derive(Default)]
struct ChildMessages {
    stage: Option<CompileStage>,
    binary: Option<Vec<u8>>,
    refused: Option<Box<GateReport>>,
    longest: Option<LongestFunction>,
}

impl Children {
    pub const fn new(program: PathBuf, tier: CodeTier, settings: Digest) -> Self {
        Self { program, tier, threads: 1, settings, confinement: OnceLock::new() }
    }

    pub fn with_threads(self, threads: usize) -> Self {
        Self { threads, ..self }
    }

    pub const fn settings_digest(&self) -> Digest {
        self.settings
    }

    /// Returns how the kernel confines children; `None` before the first child has run.
    pub fn confinement(&self) -> Option<Confinement> {
        self.confinement.get().copied()
    }

    fn start(&self, bounds: Bounds) -> Result<Child, CompilerError> {
        let numbers = [bounds.cpu_seconds, bounds.memory_bytes, self.threads as u64];
        let [seconds, bytes, threads] = numbers.map(|number| number.to_string());
        let arguments = [COMMAND, &seconds, &bytes, THREADS, &threads, BASELINE];
        let count = if self.tier == CodeTier::Baseline { 6 } else { 5 };
        Ok(worker::start(&self.program, &arguments[..count])?)
    }

    /// Starts a child without a module.
    pub fn probe(&self) -> Result<(), SandboxError> {
        let bounds = bounds(ModuleFormat::Binary, &[], &GateLimits::NONE);
        let read_hello = |_: ChildStdin, mut output: ChildStdout| self.read_hello(&mut output);
        let (hello, exit) = worker::supervise(self.start(bounds)?, IDLE_MAX, read_hello)
            .map_err(CompilerError::Supervise)?;
        hello.map_err(|failure| host_error(failure, &ChildMessages::default(), exit, bounds))
    }

    /// Starts a child, and requests `goal` for `bytes`. For text or a component, the result
    /// includes the module in binary format.
    pub fn request(
        &self,
        goal: PrepareGoal,
        limits: &GateLimits,
        bytes: &[u8],
        origin: ModuleOrigin,
    ) -> Result<(Reply, Option<Vec<u8>>), PrepareError> {
        self.request_linked(goal, limits, bytes, None, origin)
    }

    /// Does the same for a library, if there is an `order`.
    pub fn request_linked(
        &self,
        goal: PrepareGoal,
        limits: &GateLimits,
        bytes: &[u8],
        order: Option<&LinkOrder>,
        origin: ModuleOrigin,
    ) -> Result<(Reply, Option<Vec<u8>>), PrepareError> {
        let format = format_of(bytes)?;
        if format != ModuleFormat::Text && bytes.len() as u64 > limits.file_bytes() {
            // The gate would refuse it for the same reason, without reading more of it.
            return Ok((Reply::Report(Box::new(GateReport::of(bytes, limits))), None));
        }
        let mut bounds = bounds(format, bytes, limits);
        if let Some(driver) = order.and_then(|order| order.driver.as_deref()) {
            bounds = with_driver(bounds, format_of(driver)?, driver, limits);
        }
        if origin == ModuleOrigin::Program {
            bounds.cpu_seconds = u64::MAX;
        }
        let mut messages = ChildMessages::default();
        let exchange = |mut input: ChildStdin, mut output| {
            self.read_hello(&mut output)?;
            pipe::write_request(&mut input, goal, limits, bytes, order)?;
            drop(input);
            Self::read_reply(output, goal, limits, bytes, &mut messages)
        };
        let child = self.start(bounds).map_err(SandboxError::from)?;
        let (reply, exit) = worker::supervise(child, IDLE_MAX, exchange)
            .map_err(|error| SandboxError::from(CompilerError::Supervise(error)))?;
        match (reply, messages.refused.take()) {
            (Ok(reply), _) => Ok((reply, messages.binary)),
            // The child died while it wrote the full report, but the module is refused in any case.
            (Err(ChildFailure::Pipe(_)), Some(refused)) => {
                Ok((Reply::Report(refused), messages.binary))
            }
            (Err(ChildFailure::NotText(message)), _) => Err(NotAModule::Text(message).into()),
            (Err(failure), _) => Err(error_by_stage(failure, &messages, exit, bounds)),
        }
    }

    fn read_hello(&self, output: &mut ChildStdout) -> Result<(), ChildFailure> {
        let confinement = Hello::read(output, &self.settings)?;
        self.confinement.get_or_init(|| confinement);
        Ok(())
    }

    /// Reads the messages of a child until its reply.
    fn read_reply(
        mut output: ChildStdout,
        goal: PrepareGoal,
        limits: &GateLimits,
        bytes: &[u8],
        messages: &mut ChildMessages,
    ) -> Result<Reply, ChildFailure> {
        for _ in 0..pipe::FRAMES_MAX {
            match pipe::read_frame(&mut output, CODE_BYTES_MAX)? {
                ChildFrame::Stage(stage) => messages.stage = Some(stage),
                ChildFrame::Binary(binary) if goal == PrepareGoal::Binary && is_binary(&binary) => {
                    return Ok(Reply::Binary(binary));
                }
                ChildFrame::Binary(binary) if is_binary(&binary) => messages.binary = Some(binary),
                ChildFrame::Longest(longest) => messages.longest = Some(longest),
                ChildFrame::Refused(report) if !report.refusals.is_empty() => {
                    messages.refused = Some(report)
                }
                ChildFrame::Report(report)
                    if goal == PrepareGoal::Report || !report.refusals.is_empty() =>
                {
                    return Ok(Reply::Report(report));
                }
                ChildFrame::Code(code)
                    if goal == PrepareGoal::Code && has_valid_binary(bytes, limits, messages) =>
                {
                    return Ok(Reply::Code(code));
                }
                ChildFrame::Metered(metered)
                    if matches!(goal, PrepareGoal::Metered | PrepareGoal::MeteredWithCounters)
                        && has_valid_binary(bytes, limits, messages) =>
                {
                    return Ok(Reply::Metered(metered));
                }
                ChildFrame::NotLinked(reason) => return Ok(Reply::NotLinked(reason)),
                ChildFrame::NotText(message) => return Err(ChildFailure::NotText(message)),
                ChildFrame::NotCompilable(message) => {
                    return Err(ChildFailure::NotCompilable(message));
                }
                _ => return Err(io::Error::from(io::ErrorKind::InvalidData).into()),
            }
        }
        Err(io::Error::from(io::ErrorKind::InvalidData).into())
    }
}

/// Returns whether the child sent a binary module exactly if `bytes` have another format, and one
/// within the limits.
fn has_valid_binary(bytes: &[u8], limits: &GateLimits, messages: &ChildMessages) -> bool {
    let is_other = format_of(bytes).is_ok_and(|format| format != ModuleFormat::Binary);
    let fits = messages.binary.as_ref().map(|binary| binary.len() as u64 <= limits.file_bytes());
    fits == is_other.then_some(true)
}

fn is_binary(bytes: &[u8]) -> bool {
    format_of(bytes).is_ok_and(|format| format == ModuleFormat::Binary)
}

/// Maps the failure of a child to an error by its last stage. If the child exceeded a bound while
/// it checked or compiled the module, the module is the reason.
fn error_by_stage(
    failure: ChildFailure,
    messages: &ChildMessages,
    exit: ProcessExit,
    bounds: Bounds,
) -> PrepareError {
    let limit = match &failure {
        ChildFailure::Pipe(_) if exit.has_hung => None,
        ChildFailure::Pipe(_) if exit.status.signal() == Some(Signal::XCPU.as_raw()) => {
            Some(format!("{} s of CPU", bounds.cpu_seconds))
        }
        ChildFailure::Pipe(_) if exit.stderr.contains(OUT_OF_MEMORY) => {
            Some(format!("{} MiB", bounds.memory_bytes >> 20))
        }
        _ => None,
    };
    match (limit, messages.stage) {
        (Some(limit), Some(CompileStage::Text)) => NotAModule::TextLimit(limit).into(),
        (Some(limit), Some(CompileStage::Link)) => {
            SandboxError::CompileLimit { stage: "linking", limit, longest: None }.into()
        }
        (Some(limit), Some(CompileStage::Gate)) => {
            SandboxError::CompileLimit { stage: "checking", limit, longest: None }.into()
        }
        (Some(limit), Some(CompileStage::Compile)) => {
            let longest = messages.longest.clone();
            SandboxError::CompileLimit { stage: "compiling", limit, longest }.into()
        }
        (_, _) => host_error(failure, messages, exit, bounds).into(),
    }
}

/// Maps the failure of a child to an error of the host, unless the child rejected the module.
fn host_error(
    failure: ChildFailure,
    messages: &ChildMessages,
    exit: ProcessExit,
    bounds: Bounds,
) -> SandboxError {
    let ProcessExit { status, stderr, has_hung } = exit;
    SandboxError::Compiler(match failure {
        ChildFailure::NotCompilable(message) | ChildFailure::NotText(message) => {
            return SandboxError::Compile(message);
        }
        ChildFailure::OtherBuild => CompilerError::OtherBuild,
        ChildFailure::Pipe(_) if has_hung => CompilerError::Hung(IDLE_MAX.as_secs()),
        ChildFailure::Pipe(_)
            if status.signal() == Some(Signal::XCPU.as_raw()) && messages.stage.is_none() =>
        {
            CompilerError::CpuTime(bounds.cpu_seconds)
        }
        ChildFailure::Pipe(cause) => CompilerError::Died { cause, status, stderr },
    })
}
