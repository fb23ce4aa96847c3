//! Writes a folder as its sender had it at one increment.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use crate::manifest::{FolderEntry, FolderSum, IncrementManifest};
use crate::merge::{EntryPlace, FolderMerge};

/// Writes the folder as of `newest` into an empty one. Returns whether the stored increments have
/// listed exactly its entries.
pub fn restore(
    merge: &mut FolderMerge<'_>,
    newest: &IncrementManifest,
    mut on_failure: impl FnMut(&Path, anyhow::Error) -> anyhow::Result<()>,
) -> anyhow::Result<bool> {
    let (mut decided, mut sum) = (DecidedPaths::default(), FolderSum::default());
    let mut next = Some(newest.head.span.last);
    while let Some((&id, _)) = next.and_then(|id| merge.history.files.range(..=id).next_back()) {
        let IncrementManifest { head, entries } = merge.history.manifest(id)?;
        let mut current = Vec::new();
        for entry in entries.iter().filter(|entry| decided.add(entry)) {
            let Some(item) = entry.item() else { continue };
            sum.toggle(entry.path(), item);
            current.push((entry, EntryPlace::Folder));
        }
        for (result, (entry, _)) in merge.apply(id, &current)?.into_iter().zip(current) {
            result.or_else(|error| on_failure(entry.path(), error.into()))?;
        }
        if sum == newest.head.sum {
            return Ok(true);
        }
        next = head.span.first.min(id).checked_sub(1).filter(|_| !head.span.is_first());
    }
    Ok(false)
}

/// The paths that later entries have listed, and whether each is a directory.
#[derive(Default)]
struct DecidedPaths(HashMap<PathBuf, bool>);

impl DecidedPaths {
    /// Returns false if a later entry has overruled this one.
    fn add(&mut self, entry: &FolderEntry) -> bool {
        let path = entry.path();
        let is_overruled =
            self.0.contains_key(path) || path.ancestors().any(|it| self.0.get(it) == Some(&false));
        if !is_overruled {
            self.0.insert(path.to_owned(), entry.is_directory());
        }
        !is_overruled
    }
}
