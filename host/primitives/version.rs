//! Versions of the world: of everything that a WASI program can observe, and of its prices. A proof
//! names the version of its run in its execution profile, and so the job can be run again by the
//! same rules. `tests/vectors/` has a golden file for each.

use serde::{Deserialize, Serialize};

/// A version whose jobs this program can run. New jobs have the default one, and new processes
/// the last one.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub enum WorldVersion {
    V3,
    /// With `/dev/null` and `/dev/urandom`.
    #[default]
    V4,
    /// A process gets its files on demand, and its standard input is a pipe.
    V5,
}

impl WorldVersion {
    pub const ALL: [Self; 3] = [Self::V3, Self::V4, Self::V5];

    pub const fn number(self) -> u16 {
        match self {
            Self::V3 => 3,
            Self::V4 => 4,
            Self::V5 => 5,
        }
    }
}
