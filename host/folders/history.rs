//! `FolderHistory`: the stored increments of one folder from one peer. An entry can refer to no
//! other content.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::io::{self, Write};
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::blocks::{BLOCK_BYTES, BlockReader, malformed};
use crate::copies::PrunedCopies;
use crate::digest::{Digest, Hasher};
use crate::file_tree::PinnedDirectory;
use crate::manifest::{ContentExtent, FolderEntry, FolderItem, FormerVersion, IncrementManifest};

const LACKING: &str = "it needs an increment that has not arrived, or was removed";

#[derive(Default)]
pub struct FolderHistory {
    pub(crate) files: BTreeMap<u64, PathBuf>,
    /// The increments whose files have only a manifest.
    pruned: BTreeSet<u64>,
    copies: Option<PrunedCopies>,
    /// The increment and the index of `block`, which was read last.
    place: Option<(u64, u64)>,
    block: Vec<u8>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IncrementState {
    Unchecked,
    /// A file needs the content of this increment, which is not stored.
    Lacks(u64),
    /// Each file was read, and had its digest.
    Complete,
}

impl FolderHistory {
    /// Takes the id and the file of each increment.
    pub fn new(files: impl IntoIterator<Item = (u64, PathBuf)>) -> Self {
        Self { files: files.into_iter().collect(), ..Self::default() }
    }

    pub fn add(&mut self, id: u64, file: PathBuf, is_pruned: bool) {
        self.files.insert(id, file);
        self.pruned.extend(is_pruned.then_some(id));
    }

    /// Reads pruned content from a `folder` into which the increments `before` an id were merged.
    pub fn use_copies_in(&mut self, folder: PinnedDirectory, before: u64) -> io::Result<()> {
        let mut copies = PrunedCopies::new(folder);
        for (&id, _) in self.files.range(..before).rev() {
            if self.pruned.is_empty() || copies.is_full() {
                break;
            }
            self.manifest(id)?.entries.iter().for_each(|entry| copies.add(entry));
        }
        self.copies = Some(copies);
        Ok(())
    }

    /// Returns whether the content of an increment is stored.
    pub fn has(&self, id: u64) -> bool {
        self.files.contains_key(&id) && !self.pruned.contains(&id)
    }

    pub fn manifest(&self, id: u64) -> io::Result<IncrementManifest> {
        IncrementManifest::read(self.file(id)?)
    }

    fn file(&self, id: u64) -> io::Result<&PathBuf> {
        self.files.get(&id).ok_or_else(|| io::Error::other(LACKING))
    }

    /// Reads the files of an increment. An error without an `errno` means damage, in any increment.
    pub fn check(&mut self, id: u64) -> io::Result<IncrementState> {
        let mut state = IncrementState::Complete;
        for entry in self.manifest(id)?.entries {
            state = self.check_entry(&entry)?.map_or(state, IncrementState::Lacks);
        }
        Ok(state)
    }

    /// Reads former versions, and returns those that the stored increments have intact.
    pub(crate) fn restorable<'a>(
        &mut self,
        versions: impl Iterator<Item = &'a FormerVersion>,
    ) -> HashSet<Digest> {
        let mut wanted: BTreeMap<u64, HashSet<Digest>> = BTreeMap::new();
        for FormerVersion { digest, increment } in versions {
            wanted.entry(*increment).or_default().insert(*digest);
        }
        let mut intact = HashSet::new();
        for (id, mut wanted) in wanted {
            let manifest = self.manifest(id).ok().filter(|_| self.has(id));
            for entry in manifest.into_iter().flat_map(|manifest| manifest.entries) {
                let digest =
                    entry.item().and_then(FolderItem::digest).filter(|it| wanted.remove(it));
                let is_intact =
                    |_: &Digest| self.check_entry(&entry).is_ok_and(|lacks| lacks.is_none());
                intact.extend(digest.filter(is_intact));
            }
        }
        intact
    }

    /// Reads the file of an entry, or returns an increment that it lacks.
    fn check_entry(&mut self, entry: &FolderEntry) -> io::Result<Option<u64>> {
        let lacks = entry.extents.iter().map(|extent| extent.increment).find(|id| !self.has(*id));
        if let (None, Some(digest)) = (lacks, entry.item().and_then(FolderItem::file_digest)) {
            self.content(entry, digest)?.copy_to(io::sink())?;
        }
        Ok(lacks)
    }

    pub(crate) fn content<'a>(
        &'a mut self,
        entry: &'a FolderEntry,
        digest: Digest,
    ) -> io::Result<StoredContent<'a>> {
        if !entry.extents.iter().all(|extent| self.files.contains_key(&extent.increment)) {
            return Err(io::Error::other(LACKING));
        }
        Ok(StoredContent { history: self, extents: &entry.extents, digest })
    }

    /// Returns some content from `offset` on.
    fn bytes_at(&mut self, id: u64, offset: u64) -> io::Result<&[u8]> {
        if self.pruned.contains(&id) {
            let copied = self.copies.as_ref().and_then(|copies| copies.read(id, offset));
            (self.place, self.block) = (None, copied.ok_or_else(|| io::Error::other(LACKING))?);
            return Ok(&self.block);
        }
        let index = offset / BLOCK_BYTES as u64;
        if self.place != Some((id, index)) {
            self.block = BlockReader::open(self.file(id)?)?.content(index)?;
            self.place = Some((id, index));
        }
        let rest = self.block.get(offset as usize % BLOCK_BYTES..).filter(|it| !it.is_empty());
        rest.ok_or_else(|| malformed("a file is beyond its content"))
    }

    /// Returns the increments with the only copy of a file, if `copies` exist elsewhere. Without
    /// `keeps_versions`, a version that a later one continues is no file of its own.
    pub fn with_only_copies(
        &self,
        copies: &HashSet<Digest>,
        keeps_versions: bool,
    ) -> io::Result<BTreeSet<u64>> {
        let (mut needed, mut continued) = (BTreeSet::new(), HashSet::new());
        // The predecessor of the last increment, if the rest of its scan is here.
        let mut followed = None;
        for &id in self.files.keys().rev() {
            let IncrementManifest { head, entries } = self.manifest(id)?;
            if head.ends_scan || followed == Some(id) {
                followed = head.span.first.checked_sub(1);
            } else {
                needed.insert(id);
            }
            for entry in entries {
                let Some(digest) = entry.item().and_then(FolderItem::digest) else { continue };
                let sources = entry.extents.iter().map(|extent| extent.increment);
                if !continued.remove(&(entry.path.clone(), digest)) && !copies.contains(&digest) {
                    needed.extend(sources.clone().chain([id]));
                    if !sources.clone().all(|id| self.has(id)) {
                        continue;
                    }
                }
                let former = entry.former.filter(|_| !keeps_versions);
                continued.extend(former.map(|former| (entry.path, former.digest)));
            }
        }
        Ok(needed)
    }
}

/// The content of a file whose increments have all arrived.
pub struct StoredContent<'a> {
    history: &'a mut FolderHistory,
    extents: &'a [ContentExtent],
    digest: Digest,
}

impl StoredContent<'_> {
    /// Writes the content, and then checks its digest.
    pub fn copy_to(self, mut file: impl Write) -> io::Result<()> {
        let mut hasher = Hasher::default();
        for extent in self.extents {
            let mut offset = u64::from(extent.offset);
            let end = offset + u64::from(extent.bytes);
            while offset < end {
                let bytes = self.history.bytes_at(extent.increment, offset)?;
                let bytes = &bytes[..bytes.len().min((end - offset) as usize)];
                hasher.update(bytes);
                file.write_all(bytes)?;
                offset += bytes.len() as u64;
            }
        }
        let is_intact = hasher.finish() == self.digest;
        if is_intact { Ok(()) } else { Err(malformed("a file does not have its digest")) }
    }
}
