//! `FolderRetention`: what `prune` may remove of a folder.

use std::collections::{BTreeSet, HashSet};
use std::io;
use std::path::Path;

use crate::chunks::ChunkId;
use crate::digest::Digest;
use crate::history::FolderHistory;
use crate::manifest::{FolderItem, IncrementManifest};
use crate::merged::version_id;

#[derive(Default)]
pub struct FolderRetention {
    /// The increments with the only copy of a file.
    pub needed: BTreeSet<u64>,
    /// The versions that a later one continues.
    former: HashSet<ChunkId>,
    /// The versions that are files of their own, and have no other copy.
    only_copies: HashSet<ChunkId>,
}

impl FolderRetention {
    /// Returns whether a file that was at `path` in the folder is only a former version.
    pub fn is_former_version(&self, path: &Path, digest: Digest) -> bool {
        let version = version_id(path, digest);
        self.former.contains(&version) && !self.only_copies.contains(&version)
    }
}

impl FolderHistory {
    /// Returns what must stay if `copies` exist elsewhere. Without `keeps_versions`, a version that
    /// a later one continues is no file of its own.
    pub fn retention(
        &self,
        copies: &HashSet<Digest>,
        keeps_versions: bool,
    ) -> io::Result<FolderRetention> {
        let mut retention = FolderRetention::default();
        let mut continued = HashSet::new();
        // The predecessor of the last increment, if the rest of its scan is here.
        let mut followed = None;
        for &id in self.files.keys().rev() {
            let IncrementManifest { head, entries } = self.manifest(id)?;
            // The rest of a scan may give a former version another name, as that of a rotated log.
            let has_ended = head.ends_scan || followed == Some(id);
            if has_ended {
                followed = head.span.first.checked_sub(1);
            } else {
                retention.needed.insert(id);
            }
            for entry in entries {
                let Some(digest) = entry.item().and_then(FolderItem::digest) else { continue };
                let version = version_id(entry.path(), digest);
                if continued.remove(&version) {
                    retention.former.insert(version);
                } else if !copies.contains(&digest) {
                    retention.only_copies.insert(version);
                    retention.needed.extend(entry.sources().chain([id]));
                    if !entry.sources().all(|id| self.is_stored(id)) {
                        continue;
                    }
                }
                let former = entry.former.as_ref().filter(|_| has_ended && !keeps_versions);
                continued.extend(former.map(|former| version_id(entry.path(), former.digest)));
            }
        }
        // A restored store may lack the increments of these.
        retention.former.extend(continued);
        Ok(retention)
    }
}
