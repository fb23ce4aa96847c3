//! Text and speech models in the Hugging Face Transformers format, which the workload `language`
//! runs without conversion.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use serde_json::Value;

use super::sentence_transformers;

pub const CONFIG: &str = "config.json";
pub const WEIGHTS: &str = "model.safetensors";
/// List of the files with the weights of a large model.
pub const INDEX: &str = "model.safetensors.index.json";

/// Asset with the default prompts of sentence-transformers.
const PROMPTS: &str = "config_sentence_transformers";

/// Files beside the weights, below their names as assets.
const SETTINGS: [(&str, &str); 10] = [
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

impl ModelKind {
    /// Returns the kind of a model by its `config.json`, if the workload runs it.
    pub fn of(config: &[u8]) -> Option<Self> {
        let config: Value = serde_json::from_slice(config).ok()?;
        match config["model_type"].as_str()? {
            "llama" | "mistral" | "qwen2" | "qwen3" | "gpt2" | "t5" | "mt5" => {
                Some(Self::Generator)
            }
            "whisper" => Some(Self::Transcriber),
            "bert" | "distilbert" | "roberta" | "xlm-roberta" | "camembert" | "mpnet" => {
                Some(Self::Encoder)
            }
            _ => None,
        }
    }

    /// Returns the kind of the model in a folder, if that has the weights too.
    pub fn in_folder(folder: &Path) -> Option<Self> {
        let has = |name: &str| folder.join(name).is_file();
        let shards = || shards(&folder.join(INDEX)).is_ok_and(|names| names.iter().all(|n| has(n)));
        let kind = Self::of(&std::fs::read(folder.join(CONFIG)).ok()?)?;
        (has(WEIGHTS) || has(INDEX) && shards()).then_some(kind)
    }
}

/// Returns the names of the files in an index, each once.
pub fn shards(index: &Path) -> anyhow::Result<Vec<String>> {
    let context = || format!("cannot read `{}`", index.display());
    let index: Value = serde_json::from_slice(&std::fs::read(index).with_context(context)?)
        .with_context(context)?;
    let files = index["weight_map"].as_object().into_iter().flatten();
    let names: BTreeSet<&str> = files.filter_map(|(_, file)| file.as_str()).collect();
    Ok(names.into_iter().map(str::to_owned).collect())
}

/// Returns the name and the path of each asset in the folder of a model.
pub fn assets(folder: &Path) -> anyhow::Result<Vec<(String, PathBuf)>> {
    let settings = SETTINGS.map(|(name, file)| (name.to_owned(), folder.join(file)));
    let weights = match folder.join(WEIGHTS).is_file() {
        true => vec![WEIGHTS.to_owned()],
        false => shards(&folder.join(INDEX))?,
    };
    let weights = weights.into_iter().map(|name| (name.clone(), folder.join(name)));
    let prompts = (PROMPTS.to_owned(), folder.join(PROMPTS).with_extension("json"));
    let assets = settings.into_iter().chain(weights).chain([prompts]);
    let assets = assets.filter(|(_, path)| path.is_file());
    Ok(assets.chain(sentence_transformers::assets(folder)).collect())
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
        assert_eq!(ModelKind::in_folder(folder.path()), None, "one file is missing");
        write("2.safetensors", "");
        assert_eq!(ModelKind::in_folder(folder.path()), Some(ModelKind::Generator));
        let names: Vec<String> =
            assets(folder.path()).unwrap().into_iter().map(|(name, _)| name).collect();
        assert_eq!(names, [CONFIG, INDEX, "1.safetensors", "2.safetensors"]);
    }
}
