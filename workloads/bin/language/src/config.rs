//! Files in JSON that a hub has beside the weights of a model.

use std::path::Path;

use serde_json::Value;

use crate::failure::Failure;

/// Most of anything that `config.json` counts. A memory of 4 GiB ends long before.
const NUMBER_MAX: u64 = 1 << 24;

/// Returns the JSON of an asset, with or without the ending of its name, or null.
pub fn json(assets: &Path, name: &str) -> Value {
    let names = [format!("{name}.json"), name.to_string()];
    let bytes = names.iter().find_map(|name| std::fs::read(assets.join(name)).ok());
    serde_json::from_slice(&bytes.unwrap_or_default()).unwrap_or_default()
}

/// The file `config.json`: what a model is, and how large.
#[derive(Debug)]
pub struct Config {
    values: Value,
}

impl Config {
    pub fn read(assets: &Path) -> Result<Self, Failure> {
        let values = json(assets, "config");
        if !values.is_object() {
            return Err(Failure::Request(
                "the model's `config.json` is missing or damaged; name it as an asset, beside \
                 `model.safetensors` and `tokenizer.json`"
                    .into(),
            ));
        }
        Ok(Self { values })
    }

    /// Returns a value, or null.
    pub fn value(&self, name: &str) -> &Value {
        &self.values[name]
    }

    pub fn text(&self, name: &str) -> &str {
        self.values[name].as_str().unwrap_or_default()
    }

    pub fn is_true(&self, name: &str) -> bool {
        self.values[name] == true
    }

    pub fn count(&self, name: &str) -> Result<usize, Failure> {
        self.count_if_any(name)?
            .ok_or_else(|| Failure::Model(format!("the model's `config.json` has no `{name}`")))
    }

    pub fn count_if_any(&self, name: &str) -> Result<Option<usize>, Failure> {
        let value = &self.values[name];
        if value.is_null() {
            return Ok(None);
        }
        let count = value.as_u64().filter(|count| (1..=NUMBER_MAX).contains(count));
        count.map(|count| Some(count as usize)).ok_or_else(|| {
            let message =
                format!("`{name}` in `config.json` is {value}, and not 1 to {NUMBER_MAX}");
            Failure::Model(message)
        })
    }

    pub fn float(&self, name: &str, default: f32) -> f32 {
        self.values[name].as_f64().map_or(default, |value| value as f32)
    }
}
