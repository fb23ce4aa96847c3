//! Ids of tasks.

use std::fmt;
use std::str::FromStr;

use data_encoding::HEXLOWER;
use serde::{Deserialize, Serialize};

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
}
