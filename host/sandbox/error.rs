//! Errors of the host: they say nothing about what a guest would have done.

use std::io;
use std::process::ExitStatus;

use compute_meter::MeterError;

use super::worker::StartError;
use compute_world::gate::LongestFunction;
use compute_world::interrupt::{ClaimedAmount, HostFailure, InputError};
use compute_world::limits::Limits;
use compute_world::remedies::TIME;

/// The host cannot run the guest. The error proves nothing about the guest, and another attempt may
/// succeed, except after [`SandboxError::Compile`] and [`SandboxError::CompileLimit`].
#[derive(Debug, thiserror::Error)]
pub enum SandboxError {
    /// wasmtime or wasmi reported an error that no guest can cause.
    #[error("the engine failed: {0}")]
    Engine(String),
    /// The pool of guest memories needs 4 GiB of address space for each concurrent run.
    #[error(
        "cannot reserve address space for {runs} guests at once: {cause}; lower --jobs, or raise \
        `ulimit -v`"
    )]
    AddressSpace {
        /// Concurrent runs that were requested.
        runs: u32,
        /// The engine's message.
        cause: String,
    },
    /// A guest thread needs 260 MiB of address space for its stack.
    #[error(
        "cannot start a thread to run guests: {0}; lower --jobs, or raise `ulimit -v` or `ulimit \
        -u`"
    )]
    Thread(io::Error),
    /// The gate admitted a module that the gas meter does not support.
    #[error("cannot meter an admitted module: {0}")]
    Meter(MeterError),
    /// The compiler rejects the module. The result is the same on each attempt.
    #[error("the module cannot be compiled: {0}")]
    Compile(String),
    /// Checking or compiling the module exceeded `limit`, a limit of the child process for a module
    /// of this size.
    #[error(
        "the module cannot be compiled: {stage} it took more than {limit}, the maximum for a \
        module of its size; split its functions, and lower the limit for inlining{}",
        longest.as_ref().map_or_else(String::new, |longest| format!("; the longest is {longest}"))
    )]
    CompileLimit {
        /// `checking` or `compiling`.
        stage: &'static str,
        /// Value and unit of the limit.
        limit: String,
        /// The longest function, if the module was being compiled.
        longest: Option<LongestFunction>,
    },
    /// The child process that compiles failed.
    #[error("{0}; try again")]
    Compiler(#[from] CompilerError),
    /// The worker process of the guest failed.
    #[error("{0}; try again")]
    Worker(#[from] WorkerError),
    /// The system refused memory that the job's limits allow.
    #[error(
        "the host has too little memory for the limits of the job; lower these limits, or run \
        fewer jobs at once"
    )]
    HostMemory,
    /// The job has this memory limit, in bytes.
    #[error(
        "the memory limit is {0} bytes; 32-bit WebAssembly can address at most {max}",
        max = Limits::MEMORY_BYTES_MAX
    )]
    MemoryLimitTooHigh(u64),
    /// The system refused memory for compiled code.
    #[error("cannot allocate memory for native code: {0}")]
    CodeMemory(#[from] io::Error),
    /// The input cannot be read, or changed.
    #[error(transparent)]
    Input(#[from] InputError),
    /// The file of a mapped asset, with this path or digest, has changed since it was hashed.
    #[error("the asset `{0}` changed while it was in use; run the job again when it is complete")]
    AssetChanged(String),
    /// The time of [`RunControl::deadline`](crate::RunControl::deadline) has passed.
    #[error("the run reached its time limit; {TIME}")]
    Deadline {
        /// The end of the guest's log.
        log: Vec<u8>,
    },
    /// [`RunControl::is_cancelled`](crate::RunControl::is_cancelled) was set.
    #[error("the run was cancelled")]
    Cancelled {
        /// The end of the guest's log.
        log: Vec<u8>,
    },
    /// Only for a run that is checked against a claim.
    #[error("the run used more {0} than its claim states")]
    BeyondClaim(ClaimedAmount),
}

impl From<HostFailure> for SandboxError {
    fn from(failure: HostFailure) -> Self {
        match failure {
            HostFailure::Engine(message) => Self::Engine(message),
            HostFailure::MemoryLimitTooHigh(bytes) => Self::MemoryLimitTooHigh(bytes),
            HostFailure::Input(error) => Self::Input(error),
            HostFailure::HostMemory => Self::HostMemory,
            HostFailure::Deadline { log } => Self::Deadline { log },
            HostFailure::Cancelled { log } => Self::Cancelled { log },
            HostFailure::BeyondClaim(amount) => Self::BeyondClaim(amount),
        }
    }
}

impl SandboxError {
    /// The error of a run that has reached its deadline without a log.
    pub const DEADLINE: Self = Self::Deadline { log: Vec::new() };
    /// The error of a run that was cancelled without a log.
    pub const CANCELLED: Self = Self::Cancelled { log: Vec::new() };

    /// Returns the stable name of the error, for programs.
    pub const fn code(&self) -> &'static str {
        match self {
            Self::Compile(_) | Self::CompileLimit { .. } => "not_compilable",
            Self::Compiler(_) => "compiler_failed",
            Self::Worker(_) => "worker_failed",
            Self::HostMemory | Self::CodeMemory(_) => "host_memory",
            Self::MemoryLimitTooHigh(_) => "memory_limit_too_high",
            Self::AssetChanged(_) => "asset_changed",
            Self::Deadline { .. } => "deadline",
            Self::Cancelled { .. } => "cancelled",
            Self::BeyondClaim(_) => "beyond_claim",
            Self::Engine(_)
            | Self::AddressSpace { .. }
            | Self::Thread(_)
            | Self::Meter(_)
            | Self::Input(_) => "sandbox",
        }
    }

    pub(super) fn engine(error: wasmtime::Error) -> Self {
        Self::Engine(format!("{error:#}"))
    }

    pub(super) fn compile(error: wasmtime::Error) -> Self {
        Self::Compile(format!("{error:#}"))
    }
}

/// The worker process of a guest failed. The failure says nothing about the result of the guest,
/// and another attempt may succeed.
#[derive(Debug, thiserror::Error)]
pub enum WorkerError {
    /// The process cannot start.
    #[error("cannot start the worker process {0}")]
    Start(#[from] StartError),
    /// The system refused memory, a file descriptor or a thread.
    #[error("cannot provide a process for the guest: {0}")]
    Resources(io::Error),
    /// The process whose copies are the workers exited or was killed.
    #[error("cannot start a process for the guest: {cause} ({status}){stderr}")]
    Zygote {
        /// The error of its connection.
        cause: io::Error,
        /// Exit code or signal.
        status: ExitStatus,
        /// The beginning of standard error. Empty, or with a colon before it.
        stderr: String,
    },
    /// The process has other engine settings than this one.
    #[error("the worker belongs to another build; restart the node if its program was replaced")]
    OtherBuild,
    /// The process exited, was killed, or sent an invalid response.
    #[error("the process of the guest failed: {cause} ({status}){stderr}")]
    Died {
        /// The error of its connection.
        cause: io::Error,
        /// Exit code or signal.
        status: ExitStatus,
        /// The beginning of standard error. Empty, or with a colon before it.
        stderr: String,
    },
    /// Several workers died on this module within a minute.
    #[error("the processes of this module have died several times within a minute")]
    TooManyDeaths,
}

/// The child process that compiles modules failed. The failure says nothing about the module, and
/// another attempt may succeed.
#[derive(Debug, thiserror::Error)]
pub enum CompilerError {
    /// The process cannot start.
    #[error("cannot start the compiler {0}")]
    Start(#[from] StartError),
    /// The system cannot start a thread that watches the process, or cannot wait for it.
    #[error("cannot supervise the compiler: {0}")]
    Supervise(io::Error),
    /// The process used this many seconds of CPU at its start.
    #[error("the compiler used {0} s of CPU before it received a module")]
    CpuTime(u64),
    /// The process did nothing for this many seconds.
    #[error("the compiler hung: it has used no CPU time for {0} s")]
    Hung(u64),
    /// The process exited or was killed.
    #[error("the compiler exited early: {cause} ({status}){stderr}")]
    Died {
        /// The error of its pipe.
        cause: io::Error,
        /// Exit code or signal.
        status: ExitStatus,
        /// The beginning of standard error. Empty, or with a colon before it.
        stderr: String,
    },
    /// The process has other engine settings than this one.
    #[error("the compiler belongs to another build; restart the node if its program was replaced")]
    OtherBuild,
}
