//! Writes a folder as its sender had it at one increment.

use std::path::Path;

use crate::history::DecidedPaths;
use crate::manifest::{FolderSum, IncrementManifest};
use crate::merge::{EntryPlace, FolderMerge};

/// Writes the folder as of `newest` into an empty one. Returns whether the stored increments have
/// listed exactly its entries.
pub fn restore(
    merge: &mut FolderMerge<'_>,
    newest: &IncrementManifest,
    mut on_failure: impl FnMut(&Path, anyhow::Error) -> anyhow::Result<()>,
) -> anyhow::Result<bool> {
    merge.is_restoring = true;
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
