//! Finds a model's files among the assets, whose names may lack the file extension.

use std::path::{Path, PathBuf};

use hf_settings::{ModelFiles, Unsupported};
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
    check: fn(&dyn ModelFiles) -> Result<T, Unsupported>,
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

/// Parses the asset `name` or `name.json`. Returns null if the asset is missing or invalid.
pub fn json(assets: &Path, name: &str) -> Value {
    serde_json::from_slice(&json_bytes(assets, name).unwrap_or_default()).unwrap_or_default()
}
