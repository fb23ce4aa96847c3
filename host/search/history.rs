//! `AgreementHistory`: the files of a corpus that an accepted finding cannot explain.
//!
//! An intended change makes files of the corpus differ, and its accepted finding excuses them. But
//! if a file has agreed in builds in which that finding differed, then its difference has another
//! reason, whatever its cause. Such a fact stays true, so the history only grows.

use std::collections::{BTreeMap, BTreeSet};

use compute_compare::content_digits;
use serde::{Deserialize, Serialize};

use crate::messages::CorpusChange;

/// For each accepted finding, the files that have agreed beside it. Both are content digits.
#[derive(Default, Serialize, Deserialize)]
pub struct AgreementHistory(BTreeMap<String, BTreeSet<String>>);

impl AgreementHistory {
    /// Returns the history of one search, in which the accepted `findings` have shown something.
    pub(crate) fn of_search(findings: &[&[u8]], agreed: &BTreeSet<String>) -> Self {
        Self(findings.iter().map(|finding| (content_digits(finding), agreed.clone())).collect())
    }

    /// Returns whether anything was new.
    pub fn add(&mut self, more: &Self) -> bool {
        let mut is_new = false;
        for (finding, files) in &more.0 {
            let known = self.0.entry(finding.clone()).or_default();
            is_new |= !files.is_subset(known);
            known.extend(files.iter().cloned());
        }
        is_new
    }

    /// Returns `None` for a file that each of the `accepted` findings may explain.
    pub(crate) fn changed_file(
        &self,
        bytes: Vec<u8>,
        accepted: &[Vec<u8>],
    ) -> Option<CorpusChange> {
        let file = content_digits(&bytes);
        let has_agreed_beside = |finding: &Vec<u8>| {
            self.0.get(&content_digits(finding)).is_some_and(|files| files.contains(&file))
        };
        let agreed_beside: Vec<_> = accepted.iter().map(has_agreed_beside).collect();
        agreed_beside.contains(&true).then_some(CorpusChange { bytes, agreed_beside })
    }
}
