//! `PageCursors`: the end of a list whose pages a remote chooses.

use std::collections::HashSet;
use std::fmt::Display;

use anyhow::ensure;
use compute_base::digest::Digest;

/// Limit on the pages of one list: a million runs or 100,000 modules, which is ten times what a
/// node keeps by default. An empty page is no error, because a filter may admit none of its items.
const PAGES_MAX: usize = 1_000;

/// The digests of the cursors that were followed.
#[derive(Default)]
pub struct PageCursors(HashSet<Digest>);

impl PageCursors {
    /// Records the cursor of the next page, or refuses to follow it.
    pub fn follow(&mut self, next: &impl Display) -> anyhow::Result<()> {
        let is_new = self.0.insert(Digest::of(next.to_string().as_bytes()));
        ensure!(is_new, "the remote repeats a page of its list; tell its operator");
        ensure!(
            self.0.len() < PAGES_MAX,
            "the remote's list does not end within {PAGES_MAX} pages; tell its operator"
        );
        Ok(())
    }
}
