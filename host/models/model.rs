//! The files of a model: a GGUF or ONNX file, or a Hugging Face model folder.

use std::collections::BTreeSet;
use std::path::{Component, Path, PathBuf};

use anyhow::{Context as _, bail, ensure};

use super::format::{self, ModelFormat, ModelUse, WeightsBytes};
use super::hub::HubName;
use super::settings::warn_if_invalid;
use super::transformers::{self, ModelAssets, ModelKind};
use super::{gguf, onnx, sentence_transformers};
use crate::store::{ModelTask, Models};
use compute_jobs::job::{BuiltInModule, LANGUAGE, ONNX, built_in_named};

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

/// The asset with a model in ONNX.
const ONNX_ASSET: &str = "model";

/// A model, and the workload that runs it.
pub struct Model {
    pub module: &'static BuiltInModule,
    /// `None` for a model in ONNX. A GGUF file counts as a generator until a trial run.
    pub kind: Option<ModelKind>,
    /// Name and path of each asset.
    pub assets: Vec<(String, PathBuf)>,
}

impl Model {
    /// Returns the model that a node has stored under this name. A local model takes precedence.
    pub fn stored(name: &Path, models: &Models) -> Option<Self> {
        let record = models.find(name.to_str().filter(|_| !is_local(name))?).ok()?;
        let assets = record.files.iter().map(|file| (file.name.clone(), models.path_of(file)));
        Self::of_task(&record.workload, record.task, assets.collect())
    }

    /// Returns a stored model; `None` if this program lacks its workload.
    pub(crate) fn of_task(
        workload: &str,
        task: ModelTask,
        assets: Vec<(String, PathBuf)>,
    ) -> Option<Self> {
        let module = built_in_named(workload)?;
        let kind = match task {
            ModelTask::Generate => Some(ModelKind::Generator),
            ModelTask::Transcribe => Some(ModelKind::Transcriber),
            ModelTask::Encode if module.name == LANGUAGE.name => Some(ModelKind::Encoder),
            ModelTask::Encode | ModelTask::Other => None,
        };
        Some(Self { module, kind, assets })
    }

    /// Finds the files of a model: of a file, of a folder, or of a name on the Hub.
    pub fn find(model: &Path) -> anyhow::Result<Self> {
        Self::find_for(model, ModelUse::Any)
    }

    /// Finds the files of a model in the format of a job whose assets have these names.
    pub fn of_job(model: &Path, asset_names: &[String]) -> anyhow::Result<Self> {
        let format = match asset_names.iter().any(|name| name == ONNX_ASSET) {
            true => ModelFormat::Onnx,
            false => ModelFormat::Safetensors(None),
        };
        Self::find_for(model, ModelUse::Rerun(format))
    }

    pub(crate) fn find_for(model: &Path, wanted: ModelUse) -> anyhow::Result<Self> {
        let fetched = HubName::of(model).map(|name| name.path(wanted)).transpose()?;
        let path = fetched.as_deref().unwrap_or(model);
        ensure!(path.exists(), not_found(model));
        let (onnx, safetensors) = match path.is_dir() {
            true => (onnx::in_folder(path), transformers::weights_bytes(path)),
            false => (Some(path.to_owned()), None),
        };
        let onnx_bytes = onnx.as_ref().map(|file| file.metadata().map_or(0, |it| it.len()));
        let context = || format!("cannot run `{}`", model.display());
        let gguf = match (&onnx, safetensors) {
            (None, None) => gguf::in_folder(path, None),
            _ => gguf::is_file(path).then(|| path.to_owned()),
        };
        if let Some(file) = gguf {
            let assets = gguf::assets(&file).with_context(context)?;
            return Ok(Self { module: &LANGUAGE, kind: Some(ModelKind::Generator), assets });
        }
        let format = wanted.format(path, WeightsBytes { safetensors, onnx: onnx_bytes });
        let found = match (format.with_context(context)?, onnx) {
            (ModelFormat::Safetensors(kind), _) if path.is_dir() => {
                Self { module: &LANGUAGE, kind, assets: ModelAssets::in_folder(path).0 }
            }
            (_, Some(file)) => Self { module: &ONNX, kind: None, assets: assets(path, file)? },
            (_, None) => bail!("the folder `{}` has no model in ONNX", model.display()),
        };
        if !matches!(wanted, ModelUse::Rerun(_)) {
            let files: BTreeSet<&Path> = found.assets.iter().map(|(_, path)| &**path).collect();
            files.into_iter().for_each(warn_if_invalid);
        }
        Ok(found)
    }

    /// Returns whether the model reads text, or is of the workload `language`.
    pub(crate) fn has_tokenizer(&self) -> bool {
        let is_tokenizer = |name: &str| name == "tokenizer" || name == "vocab.txt";
        self.kind.is_some() || self.assets.iter().any(|(name, _)| is_tokenizer(name))
    }

    pub(crate) fn is_gguf(&self) -> bool {
        self.assets.iter().any(|(name, _)| gguf::has_extension(name))
    }

    /// Checks the form of the weights, and the size of all files. A run would do so too, but a
    /// stored model runs later.
    pub(crate) fn check_files(&self) -> anyhow::Result<()> {
        let mut bytes = 0;
        for (name, path) in &self.assets {
            let context = || format!("cannot read `{}`", path.display());
            bytes += path.metadata().with_context(context)?.len();
            if name.ends_with(".safetensors") {
                transformers::check_length(path)?;
            }
            ensure!(
                name != ONNX_ASSET || onnx::is_model(path).with_context(context)?,
                "`{}` is truncated or not an ONNX model; PyTorch files are not supported; name a \
                 .gguf or .onnx file, or a folder with `config.json` and `model.safetensors`",
                path.display()
            );
        }
        format::check_size(bytes)
    }
}

/// Returns whether a name is a file, or a folder with a model or its settings.
pub fn is_local(name: &Path) -> bool {
    if !name.is_dir() {
        return name.exists();
    }
    !ModelAssets::in_folder(name).0.is_empty()
        || onnx::in_folder(name).or_else(|| gguf::in_folder(name, None)).is_some()
}

/// Returns the message for a model that is neither a path nor a name on the Hub.
pub fn not_found(model: &Path) -> String {
    format!(
        "there is no file or folder `{}`, and a name on the Hub has the form OWNER/NAME",
        model.display()
    )
}

/// Returns the name and the path of each asset of the ONNX `file`, which is `model` or lies in it:
/// the file, those with its weights, and the settings of its folder.
fn assets(model: &Path, file: PathBuf) -> anyhow::Result<Vec<(String, PathBuf)>> {
    let mut assets = vec![(ONNX_ASSET.to_owned(), file.clone())];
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
    // A file in the Hub's cache is a link into a folder without settings.
    let in_folder = |file: &Path| {
        let folder = std::path::absolute(file).ok()?.parent()?.canonicalize().ok()?;
        settings_of_onnx(&folder).filter(|settings| !settings.is_empty())
    };
    in_folder(model).or_else(|| in_folder(&model.canonicalize().ok()?))
}

fn settings_of_onnx(folder: &Path) -> Option<Vec<(String, PathBuf)>> {
    let beside = settings(folder);
    let is_onnx =
        folder.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"onnx"));
    if beside.is_empty() && is_onnx { Some(settings(folder.parent()?)) } else { Some(beside) }
}

fn settings(folder: &Path) -> Vec<(String, PathBuf)> {
    let named = SETTINGS.iter().map(|(name, file)| ((*name).to_owned(), folder.join(file)));
    let is_older = !folder.join("tokenizer.json").is_file() && folder.join("vocab.txt").is_file();
    let vocabulary = transformers::VOCABULARY.iter().filter(|_| is_older);
    let named = named.chain(vocabulary.map(|file| ((*file).to_owned(), folder.join(file))));
    let mut settings: Vec<(String, PathBuf)> = named.filter(|(_, path)| path.is_file()).collect();
    settings.extend(sentence_transformers::assets(folder));
    settings
}
