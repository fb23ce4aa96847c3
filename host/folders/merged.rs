//! The files that the merges of a folder have written to the inbox. The manifests list them all, so
//! this is an index in memory, and each file is checked before it is used.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::chunks::{ChunkId, short_digest};
use crate::digest::Digest;
use crate::manifest::{ContentExtent, FolderEntry, FolderItem, IncrementManifest};

/// Limit on the memory of the index, for about a million pruned files. Further content is sent
/// again when a file needs it.
pub const INDEX_BYTES_MAX: usize = 512 << 20;
const VERSION_BYTES: usize = 32;
const RECORD_BYTES: usize = 160;

/// Extents that are examined for one read. Those of similar files overlap.
const CANDIDATES_MAX: usize = 4 << 10;

/// One bit for each entry of an increment, which is set when a merge has applied it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MergedEntries(Vec<u8>);

impl MergedEntries {
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn has(&self, index: usize) -> bool {
        self.0.get(index / 8).is_some_and(|byte| byte >> (index % 8) & 1 == 1)
    }

    pub(crate) fn add(&mut self, index: usize) {
        self.0.resize(self.0.len().max(index / 8 + 1), 0);
        self.0[index / 8] |= 1 << (index % 8);
    }
}

#[derive(Default)]
pub struct MergedFiles {
    /// Each version of each path.
    versions: HashSet<ChunkId>,
    /// The first increment that ends a scan.
    first_scan: Option<u64>,
    /// The versions with pruned content that no later one has continued.
    copies: HashMap<ChunkId, Arc<CopiedFile>>,
    pub extents: CopiedExtents,
    pub bytes: usize,
    /// True if the limit has kept a version out.
    pub is_partial: bool,
}

/// A file in the inbox that has content of pruned increments.
pub struct CopiedFile {
    /// The place at which it was written.
    pub path: PathBuf,
    pub digest: Digest,
    pub bytes: u64,
    pub modified_ns: Option<i64>,
    /// Each pruned extent, with its position in the file.
    pub extents: Vec<(ContentExtent, u64)>,
}

impl MergedFiles {
    /// Records what an increment says about earlier ones, which a restored store may lack.
    pub fn add_manifest(&mut self, IncrementManifest { head, entries }: &IncrementManifest) {
        for entry in entries {
            if let Some(former) = &entry.former {
                self.add_version(version_id(entry.path(), former.digest));
            }
        }
        if head.ends_scan && self.first_scan.is_none_or(|first| head.span.last < first) {
            self.first_scan = Some(head.span.last);
        }
    }

    /// An entry is no copy unless its content was read. Its digest could be a guess, with which the
    /// peer would test the receiver's own files.
    pub fn add(&mut self, entry: &FolderEntry, is_read: bool, is_pruned: impl Fn(u64) -> bool) {
        let Some(digest) = entry.item().and_then(FolderItem::digest) else { return };
        let version = version_id(entry.path(), digest);
        self.remove(&version);
        if let Some(former) = &entry.former {
            self.remove(&version_id(entry.path(), former.digest));
        }
        if !self.add_version(version) || !is_read {
            return;
        }
        let Some(FolderItem::File { attributes, .. }) = entry.item() else { return };
        let mut file = CopiedFile {
            path: entry.path().to_owned(),
            digest,
            bytes: 0,
            modified_ns: attributes.modified_ns,
            extents: Vec::new(),
        };
        for extent in &entry.extents {
            if is_pruned(extent.increment) {
                file.extents.push((*extent, file.bytes));
            }
            file.bytes += u64::from(extent.bytes);
        }
        if !file.extents.is_empty() {
            self.bytes += file.index_bytes();
            let file = Arc::new(file);
            self.extents.insert(version, &file);
            self.copies.insert(version, file);
        }
    }

    /// Returns false if the index is full.
    fn add_version(&mut self, version: ChunkId) -> bool {
        let has_room = self.bytes <= INDEX_BYTES_MAX;
        self.is_partial |= !has_room;
        self.bytes += VERSION_BYTES * usize::from(has_room && self.versions.insert(version));
        has_room
    }

    fn remove(&mut self, version: &ChunkId) {
        if let Some(file) = self.copies.remove(version) {
            self.bytes -= file.index_bytes();
            for (extent, _) in &file.extents {
                self.extents.0.remove(&(extent.increment, extent.offset.into(), *version));
            }
        }
    }

    pub fn copies(&self) -> impl Iterator<Item = &CopiedFile> {
        self.copies.values().map(Arc::as_ref)
    }

    /// Returns whether the receiver has written a file that the increment `id` finds at `path`.
    /// Until the first scan has ended, the file may also be of a folder that was sent whole.
    pub fn is_of_receiver(&self, path: &Path, found: Option<Digest>, id: u64) -> bool {
        self.first_scan.is_some_and(|first| first < id)
            && found.is_none_or(|digest| !self.has_version(path, digest))
    }

    pub fn has_version(&self, path: &Path, digest: Digest) -> bool {
        self.versions.contains(&version_id(path, digest))
    }
}

impl CopiedFile {
    fn index_bytes(&self) -> usize {
        self.path.as_os_str().len() + RECORD_BYTES * (1 + self.extents.len())
    }
}

pub fn version_id(path: &Path, digest: Digest) -> ChunkId {
    short_digest(&[digest.as_bytes(), path.as_os_str().as_bytes()].concat())
}

/// A file and the index of its extent, by the increment and the offset of that extent.
#[derive(Default)]
pub struct CopiedExtents(BTreeMap<(u64, u64, ChunkId), (Arc<CopiedFile>, usize)>);

/// Bytes of a file that equal some pruned content.
pub struct CopiedRange {
    pub file: Arc<CopiedFile>,
    pub offset: u64,
    pub bytes: u64,
}

impl CopiedExtents {
    pub fn insert(&mut self, version: ChunkId, file: &Arc<CopiedFile>) {
        for (index, (extent, _)) in file.extents.iter().enumerate() {
            // A file that repeats itself, as with zeros, has many extents at one offset.
            let key = (extent.increment, extent.offset.into(), version);
            let (_, longest) = self.0.entry(key).or_insert((file.clone(), index));
            if file.extents[*longest].0.bytes < extent.bytes {
                *longest = index;
            }
        }
    }

    /// Returns the copies of the content of the increment `id` from `offset` on.
    pub fn at(&self, id: u64, offset: u64) -> impl Iterator<Item = CopiedRange> {
        let candidates = self.0.range((id, 0, [0; _])..=(id, offset, [u8::MAX; _])).rev();
        candidates.take(CANDIDATES_MAX).filter_map(move |(_, (file, index))| {
            let (extent, position) = file.extents[*index];
            let skipped = offset - u64::from(extent.offset);
            let bytes = u64::from(extent.bytes).checked_sub(skipped).filter(|left| *left > 0)?;
            Some(CopiedRange { file: file.clone(), offset: position + skipped, bytes })
        })
    }
}
