//! `RunNote`: the facts about a stored run that its proof does not have.

use compute_jobs::job::OwnerName;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RunNote {
    pub mark: Option<RunMark>,
    /// The owner of the member that ran it.
    pub author: Option<OwnerName>,
    pub is_audited: bool,
    /// The name by which its module was called.
    pub module: Option<String>,
}

/// The reason why a run is no success, whatever its outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum RunMark {
    Failed,
    Refused,
    Withdrawn,
}

impl RunMark {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Failed => "failed",
            Self::Refused => "refused",
            Self::Withdrawn => "withdrawn",
        }
    }

    pub const fn reason(self) -> &'static str {
        match self {
            Self::Failed => "the code of the cell ended with an error",
            Self::Refused => "the changes of the cell were not applied",
            Self::Withdrawn => {
                "the member that ran it is no longer trusted; verify its proof, dispute a false \
                one that you have paid for, and run it again"
            }
        }
    }
}
