//! The files of a model: one in the format ONNX, or a folder as a model hub has it.

use std::path::{Component, Path, PathBuf};

use anyhow::{Context as _, bail};
use serde::Deserialize;

use super::hub::HubName;
use super::language::{self, ModelKind};
use super::weights;
use compute_slices::job::{IncludedModule, LANGUAGE, ONNX, included_named};
use compute_slices::models::{ModelTask, Models};

/// Files in a folder that say how to ask the model, below their names as assets.
const SETTINGS: [(&str, &str); 8] = [
    ("tokenizer", "tokenizer.json"),
    ("config", "config.json"),
    ("tokenizer_config", "tokenizer_config.json"),
    ("sentence_bert_config", "sentence_bert_config.json"),
    ("config_sentence_transformers", "config_sentence_transformers.json"),
    ("pooling", "1_Pooling/config.json"),
    ("preprocessor_config", "preprocessor_config.json"),
    (MODULES, "modules.json"),
];

/// The list of the layers that sentence-transformers puts behind a model.
const MODULES: &str = "modules";

#[derive(Deserialize)]
struct Layer {
    /// The class of the layer, such as `sentence_transformers.models.Dense`.
    #[serde(rename = "type", default)]
    class: String,
    /// The folder of the layer, or nothing.
    #[serde(default)]
    path: String,
}

impl Layer {
    /// Returns whether the layer has files of its own that a guest can read.
    fn has_files(&self) -> bool {
        let mut parts = Path::new(&self.path).components();
        let is_name = matches!((parts.next(), parts.next()), (Some(Component::Normal(_)), None));
        is_name && (self.class.ends_with(".Pooling") || self.class.ends_with(".Dense"))
    }
}

/// A model, and the workload that runs it.
pub struct Model {
    pub module: &'static IncludedModule,
    /// `None` for a model in ONNX.
    pub kind: Option<ModelKind>,
    /// Name and path of each asset.
    pub assets: Vec<(String, PathBuf)>,
}

impl Model {
    /// Returns the model that a node has stored under this name. A file or folder goes before it.
    pub fn stored(name: &Path, models: &Models) -> Option<Self> {
        let record = models.find(name.to_str().filter(|_| !name.exists())?).ok()?;
        let module = included_named(&record.workload)?;
        let kind = match record.task {
            ModelTask::Write => Some(ModelKind::Writer),
            ModelTask::Listen => Some(ModelKind::Listener),
            ModelTask::Read if module.name == LANGUAGE.name => Some(ModelKind::Reader),
            ModelTask::Read | ModelTask::Other => None,
        };
        let assets = record.files.iter().map(|file| (file.name.clone(), models.path_of(file)));
        Some(Self { module, kind, assets: assets.collect() })
    }

    /// Finds the files of a model: of a file, of a folder, or of a name on a hub.
    pub fn find(model: &Path) -> anyhow::Result<Self> {
        let fetched = HubName::of(model).map(|name| name.folder()).transpose()?;
        let model = fetched.as_deref().unwrap_or(model);
        let kind = ModelKind::in_folder(model);
        match (weights::in_folder(model), kind) {
            // ONNX has an answer for a text, too, and none in words.
            (Some(_), None | Some(ModelKind::Reader)) | (None, None) => {
                Ok(Self { module: &ONNX, kind: None, assets: assets(model)? })
            }
            _ => Ok(Self { module: &LANGUAGE, kind, assets: language::assets(model)? }),
        }
    }

    /// Finds a model that answers the texts of a table, which only the workload `language` does.
    pub fn for_tables(model: &Path) -> anyhow::Result<Self> {
        let fetched = HubName::of(model).map(|name| name.folder()).transpose()?;
        let folder = fetched.as_deref().unwrap_or(model);
        let Some(kind) = ModelKind::in_folder(folder) else {
            bail!(
                "`{}` reads no tables; they need the folder of a model of text with `{}`, or its \
                name on a hub",
                model.display(),
                language::WEIGHTS
            );
        };
        Ok(Self { module: &LANGUAGE, kind: Some(kind), assets: language::assets(folder)? })
    }
}

/// Returns the name and the path of each asset: the model, the files with its weights, and the
/// settings of its folder.
fn assets(model: &Path) -> anyhow::Result<Vec<(String, PathBuf)>> {
    let file = if model.is_dir() { weights::in_folder(model) } else { Some(model.to_owned()) };
    let Some(file) = file else {
        bail!(
            "the folder `{}` has no model that can run here: neither {}, nor `{}` of a model of \
            text or speech; download these files, or name another .onnx file",
            model.display(),
            weights::MODELS.join(" nor "),
            language::WEIGHTS
        );
    };
    let mut assets = vec![("model".to_owned(), file.clone())];
    for name in weights::files(&file) {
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
/// hubs have it.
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
    let modules = settings.iter().find(|(name, _)| name == MODULES);
    let modules = modules.and_then(|(_, path)| std::fs::read(path).ok()).unwrap_or_default();
    let modules: Vec<Layer> = serde_json::from_slice(&modules).unwrap_or_default();
    for Layer { path, .. } in modules.iter().filter(|layer| layer.has_files()) {
        let files =
            [(path.clone(), "config.json"), (format!("{path}.safetensors"), "model.safetensors")];
        let files = files.map(|(name, file)| (name, folder.join(path).join(file)));
        settings.extend(files.into_iter().filter(|(_, path)| path.is_file()));
    }
    settings
}
