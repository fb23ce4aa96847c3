//! The comparison of an inbox with the files that its increments have listed.

use std::collections::BTreeSet;
use std::path::PathBuf;

use super::decided::DecidedPaths;
use super::{FolderHistory, IncrementContent};
use crate::manifest::FolderItem;

/// The pruned files that count as missing, unless the inbox has their digest in another place.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum InboxComparison {
    /// Those that lack their length and their time, and also their digest.
    Metadata,
    /// All that lack their digest.
    Content,
    /// Only those that no edit explains: they are empty, or have changed and kept their time.
    Damage,
}

/// The pruned files that the inbox lacks.
#[derive(Default)]
pub struct MissingFiles {
    pub paths: BTreeSet<PathBuf>,
    /// The increments whose content was in these files.
    pub increments: BTreeSet<u64>,
}

impl FolderHistory {
    /// Compares the inbox with the files that should be there in place of pruned increments.
    pub fn missing_files(
        &mut self,
        comparison: InboxComparison,
        is_cancelled: &dyn Fn() -> bool,
    ) -> MissingFiles {
        let is_expected = |id: &u64| self.pruned[id] == IncrementContent::InInbox;
        let expected: BTreeSet<u64> = self.pruned.keys().copied().filter(is_expected).collect();
        let mut missing = MissingFiles::default();
        if expected.is_empty() {
            return missing;
        }
        self.build_index();
        let Some(index) = &self.index else { return missing };
        for file in index.copies().take_while(|_| !is_cancelled()) {
            let sources = file.extents.iter().map(|(extent, _)| extent.increment);
            let mut sources = sources.filter(|id| expected.contains(id)).peekable();
            if sources.peek().is_none() {
                continue;
            }
            let is_missing = match (&mut self.inbox, comparison) {
                (None, _) => comparison != InboxComparison::Damage,
                (Some(inbox), InboxComparison::Metadata) => {
                    !inbox.looks_unchanged(file) && !inbox.has(file)
                }
                (Some(inbox), InboxComparison::Content) => !inbox.has(file),
                (Some(inbox), InboxComparison::Damage) => {
                    // The peer may have reused the name.
                    inbox.is_damaged(file, |digest| index.has_version(&file.path, digest))
                }
            };
            if is_missing {
                missing.increments.extend(sources);
                missing.paths.insert(file.path.clone());
            }
        }
        if index.is_partial {
            missing.increments = expected;
        }
        missing
    }

    /// Returns whether the inbox lacks a current file whose content the store has, or its end.
    pub fn lacks_stored_file(&mut self) -> bool {
        let mut decided = DecidedPaths::default();
        for id in Vec::from_iter(self.files.keys().rev().copied()) {
            let Ok(manifest) = self.manifest(id) else { continue };
            for (index, entry) in manifest.entries.iter().enumerate() {
                if self.merged(id).is_none_or(|merged| merged.has(index))
                    && decided.add(entry)
                    && let Some(digest) = entry.item().and_then(FolderItem::file_digest)
                    && self.holds(id)
                    && entry.sources().all(|id| self.is_stored(id))
                    && let Some(inbox) = &mut self.inbox
                    && !inbox.has_length(entry.path(), digest, entry.bytes())
                {
                    return true;
                }
            }
        }
        false
    }
}
