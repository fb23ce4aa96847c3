//! The version of a database whose files are not all in one increment. A sender of 0.7.0 lists only
//! those that have changed, and an increment may end between them.

use std::collections::HashMap;
use std::path::Path;

use super::FolderHistory;
use crate::databases::{DATABASE, SHARED_INDEX, SLOTS, SQLITE, database_of};
use crate::manifest::{ContentExtent, EntryChange, FolderEntry, FolderItem};

/// An entry, and the increment that lists it.
pub struct IncrementEntry {
    pub increment: u64,
    pub entry: FolderEntry,
}

/// The newest entries of a database and its journals.
#[derive(Default)]
pub struct DatabaseVersion {
    pub slots: [Option<IncrementEntry>; SLOTS],
    /// True if an increment that has not arrived may list one of these files again.
    pub is_doubtful: bool,
    /// The gaps in the history after the newest entry.
    later_gaps: Option<usize>,
}

impl DatabaseVersion {
    pub fn is_complete(&self) -> bool {
        self.slots[..SHARED_INDEX].iter().all(Option::is_some)
    }
}

impl FolderHistory {
    /// Follows the sender's increments back from the newest one. An unreadable manifest is a gap.
    pub(crate) fn database_versions<'p>(
        &self,
        databases: impl Iterator<Item = &'p Path>,
    ) -> HashMap<&'p Path, DatabaseVersion> {
        let mut versions: HashMap<_, _> =
            databases.map(|path| (path, DatabaseVersion::default())).collect();
        let mut wanted = self.files.keys().next_back().copied();
        let mut gaps = 0;
        let mut has_ended = false;
        for &id in self.files.keys().rev() {
            let Some(predecessor) = wanted else { break };
            if versions.values().all(DatabaseVersion::is_complete) {
                break;
            }
            if id > predecessor {
                continue;
            }
            let Ok(manifest) = self.manifest(id) else { continue };
            let span = manifest.head.span;
            gaps += usize::from(id != predecessor);
            has_ended = manifest.head.ends_scan || (has_ended && id == predecessor);
            wanted = span.first.min(id).checked_sub(1).filter(|_| !span.is_first());
            for (from_end, entry) in manifest.entries.iter().rev().enumerate() {
                let path = entry.path();
                for (database, slot) in database_of(path).into_iter().chain([(path, DATABASE)]) {
                    let Some((&database, _)) = versions.get_key_value(database) else { continue };
                    let version = versions.entry(database).or_default();
                    if version.later_gaps.is_none() {
                        // The receiver's copy stays as the entries before this one have left it.
                        if entry.change == EntryChange::Gone {
                            continue;
                        }
                        version.later_gaps = Some(gaps);
                        version.is_doubtful = from_end == 0 && !has_ended;
                    }
                    if slot != SHARED_INDEX && version.slots[slot].is_none() {
                        let is_behind_gap = version.later_gaps != Some(gaps);
                        version.is_doubtful |= is_behind_gap && entry.item().is_some();
                        version.slots[slot] =
                            Some(IncrementEntry { increment: id, entry: entry.clone() });
                    }
                }
            }
        }
        versions
    }

    /// Returns whether the newest increment ends a scan, so that its sender has no more to list.
    pub(crate) fn ends_with_scan(&self) -> bool {
        let newest = self.files.keys().next_back().and_then(|id| self.manifest(*id).ok());
        newest.is_some_and(|manifest| manifest.head.ends_scan)
    }

    /// Returns whether an entry is a database, or `None` if its content is not here.
    pub(crate) fn is_database(&mut self, entry: &FolderEntry) -> Option<bool> {
        let mut head = Vec::new();
        for extent in &entry.extents {
            let bytes = extent.bytes.min((SQLITE.len() - head.len()) as u32);
            if bytes == 0 {
                break;
            }
            self.copy(&[ContentExtent { bytes, ..*extent }], &mut head).ok()?;
        }
        Some(head == SQLITE)
    }

    /// Returns whether this file was read before, from the same extents. Otherwise its digest could
    /// be a guess, with which the peer would test the receiver's own files.
    pub(crate) fn has_read(
        &mut self,
        IncrementEntry { increment, entry }: &IncrementEntry,
    ) -> bool {
        let digest = entry.item().and_then(FolderItem::file_digest);
        let repeated = entry.former.as_ref().filter(|former| Some(former.digest) == digest);
        repeated.map(|former| former.increment).into_iter().chain([*increment]).any(|id| {
            let Ok(manifest) = self.cached_manifest(id) else { return false };
            let index = manifest.entries.iter().position(|it| {
                it.path == entry.path && it.change == entry.change && it.extents == entry.extents
            });
            index.is_some_and(|index| self.incomplete.get(&id).is_none_or(|read| read.has(index)))
        })
    }
}
