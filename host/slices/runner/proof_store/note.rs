//! `RunNote`: the facts about a stored run that its proof does not have.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

#[derive(Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RunNote {
    pub mark: Option<RunMark>,
}

/// The reason why a run is no success, whatever its outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum RunMark {
    Failed,
    Refused,
}

impl RunMark {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Failed => "failed",
            Self::Refused => "refused",
        }
    }

    pub const fn reason(self) -> &'static str {
        match self {
            Self::Failed => "the code of the cell ended with an error",
            Self::Refused => "the changes of the cell were not applied",
        }
    }
}
