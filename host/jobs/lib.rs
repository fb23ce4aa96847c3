//! Jobs: what to run, the modules that a job names, and the files that carry its proof.
//!
//! Nothing here signs a result or knows a price, so `compare` and `search` can use all of it. The
//! modules are in reading order, and each uses only those above it.

pub mod gzip;
/// Job: `Workload`, `Slice`, and everything else that decides a result; and options of a run.
pub mod job;
/// Compiled modules, in memory and as files.
pub mod modules;
/// Pages and packs of proofs.
pub mod export;
