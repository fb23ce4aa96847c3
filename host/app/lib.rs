//! A host for untrusted WebAssembly. The input is a module and a slice of data; the output is a
//! proof that anyone can check again.
//!
//! ```no_run
#![doc = include_str!("../../examples/run_untrusted.rs")]
//! ```
//!
//! `job` describes what to run, `runner` runs it, `modules` stores programs, and `proof`, `key` and
//! `verify` are for buyers of results. The hidden modules are parts of the program `node`.
//! `docs/compatibility.md` states what later releases keep.
//!
//! The modules below are in reading order, and each uses only those above it. `tests/tidy`
//! checks that.

/// The node's signing key, and the keys that it trusts.
pub use compute_base::key;
/// Base: stores, private files, shares, and all else on which each subject stands.
#[doc(hidden)]
pub use compute_base::{self as base, storage};
/// `SliceProof`: the signed result of a run, and its canonical bytes.
pub use compute_proof as proof;
/// Sandbox: runs one guest on one input. The functions that a guest calls are in `compute_world`.
pub use compute_sandbox as sandbox;
/// BLAKE3 digests, and the limits of a run, which the sandbox knows too.
pub use compute_sandbox::{digest, limits};

/// Cluster: runs guests on other machines, and for other nodes.
#[doc(hidden)]
pub use compute_cluster as cluster;
/// Commands about slices, modules, models, proofs and verification.
#[doc(hidden)]
pub use compute_commands as commands;
/// Courier: carries bundles to their destinations, and records the credit for it.
#[doc(hidden)]
pub use compute_courier as courier;
/// Interface: HTTP, terminal and metrics, as each subject needs them.
#[doc(hidden)]
pub use compute_interface::{self as interface, access};
/// Jobs, and the modules that they name.
pub use compute_jobs::{job, modules};
/// Images, audio and video: `convert`, and the video queue.
#[doc(hidden)]
pub use compute_media as media;
/// Models: their store, the OpenAI-compatible routes, and `infer`.
#[doc(hidden)]
pub use compute_models as models;
/// `PriceBoard`: recent offers for work, with exact quantiles; its file.
#[doc(hidden)]
pub use compute_prices as prices;
/// `WorkloadRunner`: runs a guest on a slice, and signs the result.
pub use compute_runner as runner;
#[doc(hidden)]
pub use compute_runner::batch;
/// Jobs of many parts with one proof.
#[doc(hidden)]
pub use compute_split as split;
#[doc(hidden)]
pub use compute_tasks::{queue, runs, slice_tasks as tasks};

pub use self::entry::serve_if_child;

pub mod verify;
mod entry;
#[cfg(feature = "jemalloc")]
mod allocator;
#[doc(hidden)]
pub mod metrics;
#[doc(hidden)]
pub mod config;
#[doc(hidden)]
pub mod node;
#[doc(hidden)]
pub mod http;
#[doc(hidden)]
pub mod service;
#[doc(hidden)]
pub mod cli;
