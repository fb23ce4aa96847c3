//! `RecordedCall`: the job of one call, and its result.

use std::sync::Arc;

use compute_base::digest::Digest;
use compute_base::time::{millis, system_clock};
use compute_jobs::job::RunRequest;
use compute_proof::Job;
use compute_runner::{Observation, RunAnswer, RunError};
use compute_sandbox::{Outcome, SandboxError};
use serde::{Deserialize, Serialize};

/// A call as its file has it. The job names its parts by their digests.
#[derive(Serialize, Deserialize)]
pub struct RecordedCall {
    pub job: Job,
    pub timeout_ms: Option<u64>,
    pub unix_ms: u64,
    pub result: CallResult,
}

/// All that a caller learns of a run, apart from its log.
#[derive(Clone, Serialize, Deserialize)]
pub struct CallResult {
    /// The code of the outcome, or `deadline`.
    pub outcome: String,
    pub failure: Option<i32>,
    pub output: Digest,
    pub hash: Option<Digest>,
    pub gas: u64,
}

/// A call that may be recorded.
pub struct EndedCall {
    pub request: Arc<RunRequest>,
    /// The job of its proof, whose seed and time may be those of an earlier request.
    proven: Option<Job>,
    result: CallResult,
}

impl RecordedCall {
    /// Returns a digest that is equal for the same call to any build.
    pub fn identity(&self) -> Digest {
        Job { module: Digest::of(b""), ..self.job.clone() }.digest()
    }

    /// Returns the digests of its input, arguments, variables and assets, unless they are empty.
    pub fn parts(&self) -> impl Iterator<Item = Digest> + use<'_> {
        let Job { input, args, world, assets, .. } = &self.job;
        let all =
            [input.blake3, *args, world.environment].into_iter().chain(assets.iter().copied());
        let empty = Digest::of(b"");
        all.filter(move |part| *part != empty)
    }
}

impl CallResult {
    /// Returns `None` after a failure of the host, which says nothing about the guest.
    pub fn of(ran: Result<&RunAnswer, &RunError>) -> Option<Self> {
        let claim = match ran {
            Ok(answer) => answer.result.proof.claim(),
            Err(RunError::Sandbox(error @ SandboxError::Deadline { .. })) => {
                let (outcome, output) = (error.code().to_owned(), Digest::of(b""));
                return Some(Self { outcome, failure: None, output, hash: None, gas: 0 });
            }
            Err(_) => return None,
        };
        let (outcome, failure) = claim.outcome().code();
        let (output, hash, gas) = (claim.output().blake3, claim.proof(), claim.gas());
        Some(Self { outcome: outcome.to_owned(), failure, output, hash, gas })
    }

    /// Returns `None` if the time ran out.
    pub fn outcome(&self) -> Option<Outcome> {
        Outcome::from_code(&self.outcome, self.failure)
    }

    pub fn is_done(&self) -> bool {
        self.outcome().is_some_and(Outcome::is_done)
    }
}

impl EndedCall {
    /// Returns `None` for a call that must not be kept, or that another build could not repeat: a
    /// process has only the files that its guest has asked for.
    pub fn of(Observation { request, result, .. }: &Observation<'_>) -> Option<Self> {
        if request.slice.is_confidential()
            || request.options.hides_environment
            || request.job.settings.world.is_on_demand()
        {
            return None;
        }
        let proven = result.ok().map(|answer| answer.result.proof.job().clone());
        Some(Self { request: Arc::clone(request), proven, result: CallResult::of(*result)? })
    }

    pub fn bytes(&self) -> u64 {
        let RunRequest { job, slice, .. } = &*self.request;
        slice.bytes() + job.settings.assets_bytes() + job.settings.args.len() as u64
    }

    /// `job` is that of the request.
    pub fn to_record(&self, job: Job) -> RecordedCall {
        RecordedCall {
            job: self.proven.clone().unwrap_or(job),
            timeout_ms: self.request.options.timeout.map(millis),
            unix_ms: system_clock(),
            result: self.result.clone(),
        }
    }
}
