//! `PrunedCopies`: the content of pruned increments, as far as a merged folder still has it.

use std::cell::OnceCell;
use std::collections::{BTreeMap, HashSet};
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;
use std::rc::Rc;

use crate::base::private_file;
use crate::blocks::BLOCK_BYTES;
use crate::chunks::{ChunkId, short_digest};
use crate::digest::Digest;
use crate::file_tree::PinnedDirectory;
use crate::manifest::{EntryChange, FolderEntry, FolderItem};
use crate::storage::digest_of;

/// Extents that are tried for one read. Those of similar files overlap.
const CANDIDATES_MAX: usize = 64;

/// Limit on the memory of the index, for about a million files. Older content is sent again.
const INDEX_BYTES_MAX: usize = 256 << 20;
const RECORD_BYTES: usize = 96;

pub struct PrunedCopies {
    folder: PinnedDirectory,
    /// The digests of the paths that later entries have decided.
    decided: HashSet<ChunkId>,
    bytes: usize,
    /// By increment, offset and a serial number.
    extents: BTreeMap<(u64, u64, usize), CopiedExtent>,
}

struct CopiedExtent {
    file: Rc<CopiedFile>,
    /// The position in that file.
    offset: u64,
    bytes: u64,
}

struct CopiedFile {
    path: PathBuf,
    digest: Digest,
    /// With an edited file, a peer could test guesses of single bytes.
    is_unchanged: OnceCell<bool>,
}

impl PrunedCopies {
    pub fn new(folder: PinnedDirectory) -> Self {
        Self { folder, decided: HashSet::new(), bytes: 0, extents: BTreeMap::new() }
    }

    pub const fn is_full(&self) -> bool {
        self.bytes > INDEX_BYTES_MAX
    }

    /// Adds the next older entry.
    pub fn add(&mut self, entry: &FolderEntry) {
        if entry.change == EntryChange::Gone || !self.decided.insert(short_digest(&entry.path)) {
            return;
        }
        self.bytes += entry.path.len() + RECORD_BYTES * (1 + entry.extents.len());
        let Some(digest) = entry.item().and_then(FolderItem::file_digest) else { return };
        let (path, mut offset) = (entry.path().to_owned(), 0);
        let file = Rc::new(CopiedFile { path, digest, is_unchanged: OnceCell::new() });
        for extent in &entry.extents {
            let key = (extent.increment, extent.offset.into(), self.extents.len());
            let bytes = extent.bytes.into();
            self.extents.insert(key, CopiedExtent { file: file.clone(), offset, bytes });
            offset += bytes;
        }
    }

    /// Returns some content of an increment from `offset` on.
    pub fn read(&self, id: u64, offset: u64) -> Option<Vec<u8>> {
        let candidates = self.extents.range((id, 0, 0)..=(id, offset, usize::MAX)).rev();
        candidates.take(CANDIDATES_MAX).find_map(|((_, start, _), extent)| {
            let left = (start + extent.bytes).checked_sub(offset).filter(|left| *left > 0)?;
            let mut file = self.open(&extent.file).ok()?;
            let is_unchanged = || digest_of(&mut file).is_ok_and(|it| it == extent.file.digest);
            if !extent.file.is_unchanged.get_or_init(is_unchanged) {
                return None;
            }
            let mut bytes = vec![0; BLOCK_BYTES.min(left as usize)];
            file.read_exact_at(&mut bytes, extent.offset + offset - start).ok().map(|()| bytes)
        })
    }

    fn open(&self, file: &CopiedFile) -> io::Result<File> {
        let directory = self.folder.open(file.path.parent().unwrap_or(&file.path))?;
        let path = directory.join(file.path.file_name().unwrap_or_default());
        private_file::open(&path, OpenOptions::new().read(true))
    }
}
