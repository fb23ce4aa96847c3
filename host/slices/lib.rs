//! Slices: everything that runs a guest on a slice of data, and proves the result.
//!
//! `job` describes what to run, `modules` stores and compiles programs, `runner` computes each
//! result once and signs it, and `queue` accepts tasks that outlive the process. `routes`
//! serves all of it. The modules are in reading order, and each uses only those above it.

use compute_base::{self as base, key, storage};
use compute_proof as proof;
use compute_sandbox::{self as sandbox, digest, limits};

#[doc(hidden)]
pub mod gzip;
/// Job: `Workload`, `Slice`, and everything else that decides a result; and options of a run.
pub mod job;
/// Compiled modules, in memory and as files.
pub mod modules;
/// `WorkloadRunner`: cache, single flight, dispatch.
pub mod runner;
/// `Queue`: tasks of any kind, which are accepted on disk, and run to an end across restarts.
pub mod queue;
/// Slices as a kind of task.
pub mod tasks;
/// Limits, policies and other decisions of the node's owner about all runs.
pub mod defaults;
#[doc(hidden)]
pub mod policy_warning;
/// Batches: the slices of a command, run by the running node or by the command itself.
pub mod batch;
/// Runs: lists of tasks and of runs that have ended, with the reason of each failure.
pub mod runs;
pub mod assets;
/// Settings of handlers.
pub mod handlers;
/// `SliceService`: what the routes and the web UI need.
pub mod service;
pub mod tenant_data;
pub mod verdict;
/// Pages and packs of proofs.
pub mod export;
/// Metrics of slices, tasks and modules.
pub mod metrics;
/// Errors as responses of the HTTP API.
pub mod problems;
/// Log lines about guests that failed.
pub mod incidents;
/// Routes of the HTTP API.
pub mod routes;
