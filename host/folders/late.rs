//! `WaitingEntries`: the entries of an increment that are not merged yet. Later increments may have
//! overtaken them.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Bound;
use std::path::Path;

use crate::error::ExtractError;
use crate::history::FolderHistory;
use crate::manifest::{EntryChange, FolderEntry, IncrementManifest};
use crate::merge::{EntryPlace, FolderMerge};
use crate::merged::MergedEntries;

pub struct WaitingEntries<'a> {
    manifest: &'a IncrementManifest,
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
        Self { manifest, entries, merged, places, current }
    }

    /// Returns whether a later increment has replaced one of these entries.
    pub fn is_overtaken(&self) -> bool {
        self.current.len() < self.places.len()
    }

    /// Returns whether the increments `arrived` have brought the last content of an entry.
    pub fn is_completed_by(&self, arrived: &BTreeSet<u64>, history: &FolderHistory) -> bool {
        self.places.keys().map(|index| &self.entries[*index]).any(|entry| {
            history.absent_source(entry).is_none()
                && entry.sources().any(|id| arrived.contains(&id))
        })
    }

    /// Gives way to the merged entries of these later increments, which are in ascending order.
    pub fn yield_to_merged(
        &mut self,
        later: impl IntoIterator<Item = u64>,
        history: &mut FolderHistory,
    ) -> io::Result<()> {
        for id in later {
            if !history.merged(id).is_some_and(MergedEntries::is_empty) {
                let manifest = history.cached_manifest(id)?;
                self.yield_to(&manifest, history.merged(id));
            }
        }
        Ok(())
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
        let results = merge.apply(self.manifest.head.span.last, &placed.collect::<Vec<_>>())?;
        let mut failures = Vec::new();
        let mut written = Vec::new();
        for ((index, place), result) in self.places.into_iter().zip(results) {
            let entry = &self.entries[index];
            match result {
                Ok(()) if place == EntryPlace::Nowhere => {}
                Ok(()) => {
                    self.merged.add(index);
                    written.push(entry);
                }
                Err(error) => failures.push((entry.path(), error)),
            }
        }
        merge.history.add_merged(self.manifest, &written);
        Ok(failures)
    }
}
