//! `SledIndex`: the copy of a database's records that answers all queries.

use std::fs;
use std::io::{self, Write as _};
use std::ops::Range;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use sled::IVec;

use super::KeyValue;
use super::batch::WriteBatch;
use super::pages::{RecordPages, RootPage, ScanStart, damaged};
use super::sled_file::{KEYS_END, SledFile, catching};
use crate::digest::{Digest, Hasher};
use crate::private_file;
use crate::storage::{decode, encode, if_exists};

/// sled's file is sparse above this multiple of its records and some slack.
const SPARSE_FACTOR: u64 = 8;
const SLACK_BYTES: u64 = 8 << 20;

/// A file that exists after a clean end, until the next opening. It has a [`ClosedIndex`], and was
/// empty in the releases that kept each record as a value of sled.
pub const CLOSED: &str = "closed";

/// Records per read of the whole index.
const SCANNED_RECORDS: usize = 64;

/// A summary of records that does not depend on their order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordSum {
    pub records: u64,
    pub bytes: u64,
    checksum: u128,
}

impl RecordSum {
    pub fn of(records: AllRecords) -> io::Result<Self> {
        let mut sum = Self::default();
        for record in records {
            let (key, value) = record?;
            sum.count(1, &key, &value);
        }
        Ok(sum)
    }

    /// Adds a record with the `sign` 1, and removes it with -1.
    pub fn count(&mut self, sign: i64, key: &[u8], value: &[u8]) {
        let mut hasher = Hasher::default();
        for part in [&(key.len() as u32).to_le_bytes(), key, value] {
            hasher.update(part);
        }
        self.checksum ^= u128::from_le_bytes(shortened(hasher.finish()));
        self.records = self.records.wrapping_add_signed(sign);
        self.bytes = self.bytes.wrapping_add_signed(sign * (key.len() + value.len()) as i64);
    }
}

pub type AllRecords<'a> = &'a mut dyn Iterator<Item = io::Result<KeyValue>>;

/// The second copy of a database's records, as far as its recovery needs it.
pub trait RecordIndex: Sized {
    /// Replaces the index of the database at `database` by an empty one.
    fn create(database: &Path) -> io::Result<Self>;

    /// Opens an index and reads it in full. Fails unless it has exactly these records.
    fn open(database: &Path, contents: RecordSum) -> io::Result<Self>;

    fn contents(&self) -> RecordSum;

    /// Fails unless the records that were `found` in the index are those that it was given.
    fn confirm(&mut self, found: RecordSum) -> io::Result<()>;

    fn apply(&mut self, batch: &WriteBatch) -> io::Result<()>;

    fn read_all<T>(&mut self, read: impl FnOnce(AllRecords) -> T) -> io::Result<T>;
}

pub struct SledIndex {
    path: PathBuf,
    /// `None` after [`SledIndex::close`].
    pages: Option<RecordPages>,
    contents: RecordSum,
    /// The bytes of the records that a rebuild will give it.
    pub planned_bytes: u64,
    is_in_doubt: bool,
}

#[derive(Default, Serialize, Deserialize)]
struct ClosedIndex {
    contents: RecordSum,
    root: RootPage,
}

impl RecordIndex for SledIndex {
    fn create(database: &Path) -> io::Result<Self> {
        let path = database.join("index");
        if_exists(fs::remove_dir_all(&path))?;
        Self::at(path, ClosedIndex::default())
    }

    fn open(database: &Path, contents: RecordSum) -> io::Result<Self> {
        let mut index = Self::open_unread(database, contents)?;
        let found = index.read_all(RecordSum::of)??;
        index.confirm(found).map(|()| index)
    }

    fn contents(&self) -> RecordSum {
        self.contents
    }

    fn confirm(&mut self, found: RecordSum) -> io::Result<()> {
        let is_equal = found == self.contents;
        self.call(|_| is_equal.then_some(()).ok_or_else(damaged))
    }

    fn apply(&mut self, batch: &WriteBatch) -> io::Result<()> {
        // In this order, each page is read and written once, however long the batch is.
        let mut changes = Vec::from_iter(batch.changes());
        changes.sort_by_key(|(key, _)| *key);
        for (key, value) in changes {
            if let Some(former) = self.call(|pages| pages.set(key, value))? {
                self.contents.count(-1, key, &former);
            }
            if let Some(value) = value {
                self.contents.count(1, key, value);
            }
        }
        Ok(())
    }

    fn read_all<T>(&mut self, read: impl FnOnce(AllRecords) -> T) -> io::Result<T> {
        let mut next_key = Some(Vec::new());
        let scans = std::iter::from_fn(|| {
            let from = next_key.take()?;
            Some(match self.scan(&from..KEYS_END, ScanStart::First, SCANNED_RECORDS) {
                Ok(records) => {
                    next_key = records.last().map(|(key, _)| [key, &[0][..]].concat());
                    records.into_iter().map(Ok).collect()
                }
                Err(error) => vec![Err(error)],
            })
        });
        Ok(read(&mut scans.flatten()))
    }
}

impl SledIndex {
    /// Opens an index that was closed with these records. Each of them is checked when it is read.
    pub fn open_unread(database: &Path, contents: RecordSum) -> io::Result<Self> {
        let path = database.join("index");
        let closed: ClosedIndex = decode(&fs::read(path.join(CLOSED))?).map_err(|_| damaged())?;
        if closed.contents != contents {
            return Err(damaged());
        }
        fs::remove_file(path.join(CLOSED))?;
        Self::at(path, closed)
    }

    fn at(path: PathBuf, closed: ClosedIndex) -> io::Result<Self> {
        let pages = Some(RecordPages::new(SledFile::open(&path)?, closed.root));
        Ok(Self { path, pages, contents: closed.contents, planned_bytes: 0, is_in_doubt: false })
    }

    pub fn is_sparse(&self) -> io::Result<bool> {
        let bytes = self.path.join("db").metadata()?.len();
        Ok(bytes / SPARSE_FACTOR > self.contents.bytes + SLACK_BYTES)
    }

    pub fn get(&mut self, key: &[u8]) -> io::Result<Option<IVec>> {
        self.call(|pages| pages.get(key))
    }

    /// Returns up to `count` records of a range of keys.
    pub fn scan(
        &mut self,
        keys: Range<&[u8]>,
        start: ScanStart,
        count: usize,
    ) -> io::Result<Vec<KeyValue>> {
        self.call(|pages| pages.scan(keys, start, count))
    }

    /// Without the file that this leaves, the next opening rebuilds the index.
    pub fn close(&mut self) {
        let Some(pages) = self.pages.take() else { return };
        let _ = catching(|| {
            if self.is_in_doubt {
                drop(pages);
                return Ok(());
            }
            let closed = encode(&ClosedIndex { contents: self.contents, root: pages.close()? });
            let mut options = fs::OpenOptions::new();
            let options = options.write(true).create(true).truncate(true);
            private_file::open(&self.path.join(CLOSED), options)?.write_all(&closed)
        });
    }

    /// An error can leave the pages half written, so no later call may see them.
    fn call<T>(&mut self, call: impl FnOnce(&mut RecordPages) -> io::Result<T>) -> io::Result<T> {
        let pages = self.pages.as_mut().filter(|_| !self.is_in_doubt);
        let pages = pages.ok_or_else(|| io::Error::other("its index is closed"))?;
        pages.set_record_bytes(self.contents.bytes.max(self.planned_bytes));
        catching(|| call(pages)).inspect_err(|_| self.is_in_doubt = true)
    }
}

impl Drop for SledIndex {
    fn drop(&mut self) {
        self.close();
    }
}

pub fn shortened(digest: Digest) -> [u8; 16] {
    *digest.as_bytes().first_chunk().expect("a digest has 32 bytes")
}
