//! `TreeIndex`: the records of a log in a [`RecordTree`], in the file `index/tree`.
//!
//! The file begins with a *head*, which names the root and the end of the log. A change appends its
//! blocks, and then overwrites the head. So a killed writer leaves the former tree, and readers
//! need no lock. The file is never synced: checksums reveal what a loss of power has undone.

use std::fs::{self, DirBuilder, OpenOptions};
use std::io;
use std::marker::PhantomData;
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::super::batch::WriteBatch;
use super::super::end::LogEnd;
use super::super::index::{AllRecords, RecordIndex, RecordSum};
use super::blocks::{BlockFile, BlockPointer, damaged};
use super::tree::RecordTree;
use super::{DERIVED_KEYS, RecordSchema};
use crate::private_file;
use crate::storage::{decode, encode, if_exists};

/// The length of an encoded [`TreeHead`].
const HEAD_BYTES: usize = 101;

/// The file is copied without its replaced blocks when it has doubled, and grown by so many bytes.
const SLACK_BYTES: u64 = 4 << 20;

/// Most bytes of a log whose changes stay in memory while the log is replayed.
const UNWRITTEN_BYTES_MAX: usize = 8 << 20;

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct TreeHead {
    end: LogEnd,
    root: BlockPointer,
    file_bytes: u64,
    copied_bytes: u64,
}

pub struct TreeIndex<S> {
    pub tree: RecordTree,
    contents: RecordSum,
    /// The head that this index has last read or written.
    head: Option<TreeHead>,
    /// The place of the root; `None` while the tree has unwritten changes.
    root: Option<BlockPointer>,
    unwritten_bytes: usize,
    file_bytes: u64,
    /// The length of the file after its last copy.
    copied_bytes: u64,
    schema: PhantomData<S>,
}

impl<S: RecordSchema> TreeIndex<S> {
    /// Returns the published index, and the end of the log that it has. `open` is the file of an
    /// earlier call, which serves again unless it has been replaced.
    pub fn latest(database: &Path, open: Option<Arc<BlockFile>>) -> io::Result<(Self, LogEnd)> {
        let path = path_in(database);
        let blocks = match open {
            Some(open) if open.inode == path.metadata()?.ino() => open,
            _ => BlockFile::new(private_file::open_existing(&path)?)?,
        };
        let mut head = [0; HEAD_BYTES];
        blocks.file.read_exact_at(&mut head, 0)?;
        let head = decode(&head).map_err(|_| damaged())?;
        let TreeHead { end, root, file_bytes, copied_bytes } = head;
        let index = Self {
            tree: RecordTree { root: blocks.node(&root)?, blocks },
            contents: end.contents,
            head: Some(head),
            root: Some(root),
            unwritten_bytes: 0,
            file_bytes,
            copied_bytes,
            schema: PhantomData,
        };
        Ok((index, end))
    }

    /// Returns whether this index is `published`, apart from its changes in memory.
    pub fn is_based_on(&self, published: &Self) -> bool {
        Arc::ptr_eq(&self.tree.blocks, &published.tree.blocks) && self.head == published.head
    }

    /// Returns the length of the log that the head names.
    pub fn published_bytes(&self) -> u64 {
        self.head.map_or(0, |head| head.end.bytes)
    }

    pub const fn is_written(&self) -> bool {
        self.root.is_some()
    }

    /// Applies a batch in memory.
    pub fn set_all(&mut self, batch: &WriteBatch) -> io::Result<()> {
        batch.changes().try_for_each(|(key, value)| self.set(key, value).map(drop))
    }

    /// Changes a record, and the records that derive from it. Returns whether anything has changed.
    pub fn set(&mut self, key: &[u8], value: Option<&[u8]>) -> io::Result<bool> {
        let former = self.tree.get(key)?;
        if former.as_deref() == value {
            return Ok(false);
        }
        if let Some(former) = former {
            self.contents.count(-1, key, &former);
        }
        if let Some(value) = value {
            self.contents.count(1, key, value);
        }
        self.root = None;
        S::set(&mut self.tree, key, value).map(|()| true)
    }

    /// Writes the changes to the file, where no reader finds them yet.
    pub fn write(&mut self) -> io::Result<BlockPointer> {
        if let Some(root) = self.root {
            return Ok(root);
        }
        let changed = std::mem::take(&mut self.tree.root);
        let (root, file_bytes) = self.tree.blocks.append(self.file_bytes, changed, None)?;
        self.tree.root = self.tree.blocks.node(&root)?;
        self.file_bytes = file_bytes;
        self.unwritten_bytes = 0;
        Ok(*self.root.insert(root))
    }

    /// Shows the changes to readers. The log must be durable up to `end`.
    pub fn publish(&mut self, end: LogEnd) -> io::Result<()> {
        let root = self.write()?;
        let Self { file_bytes, copied_bytes, .. } = *self;
        let head = encode(self.head.insert(TreeHead { end, root, file_bytes, copied_bytes }));
        debug_assert_eq!(head.len(), HEAD_BYTES);
        self.tree.blocks.file.write_all_at(&head, 0)
    }

    pub const fn is_sparse(&self) -> bool {
        self.file_bytes > 2 * self.copied_bytes + SLACK_BYTES
    }

    /// Returns a copy with only the current blocks, in a file that no reader opens yet.
    pub fn copy(&self, database: &Path) -> io::Result<Self> {
        let mut copy = Self::empty(&path_of_copy(database))?;
        let RecordTree { root, blocks } = self.tree.clone();
        let (root, bytes) = copy.tree.blocks.append(copy.file_bytes, root, Some(&blocks))?;
        copy.tree.root = copy.tree.blocks.node(&root)?;
        // Otherwise the file system would write it during the rename, which needs the lock.
        copy.tree.blocks.file.sync_data()?;
        let contents = self.contents;
        Ok(Self { contents, root: Some(root), file_bytes: bytes, copied_bytes: bytes, ..copy })
    }

    fn empty(path: &Path) -> io::Result<Self> {
        let mut options = OpenOptions::new();
        let options = options.read(true).write(true).create(true).truncate(true);
        let blocks = BlockFile::new(private_file::open(path, options)?)?;
        Ok(Self {
            tree: RecordTree { blocks, root: Arc::default() },
            contents: RecordSum::default(),
            head: None,
            root: None,
            unwritten_bytes: 0,
            file_bytes: HEAD_BYTES as u64,
            copied_bytes: 0,
            schema: PhantomData,
        })
    }
}

impl<S: RecordSchema> RecordIndex for TreeIndex<S> {
    fn create(database: &Path) -> io::Result<Self> {
        let directory = database.join("index");
        if_exists(fs::remove_dir_all(&directory))?;
        DirBuilder::new().mode(0o700).create(directory)?;
        Self::empty(&path_in(database))
    }

    fn open(database: &Path, contents: RecordSum) -> io::Result<Self> {
        let (mut index, _) = Self::latest(database, None)?;
        index.confirm(contents)?;
        index.tree.starting_with(0..DERIVED_KEYS.end).try_for_each(|record| record.map(drop))?;
        Ok(index)
    }

    fn contents(&self) -> RecordSum {
        self.contents
    }

    fn confirm(&mut self, found: RecordSum) -> io::Result<()> {
        if found == self.contents { Ok(()) } else { Err(damaged()) }
    }

    fn apply(&mut self, batch: &WriteBatch) -> io::Result<()> {
        self.set_all(batch)?;
        self.unwritten_bytes += batch.0.len();
        if self.unwritten_bytes > UNWRITTEN_BYTES_MAX {
            self.write()?;
        }
        Ok(())
    }

    fn read_all<T>(&mut self, read: impl FnOnce(AllRecords) -> T) -> io::Result<T> {
        Ok(read(&mut self.tree.starting_with(0..DERIVED_KEYS.start)))
    }
}

impl<S> Clone for TreeIndex<S> {
    fn clone(&self) -> Self {
        Self { tree: self.tree.clone(), ..*self }
    }
}

pub fn path_in(database: &Path) -> PathBuf {
    database.join("index/tree")
}

pub fn path_of_copy(database: &Path) -> PathBuf {
    path_in(database).with_extension("new")
}
