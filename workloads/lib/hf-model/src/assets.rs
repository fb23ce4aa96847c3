//! Finds a model's files among the assets, whose names may lack the file extension.

use std::path::{Path, PathBuf};

use hf_settings::{JsonFile, ModelFiles, Unsupported};
use runtime::Failure;
use serde_json::Value;

struct Assets<'a>(&'a Path);

impl ModelFiles for Assets<'_> {
    fn read(&self, name: &str) -> Option<Vec<u8>> {
        json_bytes(self.0, name)
    }

    fn contains(&self, name: &str) -> bool {
        find(self.0, name, &["json"]).is_some()
    }
}

/// Applies a check of [`hf_settings`] to the assets.
pub fn check<T>(
    assets: &Path,
    check: impl Fn(&dyn ModelFiles) -> Result<T, Unsupported>,
) -> Result<T, Failure> {
    check(&Assets(assets)).map_err(|Unsupported(reason)| Failure::Usage(reason))
}

/// Returns the asset `name`, or `name` with one of the extensions.
pub fn find(assets: &Path, name: &str, extensions: &[&str]) -> Option<PathBuf> {
    let extended = extensions.iter().map(|extension| format!("{name}.{extension}"));
    let names = std::iter::once(name.to_string()).chain(extended);
    names.map(|name| assets.join(name)).find(|path| path.is_file())
}

/// Returns the bytes of the asset `name` or `name.json`.
pub fn json_bytes(assets: &Path, name: &str) -> Option<Vec<u8>> {
    std::fs::read(find(assets, name, &["json"])?).ok()
}

/// Parses the asset `name` or `name.json`. Returns null if the asset is missing.
pub fn json(assets: &Path, name: &str) -> Result<Value, Failure> {
    Ok(check(assets, |files| JsonFile::read(files, name))?.json)
}

/// Decodes the asset `name`. Returns `None` if it is missing.
pub fn text(assets: &Path, name: &str) -> Result<Option<String>, Failure> {
    let Ok(bytes) = std::fs::read(assets.join(name)) else { return Ok(None) };
    let text = hf_settings::encoding::decode(&bytes).ok_or_else(|| {
        Failure::Input(format!("the model's `{name}` is not UTF-8; save it in that encoding"))
    })?;
    Ok(Some(text.into_owned()))
}
