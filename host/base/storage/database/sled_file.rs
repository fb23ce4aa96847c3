//! `SledFile`: the calls to sled, which is trusted with nothing.
//!
//! After a failed write, sled can wait for ever in two cases (`pagecache/logger.rs`): if a batch or
//! a second thread had reserved a place in its log, and if the write was that of a *blob*, its file
//! for a long page. So it gets one call at a time, no batches, and only short values.

use std::fs::{File, TryLockError};
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use sled::IVec;

use super::KeyValue;
use crate::digest::Digest;
use crate::process::check_threads;

/// sled writes one segment at each opening. A page above a quarter of one would be a blob, and has
/// up to 20 records, or the keys of 320.
const SEGMENT_BYTES: usize = 256 << 10;

/// A value of this length continues in a further piece.
pub const PIECE_BYTES: usize = 2 << 10;

/// The end of all keys, and the start of those of further pieces.
pub const KEYS_END: &[u8] = &[u8::MAX];

/// Cache size of sled. Its default of 1 GiB is meant for servers that do nothing else.
const CACHE_BYTES: u64 = 1 << 20;

/// sled evicts pages from one of its 256 shards only after 64 accesses to it (`lru.rs`), and so
/// would hold thousands of pages beyond its cache size. A large file repeats each access so often.
const ACCESSES_PER_CALL: usize = 32;

/// Most bytes of changes for which sled has not been flushed. Its queue of writes has no limit.
const UNFLUSHED_BYTES_MAX: usize = 4 << 20;

/// Threads that sled starts for the first database of a process. It panics or hangs without them.
const SLED_THREADS: usize = 8;
static HAS_SLED_THREADS: AtomicBool = AtomicBool::new(false);

/// A process that has just ended can hold this lock slightly longer than its other locks.
const LOCK_ATTEMPTS: u32 = 100;
const LOCK_RETRY: Duration = Duration::from_millis(10);

pub struct SledFile {
    db: sled::Db,
    unflushed_bytes: usize,
    /// True if sled may not keep all of it in memory.
    pub is_large: bool,
}

impl SledFile {
    pub fn open(directory: &Path) -> io::Result<Self> {
        start_sled()?;
        if let Ok(file) = File::options().write(true).open(directory.join("db")) {
            // sled's threads can hold its lock for a moment after it was closed in this process.
            wait_for_lock(file)?.unlock()?;
        }
        Ok(Self { db: open_sled(directory, SEGMENT_BYTES)?, unflushed_bytes: 0, is_large: false })
    }

    pub fn get(&self, key: &[u8]) -> io::Result<Option<IVec>> {
        let first = self.db.get(key)?;
        self.release_memory(key)?;
        first.map(|first| joined(key, first, |piece| self.db.get(piece))).transpose()
    }

    pub fn set(&mut self, key: &[u8], value: Option<&[u8]>) -> io::Result<()> {
        let db = &self.db;
        let piece = |number: usize| {
            let rest = value?.get(number * PIECE_BYTES..)?;
            Some(&rest[..rest.len().min(PIECE_BYTES)])
        };
        let former = piece(0).map_or_else(|| db.remove(key), |first| db.insert(key, first))?;
        former.map(|first| joined(key, first, |piece| db.remove(piece))).transpose()?;
        for (number, piece) in (1..).zip((1..).map_while(piece)) {
            db.insert(piece_key(key, number), piece)?;
        }
        self.unflushed_bytes += key.len() + value.map_or(0, <[u8]>::len);
        if self.unflushed_bytes > UNFLUSHED_BYTES_MAX {
            self.flush()?;
        }
        self.release_memory(key)
    }

    pub fn flush(&mut self) -> io::Result<()> {
        self.unflushed_bytes = 0;
        Ok(self.db.flush().map(drop)?)
    }

    pub fn all(&self) -> impl Iterator<Item = io::Result<KeyValue>> {
        self.db.range(..KEYS_END).map(|pair| {
            let (key, first) = pair?;
            let value = joined(&key, first, |piece| self.db.get(piece))?;
            Ok((key, value))
        })
    }

    fn release_memory(&self, key: &[u8]) -> io::Result<()> {
        if self.is_large {
            (1..ACCESSES_PER_CALL).try_for_each(|_| self.db.contains_key(key).map(drop))?;
        }
        // Each thread would keep the last 62 pages that it has evicted or replaced.
        sled::crossbeam_pin().flush();
        Ok(())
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
    [KEYS_END, &Digest::of(key).as_bytes()[..16], &number.to_be_bytes()].concat()
}
