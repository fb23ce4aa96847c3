//! The requests about a recording, and their response.

use axum::http::Method;
use compute_base::digest::Digest;
use compute_interface::operation::Operation;
use compute_interface::schema::DigestSchema;
use compute_jobs::modules::ModuleName;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::call::RecordedCall;

/// The number of calls that a recording keeps of each kind.
pub const CALLS_DEFAULT: usize = 1_000;
pub const CALLS_MAX: usize = 10_000;

const PATH: &str = "/v1/modules/{module}/recording";

/// The recorded calls of a name.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = Recording)]
pub struct RecordingBody {
    /// The recording keeps so many calls that have succeeded, and so many that have failed.
    pub last: usize,
    /// Its space on disk.
    pub bytes: u64,
    /// The calls since its start that were too large for the free space.
    pub left_out: u64,
    /// The latest first. Equal calls count once.
    pub calls: Vec<CallSummary>,
}

#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = RecordedCall)]
pub struct CallSummary {
    /// The digest of the input.
    #[schema(value_type = DigestSchema)]
    pub input: Digest,
    pub input_bytes: u64,
    pub unix_ms: u64,
    /// The code of the outcome, or `deadline`.
    pub outcome: String,
}

impl CallSummary {
    pub(crate) fn of(RecordedCall { job, unix_ms, result, .. }: &RecordedCall) -> Self {
        let outcome = result.outcome.clone();
        Self { input: job.input.blake3, input_bytes: job.input.bytes, unix_ms: *unix_ms, outcome }
    }

    /// Returns the name of the call for people, which is also that of its saved input.
    pub fn name(&self) -> String {
        format!("call-{:.16}", self.input.to_string())
    }
}

#[derive(Serialize)]
pub struct StartRecording {
    #[serde(skip)]
    pub name: ModuleName,
    pub last: usize,
}

#[derive(Serialize)]
pub struct ShowRecording {
    #[serde(skip)]
    pub name: ModuleName,
}

#[derive(Serialize)]
pub struct StopRecording {
    #[serde(skip)]
    pub name: ModuleName,
}

impl Operation for StartRecording {
    type Answer = RecordingBody;
    const METHOD: Method = Method::PUT;
    const PATH: &str = PATH;

    fn name(&self) -> Option<String> {
        Some(self.name.to_string())
    }
}

impl Operation for ShowRecording {
    type Answer = RecordingBody;
    const PATH: &str = PATH;

    fn name(&self) -> Option<String> {
        Some(self.name.to_string())
    }
}

impl Operation for StopRecording {
    type Answer = RecordingBody;
    const METHOD: Method = Method::DELETE;
    const PATH: &str = PATH;

    fn name(&self) -> Option<String> {
        Some(self.name.to_string())
    }
}
