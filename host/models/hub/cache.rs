//! The cache and the environment variables of `huggingface_hub`.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};

use super::HubName;
use crate::gguf;

/// Folder with a marker for each complete commit and tag: the list of its files, in JSON.
/// Other programs fetch only the files that they need.
const MARKERS: &str = ".compute-node";

/// Length of a commit's ID, in hexadecimal digits.
const COMMIT_DIGITS: usize = 40;

/// One revision of a model in the cache.
pub struct HubCache {
    root: PathBuf,
    revision: String,
    /// The end of the name of its marker.
    tag: String,
    /// Whether the user has named the revision.
    is_named: bool,
}

impl HubCache {
    pub fn of_user(model: &HubName) -> anyhow::Result<Self> {
        let cache = path("HF_HUB_CACHE").or_else(|| path("HUGGINGFACE_HUB_CACHE"));
        let cache = cache.or_else(|| Some(home()?.join("hub"))).context(
            "there is no place for models, because HOME is not set; set HF_HOME to a folder",
        )?;
        let root = cache.join(format!("models--{}--{}", model.owner, model.name));
        let tag = model.tag.as_ref().map(|tag| format!("-{}", tag.to_ascii_uppercase()));
        let revision = model.revision.clone().unwrap_or_else(|| "main".to_owned());
        Ok(Self {
            root,
            revision,
            tag: tag.unwrap_or_default(),
            is_named: model.revision.is_some(),
        })
    }

    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Returns the commit that the revision had at the last download.
    pub fn commit(&self) -> Option<String> {
        if self.revision.len() == COMMIT_DIGITS
            && self.revision.bytes().all(|it| it.is_ascii_hexdigit())
        {
            return Some(self.revision.clone());
        }
        let commit =
            fs::read_to_string(self.pin()).or_else(|_| fs::read_to_string(self.reference()));
        Some(commit.ok()?.trim().to_owned())
    }

    fn reference(&self) -> PathBuf {
        self.root.join("refs").join(&self.revision)
    }

    /// Returns the file with the commit of a tag that is newer than the cached revision. The
    /// revision's other tags keep their commit.
    fn pin(&self) -> PathBuf {
        self.root.join(MARKERS).join("refs").join(format!("{}{}", self.revision, self.tag))
    }

    /// Returns the folder of that commit. It may have only some of the files.
    pub fn folder(&self) -> Option<PathBuf> {
        Some(self.root.join("snapshots").join(self.commit()?)).filter(|folder| folder.is_dir())
    }

    /// Returns the path of the model, if this program has completed it and all its files are still
    /// there.
    pub fn complete_model(&self) -> Option<PathBuf> {
        let files = fs::read(self.root.join(MARKERS).join(self.commit()? + &self.tag)).ok()?;
        let files: Vec<String> = serde_json::from_slice(&files).ok()?;
        let is_complete = |folder: &PathBuf| files.iter().all(|file| folder.join(file).is_file());
        self.folder().filter(is_complete).map(|folder| model_path(folder, &files))
    }

    /// Makes the folder for the files of a commit.
    pub fn new_folder(&self, commit: &str) -> anyhow::Result<PathBuf> {
        if commit.is_empty() || !commit.chars().all(|next| next.is_ascii_alphanumeric()) {
            bail!("the Hub returned the invalid commit id `{commit}`");
        }
        let folder = self.root.join("snapshots").join(commit);
        fs::create_dir_all(&folder)
            .with_context(|| format!("cannot make the folder `{}`", folder.display()))?;
        Ok(folder)
    }

    /// Records the commit whose files are all here and checked.
    pub fn set_complete(&self, commit: &str, files: &[String]) -> anyhow::Result<()> {
        let write = |path: PathBuf, text: &str| {
            let folder = path.parent().unwrap_or(&self.root);
            let written = fs::create_dir_all(folder).and_then(|()| fs::write(&path, text));
            written.with_context(|| format!("cannot write to `{}`", folder.display()))
        };
        match self.commit() {
            Some(cached) if cached == commit => {}
            Some(_) if !self.is_named && !self.tag.is_empty() => write(self.pin(), commit)?,
            _ => {
                write(self.reference(), commit)?;
                // Most tags have no such file.
                let _ = fs::remove_file(self.pin());
            }
        }
        // A read-only cache gets no marker, and is checked again at each use.
        let marker = self.root.join(MARKERS).join(format!("{commit}{}", self.tag));
        let _ = write(marker, &serde_json::to_string(files)?);
        Ok(())
    }
}

/// Returns the path of the model that has these files: its first GGUF file, or else the folder.
pub fn model_path(folder: PathBuf, files: &[String]) -> PathBuf {
    files
        .iter()
        .find(|file| gguf::has_extension(file))
        .map(|file| folder.join(file))
        .unwrap_or(folder)
}

/// Returns whether the user forbids to fetch anything.
pub fn is_offline() -> bool {
    is_set("HF_HUB_OFFLINE") || is_set("TRANSFORMERS_OFFLINE")
}

/// Returns the user's token: from the environment, or as the Hub's CLI has stored it.
pub fn token() -> Option<String> {
    let stored =
        || fs::read_to_string(path("HF_TOKEN_PATH").or_else(|| Some(home()?.join("token")))?).ok();
    let token = variable("HF_TOKEN").or_else(|| variable("HUGGING_FACE_HUB_TOKEN")).or_else(stored);
    let token = token.filter(|_| !is_set("HF_HUB_DISABLE_IMPLICIT_TOKEN"))?;
    Some(token.trim().to_owned()).filter(|token| !token.is_empty())
}

fn home() -> Option<PathBuf> {
    let cache = || path("XDG_CACHE_HOME").or_else(|| Some(path("HOME")?.join(".cache")));
    path("HF_HOME").or_else(|| Some(cache()?.join("huggingface")))
}

/// Returns the path in a variable. A leading `~` is the user's home.
fn path(name: &str) -> Option<PathBuf> {
    let path = PathBuf::from(variable(name)?);
    match (path.strip_prefix("~"), variable("HOME")) {
        (Ok(rest), Some(home)) => Some(Path::new(&home).join(rest)),
        _ => Some(path),
    }
}

fn is_set(name: &str) -> bool {
    variable(name).is_some_and(|value| ["1", "ON", "YES", "TRUE"].contains(&&*value.to_uppercase()))
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}
