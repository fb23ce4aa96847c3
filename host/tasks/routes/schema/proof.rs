//! JSON format of a proof, as `compute_proof::json` writes it.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{CacheSource, DigestSchema, SliceIdSchema};

/// Signed proof of a run, in JSON format; docs/proofs.md explains its fields.
#[derive(Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = Proof)]
pub struct ProofSchema {
    /// Only in the response to a run.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    source: Option<CacheSource>,
    version: u16,
    slice_id: SliceIdSchema,
    job: JobSchema,
    outcome: OutcomeSchema,
    /// Digest that the guest committed, or else that of its output; null unless the outcome is
    /// `done`.
    #[schema(required)]
    proof: Option<DigestSchema>,
    output: BlobSchema,
    gas: u64,
    /// Digest of the claim, which is the reproducible part of the proof.
    claim: DigestSchema,
    observed: ObservedSchema,
    /// Public key of the node that signed the proof.
    signer: String,
    batch: BatchPlaceSchema,
    signature: String,
    /// Log of the guest, and remarks of the node, such as the limit that the run has met.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    log: Option<String>,
}

/// Everything that decides the result of a run.
#[derive(Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = Job)]
struct JobSchema {
    workload: String,
    module: DigestSchema,
    input: BlobSchema,
    args: DigestSchema,
    world: JobWorldSchema,
    limits: JobLimitsSchema,
    assets: Vec<DigestSchema>,
    /// Digest of the execution profile.
    profile: DigestSchema,
}

/// World of a WASI program, beside its arguments, its input and its assets.
#[derive(Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = JobWorld)]
struct JobWorldSchema {
    /// Digest of the environment.
    environment: DigestSchema,
    /// Time at the start.
    time_unix_ms: u64,
    /// Seed of random bytes; null if they depend on the whole job.
    #[schema(required)]
    seed: Option<u64>,
    /// Name of the input in `/in`.
    input_name: String,
    /// Names of the assets in `/assets`.
    asset_names: Vec<String>,
    /// `stdout`, `tree`, or `file:` and the name of a file in `/out`, or its path from `/` on.
    output: String,
}

/// Limits that can change the result of a run.
#[derive(Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = JobLimits)]
struct JobLimitsSchema {
    gas: u64,
    memory_bytes: u64,
    output_bytes: u64,
}

/// How the guest ended; docs/outcomes.md lists the codes.
#[derive(Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = Outcome)]
struct OutcomeSchema {
    code: String,
    /// Number that the guest returned when it failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    failure: Option<i32>,
}

/// Position among the proofs that have the same signature; docs/proofs.md explains it.
#[derive(Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = BatchPlace)]
struct BatchPlaceSchema {
    salt: String,
    size: u32,
    index: u32,
    path: Vec<DigestSchema>,
}

/// Digest and length of some bytes.
#[derive(Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = Blob)]
struct BlobSchema {
    blake3: DigestSchema,
    bytes: u64,
}

/// Observations of one run. Another run of the same job may differ in them.
#[derive(Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = Observed)]
struct ObservedSchema {
    started_unix_ms: u64,
    duration_us: u64,
    memory_bytes: u64,
    engine: String,
}

#[cfg(test)]
mod tests {
    use std::borrow::Cow;

    use serde_json::{Value, json};

    use super::super::RunBody;
    use super::*;
    use compute_interface::schema::assert_describes;
    use compute_runner::CacheSource;

    #[test]
    fn the_schema_of_a_proof_describes_real_proofs() {
        for text in [
            include_str!("../../../../tests/vectors/proof-v2-done.json"),
            include_str!("../../../../tests/vectors/proof-v2-failed.json"),
        ] {
            let proof: Value = serde_json::from_str(text).unwrap();
            assert_describes::<ProofSchema>(&proof.clone());
            let log = Some(Cow::Borrowed("log"));
            let run = RunBody { source: CacheSource::Memory, proof, log };
            assert_describes::<ProofSchema>(&json!(run));
        }
    }
}
