//! Positions in the list of tasks and runs.

use std::fmt;
use std::str::FromStr;

use compute_base::text::serde_as_text;

/// Place in the list, from which the next page goes on. The list merges several sources, and the
/// position has a number for each: all that follows from that source has lower numbers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunPosition(pub(super) Vec<u64>);

serde_as_text!(RunPosition);

/// Writes the numbers, such as `0-51-7`.
impl fmt::Display for RunPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.iter().map(u64::to_string).collect::<Vec<_>>().join("-"))
    }
}

#[derive(Debug, thiserror::Error)]
#[error("a position in the list is the field `next` of the previous page")]
pub struct NotAPosition;

impl FromStr for RunPosition {
    type Err = NotAPosition;

    fn from_str(text: &str) -> Result<Self, NotAPosition> {
        let numbers: Result<Vec<u64>, _> = text.split('-').map(str::parse).collect();
        numbers.map(Self).map_err(|_| NotAPosition)
    }
}
