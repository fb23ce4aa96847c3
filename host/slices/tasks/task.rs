//! Task: a slice to run later, and what to do with it, under an id of its own.

use std::fmt;
use std::fs::File;
use std::str::FromStr;

use data_encoding::HEXLOWER;
use serde::{Deserialize, Serialize};

use crate::digest::Digest;
use crate::job::{RunOptions, SliceId, Tenant, Workload};
use crate::limits::Limits;
use crate::proof::Blob;
use crate::sandbox::Outcome;

/// Id by which a client asks for its task later: 16 random bytes, so that nobody can guess the id
/// of another client's task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TaskId([u8; 16]);

impl TaskId {
    pub const fn from_bytes(bytes: [u8; 16]) -> Self {
        Self(bytes)
    }
}

/// Writes 32 hexadecimal digits.
impl fmt::Display for TaskId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        HEXLOWER.encode_display(&self.0).fmt(f)
    }
}

#[derive(Debug, thiserror::Error)]
#[error("a task id has 32 lowercase hexadecimal digits")]
pub struct NotATaskId;

impl FromStr for TaskId {
    type Err = NotATaskId;

    fn from_str(text: &str) -> Result<Self, NotATaskId> {
        let bytes = HEXLOWER.decode(text.as_bytes()).ok();
        bytes.and_then(|bytes| bytes.try_into().ok()).map(Self).ok_or(NotATaskId)
    }
}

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
}

/// A task that has not ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WaitingTask {
    /// Grows with each accepted task.
    pub number: u64,
    pub tenant: Tenant,
    pub id: TaskId,
}

/// The stored data of a task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskInfo {
    pub task: Task,
    pub slice_bytes: u64,
    /// `None` while the task has not ended.
    pub ending: Option<TaskOutcome>,
    /// Whether the task has ended and can be submitted again, because its input is still stored.
    pub keeps_input: bool,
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
    fn a_task_id_has_one_text() {
        let id = TaskId::from_bytes(*b"\x00\x01sixteen bytes\xff");
        let text = id.to_string();
        assert_eq!(text, "00017369787465656e206279746573ff");
        assert_eq!(text.parse::<TaskId>().unwrap(), id);
        for other in [
            "",
            &text[1..],
            &format!("{text}0"),
            &text.to_uppercase(),
            &text.replacen("00", "+0", 1),
        ] {
            assert!(other.parse::<TaskId>().is_err(), "{other}");
        }
    }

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
