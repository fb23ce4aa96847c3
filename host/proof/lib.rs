//! `SliceProof`: the signed result of running a workload on a slice. The `Claim`, which any other
//! node must reproduce, is separate from what was merely observed. The node's key signs both.
//!
//! A claim states only what a guest did. If the host stopped a run (deadline, lack of memory,
//! error), there is no `Outcome`, so there is nothing to sign.

// Messages of parsers in plain words.
mod explain;
pub mod shown;
// Keys of nodes, and their signatures.
pub mod key;
mod names;
// Rules that decide a result in addition to the job.
mod profile;
// Rules that a proof cannot break.
mod rules;
// One signature for several proofs.
mod batch;
// The canonical bytes.
mod codec;
// The JSON format.
mod json;
// Proofs of several owners.
mod certificate;
// Comparison with files and with another run.
mod compare;
// Arguments that a proof names by their digest.
mod arguments;

use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};

use self::key::{NodeKey, PublicKey, Signature};
use compute_primitives::asset::Asset;
use compute_primitives::digest::Digest;
use compute_primitives::encoded_world::EncodedWorld;
use compute_primitives::execution::Execution;
use compute_primitives::limits::{Limits, Usage};
use compute_primitives::outcome::Outcome;
use compute_primitives::settings::{JobInput, OutputSource, SCRIPT_ASSET, WorldSettings};

pub use self::arguments::likely_args;
pub use self::batch::{BATCH_MAX, BatchPlace, statement};
pub use self::certificate::{Agreement, CERTIFICATE_BYTES_MAX, Certificate, OwnersProof};
pub use self::codec::{CheckedSignatures, DecodeError, PROOF_BYTES_MAX, PROOF_CONTEXT};
pub use self::compare::FoundResult;
pub use self::explain::explained;
pub use self::json::JSON_BYTES_MAX;
pub use self::names::{
    ASSETS_MAX, NotASliceId, NotAnOwnerName, OWNERS_MAX, OwnerName, SliceId, WORKLOAD_NAMES,
};
pub use self::profile::{ExecutionProfile, profile, profile_of, world_of};
pub use self::rules::Contradiction;

/// Version of the format, in the canonical bytes and in the JSON format.
pub const VERSION: u16 = 2;

/// Everything that decides the result of a run. Equal jobs have equal results on any node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Job {
    pub workload: String,
    /// The module's digest.
    pub module: Digest,
    pub input: Blob,
    /// The digest of the job's arguments.
    pub args: Digest,
    pub world: JobWorld,
    pub limits: JobLimits,
    /// The digests of the job's assets, in the order of their indices.
    pub assets: Vec<Digest>,
    /// The digest of the [`ExecutionProfile`].
    pub profile: Digest,
}

impl Job {
    /// Returns the job of a module on `input`, without arguments and assets.
    pub fn new(module: Digest, input: Blob, world: &WorldSettings, limits: Limits) -> Self {
        Self {
            workload: "module".to_owned(),
            module,
            input,
            args: Digest::of(b""),
            world: JobWorld::new(world, &[]),
            limits: limits.into(),
            assets: Vec::new(),
            profile: profile_of(world.version).digest(),
        }
    }
}

/// World of a WASI program, in addition to its arguments, its input and its assets: an
/// [`EncodedWorld`] that has only the digest of its environment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct JobWorld {
    /// The digest of the environment.
    pub environment: Digest,
    /// Time at the start, in milliseconds since 1970.
    pub time_unix_ms: u64,
    /// `null` if random bytes depend on the whole job.
    pub seed: Option<u64>,
    /// Name of the input, and of each asset.
    pub input_name: String,
    pub asset_names: Vec<String>,
    /// `stdout`, `tree`, `changes`, or `file:` and a name or path.
    pub output: String,
}

impl From<EncodedWorld> for JobWorld {
    fn from(world: EncodedWorld) -> Self {
        Self {
            environment: Digest::of(&world.environment),
            time_unix_ms: world.time_unix_ms,
            seed: world.seed,
            input_name: world.input_name,
            asset_names: world.asset_names,
            output: world.output.to_string(),
        }
    }
}

impl Default for JobWorld {
    fn default() -> Self {
        EncodedWorld::default().into()
    }
}

impl JobWorld {
    /// Returns the world of a job with these settings and assets.
    pub fn new(settings: &WorldSettings, assets: &[Asset]) -> Self {
        EncodedWorld::new(settings, assets).into()
    }

    /// Returns the way in which the guest has got its input.
    pub fn input(&self) -> JobInput {
        JobInput::decode(&self.input_name, &self.asset_names)
    }

    /// Returns whether the guest is a runtime with a script.
    pub fn has_script(&self) -> bool {
        self.asset_names.iter().any(|name| name == SCRIPT_ASSET)
    }

    /// Returns whether the output is the archive of a directory.
    pub fn has_tree_as_output(&self) -> bool {
        self.output.parse().is_ok_and(|source: OutputSource| source.is_tree())
    }

    /// Returns the settings for a rerun with this environment, and gives its assets their names.
    pub fn settings(&self, environment: Vec<u8>, assets: &mut [Asset]) -> WorldSettings {
        let encoded = EncodedWorld {
            environment,
            time_unix_ms: self.time_unix_ms,
            seed: self.seed,
            input_name: self.input_name.clone(),
            asset_names: self.asset_names.clone(),
            output: self.output.parse().unwrap_or_default(),
            ..EncodedWorld::default()
        };
        encoded.decode(assets)
    }
}

/// Digest and length of some bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Blob {
    pub blake3: Digest,
    pub bytes: u64,
}

/// The subset of [`Limits`] that can affect the result. The limit on the log cannot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct JobLimits {
    pub gas: u64,
    pub memory_bytes: u64,
    pub output_bytes: u64,
}

impl From<Limits> for JobLimits {
    fn from(limits: Limits) -> Self {
        let Limits { gas, memory_bytes, output_bytes, log_bytes: _ } = limits;
        Self { gas, memory_bytes, output_bytes }
    }
}

/// The part of a proof that another run of the job reproduces, on any node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    slice_id: SliceId,
    job: Job,
    outcome: Outcome,
    /// `Some` if and only if the outcome is [`Outcome::Done`].
    proof: Option<Digest>,
    output: Blob,
    gas: u64,
}

impl Claim {
    /// Creates the claim for `execution` of `job`.
    pub fn of(slice_id: SliceId, job: Job, execution: &Execution) -> Self {
        let Execution { outcome, proof, output, usage, log: _, has_read: _, trace: _ } = execution;
        let output_digest = Digest::of(output);
        Self {
            slice_id,
            job,
            outcome: *outcome,
            proof: outcome.is_done().then(|| proof.unwrap_or(output_digest)),
            output: Blob { blake3: output_digest, bytes: output.len() as u64 },
            gas: usage.gas,
        }
    }

    pub const fn slice_id(&self) -> &SliceId {
        &self.slice_id
    }

    pub const fn job(&self) -> &Job {
        &self.job
    }

    pub const fn outcome(&self) -> Outcome {
        self.outcome
    }

    /// Returns the proof hash: the digest that the guest committed, or else the digest of its
    /// output. A guest that failed has none.
    pub const fn proof(&self) -> Option<Digest> {
        self.proof
    }

    pub const fn output(&self) -> Blob {
        self.output
    }

    /// Returns the gas that the run used.
    pub const fn gas(&self) -> u64 {
        self.gas
    }
}

/// Observations of one run. Another run will observe other values.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Observed {
    /// Milliseconds since 1970-01-01 UTC.
    pub started_unix_ms: u64,
    pub duration_us: u64,
    /// The largest size of the guest's memory, in bytes.
    pub memory_bytes: u64,
    pub engine: String,
}

impl Observed {
    /// Observes a run. A time before 1970 counts as 1970.
    pub fn new(started: SystemTime, duration: Duration, usage: Usage, engine: &str) -> Self {
        let since_1970 = started.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let number = |long: u128| u64::try_from(long).unwrap_or(u64::MAX);
        Self {
            started_unix_ms: number(since_1970.as_millis()),
            duration_us: number(duration.as_micros()),
            memory_bytes: usage.memory_bytes,
            engine: engine.to_owned(),
        }
    }
}

/// A signed claim that does not contradict itself. Sources are a run ([`SliceProof::sign`]) and
/// bytes whose signature was verified. Whether the claim is true, and whether to trust the signer,
/// is for others to decide.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SliceProof {
    claim: Claim,
    observed: Observed,
    signer: PublicKey,
    /// The position among the proofs that were signed together.
    batch: BatchPlace,
    signature: Signature,
}

/// A result that some run can have, and that is not signed yet.
#[derive(Clone, Debug)]
pub struct UnsignedProof {
    claim: Claim,
    observed: Observed,
}

impl UnsignedProof {
    /// Returns an error if no run can have this result.
    pub fn new(claim: Claim, observed: Observed) -> Result<Self, Contradiction> {
        rules::check(&claim, &observed)?;
        Ok(Self { claim, observed })
    }

    pub const fn claim(&self) -> &Claim {
        &self.claim
    }
}

impl SliceProof {
    /// Signs the result of a run. Returns an error if no run can have this result. Takes some 15
    /// us.
    pub fn sign(claim: Claim, observed: Observed, key: &NodeKey) -> Result<Self, Contradiction> {
        let signed = Self::sign_all(vec![UnsignedProof::new(claim, observed)?], key).pop();
        Ok(signed.expect("each result has a proof"))
    }

    /// Signs the results of several runs, up to [`BATCH_MAX`], with one signature.
    pub fn sign_all(results: Vec<UnsignedProof>, key: &NodeKey) -> Vec<Self> {
        let signer = key.public();
        let contents: Vec<Vec<u8>> = results
            .iter()
            .map(|result| codec::content(&result.claim, &result.observed, &signer))
            .collect();
        if contents.is_empty() {
            return Vec::new();
        }
        let (root, positions) = batch::build(&contents, key);
        let signature = key.sign(PROOF_CONTEXT, &statement(&signer, contents.len() as u32, &root));
        let signed = results.into_iter().zip(positions).map(|(result, batch)| {
            let UnsignedProof { claim, observed } = result;
            Self { claim, observed, signer, batch, signature }
        });
        signed.collect()
    }

    #[cfg(test)]
    fn sign_unchecked(claim: Claim, observed: Observed, key: &NodeKey) -> Self {
        Self::sign_all(vec![UnsignedProof { claim, observed }], key).remove(0)
    }

    pub const fn claim(&self) -> &Claim {
        &self.claim
    }

    pub const fn slice_id(&self) -> &SliceId {
        self.claim.slice_id()
    }

    pub const fn job(&self) -> &Job {
        self.claim.job()
    }

    pub const fn outcome(&self) -> Outcome {
        self.claim.outcome()
    }

    /// Returns whether the guest has only asked for its withheld input, which is no failure.
    pub fn asks_for_input(&self) -> bool {
        self.outcome() == Outcome::InputRange && self.job().world.input().is_withheld()
    }

    /// Returns the proof hash; see [`Claim::proof`].
    pub const fn proof(&self) -> Option<Digest> {
        self.claim.proof()
    }

    pub const fn output(&self) -> Blob {
        self.claim.output()
    }

    pub const fn observed(&self) -> &Observed {
        &self.observed
    }

    pub const fn signer(&self) -> PublicKey {
        self.signer
    }

    /// Returns the position among the proofs that were signed together.
    pub const fn batch(&self) -> &BatchPlace {
        &self.batch
    }

    pub const fn signature(&self) -> Signature {
        self.signature
    }

    /// Returns the digest of the claim; see [`Claim::digest`].
    pub fn claim_digest(&self) -> Digest {
        self.claim.digest()
    }

    /// Reads a proof in either format, and checks its structure and its signature. Bytes that begin
    /// with `{` are JSON; others are the canonical bytes.
    pub fn read(bytes: &[u8]) -> Result<Self, DecodeError> {
        if bytes.starts_with(b"{") { Self::from_json(bytes) } else { Self::from_bytes(bytes) }
    }
}

#[cfg(test)]
pub mod tests;
