//! `UsageList`: the proofs, or the logs, of each tenant in their order, and their total. With these
//! derived records, a list or an eviction reads only the proofs that it concerns.

use std::io;

use compute_base::storage::{DERIVED_KEYS, KeyOrder, RecordTree};

use super::keys::{TOKEN_END, first_number, last_number};

/// Each proof counts as 1.
pub const PROOFS: UsageList =
    UsageList { totals: DERIVED_KEYS.start, entries: DERIVED_KEYS.start + 1 };

/// Each log counts with its length.
pub const LOGS: UsageList =
    UsageList { totals: DERIVED_KEYS.start + 2, entries: DERIVED_KEYS.start + 3 };

/// The first bytes of the keys of one list.
pub struct UsageList {
    /// With a token: its total, unless that is 0.
    totals: u8,
    /// With a token, a zero byte and a sequence number: an empty value.
    entries: u8,
}

impl UsageList {
    /// Adds an entry if `amount` is positive, and removes it if `amount` is negative.
    pub fn count(
        &self,
        tree: &mut RecordTree,
        token: &[u8],
        sequence: u64,
        amount: i64,
    ) -> io::Result<()> {
        let total = self.total(tree, token)?.saturating_add_signed(amount);
        tree.set(&self.total_key(token), (total > 0).then_some(&total.to_be_bytes()))?;
        tree.set(&self.entry_key(token, sequence), (amount > 0).then_some(&[]))
    }

    pub fn total(&self, tree: &RecordTree, token: &[u8]) -> io::Result<u64> {
        Ok(tree.get(&self.total_key(token))?.map_or(0, |total| first_number(&total)))
    }

    /// Returns each token with its total.
    pub fn totals(&self, tree: &RecordTree) -> io::Result<Vec<(Vec<u8>, u64)>> {
        let records = tree.starting_with(self.totals..self.totals + 1);
        records.map(|it| it.map(|(key, total)| (key[1..].to_vec(), first_number(&total)))).collect()
    }

    /// Returns up to `count` sequence numbers of a token that are below `before`.
    pub fn sequences(
        &self,
        tree: &RecordTree,
        token: &[u8],
        before: u64,
        order: KeyOrder,
        count: usize,
    ) -> io::Result<Vec<u64>> {
        let keys = self.entry_key(token, 0)..self.entry_key(token, before);
        let page = tree.page(&keys.start..&keys.end, order, count)?;
        Ok(page.iter().map(|(key, _)| last_number(key)).collect())
    }

    /// Returns the next entry to evict while all tenants together exceed `max`: the oldest entry of
    /// the tenants with the highest total. So a flood from one token evicts only its own entries.
    pub fn next_victim(&self, tree: &RecordTree, max: u64) -> io::Result<Option<u64>> {
        let totals = self.totals(tree)?;
        if totals.iter().map(|(_, total)| total).sum::<u64>() <= max {
            return Ok(None);
        }
        let highest = totals.iter().map(|(_, total)| total).max();
        let mut oldest = Vec::new();
        for (token, _) in totals.iter().filter(|(_, total)| Some(total) == highest) {
            oldest.extend(self.sequences(tree, token, u64::MAX, KeyOrder::Ascending, 1)?);
        }
        Ok(oldest.into_iter().min())
    }

    fn total_key(&self, token: &[u8]) -> Vec<u8> {
        [&[self.totals], token].concat()
    }

    fn entry_key(&self, token: &[u8], sequence: u64) -> Vec<u8> {
        [&[self.entries], token, &[TOKEN_END], &sequence.to_be_bytes()].concat()
    }
}
