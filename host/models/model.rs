//! The files of a model: an ONNX file, or a Hugging Face model folder.

use std::path::{Component, Path, PathBuf};

use anyhow::{Context as _, bail};

use super::hub::HubName;
use super::transformers::{self, ModelKind};
use super::{onnx, sentence_transformers};
use crate::store::{ModelTask, Models};
use compute_slices::job::{IncludedModule, LANGUAGE, ONNX, included_named};

/// Configuration files of a model folder, with their names as assets.
const SETTINGS: [(&str, &str); 7] = [
    ("tokenizer", "tokenizer.json"),
    ("config", "config.json"),
    ("tokenizer_config", "tokenizer_config.json"),
    ("sentence_bert_config", "sentence_bert_config.json"),
    ("config_sentence_transformers", "config_sentence_transformers.json"),
    ("pooling", "1_Pooling/config.json"),
    ("preprocessor_config", "preprocessor_config.json"),
];

/// A model, and the workload that runs it.
pub struct Model {
    pub module: &'static IncludedModule,
    /// `None` for a model in ONNX.
    pub kind: Option<ModelKind>,
    /// Name and path of each asset.
    pub assets: Vec<(String, PathBuf)>,
}

impl Model {
    /// Returns the model that a node has stored under this name. A local path takes precedence.
    pub fn stored(name: &Path, models: &Models) -> Option<Self> {
        let record = models.find(name.to_str().filter(|_| !name.exists())?).ok()?;
        let module = included_named(&record.workload)?;
        let kind = match record.task {
            ModelTask::Generate => Some(ModelKind::Generator),
            ModelTask::Transcribe => Some(ModelKind::Transcriber),
            ModelTask::Encode if module.name == LANGUAGE.name => Some(ModelKind::Encoder),
            ModelTask::Encode | ModelTask::Other => None,
        };
        let assets = record.files.iter().map(|file| (file.name.clone(), models.path_of(file)));
        Some(Self { module, kind, assets: assets.collect() })
    }

    /// Finds the files of a model: of a file, of a folder, or of a name on the Hub.
    pub fn find(model: &Path) -> anyhow::Result<Self> {
        let fetched = HubName::of(model).map(|name| name.folder()).transpose()?;
        let model = fetched.as_deref().unwrap_or(model);
        let kind = ModelKind::in_folder(model);
        match (onnx::in_folder(model), kind) {
            // The ONNX workload runs encoders, but does not generate text.
            (Some(_), None | Some(ModelKind::Encoder)) | (None, None) => {
                Ok(Self { module: &ONNX, kind: None, assets: assets(model)? })
            }
            _ => Ok(Self { module: &LANGUAGE, kind, assets: transformers::assets(model)? }),
        }
    }

    /// Finds a model for the rows of a table, which only the workload `language` reads.
    pub fn for_tables(model: &Path) -> anyhow::Result<Self> {
        let fetched = HubName::of(model).map(|name| name.folder()).transpose()?;
        let folder = fetched.as_deref().unwrap_or(model);
        let Some(kind) = ModelKind::in_folder(folder) else {
            bail!(
                "`{}` reads no tables; they need the folder of a model of text with `{}`, or its \
                name on the Hub",
                model.display(),
                transformers::WEIGHTS
            );
        };
        Ok(Self { module: &LANGUAGE, kind: Some(kind), assets: transformers::assets(folder)? })
    }
}

/// Returns the name and the path of each asset: the model, the files with its weights, and the
/// settings of its folder.
fn assets(model: &Path) -> anyhow::Result<Vec<(String, PathBuf)>> {
    let file = if model.is_dir() { onnx::in_folder(model) } else { Some(model.to_owned()) };
    let Some(file) = file else {
        bail!(
            "the folder `{}` has no model that can run here: neither {}, nor `{}` of a model of \
            text or speech; download these files, or name another .onnx file",
            model.display(),
            onnx::MODELS.join(" nor "),
            transformers::WEIGHTS
        );
    };
    let mut assets = vec![("model".to_owned(), file.clone())];
    for name in onnx::files(&file) {
        assets.push(weights_asset(&file, &name)?);
    }
    let settings = if model.is_dir() { Some(settings(model)) } else { settings_near(&file) };
    assets.extend(settings.unwrap_or_default());
    Ok(assets)
}

/// Returns the asset for a file with weights, which the model names relative to its own folder.
fn weights_asset(model: &Path, name: &str) -> anyhow::Result<(String, PathBuf)> {
    let is_below = Path::new(name)
        .components()
        .all(|part| matches!(part, Component::Normal(_) | Component::CurDir));
    let path = model.with_file_name(name);
    if !is_below || !path.is_file() {
        bail!(
            "the weights of `{}` are in the file `{name}`, which is not beside it; download that \
            file too, and keep its name",
            model.display()
        );
    }
    let name = path.file_name().context("the file with the weights has no name")?;
    Ok((name.to_string_lossy().into_owned(), path.clone()))
}

/// Returns the settings beside a model, or else those one folder up if the model is in `onnx/`, as
/// on the Hub.
fn settings_near(model: &Path) -> Option<Vec<(String, PathBuf)>> {
    let folder = model.canonicalize().ok()?.parent()?.to_owned();
    let beside = settings(&folder);
    let is_onnx =
        folder.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"onnx"));
    if beside.is_empty() && is_onnx { Some(settings(folder.parent()?)) } else { Some(beside) }
}

fn settings(folder: &Path) -> Vec<(String, PathBuf)> {
    let named = SETTINGS.iter().map(|(name, file)| ((*name).to_owned(), folder.join(file)));
    let mut settings: Vec<(String, PathBuf)> = named.filter(|(_, path)| path.is_file()).collect();
    settings.extend(sentence_transformers::assets(folder));
    settings
}
