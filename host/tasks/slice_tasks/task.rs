//! Task: a slice to run later, and what to do with it, under an id of its own.

use std::fs::File;

use compute_base::digest::Digest;
use compute_jobs::job::{RunNames, RunOptions, SliceId, Workload};
use compute_proof::Blob;
use compute_sandbox::Outcome;
use compute_sandbox::limits::Limits;
use serde::{Deserialize, Serialize};

use crate::queue::TaskId;

/// Workload of a task, as it is stored. A module is identified by its digest, and must itself be
/// stored when the task runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TaskWorkload {
    Transcode,
    Inference,
    Stored(Digest),
}

impl From<&Workload> for TaskWorkload {
    fn from(workload: &Workload) -> Self {
        match workload {
            Workload::Transcode => Self::Transcode,
            Workload::Inference => Self::Inference,
            Workload::Module(_) | Workload::Stored(_) => Self::Stored(workload.digest()),
        }
    }
}

impl From<TaskWorkload> for Workload {
    fn from(workload: TaskWorkload) -> Self {
        match workload {
            TaskWorkload::Transcode => Self::Transcode,
            TaskWorkload::Inference => Self::Inference,
            TaskWorkload::Stored(digest) => Self::Stored(digest),
        }
    }
}

/// A task without its bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Task {
    pub id: TaskId,
    pub workload: TaskWorkload,
    pub limits: Limits,
    pub options: RunOptions,
    pub accepted_ms: u64,
    pub names: RunNames,
}

/// A stored output of a guest.
#[derive(Debug)]
pub enum TaskOutput {
    Held(Vec<u8>),
    /// A file that has been verified. Reading starts at its first byte.
    File {
        file: File,
        bytes: u64,
    },
    /// Output that was evicted, or not stored.
    Gone,
}

/// Outcome of a task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TaskOutcome {
    /// Success: a proof exists under this id in the task's tenant. The guest's output may or may
    /// not be stored.
    Done { slice_id: SliceId, outcome: Outcome, output: Blob },
    /// Failure without a proof. The code is a stable name; the message is for people.
    Failed { code: String, message: String },
}

impl TaskOutcome {
    pub const CODE_BYTES_MAX: usize = 64;
    pub const MESSAGE_BYTES_MAX: usize = 384;

    /// Creates a failure. The code and the message are truncated to their limits.
    pub fn failed(code: &str, message: &str) -> Self {
        let truncate = |text: &str, max: usize| text[..text.floor_char_boundary(max)].to_owned();
        Self::Failed {
            code: truncate(code, Self::CODE_BYTES_MAX),
            message: truncate(message, Self::MESSAGE_BYTES_MAX),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failure_messages_have_a_limited_length() {
        let TaskOutcome::Failed { code, message } =
            TaskOutcome::failed(&"c".repeat(100), &"ä".repeat(1000))
        else {
            panic!()
        };
        assert_eq!((code.len(), message.len()), (64, 384));
        let TaskOutcome::Failed { message, .. } =
            TaskOutcome::failed("", &format!("x{}", "ä".repeat(1000)))
        else {
            panic!()
        };
        assert_eq!(message.len(), 383, "no character is cut in two");
    }
}
