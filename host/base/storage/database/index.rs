//! `SledIndex`: the records in sled, which is trusted with nothing.
//!
//! After a failed write, sled can wait for ever in two cases (`pagecache/logger.rs`): if a batch or
//! a second thread had reserved a place in its log, and if the write was that of a *blob*, its file
//! for a long page. So it gets one call at a time, no batches, and only short values.

use std::fs::{self, File, TryLockError};
use std::io;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use sled::IVec;

use super::KeyValue;
use super::batch::WriteBatch;
use crate::digest::{Digest, Hasher};
use crate::process::check_threads;
use crate::storage::if_exists;

/// sled writes one segment at each opening. A page above a quarter of one would be a blob, and has
/// up to 20 records, or the keys of 320.
const SEGMENT_BYTES: usize = 256 << 10;

/// A value of this length continues in a further piece.
const PIECE_BYTES: usize = 2 << 10;

/// The end of all keys, and the start of those of further pieces.
pub const KEYS_END: &[u8] = &[u8::MAX];

/// Cache size of sled. Its default of 1 GiB is meant for servers that do nothing else.
const CACHE_BYTES: u64 = 8 << 20;

/// Most bytes of changes for which sled has not been flushed. Its queue of writes has no limit.
const UNFLUSHED_BYTES_MAX: usize = 4 << 20;

/// sled's file is sparse above this multiple of its records and its cache.
const SPARSE_FACTOR: u64 = 8;

/// Threads that sled starts for the first database of a process. It panics or hangs without them.
const SLED_THREADS: usize = 8;
static HAS_SLED_THREADS: AtomicBool = AtomicBool::new(false);

/// A file that exists after a clean end, until the next opening.
const CLOSED: &str = "closed";

/// A process that has just ended can hold this lock slightly longer than its other locks.
const LOCK_ATTEMPTS: u32 = 100;
const LOCK_RETRY: Duration = Duration::from_millis(10);

/// A summary of records that does not depend on their order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordSum {
    pub records: u64,
    pub bytes: u64,
    checksum: u128,
}

impl RecordSum {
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

pub type IndexRecords<'a> = &'a mut dyn DoubleEndedIterator<Item = io::Result<KeyValue>>;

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
    db: Option<sled::Db>,
    contents: RecordSum,
    unflushed_bytes: usize,
    is_in_doubt: bool,
}

impl RecordIndex for SledIndex {
    fn create(database: &Path) -> io::Result<Self> {
        let path = database.join("index");
        if_exists(fs::remove_dir_all(&path))?;
        Self::at(path, RecordSum::default())
    }

    /// The index must have been closed. sled can skip a segment in silence.
    fn open(database: &Path, contents: RecordSum) -> io::Result<Self> {
        let path = database.join("index");
        fs::remove_file(path.join(CLOSED))?;
        // sled's threads can hold its lock for a moment after it was closed in this process.
        wait_for_lock(File::options().write(true).open(path.join("db"))?)?.unlock()?;
        let mut index = Self::at(path, contents)?;
        let mut found = RecordSum::default();
        index.scan(&[][..]..KEYS_END, |records| {
            for pair in records {
                let (key, value) = pair?;
                found.count(1, &key, &value);
            }
            Ok(())
        })?;
        index.confirm(found).map(|()| index)
    }

    fn contents(&self) -> RecordSum {
        self.contents
    }

    fn confirm(&mut self, found: RecordSum) -> io::Result<()> {
        let is_equal = found == self.contents;
        let differs = || io::Error::other("its index differs from its log");
        self.call(|_| is_equal.then_some(()).ok_or_else(differs))
    }

    fn apply(&mut self, batch: &WriteBatch) -> io::Result<()> {
        for (key, value) in batch.changes() {
            if let Some(former) = self.call(|db| replace(db, key, value))? {
                self.contents.count(-1, key, &former);
            }
            if let Some(value) = value {
                self.contents.count(1, key, value);
            }
        }
        self.unflushed_bytes += batch.0.len();
        if self.unflushed_bytes > UNFLUSHED_BYTES_MAX {
            self.unflushed_bytes = 0;
            self.call(|db| Ok(db.flush()?))?;
        }
        Ok(())
    }

    fn read_all<T>(&mut self, read: impl FnOnce(AllRecords) -> T) -> io::Result<T> {
        self.scan(&[][..]..KEYS_END, |records| Ok(read(records)))
    }
}

impl SledIndex {
    fn at(path: PathBuf, contents: RecordSum) -> io::Result<Self> {
        start_sled()?;
        let db = Some(open_sled(&path, SEGMENT_BYTES)?);
        Ok(Self { path, db, contents, unflushed_bytes: 0, is_in_doubt: false })
    }

    /// Returns whether the database at `database` has such an index, after a clean end.
    pub fn is_closed(database: &Path) -> bool {
        database.join("index").join(CLOSED).exists()
    }

    pub fn is_sparse(&self) -> io::Result<bool> {
        let bytes = self.path.join("db").metadata()?.len();
        Ok(bytes / SPARSE_FACTOR > self.contents.bytes + CACHE_BYTES)
    }

    pub fn get(&mut self, key: &[u8]) -> io::Result<Option<IVec>> {
        self.call(|db| db.get(key)?.map(|first| joined(key, first, |it| db.get(it))).transpose())
    }

    /// Gives `read` the records in a range of keys.
    pub fn scan<T>(
        &mut self,
        keys: Range<&[u8]>,
        read: impl FnOnce(IndexRecords) -> io::Result<T>,
    ) -> io::Result<T> {
        self.call(|db| {
            read(&mut db.range(keys).map(|pair| {
                let (key, first) = pair?;
                let value = joined(&key, first, |piece| db.get(piece))?;
                Ok((key, value))
            }))
        })
    }

    pub fn close(&mut self) {
        let Some(db) = self.db.take() else { return };
        if catching(move || Ok(db.flush()?)).is_ok() && !self.is_in_doubt {
            // Without this file, the next opening rebuilds the index.
            let _ = File::create(self.path.join(CLOSED));
        }
    }

    fn call<T>(&mut self, call: impl FnOnce(&sled::Db) -> io::Result<T>) -> io::Result<T> {
        let db = self.db.as_ref().ok_or_else(|| io::Error::other("its index is closed"))?;
        catching(|| call(db)).inspect_err(|_| self.is_in_doubt = true)
    }
}

impl Drop for SledIndex {
    fn drop(&mut self) {
        self.close();
    }
}

pub fn wait_for_lock(lock: File) -> io::Result<File> {
    for _ in 0..LOCK_ATTEMPTS {
        match lock.try_lock() {
            Err(TryLockError::WouldBlock) => std::thread::sleep(LOCK_RETRY),
            locked => return Ok(locked.map(|()| lock)?),
        }
    }
    Err(io::Error::other("could not acquire lock: another process has it open"))
}

/// Checks that sled can start its threads.
pub fn start_sled() -> io::Result<()> {
    if HAS_SLED_THREADS.load(Ordering::Relaxed) {
        return Ok(());
    }
    check_threads(SLED_THREADS).map_err(io::Error::other)
}

pub fn open_sled(path: &Path, segment_bytes: usize) -> io::Result<sled::Db> {
    let config = sled::Config::new().path(path).segment_size(segment_bytes);
    let db = catching(|| Ok(config.cache_capacity(CACHE_BYTES).flush_every_ms(None).open()?))?;
    HAS_SLED_THREADS.store(true, Ordering::Relaxed);
    Ok(db)
}

/// sled can panic at damage, and at a failed sync.
pub fn catching<T>(call: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    catch_unwind(AssertUnwindSafe(call))
        .map_err(|_| io::Error::other("sled cannot use its files"))?
}

/// Returns the former value.
fn replace(db: &sled::Db, key: &[u8], value: Option<&[u8]>) -> io::Result<Option<IVec>> {
    let piece = |number: usize| {
        let rest = value?.get(number * PIECE_BYTES..)?;
        Some(&rest[..rest.len().min(PIECE_BYTES)])
    };
    let former = piece(0).map_or_else(|| db.remove(key), |first| db.insert(key, first))?;
    let former = former.map(|first| joined(key, first, |piece| db.remove(piece))).transpose()?;
    for (number, piece) in (1..).zip((1..).map_while(piece)) {
        db.insert(piece_key(key, number), piece)?;
    }
    Ok(former)
}

/// Returns the value that begins with the piece `first`.
fn joined(
    key: &[u8],
    first: IVec,
    take: impl Fn(Vec<u8>) -> sled::Result<Option<IVec>>,
) -> io::Result<IVec> {
    if first.len() < PIECE_BYTES {
        return Ok(first);
    }
    let mut value = first.to_vec();
    for number in 1.. {
        let piece = take(piece_key(key, number))?;
        let piece = piece.ok_or_else(|| io::Error::other("its index lacks a part of a record"))?;
        value.extend_from_slice(&piece);
        if piece.len() < PIECE_BYTES {
            break;
        }
    }
    Ok(value.into())
}

fn piece_key(key: &[u8], number: u32) -> Vec<u8> {
    [KEYS_END, &shortened(Digest::of(key)), &number.to_be_bytes()].concat()
}

pub fn shortened(digest: Digest) -> [u8; 16] {
    *digest.as_bytes().first_chunk().expect("a digest has 32 bytes")
}
