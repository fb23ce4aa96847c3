//! Messages between the verifier and its worker: the jobs to run, and the results.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::module::GuestModule;
use super::observation::{Detail, RunObservation};
use crate::digest::Digest;
use crate::job::RunSettings;
use crate::proof::Blob;
use crate::sandbox::examine::Variation;
use crate::sandbox::meter::QUANTUM;
use crate::sandbox::{
    Checkpoint, Claimed, ClaimedAmount, EngineKind, Execution, Outcome, SandboxError, Trace,
    TraceWindow, TracedCall,
};

/// A job on one engine.
#[derive(Clone)]
pub struct EngineJob {
    pub engine: EngineKind,
    /// Empty in the child, which gets its code with the series.
    pub module: Arc<GuestModule>,
    pub inputs: JobInputs,
    /// Key of the random bytes of a WASI program: the digest of the job that a proof names.
    pub random_key: Option<Digest>,
    pub variation: Variation,
    /// Number of runs, one after the other.
    pub runs: u32,
    /// The window in which checkpoints are taken; `None` takes none.
    pub window: Option<TraceWindow>,
    /// The claim that each run is checked against. No run starts on another slice, and no run
    /// continues beyond the claim.
    pub claimed: Option<(Blob, Claimed)>,
    /// Whether the result contains the whole trace, or only its digest.
    pub tells_trace: bool,
    /// The detail of [`EngineRun::observation`]; `None` leaves it empty.
    pub observes: Option<Detail>,
    /// For a profile, the symbol of each counter's function. The child demangles them.
    pub symbols: Vec<Option<String>>,
}

/// A job without its guest: what each engine and each guest of a comparison gets.
#[derive(Clone)]
pub struct JobInputs {
    pub slice: SliceSource,
    pub settings: RunSettings,
    pub timeout_ms: Option<u64>,
}

/// The source of the child's slice.
#[derive(Clone)]
pub enum SliceSource {
    File(PathBuf),
    Bytes(Arc<[u8]>),
}

/// The result of a run.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum EngineResult {
    Found(Box<EngineRun>),
    /// The run went beyond its claim, and was stopped there.
    Beyond(ClaimedAmount),
    /// The slice is not the claimed one, and nothing was run.
    OtherSlice(Blob),
    /// The engine or the host failed.
    Failed {
        code: String,
        message: String,
    },
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct EngineRun {
    pub input: Blob,
    outcome: String,
    failure: Option<i32>,
    pub proof: Option<Digest>,
    pub output: Blob,
    /// Path and digest of each regular file of an output that is a tree, sorted by path. The list
    /// is never truncated, so it has a frame of its own, with the limit of a blob.
    #[serde(skip)]
    pub files: Vec<(Vec<u8>, Digest)>,
    pub gas: u64,
    pub memory_bytes: u64,
    pub duration_us: u64,
    /// Digest of all checkpoints and of the final memory, if the run was traced.
    pub trace: Option<Digest>,
    pub checkpoints: Vec<Checkpoint>,
    /// See [`crate::sandbox::Trace`].
    pub kept_every: u64,
    pub calls: Vec<TracedCall>,
    /// Counters for a profile; see [`crate::sandbox::Trace`].
    pub host: BTreeMap<String, (u64, u64)>,
    pub counters: Vec<u64>,
    #[serde(skip)]
    pub observation: RunObservation,
    /// The demangled symbol of each counter above 0.
    #[serde(skip)]
    pub(super) names: Vec<Option<String>>,
    /// The lines of a backtrace, or the place of a variation's stop; not yet escaped.
    #[serde(skip)]
    pub(super) backtrace: Vec<String>,
    /// Whether a blob with the memory follows.
    pub(super) has_memory: bool,
}

impl EngineRun {
    /// Creates the result for a run of `input`, with the whole trace or only its digest. The second
    /// value is the memory, if it was traced.
    pub fn new(
        input: Blob,
        execution: Execution,
        duration_us: u64,
        tells_trace: bool,
    ) -> (Self, Option<Vec<u8>>) {
        let Execution { outcome, proof, output, usage, trace, .. } = execution;
        let trace = trace.unwrap_or_default();
        let (code, failure) = outcome.code();
        let digest = trace.digest;
        let told = if tells_trace { trace } else { Trace::default() };
        let Trace {
            checkpoints,
            recorded_every: kept_every,
            calls,
            memory,
            host,
            counters,
            digest: _,
            end: _,
        } = told;
        let found = Self {
            input,
            outcome: code.to_owned(),
            failure,
            proof,
            output: Blob { blake3: Digest::of(&output), bytes: output.len() as u64 },
            files: Vec::new(),
            gas: usage.gas,
            memory_bytes: usage.memory_bytes,
            duration_us,
            trace: digest,
            checkpoints,
            kept_every,
            calls,
            host,
            counters,
            observation: RunObservation::default(),
            names: Vec::new(),
            backtrace: Vec::new(),
            has_memory: false,
        };
        (found, memory)
    }

    /// Returns the outcome; `None` if the child sent an invalid one.
    pub fn outcome(&self) -> Option<Outcome> {
        Outcome::from_code(&self.outcome, self.failure)
    }

    /// Returns the first property in which two runs of one job differ.
    pub fn difference(&self, other: &Self) -> Option<&'static str> {
        match () {
            () if self.input != other.input => Some("the slice that they read"),
            () if self.outcome() != other.outcome() => Some("the outcome"),
            () if self.proof != other.proof => Some("the proof"),
            () if self.output != other.output => Some("the output"),
            () if self.gas != other.gas => Some("the gas"),
            () if self.memory_bytes != other.memory_bytes => Some("the memory's size"),
            () if self.trace != other.trace => Some("the checkpoints"),
            () => None,
        }
    }
}

impl EngineJob {
    /// Creates a job whose runs are compared by the digest of all their checkpoints.
    pub fn new(
        engine: EngineKind,
        module: &Arc<GuestModule>,
        inputs: &JobInputs,
        runs: u32,
    ) -> Self {
        Self {
            engine,
            module: module.clone(),
            inputs: inputs.clone(),
            random_key: None,
            variation: Variation::default(),
            runs,
            window: Some(TraceWindow::WHOLE),
            claimed: None,
            tells_trace: false,
            observes: None,
            symbols: Vec::new(),
        }
    }

    /// Returns the maximum gas that a run can use.
    pub fn gas_max(&self) -> u64 {
        let claimed = self.claimed.map(|(_, claimed)| claimed.gas.saturating_add(QUANTUM));
        let limit = self.inputs.settings.limits.gas;
        claimed.map_or(limit, |claimed| claimed.min(limit))
    }

    /// Returns the maximum output bytes that a run holds in memory.
    pub fn output_bytes_max(&self) -> u64 {
        let claimed = self.claimed.map(|(_, claimed)| claimed.output_bytes);
        let limit = self.inputs.settings.limits.output_bytes;
        claimed.map_or(limit, |claimed| claimed.min(limit))
    }
}

impl EngineResult {
    pub(super) fn engine_failed(message: String) -> Self {
        Self::Failed { code: "engine_failed".to_owned(), message }
    }

    pub fn of_error(error: &SandboxError) -> Self {
        match error {
            SandboxError::BeyondClaim(beyond) => Self::Beyond(*beyond),
            error => Self::Failed { code: error.code().to_owned(), message: error.to_string() },
        }
    }
}
