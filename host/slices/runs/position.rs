//! Positions in the list of tasks and runs.

use std::fmt;
use std::str::FromStr;

use crate::base::text::serde_as_text;

/// Place in the list, from which the next page goes on. Tasks that have not ended come first. Runs
/// and failed tasks follow, by their time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RunPosition {
    /// All that follows has lower numbers.
    pub(super) live: u64,
    pub(super) run: u64,
    pub(super) failed: u64,
}

serde_as_text!(RunPosition);

impl RunPosition {
    pub const FIRST: Self = Self { live: u64::MAX, ..Self::ENDED };
    /// After the tasks that have not ended.
    pub const ENDED: Self = Self { live: 0, run: u64::MAX, failed: u64::MAX };
}

/// Writes three numbers, such as `0-51-7`.
impl fmt::Display for RunPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}-{}", self.live, self.run, self.failed)
    }
}

#[derive(Debug, thiserror::Error)]
#[error("a position in the list is the field `next` of the previous page")]
pub struct NotAPosition;

impl FromStr for RunPosition {
    type Err = NotAPosition;

    fn from_str(text: &str) -> Result<Self, NotAPosition> {
        let numbers = text.split('-').map(str::parse).collect::<Result<Vec<u64>, _>>();
        match numbers.map_err(|_| NotAPosition)?[..] {
            [live, run, failed] => Ok(Self { live, run, failed }),
            _ => Err(NotAPosition),
        }
    }
}
