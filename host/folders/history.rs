//! `FolderHistory`: the increments of one folder from one peer. An entry can refer to no other
//! content. That of a pruned increment is read from the inbox.

mod decided;
mod comparison;
mod databases;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

pub use self::comparison::{InboxComparison, MissingFiles};
pub use self::databases::{DatabaseVersion, IncrementEntry};
pub use self::decided::DecidedPaths;
use crate::blocks::{BLOCK_BYTES, BlockReader, malformed};
use crate::copies::InboxCopies;
use crate::digest::{Digest, Hasher};
use crate::manifest::{ContentExtent, FolderEntry, FolderItem, IncrementManifest};
use crate::merged::{MergedEntries, MergedFiles};

/// Limit on each of the two caches. A file with changes from 200 days is in 200 increments.
const CACHE_BYTES_MAX: usize = 64 << 20;

#[derive(Default)]
pub struct FolderHistory {
    pub(crate) files: BTreeMap<u64, PathBuf>,
    /// The increments whose files have only a manifest.
    pruned: BTreeMap<u64, IncrementContent>,
    /// The increments that are not wholly in the inbox.
    unmerged: BTreeMap<u64, MergedEntries>,
    /// The increments that are not complete, with the entries that a merge has read.
    incomplete: BTreeMap<u64, MergedEntries>,
    /// Built when it is first needed.
    index: Option<MergedFiles>,
    pub(crate) inbox: Option<InboxCopies>,
    /// The last block of each increment that was read, with its index.
    blocks: ReadCache<(u64, Vec<u8>)>,
    manifests: ReadCache<Arc<IncrementManifest>>,
    /// The last bytes that were read from the inbox.
    copied: Vec<u8>,
}

/// The place of an increment's content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IncrementContent {
    Stored,
    InInbox,
    /// The inbox may still have some of it, but the sender must not rely on that.
    Removed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IncrementState {
    Unchecked,
    /// A file needs the content of this increment, which is not held.
    Lacks(u64),
    /// Each file was read, and had its digest.
    Complete,
}

#[derive(Debug, thiserror::Error)]
#[error("it needs an increment that has not arrived, or was removed")]
struct LackingContent(u64);

impl FolderHistory {
    /// Takes the id and the file of each increment.
    pub fn new(files: impl IntoIterator<Item = (u64, PathBuf)>) -> Self {
        Self { files: files.into_iter().collect(), ..Self::default() }
    }

    pub fn add(&mut self, id: u64, file: PathBuf, content: IncrementContent) {
        self.files.insert(id, file);
        if content != IncrementContent::Stored {
            self.pruned.insert(id, content);
        }
    }

    /// Records the merged entries of an increment, or `None` if all are merged.
    pub fn set_merged(&mut self, id: u64, merged: Option<MergedEntries>) {
        match merged {
            Some(merged) => self.unmerged.insert(id, merged),
            None => self.unmerged.remove(&id),
        };
    }

    /// Records the state of an increment, which otherwise counts as complete.
    pub fn set_state(&mut self, id: u64, state: IncrementState, merged: &MergedEntries) {
        match state {
            IncrementState::Complete => self.incomplete.remove(&id),
            _ => self.incomplete.insert(id, merged.clone()),
        };
    }

    pub fn merged(&self, id: u64) -> Option<&MergedEntries> {
        self.unmerged.get(&id)
    }

    /// Sets the inbox in which pruned content is sought, and returns the former one. Forgets the
    /// content that was read.
    pub fn use_inbox(&mut self, inbox: Option<InboxCopies>) -> Option<InboxCopies> {
        self.blocks = ReadCache::default();
        if self.unmerged.is_empty() {
            self.manifests = ReadCache::default();
        }
        std::mem::replace(&mut self.inbox, inbox)
    }

    /// Returns the memory of the index and the manifests.
    pub fn memory_bytes(&self) -> usize {
        self.manifests.bytes + self.index.as_ref().map_or(0, |index| index.bytes)
    }

    pub(crate) fn is_stored(&self, id: u64) -> bool {
        self.files.contains_key(&id) && !self.is_pruned(id)
    }

    pub(crate) fn is_pruned(&self, id: u64) -> bool {
        self.pruned.contains_key(&id)
    }

    /// Returns whether the content of an increment is in the store, or in the inbox.
    pub fn holds(&self, id: u64) -> bool {
        match self.pruned.get(&id) {
            Some(content) => *content == IncrementContent::InInbox && self.inbox.is_some(),
            None => self.files.contains_key(&id),
        }
    }

    pub fn manifest(&self, id: u64) -> io::Result<IncrementManifest> {
        IncrementManifest::read(self.file(id)?)
    }

    /// Returns a manifest that is needed again and again while increments arrive out of order.
    pub fn cached_manifest(&mut self, id: u64) -> io::Result<Arc<IncrementManifest>> {
        if let Some(manifest) = self.manifests.get(id) {
            return Ok(manifest.clone());
        }
        let manifest = Arc::new(self.manifest(id)?);
        self.manifests.insert(id, manifest.clone(), manifest.memory_bytes());
        Ok(manifest)
    }

    fn file(&self, id: u64) -> io::Result<&PathBuf> {
        self.files.get(&id).ok_or_else(|| io::Error::other(LackingContent(id)))
    }

    /// Returns an increment that an entry needs, and that has not arrived.
    pub fn absent_source(&self, entry: &FolderEntry) -> Option<u64> {
        entry.sources().find(|id| !self.files.contains_key(id))
    }

    /// Reads the files of an increment. An error without an `errno` means damage, in any increment.
    pub fn check(&mut self, id: u64) -> io::Result<IncrementState> {
        self.check_noting(id, &mut BTreeSet::new())
    }

    /// Checks an increment. Adds the pruned sources of each file that the inbox lacks to `gone`.
    pub fn check_noting(
        &mut self,
        id: u64,
        gone: &mut BTreeSet<u64>,
    ) -> io::Result<IncrementState> {
        let mut state = IncrementState::Complete;
        for entry in self.manifest(id)?.entries {
            let Some(lacking) = self.check_entry(&entry)? else { continue };
            state = IncrementState::Lacks(lacking);
            if self.is_pruned(lacking) && self.inbox.is_some() {
                gone.extend(entry.sources().filter(|id| self.is_pruned(*id)));
            }
        }
        Ok(state)
    }

    /// Reads the file of an entry, or returns an increment that it lacks.
    pub(crate) fn check_entry(&mut self, entry: &FolderEntry) -> io::Result<Option<u64>> {
        let Some(digest) = entry.item().and_then(FolderItem::file_digest) else { return Ok(None) };
        match self.content(entry, digest).and_then(|content| content.copy_to(io::sink())) {
            Ok(()) => Ok(None),
            Err(error) => error.downcast().map(|LackingContent(id)| Some(id)),
        }
    }

    pub(crate) fn content<'a>(
        &'a mut self,
        entry: &'a FolderEntry,
        digest: Digest,
    ) -> io::Result<StoredContent<'a>> {
        match self.absent_source(entry) {
            Some(id) => Err(io::Error::other(LackingContent(id))),
            None => Ok(StoredContent { history: self, extents: &entry.extents, digest }),
        }
    }

    /// Writes the content of extents, and returns its digest.
    pub(crate) fn copy(
        &mut self,
        extents: &[ContentExtent],
        mut file: impl Write,
    ) -> io::Result<Digest> {
        let mut hasher = Hasher::default();
        for extent in extents {
            let mut offset = u64::from(extent.offset);
            let end = offset + u64::from(extent.bytes);
            while offset < end {
                let bytes = self.bytes_at(extent.increment, offset, end - offset)?;
                hasher.update(bytes);
                file.write_all(bytes)?;
                offset += bytes.len() as u64;
            }
        }
        Ok(hasher.finish())
    }

    /// Returns some content from `offset` on.
    fn bytes_at(&mut self, id: u64, offset: u64, bytes_max: u64) -> io::Result<&[u8]> {
        if self.is_pruned(id) {
            let copied = self.read_inbox(id, offset, bytes_max.min(BLOCK_BYTES as u64));
            self.copied = copied.ok_or_else(|| io::Error::other(LackingContent(id)))?;
            return Ok(&self.copied);
        }
        let index = offset / BLOCK_BYTES as u64;
        if self.blocks.get(id).is_none_or(|(last, _)| *last != index) {
            let mut block = BlockReader::open(self.file(id)?)?.content(index)?;
            block.shrink_to_fit();
            let bytes = block.len();
            self.blocks.insert(id, (index, block), bytes);
        }
        let rest = self.blocks.get(id).and_then(|(_, it)| it.get(offset as usize % BLOCK_BYTES..));
        let rest = rest.filter(|rest| !rest.is_empty());
        let rest = rest.ok_or_else(|| malformed("a file is beyond its content"))?;
        Ok(&rest[..rest.len().min(bytes_max as usize)])
    }

    /// Tries the cheap places first. Only content that should be there is worth a search.
    fn read_inbox(&mut self, id: u64, offset: u64, bytes_max: u64) -> Option<Vec<u8>> {
        let is_expected = self.holds(id);
        let (index, inbox) = self.index_and_inbox()?;
        let copies = || index.extents.at(id, offset);
        let range = (copies().find(|copy| inbox.is_in_place(&copy.file)))
            .or_else(|| inbox.part_at(id, offset))
            .or_else(|| copies().find(|copy| is_expected && inbox.search(&copy.file)))?;
        inbox.read(&range, bytes_max)
    }

    /// Returns whether the receiver has written the file that the increment `id` finds at `path`.
    pub(crate) fn is_of_receiver(&mut self, path: &Path, found: Option<Digest>, id: u64) -> bool {
        self.build_index();
        self.index.as_ref().is_some_and(|index| index.is_of_receiver(path, found, id))
    }

    /// Records that a merge has written these entries of an increment.
    pub(crate) fn add_merged(&mut self, manifest: &IncrementManifest, entries: &[&FolderEntry]) {
        if let Some(index) = &mut self.index {
            index.add_manifest(manifest);
            for entry in entries {
                index.add(entry, true, |id| self.pruned.contains_key(&id));
            }
        }
        self.forget_files();
    }

    /// Forgets where the inbox has which files, because a merge has changed that.
    pub(crate) fn forget_files(&mut self) {
        if let Some(inbox) = &mut self.inbox {
            inbox.forget_files();
        }
    }

    /// Closes the file of the inbox from which pruned content was last read.
    pub(crate) fn close_file(&mut self) {
        if let Some(inbox) = &mut self.inbox {
            inbox.close_file();
        }
    }

    fn index_and_inbox(&mut self) -> Option<(&MergedFiles, &mut InboxCopies)> {
        self.inbox.as_ref()?;
        self.build_index();
        self.index.as_ref().zip(self.inbox.as_mut())
    }

    /// The files of an unreadable manifest are not found, and so are sent again when needed.
    fn build_index(&mut self) {
        if self.index.is_some() {
            return;
        }
        let mut index = MergedFiles::default();
        for manifest in self.files.keys().filter_map(|id| self.manifest(*id).ok()) {
            index.add_manifest(&manifest);
            let merged = self.merged(manifest.head.span.last);
            let read = self.incomplete.get(&manifest.head.span.last);
            for (at, entry) in manifest.entries.iter().enumerate() {
                if merged.is_none_or(|merged| merged.has(at)) {
                    index.add(entry, read.is_none_or(|it| it.has(at)), |id| self.is_pruned(id));
                }
            }
        }
        self.index = Some(index);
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
    pub fn copy_to(self, file: impl Write) -> io::Result<()> {
        let is_intact = self.history.copy(self.extents, file)? == self.digest;
        if is_intact { Ok(()) } else { Err(malformed("a file does not have its digest")) }
    }
}

/// One value for each increment, with its bytes. A full cache starts again.
struct ReadCache<T> {
    values: HashMap<u64, (T, usize)>,
    bytes: usize,
}

impl<T> Default for ReadCache<T> {
    fn default() -> Self {
        Self { values: HashMap::new(), bytes: 0 }
    }
}

impl<T> ReadCache<T> {
    fn get(&self, id: u64) -> Option<&T> {
        self.values.get(&id).map(|(value, _)| value)
    }

    fn insert(&mut self, id: u64, value: T, bytes: usize) {
        if self.bytes > CACHE_BYTES_MAX {
            *self = Self::default();
        }
        self.bytes += bytes;
        self.bytes -= self.values.insert(id, (value, bytes)).map_or(0, |(_, former)| former);
    }
}
