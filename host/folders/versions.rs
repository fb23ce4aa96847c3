//! Former versions: a merge destroys a file only if the history can restore it.
//!
//! After a `prune`, the file itself has the only copy of its content. If one page of a disk image
//! changes, the new file has all other pages. So only the former page is saved, as a *part*.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fs;
use std::path::PathBuf;

use anyhow::Context as _;

use crate::attributes::{FileAttributes, PrivateAccess, create_file};
use crate::digest::Digest;
use crate::history::FolderHistory;
use crate::manifest::{ContentExtent, FolderEntry, FolderItem};
use crate::span::{IncrementSpan, SpanSet};

pub struct PartWriter<'a> {
    /// An unused path on the file system of the inbox.
    pub temporary: PathBuf,
    pub access: PrivateAccess,
    pub reserve: &'a mut dyn FnMut(u64) -> anyhow::Result<()>,
}

impl FolderHistory {
    /// Returns the former versions of `entries` that stay restorable when these replace or delete
    /// them.
    pub(crate) fn preserve_versions(
        &mut self,
        entries: &[&FolderEntry],
        writer: &mut PartWriter<'_>,
    ) -> HashSet<Digest> {
        let mut successors: BTreeMap<u64, HashMap<Digest, &FolderEntry>> = BTreeMap::new();
        for entry in entries {
            let digest = entry.item().and_then(FolderItem::digest);
            if let Some(former) = entry.former.as_ref().filter(|it| Some(it.digest) != digest) {
                successors.entry(former.increment).or_default().insert(former.digest, entry);
            }
        }
        let mut restorable = HashSet::new();
        for (id, mut successors) in successors {
            for former in self.manifest(id).into_iter().flat_map(|manifest| manifest.entries) {
                if let Some(digest) = former.item().and_then(FolderItem::digest)
                    && let Some(successor) = successors.remove(&digest)
                    && self.preserve(&former, successor, writer).is_ok()
                {
                    restorable.insert(digest);
                }
            }
        }
        restorable
    }

    fn preserve(
        &mut self,
        former: &FolderEntry,
        successor: &FolderEntry,
        writer: &mut PartWriter<'_>,
    ) -> anyhow::Result<()> {
        let pruned = former.extents.iter().filter(|extent| self.is_pruned(extent.increment));
        let parts = difference(pruned, &successor.extents);
        // To move a deleted file to `.kept` costs nothing, and to copy it would cost its size.
        anyhow::ensure!(parts.is_empty() || successor.item().is_some());
        anyhow::ensure!(self.check_entry(former)?.is_none());
        for part in parts {
            (writer.reserve)(part.bytes.into())?;
            let saved = self.save_part(part, writer);
            saved.inspect_err(|_| drop(fs::remove_file(&writer.temporary)))?;
        }
        Ok(())
    }

    fn save_part(&mut self, part: ContentExtent, writer: &PartWriter<'_>) -> anyhow::Result<()> {
        let PartWriter { temporary, access, .. } = writer;
        let attributes = FileAttributes { is_private: true, ..FileAttributes::default() };
        let file = create_file(temporary, attributes, *access, |_| Ok(()))?;
        let digest = self.copy(&[part], file)?;
        let inbox = self.inbox.as_ref().context("there is no inbox")?;
        Ok(inbox.add_part(part, digest, temporary, *access)?)
    }
}

/// Returns the content of `extents` that `others` lack, and each byte of it once.
pub fn difference<'a>(
    extents: impl Iterator<Item = &'a ContentExtent>,
    others: &[ContentExtent],
) -> Vec<ContentExtent> {
    // No extent is empty.
    let span_of = |extent: &ContentExtent| IncrementSpan {
        first: extent.offset.into(),
        last: u64::from(extent.offset) + u64::from(extent.bytes) - 1,
    };
    let mut covered: HashMap<u64, SpanSet> = HashMap::new();
    for other in others {
        covered.entry(other.increment).or_default().insert(span_of(other));
    }
    let mut rest = Vec::new();
    for extent in extents {
        let covered = covered.entry(extent.increment).or_default();
        for gap in covered.gaps_in(span_of(extent)) {
            let bytes = (gap.last - gap.first + 1) as u32;
            rest.push(ContentExtent { offset: gap.first as u32, bytes, ..*extent });
        }
        covered.insert(span_of(extent));
    }
    rest
}
