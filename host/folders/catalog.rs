//! `FolderCatalog`: what a sender has put into the increments of one folder for one destination.
//! Its loss costs only traffic.
//!
//! | key                            | value                              |
//! |--------------------------------|------------------------------------|
//! | `h`                            | `CatalogHead`                      |
//! | `p` digests of directory, name | `PathRecord`                       |
//! | `c` digest                     | `ContentRecord`                    |
//! | `f` id of its first chunk      | the digest of a file of several    |
//! | `d` digest of a directory      | the file system of a mount point   |
//! | `s`                            | the bytes of the shrunk database   |
//!
//! The directory `NAME.chunks` has the chunk lists of the large files that the folder has now.

use std::collections::{BTreeMap, HashSet};
use std::ffi::{OsStr, OsString};
use std::fs;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::chunk_list::ChunkLists;
use crate::chunks::{ChunkId, short_digest};
use crate::digest::Digest;
use crate::file_tree::walk;
use crate::manifest::{ContentExtent, EntryChange, FolderItem, FolderSum, encoded};
use crate::stamp::WriteStamp;
use crate::storage::{
    Database, DatabaseFiles, FormerLayout, RecordCheck, StorageError, WriteBatch, warn,
};
use compute_base::{file_lock, private_file};

const HEAD: &[u8] = b"h";
const PATHS: &[u8] = b"p";
const SHRUNK_BYTES: &[u8] = b"s";

pub struct FolderCatalog {
    database: Database,
    pub(crate) head: CatalogHead,
    pub(crate) lists: ChunkLists,
    /// The changes that belong to the unfinished increment.
    changes: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
    /// Content that has lost a path. A later path of the same scan may have it again.
    released: Vec<Digest>,
    _lock: fs::File,
}

#[derive(Default, Serialize, Deserialize)]
pub struct CatalogHead {
    /// The id of the last increment.
    pub last: Option<u64>,
    pub sum: FolderSum,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct PathRecord {
    pub item: FolderItem,
    /// The increments with its content and its entry, in ascending order.
    pub needs: Vec<u64>,
    /// `None` if the file must be read again.
    pub stamp: Option<WriteStamp>,
    /// The entry that has removed the item, and its increment.
    pub removal: Option<(EntryChange, u64)>,
}

impl PathRecord {
    pub const fn is_deleted(&self) -> bool {
        matches!(self.removal, Some((EntryChange::Delete, _)))
    }
}

pub struct SentContent {
    pub digest: Digest,
    pub record: ContentRecord,
}

#[derive(Serialize, Deserialize)]
pub struct ContentRecord {
    pub extents: Vec<ContentExtent>,
    /// The coarse chunks, each with its length.
    pub chunks: Vec<(ChunkId, u32)>,
    pub samples: Vec<Vec<u8>>,
    /// The number of paths with this content.
    pub paths: u64,
}

impl FolderCatalog {
    /// Opens or creates a catalog, and replaces a damaged one. Waits while another process has it
    /// open.
    pub fn open(path: &Path) -> anyhow::Result<Self> {
        path.parent()
            .map(private_file::make_directory)
            .transpose()
            .map_err(StorageError::at(path))?;
        let lock = file_lock::hold(&path.with_extension("lock")).map_err(StorageError::at(path))?;
        let open = || Database::open_with(path, FormerLayout::default(), RecordCheck::OnUse);
        let database = match open().and_then(|it| Ok(it.loss()?.is_none().then_some(it))) {
            Ok(Some(database)) => database,
            Ok(None) | Err(StorageError::Failed { .. }) => {
                warn(format_args!("`{}` is damaged, so all files are sent again", path.display()));
                DatabaseFiles(path).remove()?;
                open()?
            }
            Err(error) => return Err(error.into()),
        };
        let head = decoded(database.get(HEAD)?.as_deref())?.unwrap_or_default();
        let lists = ChunkLists(path.with_extension("chunks"));
        Ok(Self {
            database,
            head,
            lists,
            changes: BTreeMap::new(),
            released: Vec::new(),
            _lock: lock,
        })
    }

    /// Returns the records in a directory as the last scan has left them. That of the folder itself
    /// is in the directory `None`, and has an empty name.
    pub(crate) fn records_in(
        &self,
        directory: Option<&Path>,
    ) -> anyhow::Result<BTreeMap<OsString, PathRecord>> {
        let mut records = BTreeMap::new();
        for pair in self.database.prefixed(&directory_key(directory)) {
            let (_, value) = pair?;
            let (name, record): (&[u8], _) = postcard::from_bytes(&value)?;
            records.insert(OsStr::from_bytes(name).to_owned(), record);
        }
        Ok(records)
    }

    pub(crate) fn replace(
        &mut self,
        path: &Path,
        former: Option<&PathRecord>,
        record: &PathRecord,
    ) -> anyhow::Result<()> {
        for present in former.into_iter().chain([record]).filter(|it| it.removal.is_none()) {
            self.head.sum.toggle(path, &present.item);
        }
        let (old, new) = (former.and_then(|it| it.item.file_digest()), record.item.file_digest());
        if old != new {
            self.count_paths(new, 1)?;
            self.count_paths(old, -1)?;
            self.released.extend(old);
        }
        let name = path.file_name().unwrap_or_default().as_bytes();
        let key = [&directory_key(path.parent())[..], &short_digest(name)].concat();
        self.changes.insert(key, Some(encoded(&(name, record))));
        Ok(())
    }

    fn count_paths(&mut self, digest: Option<Digest>, change: i64) -> anyhow::Result<()> {
        if let Some(digest) = digest
            && let Some(mut content) = self.content(digest)?
        {
            content.paths = content.paths.saturating_add_signed(change);
            self.changes.insert(content_key(digest), Some(encoded(&content)));
        }
        Ok(())
    }

    pub(crate) fn content(&self, digest: Digest) -> anyhow::Result<Option<ContentRecord>> {
        self.get(&content_key(digest))
    }

    /// Finds a file by its first chunk, such as a log that has grown and was then renamed.
    pub(crate) fn beginning_with(&self, chunk: &ChunkId) -> anyhow::Result<Option<SentContent>> {
        self.sent(self.get(&beginning_key(chunk))?)
    }

    pub(crate) fn sent(&self, digest: Option<Digest>) -> anyhow::Result<Option<SentContent>> {
        let Some(digest) = digest else { return Ok(None) };
        Ok(self.content(digest)?.map(|record| SentContent { digest, record }))
    }

    pub(crate) fn put_content(&mut self, digest: Digest, content: &ContentRecord) {
        if let [(first, _), _, ..] = &content.chunks[..] {
            self.changes.insert(beginning_key(first), Some(encoded(&digest)));
        }
        self.changes.insert(content_key(digest), Some(encoded(content)));
    }

    /// Returns the file system on which the folder, or a mount point in it, last had entries.
    pub(crate) fn file_system(&self, directory: &Path) -> anyhow::Result<Option<u64>> {
        self.get(&file_system_key(directory))
    }

    pub(crate) fn set_file_system(
        &mut self,
        directory: &Path,
        id: Option<u64>,
    ) -> anyhow::Result<()> {
        if self.file_system(directory)? != id {
            self.changes.insert(file_system_key(directory), id.as_ref().map(encoded));
        }
        Ok(())
    }

    /// Forgets the content that no path has any more.
    pub(crate) fn remove_released(&mut self) -> anyhow::Result<()> {
        for digest in std::mem::take(&mut self.released) {
            let Some(content) = self.content(digest)?.filter(|it| it.paths == 0) else { continue };
            if let Some((first, _)) = content.chunks.first()
                && self.get(&beginning_key(first))? == Some(digest)
            {
                self.changes.insert(beginning_key(first), None);
            }
            self.changes.insert(content_key(digest), None);
        }
        Ok(())
    }

    /// Returns when the head and all changes are on disk.
    pub(crate) fn commit(&mut self) -> Result<(), StorageError> {
        let mut batch = WriteBatch::default();
        batch.insert(HEAD, encoded(&self.head));
        for (key, value) in std::mem::take(&mut self.changes) {
            match value {
                Some(value) => batch.insert(key, value),
                None => batch.remove(key),
            }
        }
        self.database.flush(self.database.apply(batch)?)
    }

    /// Frees the space that large files no longer need. All changes must be committed.
    pub(crate) fn collect_garbage(&mut self) -> anyhow::Result<()> {
        let lists = self.lists.paths()?;
        if lists.is_empty() {
            return Ok(());
        }
        self.remove_unused(lists)?;
        // Each change of a large file rewrites all its extents, and the database by itself
        // tolerates megabytes of garbage.
        let shrunk_bytes: u64 = self.get(SHRUNK_BYTES)?.unwrap_or(0);
        if self.database_bytes()? > shrunk_bytes.saturating_add(shrunk_bytes / 4) {
            self.database.shrink()?;
            self.changes.insert(SHRUNK_BYTES.into(), Some(encoded(&self.database_bytes()?)));
            self.commit()?;
        }
        Ok(())
    }

    fn database_bytes(&self) -> Result<u64, StorageError> {
        let mut bytes = 0;
        let mut add = |_: &Path, metadata: &fs::Metadata| {
            bytes += metadata.len();
            Ok(())
        };
        walk(self.database.path(), &mut add).map_err(StorageError::at(self.database.path()))?;
        Ok(bytes)
    }

    /// Removes each of these chunk lists that no present file has.
    fn remove_unused(&self, mut unused: HashSet<PathBuf>) -> anyhow::Result<()> {
        for pair in self.database.prefixed(PATHS) {
            if unused.is_empty() {
                break;
            }
            let (_, value) = pair?;
            let (_, record): (&[u8], PathRecord) = postcard::from_bytes(&value)?;
            if let Some(digest) = record.item.file_digest().filter(|_| record.removal.is_none()) {
                unused.remove(&self.lists.path_of(digest));
            }
        }
        for path in unused {
            fs::remove_file(&path).map_err(StorageError::at(&path))?;
        }
        Ok(())
    }

    fn get<T: DeserializeOwned>(&self, key: &[u8]) -> anyhow::Result<Option<T>> {
        match self.changes.get(key) {
            Some(value) => decoded(value.as_deref()),
            None => decoded(self.database.get(key)?.as_deref()),
        }
    }
}

fn decoded<T: DeserializeOwned>(value: Option<&[u8]>) -> anyhow::Result<Option<T>> {
    Ok(value.map(postcard::from_bytes).transpose()?)
}

fn directory_key(directory: Option<&Path>) -> Vec<u8> {
    let digest = directory.map(|it| short_digest(it.as_os_str().as_bytes()));
    [PATHS, &digest.unwrap_or_default()].concat()
}

fn file_system_key(directory: &Path) -> Vec<u8> {
    [&b"d"[..], &short_digest(directory.as_os_str().as_bytes())].concat()
}

fn content_key(digest: Digest) -> Vec<u8> {
    [&b"c"[..], digest.as_bytes()].concat()
}

fn beginning_key(chunk: &ChunkId) -> Vec<u8> {
    [&b"f"[..], chunk].concat()
}
