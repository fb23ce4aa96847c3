//! sled wrapper: catches sled's faults, groups flushes, and reopens after a disk failure.

mod blobs;
mod handle;
mod open;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, RwLock};

use self::handle::Handle;
use self::open::{OpenDatabase, sync_all_in};
use super::StorageError;
use super::group_commit::GroupCommit;
use super::reserve;
use super::sync_file_range::check_writes;

/// Segment size of sled, which writes a segment at every open. Its default is 512 KiB.
const SEGMENT_BYTES: usize = 64 << 10;

/// Minimum interval between attempts to reopen a failed database.
const REOPEN_RETRY: Duration = Duration::from_millis(500);

pub struct Database {
    path: PathBuf,
    version: u8,
    /// `None` if the last attempt to reopen the database failed.
    open: RwLock<Option<OpenDatabase>>,
    /// All changes with a sequence number below this one are known to be on disk.
    flushed: AtomicU64,
    flushes: GroupCommit<Result<(), Arc<StorageError>>>,
    /// The first write failure. After one, the system treats the data as written and reports no
    /// more errors. So all later calls fail until the database is reopened.
    failed: Mutex<Option<DatabaseFailure>>,
    has_failed: AtomicBool,
    epoch: AtomicU64,
}

struct DatabaseFailure {
    error: Arc<StorageError>,
    /// Time of the last attempt to reopen the database.
    reopened: Option<Instant>,
}

/// Opening of the database in which a change was made. Changes of an earlier epoch may be lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Epoch(u64);

impl Database {
    /// Opens or creates the database in the directory `path`, with records of this `version`. No
    /// other process may have it open. [`StorageError::Failed`] means that the database is damaged.
    pub fn open(path: &Path, version: u8) -> Result<Self, StorageError> {
        if !path.exists() {
            OpenDatabase::create(path, version)?;
            let database = Self::open(path, version)?;
            // Files that sled creates when it opens need durable directory entries, too.
            sync_all_in(path).map_err(|cause| StorageError::Io { path: path.to_owned(), cause })?;
            return Ok(database);
        }
        // A process that has just ended can hold sled's lock slightly longer than its other locks.
        let open = OpenDatabase::when_unlocked(path, version)?;
        Ok(Self {
            path: path.to_owned(),
            version,
            open: RwLock::new(Some(open)),
            flushed: AtomicU64::new(0),
            flushes: GroupCommit::default(),
            failed: Mutex::default(),
            has_failed: AtomicBool::new(false),
            epoch: AtomicU64::new(0),
        })
    }

    /// Reopens the database after a failure, so that it reflects what is on disk. Returns an error
    /// while that is impossible. The caller makes no change meanwhile, and afterwards reads all
    /// derived state again. Attempts are at least `REOPEN_RETRY` apart.
    pub fn reopen(&self) -> Result<(), StorageError> {
        let mut failed = self.failed.lock();
        let Some(failure) = &mut *failed else { return Ok(()) };
        let is_early = failure.reopened.is_some_and(|last| last.elapsed() < REOPEN_RETRY);
        if is_early || reserve::shortage(&self.path).is_some() {
            return Err(StorageError::Shared(failure.error.clone()));
        }
        failure.reopened = Some(Instant::now());
        let mut open = self.open.write();
        self.epoch.fetch_add(1, Ordering::SeqCst);
        if let Some(OpenDatabase { handle, log, .. }) = open.take() {
            drop(handle);
            // Drop the page cache of the log: it may hold data that could not be written.
            let _ = rustix::fs::fadvise(&log, 0, None, rustix::fs::Advice::DontNeed);
        }
        match OpenDatabase::when_unlocked(&self.path, self.version) {
            Ok(opened) => *open = Some(opened),
            Err(error) => {
                failure.error = Arc::new(error);
                return Err(StorageError::Shared(failure.error.clone()));
            }
        }
        *failed = None;
        self.has_failed.store(false, Ordering::SeqCst);
        Ok(())
    }

    /// Marks the database as failed: all later calls fail until it is reopened.
    pub fn fail(&self, error: StorageError) -> StorageError {
        StorageError::Shared(self.fail_shared(error))
    }

    fn fail_shared(&self, error: StorageError) -> Arc<StorageError> {
        let mut failed = self.failed.lock();
        let failure = failed
            .get_or_insert_with(|| DatabaseFailure { error: Arc::new(error), reopened: None });
        self.has_failed.store(true, Ordering::SeqCst);
        failure.error.clone()
    }

    /// Returns whether the database must be reopened.
    pub fn has_failed(&self) -> bool {
        self.has_failed.load(Ordering::SeqCst)
    }

    /// Returns the error if the database has failed.
    pub fn check(&self) -> Result<(), StorageError> {
        if !self.has_failed() {
            return Ok(());
        }
        self.failed
            .lock()
            .as_ref()
            .map_or(Ok(()), |failure| Err(StorageError::Shared(failure.error.clone())))
    }

    pub fn epoch(&self) -> Epoch {
        Epoch(self.epoch.load(Ordering::SeqCst))
    }

    fn handle(&self) -> Result<Handle, StorageError> {
        let open = self.open.read();
        match &*open {
            Some(open) => Ok(open.handle.clone()),
            None => {
                drop(open);
                self.check()?;
                Err(self.io(io::ErrorKind::NotConnected.into()))
            }
        }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn get(&self, key: &[u8]) -> Result<Option<sled::IVec>, StorageError> {
        self.call(|db| db.get(key))
    }

    /// Returns the records whose keys begin with `prefix`, in key order.
    pub fn prefixed(
        &self,
        prefix: &[u8],
    ) -> impl DoubleEndedIterator<Item = Result<KeyValue, StorageError>> {
        self.pairs(move |db| db.scan_prefix(prefix))
    }

    /// Returns the records with keys from `from` (inclusive) to `to` (exclusive).
    pub fn between(
        &self,
        from: &[u8],
        to: &[u8],
    ) -> impl DoubleEndedIterator<Item = Result<KeyValue, StorageError>> {
        self.pairs(move |db| db.range(from..to))
    }

    fn pairs(
        &self,
        select: impl FnOnce(&sled::Db) -> sled::Iter,
    ) -> impl DoubleEndedIterator<Item = Result<KeyValue, StorageError>> {
        let pairs = |handle: Handle| {
            select(&handle.db).map(move |pair| pair.map_err(|error| self.failed(&handle, error)))
        };
        let (pairs, error) = match self.handle() {
            Ok(handle) => (Some(pairs(handle)), None),
            Err(error) => (None, Some(Err(error))),
        };
        error.into_iter().chain(pairs.into_iter().flatten())
    }

    /// Returns whether any key begins with `prefix` and is not in `but`.
    pub fn any_but(&self, prefix: &[u8], but: &[Vec<u8>]) -> Result<bool, StorageError> {
        for pair in self.prefixed(prefix) {
            let (key, _) = pair?;
            if !but.iter().any(|other| **other == *key) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Applies the whole batch or nothing, even if the process is killed. Not durable yet.
    pub fn apply(&self, batch: sled::Batch) -> Result<(), StorageError> {
        self.check()?;
        self.call(|db| db.apply_batch(batch)).map_err(|error| self.fail(error))
    }

    /// Returns whether a change is on disk. Numbers count from 0 since the database was opened.
    pub fn is_flushed(&self, sequence: u64) -> bool {
        sequence < self.flushed.load(Ordering::Acquire)
    }

    /// Returns the number of changes that are on disk.
    pub fn flushed(&self) -> u64 {
        self.flushed.load(Ordering::Acquire)
    }

    /// Marks all changes before this number as durable.
    pub fn set_flushed(&self, before: u64) {
        self.flushed.store(before, Ordering::Release);
    }

    /// Returns when the change with this number and epoch is on disk. Concurrent callers share a
    /// flush. `applied` returns the number of changes before the flush. `then` runs after it,
    /// before any caller returns. A disk failure fails all later calls until the database is
    /// reopened.
    pub fn flush<T>(
        &self,
        sequence: u64,
        epoch: Epoch,
        applied: impl FnOnce() -> (u64, T),
        then: impl FnOnce(T) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        let is_lost = || self.epoch() != epoch;
        if is_lost() || !self.is_flushed(sequence) {
            let flush = || {
                let (before, state) = applied();
                if before > self.flushed.load(Ordering::Acquire) {
                    self.sync()
                        .and_then(|()| then(state))
                        .map_err(|error| self.fail_shared(error))?;
                    self.set_flushed(before);
                }
                Ok(())
            };
            self.flushes.join(flush).map_err(StorageError::Shared)?;
        }
        if is_lost() {
            let message = "changes that were made while the disk failed may be lost".to_owned();
            return Err(StorageError::Failed { path: self.path.clone(), message });
        }
        Ok(())
    }

    fn sync(&self) -> Result<(), StorageError> {
        self.check()?;
        self.call(|db| db.flush())?;
        let Some(OpenDatabase { handle, log, blobs }) = &*self.open.read() else { return Ok(()) };
        blobs.sync(handle.log_end()).and_then(|()| check_writes(log)).map_err(|it| self.io(it))
    }

    /// Breaks the next sync, like a faulty disk, for the tests of a store. Returns the log file
    /// that the sync would use.
    ///
    /// # Panics
    /// If the database is not open.
    #[cfg(debug_assertions)]
    #[doc(hidden)]
    pub fn break_sync(&self) -> std::fs::File {
        let device = std::fs::File::open("/dev/null").unwrap();
        std::mem::replace(&mut self.open.write().as_mut().unwrap().log, device)
    }

    fn call<T>(&self, call: impl FnOnce(&sled::Db) -> sled::Result<T>) -> Result<T, StorageError> {
        let handle = self.handle()?;
        call(&handle.db).map_err(|error| self.failed(&handle, error))
    }

    fn failed(&self, handle: &Handle, error: sled::Error) -> StorageError {
        let sled::Error::Io(cause) = error else {
            return StorageError::Failed { path: self.path.clone(), message: error.to_string() };
        };
        // First, so that other callers get this cause, and not that of the stop.
        let error = self.fail(self.io(cause));
        handle.stop();
        error
    }

    fn io(&self, cause: io::Error) -> StorageError {
        StorageError::Io { path: self.path.clone(), cause }
    }
}

pub type KeyValue = (sled::IVec, sled::IVec);
pub use sled::Batch;

/// Returns an unused path beside `path`, for a store that is moved aside.
pub fn unused_path(path: &Path, label: &str) -> PathBuf {
    let named = |n: u32| path.with_extension(format!("{label}-{n}"));
    (1..).map(named).find(|name| !name.exists()).expect("fewer than 2^32 such stores exist")
}

#[cfg(test)]
mod tests;
