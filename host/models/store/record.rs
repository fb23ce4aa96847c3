//! Records of stored models.

use std::str::FromStr;

use serde::{Deserialize, Serialize};

use compute_base::digest::Digest;
use compute_base::text::name_type;

const VERSION: u32 = 1;

/// Name of a stored model: `NAME`, or `OWNER/NAME[:TAG]` as on the Hugging Face Hub.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ModelName(String);

name_type!(ModelName);

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "a model's name has up to {max} letters, digits, `.`, `_`, `:` and `-`, begins with a letter \
    or a digit, and may have one `/`, such as `openai/whisper-tiny`", max = ModelName::BYTES_MAX
)]
pub struct NotAModelName;

impl ModelName {
    /// Longest name, in bytes.
    pub const BYTES_MAX: usize = 128;

    /// Returns the name as that of a file.
    pub(super) fn file_name(&self) -> String {
        self.0.replace('/', "%2F")
    }

    pub(super) fn of_file(name: &str) -> Option<Self> {
        name.replace("%2F", "/").parse().ok()
    }
}

impl FromStr for ModelName {
    type Err = NotAModelName;

    fn from_str(text: &str) -> Result<Self, NotAModelName> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._:-".contains(&byte);
        let is_component = |word: &str| {
            word.starts_with(|first: char| first.is_ascii_alphanumeric())
                && word.bytes().all(is_allowed)
        };
        let is_name = text.len() <= Self::BYTES_MAX
            && text.split('/').count() <= 2
            && text.split('/').all(is_component);
        if is_name { Ok(Self(text.to_owned())) } else { Err(NotAModelName) }
    }
}

/// Task of a stored model.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ModelTask {
    /// Text generation.
    #[serde(rename = "write")]
    Generate,
    /// Speech recognition.
    #[serde(rename = "listen")]
    Transcribe,
    /// Embeddings, text and token classification, and extractive question answering.
    #[serde(rename = "read")]
    Encode,
    /// Inference on images or tensors.
    #[serde(rename = "other")]
    Other,
}

/// A stored model.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ModelRecord {
    /// Version of this format.
    version: u32,
    pub name: ModelName,
    /// The workload that runs it.
    pub workload: String,
    pub task: ModelTask,
    pub added_unix_ms: u64,
    pub files: Vec<StoredFile>,
}

/// A file of a stored model.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StoredFile {
    /// Name of the asset by which the workload finds it.
    pub name: String,
    pub digest: Digest,
    pub bytes: u64,
}

impl ModelRecord {
    pub(super) const fn new(
        name: ModelName,
        workload: String,
        task: ModelTask,
        files: Vec<StoredFile>,
        added_unix_ms: u64,
    ) -> Self {
        Self { version: VERSION, name, workload, task, added_unix_ms, files }
    }

    pub(super) fn parse(text: &[u8]) -> Option<Self> {
        serde_json::from_slice(text).ok().filter(|record: &Self| record.version == VERSION)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_model_has_a_name_as_on_the_hub() {
        for name in ["whisper", "openai/whisper-tiny", "HuggingFaceTB/SmolLM2-135M", "a.b_c/1:Q8_0"]
        {
            let parsed: ModelName = name.parse().unwrap();
            assert_eq!(ModelName::of_file(&parsed.file_name()), Some(parsed), "{name}");
        }
        let long = "x".repeat(ModelName::BYTES_MAX + 1);
        for other in ["", "/", "a/", "/a", "a/b/c", "..", "a/..", ".a", "a%2Fb", "a b", "ä", &long]
        {
            assert_eq!(other.parse::<ModelName>(), Err(NotAModelName), "{other}");
        }
    }
}
