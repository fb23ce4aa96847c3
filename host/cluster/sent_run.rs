//! A run that members do for this node: its contents, and the check of its result.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::fleet::{AHEAD_US, Wanted};
use super::message::{MemberId, NotAMessage, PIECE_BYTES, SliceEnd, take};
use super::wages::MemberWages;
use crate::digest::Digest;
use crate::job::{OpenSlice, OwnerName, RunRequest, SliceId, Workload, WorkloadGuest};
use crate::key::PublicKey;
use crate::modules::StoredModules;
use crate::proof::{Blob, CheckedSignatures, Job, SliceProof};
use crate::runner::{ClusterRun, RunResult};
use crate::sandbox::Input as _;
use crate::sandbox::mapped::read_whole;

/// Longest slice that is in the message with its batch.
pub const SHORT_BYTES: u64 = 64 << 10;

/// Characters of a member's reason for a failure.
pub const FAILURE_CHARS_MAX: usize = 300;

/// A slice with its job. Several members may run it.
pub struct RunContents {
    pub request: Arc<RunRequest>,
    pub id: SliceId,
    pub job: Job,
    pub gas_allowed: Option<u64>,
    job_digest: Digest,
    slice: Mutex<OpenSlice>,
}

impl From<ClusterRun> for RunContents {
    fn from(run: ClusterRun) -> Self {
        let ClusterRun { request, id, job, slice, gas_allowed } = run;
        Self { request, id, job_digest: job.digest(), job, gas_allowed, slice: Mutex::new(slice) }
    }
}

impl RunContents {
    /// Returns the digest of all that the slices of a batch have in common.
    pub fn group(&self) -> Digest {
        let mut job = self.job.clone();
        job.input = Blob { blake3: Digest::of(b""), bytes: 0 };
        job.world.input_name.clear();
        let timeout_us = self.request.options.timeout.map_or(u128::MAX, |it| it.as_micros());
        let log_bytes = self.request.job.settings.limits.log_bytes;
        let mut shared = job.digest().as_bytes().to_vec();
        shared.extend(timeout_us.to_le_bytes());
        shared.extend(log_bytes.to_le_bytes());
        Digest::of(&shared)
    }

    /// Returns the digests of the assets, and of the module unless each member has it.
    pub fn fetched_digests(&self) -> Vec<Digest> {
        let is_built_in = Workload::named(self.request.job.workload.name()).is_some();
        let module = (!is_built_in).then_some(self.job.module);
        self.job.assets.iter().copied().chain(module).collect()
    }

    /// Returns the slice, if it has at most `bytes_max` bytes.
    pub fn slice_up_to(&self, bytes_max: u64) -> Option<Vec<u8>> {
        let mut slice = self.slice.lock();
        let mut bytes = vec![0; Some(slice.len()).filter(|bytes| *bytes <= bytes_max)? as usize];
        slice.read(0, &mut bytes).ok()?;
        Some(bytes)
    }

    pub fn slice_piece(&self, offset: u64) -> Option<Vec<u8>> {
        let mut slice = self.slice.lock();
        let bytes = slice.len().checked_sub(offset)?.min(PIECE_BYTES as u64);
        let mut piece = vec![0; bytes as usize];
        slice.read(offset, &mut piece).ok()?;
        Some(piece)
    }

    /// Returns a content that all slices of the batch share. May read the disk.
    pub fn shared_content(&self, digest: &Digest, stored: &StoredModules) -> Option<Arc<[u8]>> {
        let job = &self.request.job;
        if *digest == self.job.module {
            return match job.workload.module() {
                WorkloadGuest::Admitted(module) => Some(module.wasm().into()),
                WorkloadGuest::Stored(digest) => stored.read(&digest).ok().map(Into::into),
            };
        }
        if *digest == self.job.args {
            return Some(job.settings.args.clone());
        }
        if *digest == self.job.world.environment {
            return Some(job.settings.world.environment.as_slice().into());
        }
        let asset = job.settings.assets.iter().find(|asset| asset.digest() == *digest)?;
        read_whole(asset).ok().map(Into::into)
    }
}

/// A run at one member, and the caller that waits for its end.
pub struct SentRun {
    pub contents: Arc<RunContents>,
    reply: Mutex<Option<oneshot::Sender<MemberEnd>>>,
}

/// Terms on which a member works.
#[derive(Clone, Copy)]
pub struct Terms<'a> {
    /// The key that signs its proofs.
    pub key: PublicKey,
    /// Price for 10^9 gas.
    pub price: u64,
    pub wages: &'a MemberWages,
}

pub enum MemberEnd {
    Ran {
        owner: OwnerName,
        /// The result, with the pay of the owner.
        result: Box<RunResult>,
    },
    /// The guest's time limit has passed, as the member says.
    Deadline,
    /// The guest needs more than its allowance, as the member says.
    Unpaid,
    /// No member could run it.
    Declined,
}

/// The end of a run, as a member sends it.
pub enum ReceivedEnd {
    /// Without an output, the output came before, in pieces. Without a log, so did the log, behind
    /// the output.
    Ran {
        proof: Bytes,
        output: Option<Bytes>,
        log: Option<Bytes>,
    },
    Deadline,
    Unpaid,
    Failed {
        code: String,
        message: String,
    },
}

impl ReceivedEnd {
    /// Takes the parts of a result off the body of its message.
    pub fn read(end: SliceEnd, body: &mut Bytes) -> Result<Self, NotAMessage> {
        Ok(match end {
            SliceEnd::Ran { proof, output, log } => Self::Ran {
                proof: take(body, proof)?,
                output: output.map(|length| take(body, length)).transpose()?,
                log: match (output, log) {
                    (None, 0) => None,
                    _ => Some(take(body, log)?),
                },
            },
            SliceEnd::Deadline => Self::Deadline,
            SliceEnd::Unpaid => Self::Unpaid,
            SliceEnd::Failed { code, message } => Self::Failed { code, message },
        })
    }
}

/// The reason why a member's run has no result.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MemberFailure {
    #[error("it failed ({code}): {message}")]
    Failed { code: String, message: String },
    #[error("the proof is damaged or not signed")]
    Proof,
    #[error("the proof is signed by another key")]
    Signer,
    #[error("the proof is for another slice or job")]
    Job,
    #[error("the output or the log is not the one that the proof names")]
    Output,
    #[error("it has stopped at an allowance, but the run has none")]
    Allowance,
}

impl SentRun {
    pub fn new(contents: Arc<RunContents>, reply: oneshot::Sender<MemberEnd>) -> Self {
        Self { contents, reply: Mutex::new(Some(reply)) }
    }

    /// Adds a piece to a long output. Returns whether it is the next one and not too long.
    pub fn add_output(&self, output: &mut Vec<u8>, offset: u64, piece: &[u8]) -> bool {
        if offset == 0 {
            // The member may have lost the reply to the first piece.
            output.clear();
        }
        let bytes = output.len() as u64;
        let log_bytes = self.contents.request.job.settings.limits.log_bytes;
        let bytes_max = self.contents.job.limits.output_bytes.saturating_add(log_bytes);
        let fits = bytes + piece.len() as u64 <= bytes_max;
        if offset == bytes && fits {
            output.extend_from_slice(piece);
        }
        offset == bytes && fits
    }

    /// Checks the end of the run at a member. Also returns the time of the guest in microseconds.
    pub fn ended(
        &self,
        member: &MemberId,
        Terms { key, price, wages }: Terms,
        end: ReceivedEnd,
        checked: &mut CheckedSignatures,
    ) -> Result<(MemberEnd, u64), MemberFailure> {
        let options = &self.contents.request.options;
        let (proof, output, log) = match end {
            ReceivedEnd::Ran { proof, output, log } => (proof, output, log),
            ReceivedEnd::Deadline => {
                let took = options.timeout.unwrap_or_default();
                return Ok((MemberEnd::Deadline, took.as_micros() as u64));
            }
            ReceivedEnd::Unpaid if self.contents.gas_allowed.is_none() => {
                return Err(MemberFailure::Allowance);
            }
            ReceivedEnd::Unpaid => return Ok((MemberEnd::Unpaid, AHEAD_US)),
            ReceivedEnd::Failed { code, message } => {
                let [code, message] =
                    [code, message].map(|text| text.chars().take(FAILURE_CHARS_MAX).collect());
                return Err(MemberFailure::Failed { code, message });
            }
        };
        let proof =
            SliceProof::from_bytes_among(&proof, checked).map_err(|_| MemberFailure::Proof)?;
        if proof.signer() != key {
            return Err(MemberFailure::Signer);
        }
        let is_of_job = proof.job().digest() == self.contents.job_digest;
        if *proof.slice_id() != self.contents.id || !is_of_job {
            return Err(MemberFailure::Job);
        }
        let mut output = Vec::from(output.unwrap_or_default());
        let claimed = proof.output();
        let log = match log {
            Some(log) => log.to_vec(),
            None => output.split_off(output.len().min(claimed.bytes as usize)),
        };
        let is_claimed =
            output.len() as u64 == claimed.bytes && Digest::of(&output) == claimed.blake3;
        if !is_claimed || log.len() as u64 > self.contents.request.job.settings.limits.log_bytes {
            return Err(MemberFailure::Output);
        }
        let took = proof.observed().duration_us;
        let owner = member.owner.clone();
        let pay = vec![wages.pay(owner.clone(), proof.claim().gas(), price)];
        let mut result = RunResult::of(proof, Some(output), log);
        result.pay = pay;
        Ok((MemberEnd::Ran { owner, result: Box::new(result) }, took))
    }

    /// Sends the end to the caller. Later ones are dropped.
    pub fn end(&self, end: MemberEnd) {
        if let Some(reply) = self.reply.lock().take() {
            // The caller may have left.
            let _ = reply.send(end);
        }
    }
}

impl Wanted for Arc<SentRun> {
    fn is_wanted(&self) -> bool {
        self.reply.lock().as_ref().is_some_and(|reply| !reply.is_closed())
    }
}
