//! `WaitingEntries`: the entries of an increment that are not merged yet. Later increments may have
//! overtaken them.

use std::collections::BTreeMap;
use std::io;
use std::ops::Bound;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::error::ExtractError;
use crate::manifest::{EntryChange, FolderEntry, IncrementManifest};
use crate::merge::{EntryPlace, FolderMerge};

/// One bit for each entry of an increment, which is set when it is merged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MergedEntries(Vec<u8>);

impl MergedEntries {
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn has(&self, index: usize) -> bool {
        self.0.get(index / 8).is_some_and(|byte| byte >> (index % 8) & 1 == 1)
    }

    fn add(&mut self, index: usize) {
        self.0.resize(self.0.len().max(index / 8 + 1), 0);
        self.0[index / 8] |= 1 << (index % 8);
    }
}

pub struct WaitingEntries<'a> {
    entries: &'a [FolderEntry],
    merged: &'a mut MergedEntries,
    /// The place of each waiting entry, by its index.
    places: BTreeMap<usize, EntryPlace>,
    /// The indexes of those that nothing has overtaken.
    current: BTreeMap<&'a Path, usize>,
}

impl<'a> WaitingEntries<'a> {
    pub fn new(manifest: &'a IncrementManifest, merged: &'a mut MergedEntries) -> Self {
        let entries = &manifest.entries[..];
        let waiting = (0..entries.len()).filter(|index| !merged.has(*index));
        let places = waiting.clone().map(|index| (index, EntryPlace::Folder)).collect();
        let current = waiting.map(|index| (entries[index].path(), index)).collect();
        Self { entries, merged, places, current }
    }

    /// Gives way to the next later increment. `merged` is `None` if all of it is merged.
    pub fn yield_to(&mut self, later: &IncrementManifest, merged: Option<&MergedEntries>) {
        for (index, entry) in later.entries.iter().enumerate() {
            if entry.change != EntryChange::Gone && merged.is_none_or(|it| it.has(index)) {
                self.yield_to_entry(entry);
            }
        }
    }

    /// Gives way to something that has replaced the whole folder.
    pub fn yield_all(&mut self) {
        let current = std::mem::take(&mut self.current).into_values();
        self.places.extend(current.map(|index| (index, EntryPlace::Kept)));
    }

    fn yield_to_entry(&mut self, later: &FolderEntry) {
        let path = later.path();
        let digest = self.current.get(path).and_then(|at| self.entries[*at].item()?.digest());
        let is_successor = digest == later.former.as_ref().map(|former| former.digest);
        self.redirect(path, if is_successor { EntryPlace::Nowhere } else { EntryPlace::Kept });
        if later.item().is_none() {
            return;
        }
        for above in path.ancestors() {
            if self.current.get(above).is_some_and(|index| !self.entries[*index].is_directory()) {
                self.redirect(above, EntryPlace::Kept);
            }
        }
        if !later.is_directory() {
            let behind = (Bound::Excluded(path), Bound::Unbounded);
            while let Some((&below, _)) = self.current.range::<Path, _>(behind).next()
                && below.starts_with(path)
            {
                self.redirect(below, EntryPlace::Kept);
            }
        }
    }

    fn redirect(&mut self, path: &Path, place: EntryPlace) {
        self.places.extend(self.current.remove(path).map(|index| (index, place)));
    }

    /// Merges each entry that it can, and returns the others with their errors.
    pub fn merge(self, merge: &mut FolderMerge<'_>) -> io::Result<Vec<(&'a Path, ExtractError)>> {
        let placed = self.places.iter().map(|(index, place)| (&self.entries[*index], *place));
        let results = merge.apply(&placed.collect::<Vec<_>>())?;
        let mut failures = Vec::new();
        for (index, result) in self.places.into_keys().zip(results) {
            match result {
                Ok(()) => self.merged.add(index),
                Err(error) => failures.push((self.entries[index].path(), error)),
            }
        }
        Ok(failures)
    }
}
