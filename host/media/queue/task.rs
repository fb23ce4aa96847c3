//! A conversion that a client has requested, and its outcome.

use serde::{Deserialize, Serialize};

use compute_base::tenant::Tenant;
use compute_proof::Blob;

/// Maximum length of the output options.
pub const OPTIONS_BYTES_MAX: usize = 500;

/// Longest text about the end of a conversion: its error, or all of its notes.
const MESSAGE_BYTES_MAX: usize = 2_000;

/// A requested conversion.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VideoTask {
    /// Grows with each accepted video.
    pub number: u64,
    /// Name of the token; `None` for the node's owner.
    pub token: Option<String>,
    /// Output format and options.
    pub to: String,
    /// Length of the video that was sent.
    pub bytes: u64,
    pub accepted_ms: u64,
}

/// Outcome of a conversion.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum VideoOutcome {
    Done {
        frames: u64,
        video: Blob,
        proof: Blob,
        /// Remarks of the guests.
        notes: Vec<String>,
    },
    /// The code is a stable name; the message is for people.
    Failed { code: String, message: String },
}

impl VideoTask {
    /// Its token had a valid name.
    pub fn tenant(&self) -> Tenant {
        self.token.as_deref().and_then(|name| name.parse().ok()).unwrap_or(Tenant::OWNER)
    }
}

impl VideoOutcome {
    /// Creates a failure, whose message is truncated to its limit.
    pub fn failed(code: &str, message: &str) -> Self {
        let message = message[..message.floor_char_boundary(MESSAGE_BYTES_MAX)].to_owned();
        Self::Failed { code: code.to_owned(), message }
    }

    /// Creates a success. Notes beyond their limit are left out.
    pub fn done(
        frames: u64,
        video: Blob,
        proof: Blob,
        notes: impl Iterator<Item = String>,
    ) -> Self {
        let mut left = MESSAGE_BYTES_MAX;
        let fits = |note: &String| {
            let rest = left.checked_sub(note.len());
            left = rest.unwrap_or(0);
            rest.is_some()
        };
        Self::Done { frames, video, proof, notes: notes.take_while(fits).collect() }
    }

    /// Returns the bytes that are kept for the client.
    pub const fn bytes(&self) -> u64 {
        match self {
            Self::Done { video, proof, .. } => video.bytes.saturating_add(proof.bytes),
            Self::Failed { .. } => 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use compute_base::digest::Digest;
    use compute_base::storage::{decode, encode};

    #[test]
    fn an_outcome_with_long_texts_fits_its_record() {
        let blob = Blob { blake3: Digest::of(b""), bytes: 0 };
        let notes = || (0..50).map(|number| format!("{number:090}"));
        let done = VideoOutcome::done(1, blob, blob, notes());
        let VideoOutcome::Done { notes: kept, .. } = &done else { panic!("{done:?}") };
        assert_eq!(kept.len(), 22);
        let failed = VideoOutcome::failed("guest_failed", &format!("x{}", "ä".repeat(3_000)));
        for outcome in [done, failed] {
            assert_eq!(decode(&encode(&outcome)), Ok(outcome));
        }
    }
}
