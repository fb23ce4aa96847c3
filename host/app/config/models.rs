//! `[models]`: settings of stored models.

use serde::Deserialize;

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ModelsConfig {
    pub bytes_max: u64,
}

impl Default for ModelsConfig {
    fn default() -> Self {
        Self { bytes_max: 64 << 30 }
    }
}
