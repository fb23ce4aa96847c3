//! `AgreementHistory`: when the files of a corpus have last agreed.
//!
//! An intended change makes files of the corpus differ, and its accepted finding excuses them. But
//! a file that has agreed since that finding was accepted shows another change, whatever its cause.

use std::collections::BTreeMap;

use compute_compare::content_digits;
use serde::{Deserialize, Serialize};

use crate::messages::DatedInput;

/// Time counts *reviews*: the searches that were the first with some accepted finding. So the
/// history changes only when the corpus or the accepted findings do. The keys are content digits.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AgreementHistory {
    /// The review at which each finding was accepted.
    accepted: BTreeMap<String, u32>,
    /// The last review after which each file has agreed.
    agreed: BTreeMap<String, u32>,
}

impl AgreementHistory {
    fn last_review(&self) -> u32 {
        self.accepted.values().chain(self.agreed.values()).copied().max().unwrap_or(0)
    }

    /// A finding that the history lacks is accepted at the next review.
    pub(crate) fn dated_findings(&self, accepted: &[Vec<u8>]) -> Vec<DatedInput> {
        let next_review = self.last_review().saturating_add(1);
        let dated = |bytes: &Vec<u8>| {
            let review = self.accepted.get(&content_digits(bytes)).copied();
            DatedInput { review: review.unwrap_or(next_review), bytes: bytes.clone() }
        };
        accepted.iter().map(dated).collect()
    }

    /// Returns `None` for a file that has never agreed.
    pub(crate) fn dated_file(&self, bytes: Vec<u8>) -> Option<DatedInput> {
        Some(DatedInput { review: *self.agreed.get(&content_digits(&bytes))?, bytes })
    }

    /// Returns the history after a search. It keeps only the accepted findings that have `shown`
    /// something, so one that returns later is accepted anew.
    pub(crate) fn after(&self, shown: &[DatedInput], agreed: impl Iterator<Item = String>) -> Self {
        if shown.is_empty() {
            return Self::default();
        }
        let accepted = shown.iter().map(|it| (content_digits(&it.bytes), it.review)).collect();
        let mut history = Self { accepted, agreed: self.agreed.clone() };
        let review = history.last_review();
        history.agreed.extend(agreed.map(|file| (file, review)));
        history
    }
}
