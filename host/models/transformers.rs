//! Text and speech models in the Hugging Face Transformers format, which the workload `language`
//! runs without conversion.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use hf_settings::encoding::parse_json;
use hf_settings::{ModelFiles, Task};
use serde_json::Value;

use super::sentence_transformers;

pub const CONFIG: &str = "config.json";
pub const WEIGHTS: &str = "model.safetensors";
/// List of the files with the weights of a large model.
pub const INDEX: &str = "model.safetensors.index.json";

/// Asset with the default prompts of sentence-transformers.
const PROMPTS: &str = "config_sentence_transformers";

/// Longest header of a safetensors file, which has about 100 bytes for each tensor.
const HEADER_BYTES_MAX: u64 = 64 << 20;

/// Files that stand for `tokenizer.json` in an older model.
pub const VOCABULARY: [&str; 3] = ["vocab.txt", "added_tokens.json", "special_tokens_map.json"];

/// Files beside the weights, below their names as assets.
const SETTINGS: [(&str, &str); 13] = [
    (CONFIG, CONFIG),
    ("generation_config.json", "generation_config.json"),
    ("tokenizer.json", "tokenizer.json"),
    ("tokenizer_config.json", "tokenizer_config.json"),
    ("vocab.txt", "vocab.txt"),
    ("chat_template.jinja", "chat_template.jinja"),
    ("chat_template.json", "chat_template.json"),
    ("sentence_bert_config.json", "sentence_bert_config.json"),
    ("pooling", "1_Pooling/config.json"),
    (INDEX, INDEX),
    ("added_tokens.json", "added_tokens.json"),
    ("special_tokens_map.json", "special_tokens_map.json"),
    ("preprocessor_config.json", "preprocessor_config.json"),
];

/// Kinds of models, by their task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ModelKind {
    /// Generates text.
    Generator,
    /// Transcribes speech in an audio file.
    Transcriber,
    /// Classifies a text, extracts entities or answers from it, or computes its embedding.
    Encoder,
}

impl From<Task> for ModelKind {
    fn from(task: Task) -> Self {
        match task {
            Task::Generation => Self::Generator,
            Task::Transcription => Self::Transcriber,
            _ => Self::Encoder,
        }
    }
}

/// The name and the path of each asset in the folder of a model. The weights may be missing.
pub struct ModelAssets(pub Vec<(String, PathBuf)>);

impl ModelAssets {
    pub fn in_folder(folder: &Path) -> Self {
        let settings = SETTINGS.map(|(name, file)| (name.to_owned(), folder.join(file)));
        let weights = weights(folder).into_iter().map(|name| (name.clone(), folder.join(name)));
        let prompts = (PROMPTS.to_owned(), folder.join(PROMPTS).with_extension("json"));
        let assets = settings.into_iter().chain(weights).chain([prompts]);
        let assets = assets.filter(|(_, path)| path.is_file());
        Self(assets.chain(sentence_transformers::assets(folder)).collect())
    }

    fn path(&self, name: &str) -> Option<&Path> {
        let is_named = |own: &str| own.strip_suffix(".json").unwrap_or(own) == name;
        self.0.iter().find(|(own, _)| is_named(own)).map(|(_, path)| &**path)
    }
}

impl ModelFiles for ModelAssets {
    fn read(&self, name: &str) -> Option<Vec<u8>> {
        std::fs::read(self.path(name)?).ok()
    }

    fn contains(&self, name: &str) -> bool {
        self.path(name).is_some()
    }
}

/// Returns the names of the files that hold the weights of the model in a folder.
fn weights(folder: &Path) -> Vec<String> {
    let shards = shards(&folder.join(INDEX)).ok().filter(|_| !folder.join(WEIGHTS).is_file());
    shards.unwrap_or_else(|| vec![WEIGHTS.to_owned()])
}

/// Returns the total length of those files, or `None` if one is missing.
pub fn weights_bytes(folder: &Path) -> Option<u64> {
    weights(folder).iter().map(|name| Some(folder.join(name).metadata().ok()?.len())).sum()
}

/// Checks that a safetensors file is as long as its header says.
pub fn check_length(path: &Path) -> anyhow::Result<()> {
    let is_whole = || {
        let (mut file, mut length) = (File::open(path).ok()?, [0; 8]);
        file.read_exact(&mut length).ok()?;
        let length = Some(u64::from_le_bytes(length)).filter(|bytes| *bytes <= HEADER_BYTES_MAX)?;
        let mut header = Vec::new();
        (&mut file).take(length).read_to_end(&mut header).ok()?;
        let header: Value = serde_json::from_slice(&header).ok()?;
        let ends = header.as_object()?.values().filter_map(|it| it["data_offsets"][1].as_u64());
        Some(ends.max()?.checked_add(8 + length)? <= file.metadata().ok()?.len())
    };
    ensure!(
        is_whole() == Some(true),
        "`{}` is truncated or not a safetensors file; download it again, in a clone with Git LFS",
        path.display()
    );
    Ok(())
}

/// Returns the names of the files in an index, each once.
pub fn shards(index: &Path) -> anyhow::Result<Vec<String>> {
    let context = || format!("cannot read `{}`", index.display());
    let index = parse_json(&std::fs::read(index).with_context(context)?)
        .map_err(anyhow::Error::msg)
        .with_context(context)?;
    let files = index["weight_map"].as_object().into_iter().flatten();
    let names: BTreeSet<&str> = files.filter_map(|(_, file)| file.as_str()).collect();
    Ok(names.into_iter().map(str::to_owned).collect())
}

/// Returns the length of all weights, as an index states it.
pub fn total_size(index: &Path) -> Option<u64> {
    let index = parse_json(&std::fs::read(index).ok()?).ok()?;
    index["metadata"]["total_size"].as_u64()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_model_has_all_of_its_files_with_weights() {
        let folder = tempfile::tempdir().unwrap();
        let write =
            |name: &str, text: &str| std::fs::write(folder.path().join(name), text).unwrap();
        write(CONFIG, r#"{"model_type": "llama"}"#);
        write(
            INDEX,
            r#"{"weight_map": {"a": "1.safetensors", "b": "2.safetensors", "c": "1.safetensors"}}"#,
        );
        write("1.safetensors", "");
        assert_eq!(weights_bytes(folder.path()), None, "one file is missing");
        write("2.safetensors", "abc");
        assert_eq!(weights_bytes(folder.path()), Some(3));
        let names: Vec<String> =
            ModelAssets::in_folder(folder.path()).0.into_iter().map(|(name, _)| name).collect();
        assert_eq!(names, [CONFIG, INDEX, "1.safetensors", "2.safetensors"]);
    }
}
