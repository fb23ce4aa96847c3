//! Reads the JSON files of a model, and checks their keys.

use std::fmt;

use serde_json::Value;

use crate::encoding::parse_json;
use crate::keys::{self, Keys};

/// The reason why a model does not run: a complete message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unsupported(pub String);

/// The files of a model, by their names as assets.
pub trait ModelFiles {
    /// Returns the bytes of the asset `name` or `name.json`.
    fn read(&self, name: &str) -> Option<Vec<u8>>;

    /// Returns whether the asset `name` or `name.json` exists.
    fn contains(&self, name: &str) -> bool {
        self.read(name).is_some()
    }
}

/// A parsed file. A missing one is null.
pub struct JsonFile {
    /// Path of the file in a model's folder.
    path: String,
    pub json: Value,
}

impl JsonFile {
    /// Reads the asset `name`, which is `name.json` in a model's folder.
    pub fn read(files: &dyn ModelFiles, name: &str) -> Result<Self, Unsupported> {
        Self::read_as(files, name, format!("{name}.json"))
    }

    pub fn read_as(files: &dyn ModelFiles, name: &str, path: String) -> Result<Self, Unsupported> {
        let Some(bytes) = files.read(name) else { return Ok(Self { path, json: Value::Null }) };
        let problem = match (name, parse_json(&bytes)) {
            ("modules", Ok(json)) if json.is_array() => return Ok(Self { path, json }),
            ("modules", Ok(_)) => "a JSON array".into(),
            (_, Ok(json)) if json.is_object() => return Self { path, json }.with_checked_types(),
            (_, Ok(_)) => "a JSON object".into(),
            (_, Err(error)) => format!("valid JSON: {error}"),
        };
        Err(Unsupported(format!("the model's `{path}` is not {problem}; download it again")))
    }

    fn with_checked_types(self) -> Result<Self, Unsupported> {
        match keys::wrong_type(&self.json) {
            // An added token may have the name of a setting.
            Some(reason) if self.path != "added_tokens.json" => Err(self.refuse(&reason)),
            _ => Ok(self),
        }
    }

    pub(crate) fn check(&self, rules: &[Keys]) -> Result<(), Unsupported> {
        self.check_part(&self.json, rules)
    }

    /// Checks an object within the file.
    pub(crate) fn check_part(&self, object: &Value, rules: &[Keys]) -> Result<(), Unsupported> {
        keys::refusal(object, rules).map_or(Ok(()), |reason| Err(self.refuse(&reason)))
    }

    pub fn refuse(&self, reason: &str) -> Unsupported {
        Unsupported(format!("`{}`: {reason}", self.path))
    }
}

impl fmt::Display for Unsupported {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}

impl std::error::Error for Unsupported {}
