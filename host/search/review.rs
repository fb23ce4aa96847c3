//! `--accept` in a search: an input is excused only while its results are the reviewed builds'.

use compute_compare::{ComparedGuest, ComparisonRules, GuestResult, NoResult};
use serde::{Deserialize, Serialize};

/// The findings and the builds that the user has accepted.
pub struct SearchReview<'a> {
    pub accepted: &'a [Vec<u8>],
    /// `None` if no builds are reviewed; else those that differ from the present guests.
    pub builds: Option<&'a [ReviewedBuild]>,
}

pub struct ReviewedBuild {
    /// The index of the guest that has replaced it.
    pub guest: usize,
    pub build: ComparedGuest,
}

/// The part of a [`SearchReview`] that a worker needs.
#[derive(Serialize, Deserialize)]
pub struct ReviewSetup {
    pub accepted: Vec<Vec<u8>>,
    /// The guest of each reviewed build, whose code and job are the last ones.
    pub replaced: Option<Vec<usize>>,
}

impl SearchReview<'_> {
    pub(crate) fn setup(&self) -> ReviewSetup {
        ReviewSetup {
            accepted: self.accepted.to_vec(),
            replaced: self.builds.map(|builds| builds.iter().map(|it| it.guest).collect()),
        }
    }
}

/// A result beside an earlier one. An input has the greatest value among its guests.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ResultChange {
    Same,
    /// There is no reviewed build, or only one of the runs was stopped.
    Unknown,
    Changed,
}

impl ResultChange {
    pub fn of(results: [&Result<GuestResult, NoResult>; 2], rules: &ComparisonRules) -> Self {
        match results {
            [Ok(one), Ok(other)] if one.differences(other, rules).is_empty() => Self::Same,
            [Ok(_), Ok(_)] => Self::Changed,
            [Err(_), Err(_)] => Self::Same,
            _ => Self::Unknown,
        }
    }
}
