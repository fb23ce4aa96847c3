//! `Execution`: the result of a run, with its trace.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::digest::Digest;
use crate::limits::Usage;
use crate::outcome::Outcome;
use crate::settings::SeedAndTime;

/// The result of a run.
#[derive(Debug)]
pub struct Execution {
    /// The outcome that the guest caused.
    pub outcome: Outcome,
    /// The digest that the guest committed, or else the digest of its output. `None` unless the
    /// outcome is [`Outcome::Done`].
    pub proof: Option<Digest>,
    /// The output that the guest wrote, up to the point where the run ended.
    pub output: Vec<u8>,
    /// The lines that the guest logged, up to [its limit](crate::limits::Limits::log_bytes).
    pub log: Vec<u8>,
    /// Gas and memory that the run used.
    pub usage: Usage,
    /// Whether the guest has read random bytes, and the real time. Otherwise it does the same
    /// with each seed, or at each time.
    pub has_read: SeedAndTime,
    /// Present if the caller requested it, and the guest ran in this process.
    pub trace: Option<Trace>,
}

/// The state of a run at one refill.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Checkpoint {
    /// Gas used so far.
    pub gas: u64,
    /// Digest of the linear memory.
    pub memory: Digest,
    /// Digest of the mutable numeric globals, in order.
    pub globals: Digest,
    /// Number of host calls so far. `calls_digest` covers their names, arguments and results.
    pub calls: u64,
    /// See `calls`.
    pub calls_digest: Digest,
}

/// One host call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TracedCall {
    /// Name of the function.
    pub name: String,
    /// Arguments, as the bits of unsigned numbers.
    pub arguments: Vec<u64>,
    /// Return value, if the function has one.
    pub answer: Option<u64>,
}

/// The trace of a finished run.
#[derive(Clone, Debug, Default)]
pub struct Trace {
    /// Recorded checkpoints, in the order of the run.
    pub checkpoints: Vec<Checkpoint>,
    /// One checkpoint is recorded out of this many: a power of two.
    pub recorded_every: u64,
    /// Digest of all checkpoints, including dropped ones, of all host calls, and of the final
    /// memory.
    pub digest: Option<Digest>,
    /// Host calls inside the window.
    pub calls: Vec<TracedCall>,
    /// The memory at the checkpoint that the window names.
    pub memory: Option<Vec<u8>>,
    /// Digest of the final memory, if the whole run is traced and its gas pays for the hash.
    pub end: Option<Digest>,
    /// For each host call, how often it was called and its total gas.
    pub host: BTreeMap<String, (u64, u64)>,
    /// Gas of each function, for a module that was metered with counters.
    pub counters: Vec<u64>,
}
