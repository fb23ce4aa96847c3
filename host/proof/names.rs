//! Names and numbers of a job that a proof has, and that its readers check.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use compute_primitives::digest::Digest;

/// All possible names of a workload in a proof.
pub const WORKLOAD_NAMES: [&str; 3] = ["transcode", "inference", "module"];

/// Maximum assets of a job. A proof names the digest of each.
pub const ASSETS_MAX: usize = 1_000;

/// Most owners that can agree on a result. Each costs a run.
pub const OWNERS_MAX: u8 = 7;

/// The name that a caller gives a slice: 1 to 128 printable ASCII characters without a space.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct SliceId(Arc<str>);

impl SliceId {
    pub const BYTES_MAX: usize = 128;

    /// Returns the id of a slice without one: the digest of everything that decides its result.
    pub fn derived(job: Digest) -> Self {
        Self(job.to_string().into())
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for SliceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[derive(Debug, thiserror::Error)]
#[error("{0:?} is not a slice id: 1 to {max} printable ASCII characters without a space are \
expected", max = SliceId::BYTES_MAX)]
pub struct NotASliceId(String);

impl FromStr for SliceId {
    type Err = NotASliceId;

    fn from_str(text: &str) -> Result<Self, NotASliceId> {
        let fits = (1..=Self::BYTES_MAX).contains(&text.len())
            && text.bytes().all(|byte| byte.is_ascii_graphic());
        if fits {
            Ok(Self(text.into()))
        } else {
            Err(NotASliceId(text.chars().take(Self::BYTES_MAX).collect()))
        }
    }
}

/// The name of an owner of machines: 1 to 32 of `a` to `z`, `0` to `9` and `-`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct OwnerName(Arc<str>);

#[derive(Debug, thiserror::Error)]
#[error("{0:?} is not the name of an owner: 1 to 32 of a-z, 0-9 and `-` are expected")]
pub struct NotAnOwnerName(String);

impl OwnerName {
    /// The owner of all machines, if a cluster has no credentials.
    pub fn local() -> Self {
        Self("local".into())
    }

    /// The nodes that accept slices.
    pub fn nodes() -> Self {
        Self("nodes".into())
    }
}

impl FromStr for OwnerName {
    type Err = NotAnOwnerName;

    fn from_str(text: &str) -> Result<Self, NotAnOwnerName> {
        let is_allowed = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
        if (1..=32).contains(&text.len()) && text.bytes().all(is_allowed) {
            Ok(Self(text.into()))
        } else {
            Err(NotAnOwnerName(text.chars().take(32).collect()))
        }
    }
}

impl TryFrom<String> for OwnerName {
    type Error = NotAnOwnerName;

    fn try_from(text: String) -> Result<Self, NotAnOwnerName> {
        text.parse()
    }
}

impl From<OwnerName> for String {
    fn from(name: OwnerName) -> Self {
        name.0.as_ref().to_owned()
    }
}

impl fmt::Display for OwnerName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_printable_and_short() {
        for id in ["a", "frame-0001@2026", &"x".repeat(128)] {
            assert_eq!(id.parse::<SliceId>().unwrap().as_str(), id);
        }
        for id in ["", "a b", "ä", "line\n", &"x".repeat(129)] {
            assert!(id.parse::<SliceId>().is_err(), "{id:?}");
        }
    }

    #[test]
    fn an_owners_name_is_one_word() {
        for name in ["a", "anna-2", &"x".repeat(32)] {
            assert_eq!(name.parse::<OwnerName>().unwrap().to_string(), name);
        }
        for name in ["", "A", "a.b", "a b", "*", ">", "ä", &"x".repeat(33)] {
            assert!(name.parse::<OwnerName>().is_err(), "{name:?}");
        }
    }
}
