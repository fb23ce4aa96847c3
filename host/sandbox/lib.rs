//! A sandbox for untrusted WebAssembly: runs one guest on one input, and returns its output. Bytes
//! in, bytes out, synchronous.
//!
//! The crate is for hosts that run untrusted modules, and need the same result and the same cost on
//! any machine. It checks a module, meters and compiles it, runs it within limits, and can run it
//! again on three other engines.
//!
//! # Use
//!
//! ```no_run
#![doc = include_str!("examples/run_guest.rs")]
//! ```
//!
//! The steps:
//!
//! 1. [`serve_if_child`] lets the program start confined copies of itself.
//! 2. [`Sandbox::compile_confined`] passes a module through the gate, which checks it against the
//!    rules and [`LIMITS`], and compiles it. A [`Refusal`] names the first broken rule, and a
//!    remedy. For a trusted module, [`Admitted::new`] and [`Sandbox::compile`] need no child.
//! 3. [`Sandbox::run`] runs a guest in an instance of its own. The [`Execution`] has its outcome,
//!    output, log and usage.
//! 4. [`Reference`] runs the same module on another engine, to verify a result.
//!
//! # Guarantees
//!
//! - A guest reaches no clock, no randomness, no files and no network of the host, and has no
//!   threads. It imports functions of the `compute` ABI and of WASI preview 1 alone. Files, clocks
//!   and random bytes of WASI are computed from the run's input and settings.
//! - The [`Outcome`], the output and the gas of a run are the same on each engine and machine.
//! - No guest exceeds its [`Limits`](limits::Limits). A deadline or a cancellation ends a run
//!   within milliseconds, apart from rare patterns of memory access.
//! - A termination that the guest caused is an [`Outcome`]; a failure of the host is a
//!   [`SandboxError`], and proves nothing about the guest.
//!
//! # Limits
//!
//! - It uses no async runtime, no HTTP and no signing keys, and writes no files. [`Sandbox::run`]
//!   blocks the calling thread.
//! - The confinement of child processes needs Linux with seccomp and Landlock. Without them the
//!   children run, and [`Compiler::confinement`] says what is missing.
//! - A program of [`Sandbox::compile`] runs in the calling process. A guest that escapes from the
//!   engine then has the caller's privileges.

#![warn(missing_docs)]

// BLAKE3 digests, and trees over long inputs.
pub mod digest;
// Conversion of a module to binary format.
mod text;
// Scheduling priorities.
mod priority;
// Archives as people have them.
mod tar_tree;
// Child processes that work on untrusted bytes.
pub mod worker;
// Names of functions, as their source has them.
mod demangle;
// Errors of the host.
mod error;
// Huge pages for the memory of guests.
mod huge_pages;
// Memory that the system can still provide.
mod available;
// Assets in files, which child processes map.
pub mod mapped;
// Native code in memory.
mod native;
// Settings of wasmtime.
mod engine;
// The stack that guests need.
mod threads;
// Compiler, in this process or in child processes.
mod compiler;
// Data of a run in an engine.
mod engine_data;
// Linker of wasmtime.
mod link;
// An engine with the host functions.
mod guest_engine;
// Runs that record their coverage.
mod probed;
// States from which further runs begin.
mod snapshot;
// Optional features of Linux.
mod kernel;
// Runs in worker processes.
pub mod isolation;
// The serving engine.
mod sandbox;
// wasmi, an interpreter.
mod wasmi;
// Verification engines.
mod reference;
// An input in memory.
mod input;
// Entry point of the child processes.
mod entry;

/// Matrix multiplication that is bit-identical on every CPU.
pub use compute_matmul as matmul;
/// Gas and stack metering.
pub use compute_meter as meter;
/// Limits of a run, and its usage.
pub use compute_world::limits;

pub use compute_world::asset::{Asset, SharedBytes, root_tree_of};
pub use compute_world::component::ComponentSummary;
pub use compute_world::decoder_run::DecoderResources;
pub use compute_world::format::{ModuleFormat, NotAModule, format_of};
pub use compute_world::gas_meter::{Claimed, RunControl, SharedCell};
pub use compute_world::gate::{
    Admitted, FILE_BYTES_MAX, GateLimits, GateReport, LIMITS, Limit, LimitName, LongestFunction,
    Position, ProgramKind, Refusal, Rule,
};
pub use compute_world::input::Input;
pub use compute_world::interrupt::{ClaimedAmount, InputError};
pub use compute_world::invocation::{Invocation, OutputListener};
pub use compute_world::limits::HELD_BYTES_MAX;
pub use compute_world::outcome::{Outcome, Trap};
pub use compute_world::remarks::remark_on;
pub use compute_world::run::Execution;
pub use compute_world::streaming::STREAMED_BYTES_MAX;
pub use compute_world::trace::{Checkpoint, START as TRACED_START, Trace, TraceWindow, TracedCall};
pub use compute_world::world::{
    ArchiveContent, ArchiveEntry, ArchiveError, ArchiveWriter, DEFAULT_INPUT_NAME, EncodedWorld,
    JobInput, NotAnOutput, OutputSource, ROOT_TREE, SCRIPT_ASSET, SeedAndTime, StdinAccess,
    WorldSettings, WorldStart, WorldVersion, is_asset_name, is_file_name, read_archive,
};

pub use self::compiler::{
    CODE_BYTES_MAX, COMMAND as COMPILE_COMMAND, Compiler, MeterFor, MeteredModule, ModuleOrigin,
    PrepareError, PreparedModule, portable_settings, serve_one_module,
};
pub use self::engine::{CodeTier, CompileEngine};
pub use self::entry::{THIS_PROGRAM, serve_if_child, serve_subcommand};
pub use self::error::{CompilerError, SandboxError, WorkerError};
pub use self::input::InputBytes;
pub use self::kernel::KernelFeature;
pub use self::native::NativeCode;
pub use self::priority::{Priority, had_long_run, lower_background_thread, prioritise_server};
pub use self::reference::{EngineKind, Reference, ReferenceEngine};
pub use self::sandbox::{Program, Sandbox};
pub use self::tar_tree::{TarTree, first_misread};
pub use self::text::to_binary;
pub use self::threads::{GUEST_STACK_BYTES, enter_guest_pool, with_guest_stack};
pub use self::worker::confine::{Confinement, deny_changes};

/// The parts by which the node examines a guest for its author.
pub mod examine {
    pub use super::demangle::demangle;
    pub use super::engine::prepare_pools;
    pub use super::probed::{PROBE_MEMORY, ProbeEngine, ProbedProgram};
    pub use super::reference::ReferenceRuns;
    pub use super::snapshot::{SNAPSHOT_BYTES_MAX, SnapshotMemory, snapshot_file};
    pub use compute_world::choice::{
        Choice, Choices, EventCounts, Variation, VariationFocus, VariationStop,
    };
    pub use compute_world::component::{adapter_end, adapter_memory_end};
    pub use compute_world::gate::{SectionBytes, functions};
    pub use compute_world::remarks::UNKEPT_FILES;
    pub use compute_world::run::{GuestEnd, LastState, MeteredFrame};
    pub use compute_world::world::{FileChange, FirstFiles, TooManyChanges};
}

/// Libraries, and the drivers that are linked with them.
pub mod library {
    pub use super::compiler::{LinkOrder, NotLinked};
    pub use compute_world::component::library::{
        DRIVER_SIGNS, OtherFunction, UsualDriver, linked_function, read_linked_function,
    };
}

/// The world of a process, and the output `changes`.
pub mod process {
    pub use compute_world::observed::{
        AnswerSource, DirectoryAccess, OBSERVED_MAX, Observations, ObservedAttributes,
        ObservedEntry, ObservedListing, Question, json_answer, path_below,
    };
    pub use compute_world::streams::{SeparateStreams, StandardStream, take_frame};
    pub use compute_world::wasi::changes::{
        LINKS, LONG_STDERR, LONG_STDOUT, MOVED, ORDER, REMOVED, SCRATCH, STDERR, STDOUT, WRITTEN,
    };
    pub use compute_world::world::{NODES_MAX, PROCESS_ASSETS};
}

/// The ways to raise the limits of a run, for messages.
pub use compute_world::remedies;
