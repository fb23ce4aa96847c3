//! `config.json`: the architecture and the hyperparameters of a model.

use std::path::Path;

use runtime::Failure;
use serde_json::Value;

use crate::assets;

/// Upper bound of any size in the file. A model of that size exceeds 4 GiB of memory.
const COUNT_MAX: u64 = 1 << 24;

#[derive(Debug)]
pub struct Config(Value);

impl Config {
    pub fn load(assets: &Path) -> Result<Self, Failure> {
        match Self::load_optional(assets)? {
            Self(Value::Null) => Err(Failure::usage(
                "the model's `config.json` is missing; pass it as an asset, with \
                 `model.safetensors` and `tokenizer.json`",
            )),
            config => Ok(config),
        }
    }

    /// Returns an empty config for a model without the file.
    pub fn load_optional(assets: &Path) -> Result<Self, Failure> {
        assets::json(assets, "config").map(Self)
    }

    /// Returns a field, or null.
    pub fn value(&self, key: &str) -> &Value {
        &self.0[key]
    }

    /// Returns a string field, or the empty string.
    pub fn text(&self, key: &str) -> &str {
        self.0[key].as_str().unwrap_or_default()
    }

    pub fn float(&self, key: &str, default: f32) -> f32 {
        self.0[key].as_f64().map_or(default, |value| value as f32)
    }

    pub fn count(&self, key: &str) -> Result<usize, Failure> {
        let missing = || Failure::Input(format!("the model's `config.json` has no `{key}`"));
        self.optional_count(key)?.ok_or_else(missing)
    }

    pub fn optional_count(&self, key: &str) -> Result<Option<usize>, Failure> {
        match (&self.0[key], self.0[key].as_u64()) {
            (Value::Null, _) => Ok(None),
            (_, Some(count @ 1..=COUNT_MAX)) => Ok(Some(count as usize)),
            (value, _) => Err(Failure::Input(format!(
                "`config.json`: `{key}` is {value}, but must be 1 to {COUNT_MAX}"
            ))),
        }
    }
}
