//! The cache and the environment variables of `huggingface_hub`.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};

use super::HubName;

/// Folder with a marker for each complete commit: the list of its files, in JSON. Other programs
/// fetch only the files that they need.
const MARKERS: &str = ".compute-node";

/// The folder of one model in the cache.
pub struct HubCache(PathBuf);

impl HubCache {
    pub fn of_user(model: &HubName) -> anyhow::Result<Self> {
        let cache = variable("HF_HUB_CACHE").map(PathBuf::from);
        let cache = cache.or_else(|| Some(home()?.join("hub"))).context(
            "there is no place for models, because HOME is not set; set HF_HOME to a folder",
        )?;
        Ok(Self(cache.join(format!("models--{}--{}", model.owner, model.name))))
    }

    pub fn root(&self) -> &Path {
        &self.0
    }

    /// Returns the newest commit that is here.
    pub fn commit(&self) -> Option<String> {
        Some(fs::read_to_string(self.0.join("refs/main")).ok()?.trim().to_owned())
    }

    /// Returns the folder of that commit. It may have only some of the files.
    pub fn folder(&self) -> Option<PathBuf> {
        Some(self.0.join("snapshots").join(self.commit()?)).filter(|folder| folder.is_dir())
    }

    /// Returns that folder, if this program has completed it and all its files are still there.
    pub fn complete_folder(&self) -> Option<PathBuf> {
        let files = fs::read(self.0.join(MARKERS).join(self.commit()?)).ok()?;
        let files: Vec<String> = serde_json::from_slice(&files).ok()?;
        self.folder().filter(|folder| files.iter().all(|file| folder.join(file).is_file()))
    }

    /// Makes the folder for the files of a commit.
    pub fn new_folder(&self, commit: &str) -> anyhow::Result<PathBuf> {
        if commit.is_empty() || !commit.chars().all(|next| next.is_ascii_alphanumeric()) {
            bail!("the Hub returned the invalid commit id `{commit}`");
        }
        let folder = self.0.join("snapshots").join(commit);
        fs::create_dir_all(&folder)
            .with_context(|| format!("cannot make the folder `{}`", folder.display()))?;
        Ok(folder)
    }

    /// Records the commit whose files are all here and checked.
    pub fn set_complete(&self, commit: &str, files: &[String]) -> anyhow::Result<()> {
        let write = |folder: &str, name: &str, text: &str| {
            let folder = self.0.join(folder);
            let written =
                fs::create_dir_all(&folder).and_then(|()| fs::write(folder.join(name), text));
            written.with_context(|| format!("cannot write to `{}`", folder.display()))
        };
        if self.commit().as_deref() != Some(commit) {
            write("refs", "main", commit)?;
        }
        // A read-only cache gets no marker, and is checked again at each use.
        let _ = write(MARKERS, commit, &serde_json::to_string(files)?);
        Ok(())
    }
}

/// Returns whether the user forbids to fetch anything.
pub fn is_offline() -> bool {
    let is_set = |name| {
        variable(name)
            .is_some_and(|value| ["1", "ON", "YES", "TRUE"].contains(&&*value.to_uppercase()))
    };
    is_set("HF_HUB_OFFLINE") || is_set("TRANSFORMERS_OFFLINE")
}

/// Returns the user's token: from the environment, or as the Hub's CLI has stored it.
pub fn token() -> Option<String> {
    let stored = || {
        let path = variable("HF_TOKEN_PATH").map(PathBuf::from);
        fs::read_to_string(path.or_else(|| Some(home()?.join("token")))?).ok()
    };
    let token = variable("HF_TOKEN").or_else(stored)?;
    Some(token.trim().to_owned()).filter(|token| !token.is_empty())
}

fn home() -> Option<PathBuf> {
    let cache = || {
        let cache = variable("XDG_CACHE_HOME").map(PathBuf::from);
        cache.or_else(|| Some(PathBuf::from(variable("HOME")?).join(".cache")))
    };
    variable("HF_HOME").map(PathBuf::from).or_else(|| Some(cache()?.join("huggingface")))
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}
