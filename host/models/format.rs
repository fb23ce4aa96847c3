//! Chooses between the safetensors and the ONNX files of a model, or says why neither runs. The
//! choice needs only the settings, so it precedes the download of the weights.

use std::path::{Path, PathBuf};

use anyhow::{anyhow, bail, ensure};
use hf_settings::encoding::parse_json;
use hf_settings::{ModelFiles as _, Task};
use indicatif::HumanBytes;
use serde_json::Value;

use super::onnx;
use super::transformers::{ModelAssets, ModelKind, WEIGHTS};
use compute_jobs::job::{ASSETS_BYTES_MAX, COPIED_BYTES_MAX};

/// Model types whose safetensors stay outside the guest's memory.
const MAPPED_TYPES: [&str; 4] = ["llama", "mistral", "qwen2", "qwen3"];

/// Model types that the workload `language` runs only as GGUF, separated by spaces.
const GGUF_TYPES: &str = "mixtral mistral3 ministral3 qwen3_moe qwen3_5 qwen3_5_text qwen3_5_moe \
    qwen3_5_moe_text gemma3 gemma3_text gemma4 gemma4_text gpt_oss granite granitemoe \
    granitemoehybrid smollm3 phi3";

/// The use of a model, as far as it restricts the format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ModelUse {
    Any,
    /// Only the workload `language` reads tables.
    Tables,
    /// The user replaces the tokenizer, so the model needs none.
    OtherTokenizer,
    /// The options or the inputs are those of the workload `onnx`.
    PreferOnnx,
    /// A job has run in this format, perhaps in a release that refused fewer settings.
    Rerun(ModelFormat),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ModelFormat {
    /// The kind is unknown in a rerun, which needs only the files.
    Safetensors(Option<ModelKind>),
    Onnx,
}

/// The total length of a model's weights in each format that it has.
#[derive(Clone, Copy, Debug)]
pub struct WeightsBytes {
    pub safetensors: Option<u64>,
    pub onnx: Option<u64>,
}

impl ModelUse {
    /// Chooses the format of the model whose settings are in `folder`.
    pub fn format(self, folder: &Path, weights: WeightsBytes) -> anyhow::Result<ModelFormat> {
        let mut assets = ModelAssets::in_folder(folder);
        if self == Self::OtherTokenizer {
            assets.0.push(("tokenizer".to_owned(), PathBuf::new()));
        }
        // The workload `onnx` runs encoders, but generates no text.
        let generates =
            matches!(hf_settings::task(&assets), Ok(Task::Generation | Task::Transcription));
        let onnx = weights.onnx.filter(|_| !(generates && weights.safetensors.is_some()));
        match (self, check_safetensors(&assets, weights.safetensors), onnx) {
            (Self::Rerun(format), ..) => Ok(format),
            (Self::PreferOnnx, _, Some(bytes))
            | (Self::Any | Self::OtherTokenizer, Err(_), Some(bytes)) => {
                check_copied_size(bytes).map(|()| ModelFormat::Onnx)
            }
            (Self::Tables, Err(_), Some(_)) if weights.safetensors.is_none() => {
                Err(anyhow!("a model in ONNX reads no tables; use a text model with `{WEIGHTS}`"))
            }
            (_, kind, _) => Ok(ModelFormat::Safetensors(Some(kind?))),
        }
    }
}

fn check_safetensors(assets: &ModelAssets, bytes: Option<u64>) -> anyhow::Result<ModelKind> {
    let config = assets.read("config").and_then(|text| parse_json(&text).ok());
    let config: Value = config.unwrap_or_default();
    let model_type = config["model_type"].as_str().unwrap_or_default();
    let has_mamba = config["layer_types"].as_array().is_some_and(|it| it.contains(&"mamba".into()));
    if GGUF_TYPES.split(' ').any(|known| known == model_type) && !has_mamba {
        bail!(
            "the model type `{model_type}` runs only from a GGUF file; name a repository that has \
             one, often this name with `-GGUF`, or convert the model with llama.cpp"
        );
    }
    let Some(bytes) = bytes else {
        // Other weights do not help a model of another type.
        if assets.contains("config") {
            hf_settings::task(assets)?;
        }
        return Err(anyhow!(
            "it has neither {} nor `{WEIGHTS}` or all of its shards; download these files, convert \
             a `pytorch_model.bin` with `save_pretrained`, or name a .gguf or .onnx file",
            onnx::MODELS.join(" nor ")
        ));
    };
    let task = hf_settings::check(assets)?;
    let is_mapped = MAPPED_TYPES.contains(&model_type);
    if is_mapped { check_size(bytes) } else { check_copied_size(bytes) }?;
    Ok(task.into())
}

/// Checks the size of weights that a guest loads into its own memory.
fn check_copied_size(bytes: u64) -> anyhow::Result<()> {
    ensure!(
        bytes <= COPIED_BYTES_MAX,
        "the model has {}, and one of its type may have {}; use a smaller model",
        HumanBytes(bytes),
        HumanBytes(COPIED_BYTES_MAX)
    );
    Ok(())
}

pub fn check_size(bytes: u64) -> anyhow::Result<()> {
    ensure!(
        bytes <= ASSETS_BYTES_MAX,
        "the model has {}, and the files of a job may have {}; use a smaller model",
        HumanBytes(bytes),
        HumanBytes(ASSETS_BYTES_MAX)
    );
    Ok(())
}
