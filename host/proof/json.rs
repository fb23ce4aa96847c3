//! The JSON format of a proof: the same content as the canonical bytes, for people and for programs
//! that read JSON. Digests, keys and signatures are lowercase hexadecimal digits. Numbers are exact
//! integers.

use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use super::{BatchPlace, Blob, Claim, DecodeError, Job, Observed, SliceProof, VERSION};
use crate::explain::explained;
use compute_primitives::digest::Digest;
use compute_primitives::outcome::Outcome;

/// Maximum bytes of a proof in JSON. JSON text is at most six times as long as its canonical bytes;
/// space between tokens is not content.
pub const JSON_BYTES_MAX: usize = 512 << 10;

/// Maximum characters of a parser's message about text that is not a proof.
const SHOWN_CHARS_MAX: usize = 200;

/// Fields that `run --json` and the responses of a node have in addition to those of the proof.
const RESPONSE_FIELDS: [&str; 3] = ["file", "source", "log"];

/// The version, which is read first, because the content of other versions is unknown.
#[derive(Deserialize)]
struct ProofVersion {
    version: u64,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ProofJson {
    #[serde(rename = "version")]
    _version: u16,
    slice_id: String,
    job: Job,
    outcome: OutcomeForm,
    proof: Option<Digest>,
    output: Blob,
    gas: u64,
    #[serde(rename = "claim")]
    _claim: Digest,
    observed: Observed,
    signer: String,
    batch: BatchPlace,
    signature: String,
    #[serde(rename = "file")]
    _file: Option<IgnoredAny>,
    #[serde(rename = "source")]
    _source: Option<IgnoredAny>,
    #[serde(rename = "log")]
    _log: Option<IgnoredAny>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct OutcomeForm {
    code: String,
    failure: Option<i32>,
}

impl SliceProof {
    /// Returns the proof as JSON. [`SliceProof::from_json`] decodes it to the same proof.
    pub fn to_json(&self) -> Value {
        let Claim { slice_id, job, outcome, proof, output, gas } = &self.claim;
        let (code, failure) = outcome.code();
        let mut outcome = json!({ "code": code });
        if let Some(failure) = failure {
            outcome["failure"] = failure.into();
        }
        json!({
            "version": VERSION,
            "slice_id": slice_id.as_str(),
            "job": job,
            "outcome": outcome,
            "proof": proof,
            "output": output,
            "gas": gas,
            "claim": self.claim.digest(),
            "observed": self.observed,
            "signer": self.signer,
            "batch": self.batch,
            "signature": self.signature.to_string(),
        })
    }

    /// Decodes the JSON format, and makes all checks of [`SliceProof::from_bytes`]. Order and
    /// spacing are free, and so is what the response to a run has besides its proof. Otherwise the
    /// text must match the proof's own JSON: each key once, no other key, and each value
    /// written the same way.
    pub fn from_json(text: &[u8]) -> Result<Self, DecodeError> {
        if text.len() > JSON_BYTES_MAX {
            return Err(DecodeError::TooLarge { bytes: text.len(), max: JSON_BYTES_MAX });
        }
        let ProofVersion { version } = serde_json::from_slice(text).map_err(json_error)?;
        DecodeError::version(version)?;
        let form: ProofJson = serde_json::from_slice(text).map_err(json_error)?;
        let proof = Self::from_bytes(&form.read()?.to_bytes())?;
        let mut found: Value = serde_json::from_slice(text).map_err(json_error)?;
        if let Value::Object(fields) = &mut found {
            fields.retain(|name, _| !RESPONSE_FIELDS.contains(&&**name));
        }
        if found == proof.to_json() {
            Ok(proof)
        } else {
            Err(DecodeError::Json(
                "a value differs from the text that `node proof show --json` writes".to_owned(),
            ))
        }
    }
}

impl ProofJson {
    fn read(self) -> Result<SliceProof, DecodeError> {
        let OutcomeForm { code, failure } = self.outcome;
        let claim = Claim {
            slice_id: self.slice_id.parse().map_err(json_error)?,
            job: self.job,
            outcome: Outcome::from_code(&code, failure)
                .ok_or_else(|| DecodeError::Json("its outcome is unknown".to_owned()))?,
            proof: self.proof,
            output: self.output,
            gas: self.gas,
        };
        let (signer, signature) =
            (self.signer.parse().map_err(json_error)?, self.signature.parse().map_err(json_error)?);
        Ok(SliceProof { claim, observed: self.observed, signer, batch: self.batch, signature })
    }
}

/// Truncates the error message, because it may contain a text of any length.
fn json_error(error: impl std::fmt::Display) -> DecodeError {
    DecodeError::Json(explained(&error.to_string()).chars().take(SHOWN_CHARS_MAX).collect())
}
