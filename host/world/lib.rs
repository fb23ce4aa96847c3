//! The world of a guest: everything that it can observe, and what it pays for it. It has the host
//! functions of the `compute` ABI and of WASI, files, clock, random bytes, limits, and the check of
//! a module.
//!
//! The package knows no engine, no thread, no file and no network of the host. So each engine has
//! the same world: those of `compute-sandbox`, and that of a browser.
//!
//! An engine does this for a run:
//!
//! 1. [`Admitted`](gate::Admitted) checks a module, and `compute-meter` rewrites it.
//! 2. [`StoreData::start`](run::StoreData::start) checks the limits, and charges the start.
//! 3. Each import of the guest calls a function of [`HostCall`](abi::HostCall). These files
//!    bind them: `host/sandbox/link.rs`, `host/sandbox/wasmi.rs`, `javascript/src/imports.rs`.
//! 4. [`StoreData::conclude`](run::StoreData::conclude) makes the result of the run from its end.

pub use compute_primitives::{asset, digest, limits, outcome};

// Reasons why the host ends a run early.
pub mod interrupt;
// Names and types of the ABI.
pub mod interface;
// The core module of a component.
pub mod component;
// Binary format, text format, or another type of file.
pub mod format;
// Checks of a module, before any other code reads it.
pub mod gate;
// Checkpoints of a run, to compare two runs.
pub mod trace;
// Threads and a prefix cache for transformer decoders.
pub mod decoder_run;
// The host's side of gas metering.
pub mod gas_meter;
// The guest's memory, as host functions use it.
pub mod memory;
// Input, and the price of reading it.
pub mod input;
// The standard streams as one transcript.
pub mod streams;
// Trees of files as tar archives.
mod archive;
// The questions of a process, and their answers.
pub mod observed;
// The choices that a job pins, and their variation.
pub mod choice;
// Files, clock and random bytes of a run.
pub mod world;
// Ways to raise a limit, as messages name them.
pub mod remedies;
// Messages about the limits that a run has reached.
pub mod remarks;
// Output that is streamed during a run.
pub mod streaming;
// Everything that a host gives to a run.
pub mod invocation;
// Results of host functions.
mod host_return;
// The host functions.
pub mod abi;
// The host functions that read the input.
mod input_calls;
// Matrix multiplication, as a host function.
mod matmul;
// Convolution, as a host function.
mod convolution;
// Transformer decoders, as a host function.
mod decoder;
// WASI, as host functions.
pub mod wasi;
// The host functions, bound to an engine.
pub mod host_functions;
// One run, on any engine.
pub mod run;
