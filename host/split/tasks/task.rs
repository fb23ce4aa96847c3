//! The records of a task of many parts: its request, and its outcome.

use serde::{Deserialize, Serialize};

use compute_base::digest::Digest;
use compute_base::storage::default_at_end;
use compute_base::tenant::Tenant;
use compute_proof::Blob;

/// Longest error, and most bytes of all notes. Both together fit in one record.
const MESSAGE_BYTES_MAX: usize = 2_000;
pub const NOTES_BYTES_MAX: usize = 1_900;

/// The last note, if others are left out.
const MORE_NOTES: &str = "... the run of each step has its whole log";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartsTask<R> {
    /// Grows with each accepted task.
    pub number: u64,
    /// Name of the token; `None` for the node's owner.
    pub token: Option<String>,
    pub request: R,
    /// Length of the input that was sent.
    pub bytes: u64,
    pub accepted_ms: u64,
    /// The digest of the input, which releases up to 0.5.0 did not record.
    #[serde(deserialize_with = "default_at_end", skip_serializing_if = "Option::is_none")]
    pub source: Option<Digest>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PartsOutcome {
    Done(PartsResult),
    /// The code is a stable name; the message is for people.
    Failed {
        code: String,
        message: String,
        /// The log of the step that has failed.
        #[serde(deserialize_with = "default_at_end", skip_serializing_if = "Vec::is_empty")]
        log: Vec<String>,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartsResult {
    /// Frames of a video, or parts of a split job.
    pub units: u64,
    pub output: Blob,
    pub proof: Blob,
    /// Remarks of the node and the guests, from [`bounded_notes`].
    pub notes: Vec<String>,
    /// The joined outputs of the parts, if the proof needs them.
    #[serde(deserialize_with = "default_at_end", skip_serializing_if = "Option::is_none")]
    pub part_outputs: Option<Blob>,
}

impl<R> PartsTask<R> {
    /// Its token had a valid name.
    pub fn tenant(&self) -> Tenant {
        self.token.as_deref().and_then(|name| name.parse().ok()).unwrap_or(Tenant::OWNER)
    }
}

impl PartsOutcome {
    /// Creates a failure with the start of `message` and the end of `log`.
    pub fn failed(code: &str, message: &str, log: &str) -> Self {
        let message = message[..message.floor_char_boundary(MESSAGE_BYTES_MAX)].to_owned();
        let mut log = bounded_notes(log.lines().rev().map(str::to_owned));
        log.reverse();
        Self::Failed { code: code.to_owned(), message, log }
    }

    /// Returns the bytes that are kept for the client.
    pub fn bytes(&self) -> u64 {
        let Self::Done(PartsResult { output, proof, part_outputs, .. }) = self else { return 0 };
        let files = [output, proof].into_iter().chain(part_outputs);
        files.map(|file| file.bytes).fold(0, u64::saturating_add)
    }
}

/// Returns the first notes, as far as they fit in a record.
pub fn bounded_notes(notes: impl IntoIterator<Item = String>) -> Vec<String> {
    let mut kept = Vec::new();
    let mut bytes = 0;
    for note in notes {
        // A record has the length of each text.
        bytes += size_of::<u64>() + note.len();
        if bytes > NOTES_BYTES_MAX {
            kept.push(MORE_NOTES.to_owned());
            break;
        }
        kept.push(note);
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;
    use compute_base::storage::{decode, encode};

    #[test]
    fn an_outcome_with_long_texts_fits_its_record() {
        let message = format!("x{}", "ä".repeat(3_000));
        for line in ["\n", "a line of a log\n"] {
            let failed =
                PartsOutcome::failed("guest_failed", &message, &(line.repeat(999) + "end"));
            let PartsOutcome::Failed { log, .. } = &failed else { panic!("{failed:?}") };
            assert_eq!([&log[0], log.last().unwrap()], [MORE_NOTES, "end"]);
            assert_eq!(decode(&encode(&failed)), Ok(failed));
        }
    }

    #[test]
    fn the_records_of_videos_keep_their_released_bytes() {
        let blob = Blob { blake3: Digest::of(b""), bytes: 5 };
        let notes = vec!["truncated".to_owned()];
        let done = encode(&(0_u32, 180_u64, blob, blob, &notes));
        let result =
            PartsResult { units: 180, output: blob, proof: blob, notes, part_outputs: None };
        let failed = encode(&(1_u32, "code", "message"));
        for (released, outcome) in [
            (done, PartsOutcome::Done(result)),
            (failed, PartsOutcome::failed("code", "message", "")),
        ] {
            assert_eq!(encode(&outcome), released);
            assert_eq!(decode(&released), Ok(outcome));
        }
        let task = PartsTask {
            number: 1,
            token: None,
            request: "webm",
            bytes: 2,
            accepted_ms: 3,
            source: None,
        };
        assert_eq!(encode(&task), encode(&(1_u64, None::<&str>, "webm", 2_u64, 3_u64)));
    }
}
