//! Results of the runner, and its errors.

mod reason;

use std::io;
use std::sync::Arc;

use compute_base::digest::Digest;
use compute_base::storage::StorageError;
use compute_jobs::job::{JobError, Placement, Policy, SliceError, SliceId};
use compute_jobs::modules::ModulesError;
use compute_market::PaymentError;
use compute_proof::{Agreement, Claim, Contradiction, Job, Observed, SliceProof, UnsignedProof};
use compute_sandbox::limits::Limits;
use compute_sandbox::{Execution, Outcome, SandboxError, SeedAndTime, remark_on};
use utoipa::ToSchema;

pub use self::reason::{panic_in, reason_of, remarks_in};
use super::earnings::Pay;
use super::replay::replay_key;
use super::threads::ThreadsError;

/// Source of a result: a run, or the cache in memory or on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[schema(as = Source)]
pub enum CacheSource {
    Run,
    Memory,
    Store,
}

impl CacheSource {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Run => "run",
            Self::Memory => "memory",
            Self::Store => "store",
        }
    }
}

/// The result of a finished run.
#[derive(Clone, Debug)]
pub struct RunResult {
    pub outcome: Outcome,
    pub proof: SliceProof,
    /// `None` if only the proof is stored.
    pub output: Option<Vec<u8>>,
    pub log: Vec<u8>,
    /// Present if the caller wanted a quorum of owners.
    pub agreement: Option<Agreement>,
    /// Pay of the owners whose machines ran the slice; empty if this node did.
    pub pay: Vec<Pay>,
    /// The proof of the member that ran the slice, once this node has signed `proof`.
    pub member_proof: Option<Box<SliceProof>>,
    /// Whether this node has confirmed the result of a member by a run of its own.
    pub is_audited: bool,
    /// Whether `log` is from the store, which has cut or evicted it.
    pub(super) has_partial_log: bool,
    /// Digest of the job: of everything that decides the result.
    pub(super) job: Digest,
    /// Present after a run here whose guest has read nothing that was unpinned.
    pub(super) replay_key: Option<Digest>,
}

/// A result, and whether it was computed or cached.
#[derive(Clone, Debug)]
pub struct RunAnswer {
    pub result: Arc<RunResult>,
    pub source: CacheSource,
}

/// The reason why there is no result. A guest's own failure is a result, not an error.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RunError {
    #[error(
        "slice id `{0}` already stands for other content, workload, arguments, assets, limits or \
        rules of execution; use another id"
    )]
    SliceIdConflict(SliceId),
    #[error(transparent)]
    Slice(#[from] SliceError),
    #[error(transparent)]
    Sandbox(#[from] SandboxError),
    #[error(transparent)]
    Module(#[from] Arc<ModulesError>),
    #[error(transparent)]
    Store(#[from] StorageError),
    #[error(transparent)]
    Threads(#[from] ThreadsError),
    #[error("the system gives no random bytes for a key: {0}")]
    Random(io::Error),
    #[error(transparent)]
    Job(#[from] JobError),
    #[error("two runs of `{0}` gave different results; the host or this program is at fault")]
    NotReproduced(SliceId),
    #[error("the run gave an impossible result ({0}); the host or this program is at fault")]
    Contradiction(#[from] Contradiction),
    #[error(
        "too few owners have machines in the cluster, or their results do not agree; try \
        again later, or ask for the agreement of fewer"
    )]
    TooFewOwners,
    #[error(transparent)]
    Payment(#[from] PaymentError),
    #[error("too many requests wait for a thread; try again later")]
    Busy,
    #[error("the host failed while it ran the slice, or is shutting down")]
    Lost,
}

impl RunError {
    /// Returns the log of a guest that reached its time limit, or was cancelled, on this machine.
    pub fn timeout_log(&self) -> String {
        match self {
            Self::Sandbox(SandboxError::Deadline { log } | SandboxError::Cancelled { log }) => {
                String::from_utf8_lossy(log).into_owned()
            }
            _ => String::new(),
        }
    }

    /// Returns a stable name for programs.
    pub fn code(&self) -> &'static str {
        match self {
            Self::SliceIdConflict(_) => "slice_id_conflict",
            Self::Slice(SliceError::Changed { .. }) => "slice_changed",
            Self::Slice(_) => "slice_unreadable",
            Self::Sandbox(error) => error.code(),
            Self::Module(error) => error.code(),
            Self::Store(_) => "store",
            Self::Threads(_) => "sandbox",
            Self::Random(_) => "no_randomness",
            Self::Job(error) => error.code(),
            Self::NotReproduced(_) => "not_reproduced",
            Self::Contradiction(_) => "contradiction",
            Self::TooFewOwners => "too_few_owners",
            Self::Payment(error) => error.code(),
            Self::Busy => "busy",
            Self::Lost => "lost",
        }
    }
}

impl RunAnswer {
    /// Returns an error if the result belongs to another job.
    pub(super) fn of_job(self, id: &SliceId, job: Digest) -> Result<Self, RunError> {
        if self.result.job == job { Ok(self) } else { Err(RunError::SliceIdConflict(id.clone())) }
    }
}

impl RunResult {
    /// Returns why the guest failed.
    pub fn reason(&self) -> String {
        reason_of(self.outcome, &self.log)
    }

    /// Creates a result from its parts, which must fit together.
    pub fn of(proof: SliceProof, output: Option<Vec<u8>>, log: Vec<u8>) -> Self {
        Self { output, log, ..Self::from_proof(proof) }
    }

    /// Creates the result of a run of which only the proof is stored. Of the log, the remark on the
    /// outcome is left.
    pub(super) fn from_proof(proof: SliceProof) -> Self {
        let output = (proof.output().bytes == 0).then(Vec::new);
        let limits = compute_jobs::job::limits_of(proof.job().limits, Limits::DEFAULT);
        Self {
            outcome: proof.outcome(),
            output,
            log: remark_on(proof.outcome(), &limits).unwrap_or_default().into(),
            agreement: None,
            pay: Vec::new(),
            member_proof: None,
            is_audited: false,
            has_partial_log: false,
            job: proof.job().digest(),
            replay_key: None,
            proof,
        }
    }

    pub(super) fn claim(&self) -> &Claim {
        self.proof.claim()
    }

    /// Returns whether as many owners have confirmed the result as the caller wants.
    pub(super) fn is_enough_for(&self, policy: &Policy) -> bool {
        let proofs = self.agreement.iter().flat_map(Agreement::proofs);
        match policy.placement {
            Placement::Quorum(wanted) => {
                let owners = proofs.filter(|proof| policy.allows(&proof.owner)).count();
                owners >= usize::from(wanted.get())
            }
            Placement::Anywhere | Placement::Here => true,
        }
    }

    /// Returns its approximate size in memory, in bytes.
    pub(super) fn bytes(&self) -> u64 {
        const RECORD: usize = 1024;
        let records = 1 + usize::from(self.member_proof.is_some());
        (records * RECORD + self.output.as_ref().map_or(0, Vec::len) + self.log.len()) as u64
    }
}

/// A finished run whose claim is not signed yet.
pub(super) struct UnsignedResult {
    proof: UnsignedProof,
    output: Vec<u8>,
    log: Vec<u8>,
    job: Digest,
    replay_key: Option<Digest>,
    /// Whether the output has yet to enter the output cache.
    pub waits_for_cache: bool,
}

impl UnsignedResult {
    pub fn output(&self) -> &[u8] {
        &self.output
    }

    pub(super) fn of(
        id: SliceId,
        job: Job,
        unpinned: SeedAndTime,
        execution: Execution,
        observed: Observed,
    ) -> Result<Self, Contradiction> {
        let job_digest = job.digest();
        let is_replayable = !unpinned.is_empty() && execution.has_read.and(unpinned).is_empty();
        let replay_key = is_replayable.then(|| replay_key(&job, unpinned));
        let proof = UnsignedProof::new(Claim::of(id, job, &execution), observed)?;
        let Execution { output, log, .. } = execution;
        Ok(Self { proof, output, log, job: job_digest, replay_key, waits_for_cache: false })
    }

    pub(super) const fn claim(&self) -> &Claim {
        self.proof.claim()
    }

    pub(super) fn unsigned_proof(&self) -> UnsignedProof {
        self.proof.clone()
    }

    pub(super) fn with_proof(self, proof: SliceProof) -> RunResult {
        RunResult {
            outcome: proof.outcome(),
            output: Some(self.output),
            proof,
            log: self.log,
            agreement: None,
            pay: Vec::new(),
            member_proof: None,
            is_audited: false,
            has_partial_log: false,
            job: self.job,
            replay_key: self.replay_key,
        }
    }
}
