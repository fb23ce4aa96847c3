//! `Database`: ordered records that change in atomic batches. A batch is durable once it is in the
//! log. sled has the same records and answers all queries; either copy is rebuilt from the other.
//!
//! | path          | content                                                |
//! |---------------|--------------------------------------------------------|
//! | `NAME/log-N`  | the batches; each compaction raises the generation `N` |
//! | `NAME.end`    | the confirmed end of the log                           |
//! | `NAME/index/` | sled                                                   |
//! | `NAME/db`     | a stub, at which releases without a log stop           |

mod batch;
mod sled_file;
mod page_store;
mod pages;
mod index;
mod end;
mod log;
mod files;
mod migration;
mod recovery;
mod range;
pub mod shared;

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

pub use self::batch::WriteBatch;
use self::end::{EndFile, LogEnd};
pub use self::files::{DatabaseFiles, unused_path};
use self::index::{RecordIndex as _, SledIndex};
use self::log::{BatchLog, NewLog};
pub use self::migration::FormerLayout;
use self::range::RecordRange;
use self::recovery::{LOSS_KEY, Recovered};
use self::sled_file::KEYS_END;
use super::group_commit::GroupCommit;
use super::health::{DiskWatch, FirstFailure, StoreHealth};
use super::{StorageError, reserve, warn};
use crate::pause;

/// A log is compacted when it has twice the size of its records, and so many bytes more.
const SLACK_BYTES: u64 = 1 << 20;

pub type KeyValue = (sled::IVec, sled::IVec);

/// The time at which the two copies of a database that had a clean end are checked.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum RecordCheck {
    /// Both are read in full, so that damage is repaired while the other copy is whole.
    AtOpening,
    /// Only the records in use are read. Damage there lets the log rebuild the index.
    OnUse,
}

/// The order of its locks is `end`, `writer`, `index`, `log_of_unchecked`.
pub struct Database {
    path: PathBuf,
    /// Locked while the log is synced or replaced.
    end: Mutex<EndFile>,
    writer: Mutex<LogWriter>,
    index: Mutex<SledIndex>,
    /// The log as far as it is written, until the index has been read in full or rebuilt.
    log_of_unchecked: Mutex<Option<BatchLog>>,
    flushed: Mutex<Change>,
    flushes: GroupCommit<()>,
    failure: FirstFailure,
    watch: DiskWatch,
    rebuilds: AtomicU64,
    _lock: File,
}

struct LogWriter {
    log: BatchLog,
    latest: Change,
    /// The length of the log at its last failed compaction.
    postponed_at: u64,
}

/// An applied batch, which may not be durable yet.
#[derive(Clone, Copy, Debug, Default)]
pub struct Change {
    /// The number of reopenings before it. Each may lose the changes that were not flushed.
    epoch: u64,
    number: u64,
}

impl Database {
    /// Opens, migrates or creates the database in the directory `path`. [`StorageError::Failed`]
    /// means that it is damaged beyond repair. The caller must look at [`Database::loss`].
    pub fn open(path: &Path, former: FormerLayout) -> Result<Self, StorageError> {
        Self::open_with(path, former, RecordCheck::AtOpening)
    }

    pub fn open_with(
        path: &Path,
        former: FormerLayout,
        check: RecordCheck,
    ) -> Result<Self, StorageError> {
        let lock = DatabaseFiles(path).lock().map_err(of_store(path))?;
        let is_new = migration::prepare(path, former)?;
        let unread = if check == RecordCheck::OnUse { Recovered::unread(path) } else { None };
        let log_of_unchecked = Mutex::new(unread.as_ref().map(|unread| unread.log.clone()));
        let Recovered { log, end, index, was_rebuilt } =
            unread.map_or_else(|| Recovered::from_disk(path), Ok)?;
        Ok(Self {
            path: path.to_owned(),
            end: Mutex::new(end),
            writer: Mutex::new(LogWriter { log, latest: Change::default(), postponed_at: 0 }),
            index: Mutex::new(index),
            log_of_unchecked,
            flushed: Mutex::default(),
            flushes: GroupCommit::default(),
            failure: FirstFailure::default(),
            watch: DiskWatch::default(),
            rebuilds: AtomicU64::new((was_rebuilt && !is_new).into()),
            _lock: lock,
        })
    }

    /// Opens a temporary copy for `inspect`, also of a database that is in use. A damaged log is an
    /// error, and so is a failure of the copy: [`StorageError::Unchecked`].
    pub fn inspect<T>(
        path: &Path,
        former: FormerLayout,
        inspect: impl FnOnce(&Self) -> T,
    ) -> Result<T, StorageError> {
        DatabaseFiles(path).check_log()?;
        let unchecked = |cause| StorageError::Unchecked { path: path.to_owned(), cause };
        let (scratch, copy) =
            DatabaseFiles(path).copy().map_err(|cause| unchecked(cause.to_string()))?;
        // The index of the copy needs space too, and sled can hide the cause of a failed write.
        let shortage = |error: &StorageError| {
            let is_full = error.is_no_space() || reserve::shortage(scratch.path()).is_some();
            is_full.then(|| unchecked(io::Error::from(io::ErrorKind::StorageFull).to_string()))
        };
        let damage = |message| StorageError::Failed { path: path.to_owned(), message };
        let of_original = |error: StorageError| match (shortage(&error), error) {
            (Some(shortage), _) => shortage,
            (None, StorageError::Failed { message, .. }) => damage(message),
            (None, other) => other,
        };
        let database = Self::open(&copy, former).map_err(of_original)?;
        if let Some(loss) = database.loss().map_err(of_original)? {
            return Err(damage(loss));
        }
        let inspected = inspect(&database);
        database.check().err().and_then(|error| shortage(&error)).map_or(Ok(inspected), Err)
    }

    /// Reopens a failed database, so that it reflects what is on disk. The caller makes no change
    /// meanwhile, and afterwards reads all derived state again.
    pub fn reopen(&self) -> Result<(), StorageError> {
        if !self.has_failed() || reserve::shortage(&self.path).is_some() {
            return self.check();
        }
        let (mut end, mut writer) = (self.end.lock(), self.writer.lock());
        let mut index = self.index.lock();
        index.close();
        *self.log_of_unchecked.lock() = None;
        let recovered = match Recovered::from_disk(&self.path) {
            Ok(recovered) => recovered,
            Err(error) => return self.failure.reset(Err(error)),
        };
        let latest = Change { epoch: writer.latest.epoch + 1, number: 0 };
        *writer = LogWriter { log: recovered.log, latest, postponed_at: 0 };
        (*end, *index) = (recovered.end, recovered.index);
        self.rebuilds.fetch_add(recovered.was_rebuilt.into(), Ordering::Relaxed);
        *self.flushed.lock() = latest;
        self.failure.reset(Ok(()))
    }

    /// Describes the batches that both copies have lost, until [`Database::accept_loss`].
    pub fn loss(&self) -> Result<Option<String>, StorageError> {
        Ok(self.get(LOSS_KEY)?.map(|text| String::from_utf8_lossy(&text).into_owned()))
    }

    /// Warns of a loss and its `effect`, and goes on after `repair`, which makes the remaining
    /// records consistent.
    pub fn accept_loss(&self, effect: &str, mut repair: WriteBatch) -> Result<(), StorageError> {
        warn_of_loss(&self.path, &self.loss()?.unwrap_or_default(), effect);
        repair.remove(LOSS_KEY);
        self.flush(self.apply(repair)?)
    }

    /// Marks the database as failed: all later changes fail until it is reopened.
    pub fn fail(&self, error: StorageError) -> StorageError {
        self.failure.record(error)
    }

    /// Returns whether the database must be reopened.
    pub fn has_failed(&self) -> bool {
        self.check().is_err()
    }

    /// Returns the error if the database has failed.
    pub fn check(&self) -> Result<(), StorageError> {
        self.failure.check()
    }

    /// Never waits for the disk.
    pub fn health(&self) -> StoreHealth {
        let problem = self.watch.check(&self.path).and_then(|()| self.check()).err();
        StoreHealth { problem, rebuilds: self.rebuilds.load(Ordering::Relaxed) }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn get(&self, key: &[u8]) -> Result<Option<sled::IVec>, StorageError> {
        self.in_index(|index| index.get(key))
    }

    /// Returns the records whose keys begin with `prefix`, in key order.
    pub fn prefixed(&self, prefix: &[u8]) -> RecordRange<'_> {
        let Some(last) = prefix.iter().rposition(|byte| *byte < u8::MAX) else {
            return self.between(prefix, KEYS_END);
        };
        self.between(prefix, &[&prefix[..last], &[prefix[last] + 1]].concat())
    }

    /// Returns the records with keys from `from` (inclusive) to `to` (exclusive).
    pub fn between(&self, from: &[u8], to: &[u8]) -> RecordRange<'_> {
        RecordRange::new(self, from.to_vec()..to.to_vec())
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

    /// Applies a batch. After any crash or fault, all of it is there or nothing.
    pub fn apply(&self, batch: WriteBatch) -> Result<Change, StorageError> {
        pause::wait_for_backup();
        let mut writer = self.writer.lock();
        self.check()?;
        self.on_disk(|| writer.log.append(&batch))?;
        if let Some(log) = &mut *self.log_of_unchecked.lock() {
            log.bytes = writer.log.bytes;
        }
        self.in_index(|index| index.apply(&batch))?;
        writer.latest.number += 1;
        Ok(writer.latest)
    }

    pub fn latest_change(&self) -> Change {
        self.writer.lock().latest
    }

    /// Returns when the change is durable. Concurrent callers share a sync.
    pub fn flush(&self, change: Change) -> Result<(), StorageError> {
        let is_durable = || {
            let flushed = self.flushed.lock();
            flushed.epoch == change.epoch && flushed.number >= change.number
        };
        if !is_durable() {
            // An error stays in `failure`.
            self.flushes.join(|| drop(self.commit()));
        }
        if is_durable() {
            return Ok(());
        }
        self.check()?;
        let lost = io::Error::other("changes that were made while the disk failed may be lost");
        Err(of_store(&self.path)(lost))
    }

    fn commit(&self) -> Result<(), StorageError> {
        let mut end = self.end.lock();
        let (latest, file, confirmed) = {
            let writer = self.writer.lock();
            self.check()?;
            (writer.latest, writer.log.file.clone(), self.end_of(&writer.log))
        };
        if latest.number == self.flushed.lock().number {
            return Ok(());
        }
        self.on_disk(|| file.sync_data().and_then(|()| end.write(confirmed)))?;
        *self.flushed.lock() = latest;

        let mut writer = self.writer.lock();
        writer.log.synced = confirmed.bytes;
        if is_log_sparse(writer.log.end(confirmed.contents), writer.postponed_at) {
            self.compact(&mut end, &mut writer)?;
            if self.in_index(|index| index.is_sparse())? {
                self.rebuild_index(&writer.log)?;
            }
        }
        Ok(())
    }

    /// Frees the space of all removed records now.
    pub fn shrink(&self) -> Result<(), StorageError> {
        let (mut end, mut writer) = (self.end.lock(), self.writer.lock());
        self.compact(&mut end, &mut writer)?;
        self.rebuild_index(&writer.log)
    }

    /// Does the same, and fails if a removed record may stay in the log or the index.
    pub fn purge(&self) -> Result<(), StorageError> {
        let generation = self.writer.lock().log.generation;
        self.shrink()?;
        if self.writer.lock().log.generation > generation {
            return Ok(());
        }
        let why = "its log cannot be rewritten, and still has removed records; free disk space";
        Err(of_store(&self.path)(io::Error::other(why)))
    }

    /// Replaces the log by one with only the current records. Queries go on meanwhile.
    fn compact(&self, end: &mut EndFile, writer: &mut LogWriter) -> Result<(), StorageError> {
        self.check()?;
        let records = self.prefixed(&[]).map(|pair| pair.map_err(io::Error::other));
        let new = match NewLog::write(&self.path, writer.log.generation + 1, records, &self.watch) {
            Ok(new) => new,
            // The former log is whole, and the disk may lack only the space for a second one.
            Err(error) => {
                warn(format_args!("cannot compact `{}` now: {error}", self.path.display()));
                writer.postponed_at = writer.log.bytes;
                return self.check();
            }
        };
        self.in_index(|index| index.confirm(new.contents))?;
        *self.log_of_unchecked.lock() = None;
        writer.log = self.on_disk(|| new.install())?;
        writer.postponed_at = 0;
        let confirmed = self.end_of(&writer.log);
        self.on_disk(|| end.write(confirmed))
    }

    /// sled hardly ever shortens its file.
    fn rebuild_index(&self, log: &BatchLog) -> Result<(), StorageError> {
        let mut index = self.index.lock();
        let rebuilt = recovery::rebuild_again(&self.path, log, &mut index, &self.watch);
        rebuilt.map_err(|cause| self.fail(of_store(&self.path)(cause)))
    }

    fn end_of(&self, log: &BatchLog) -> LogEnd {
        log.end(self.index.lock().contents())
    }

    /// `call` is repeated if it meets damage that the opening has not looked for.
    fn in_index<T>(
        &self,
        call: impl Fn(&mut SledIndex) -> io::Result<T>,
    ) -> Result<T, StorageError> {
        let mut index = self.index.lock();
        self.on_disk(|| {
            call(&mut index).or_else(|error| {
                let log = self.log_of_unchecked.lock().take().ok_or(error)?;
                recovery::repair_index(&self.path, &log, &mut index)?;
                self.rebuilds.fetch_add(1, Ordering::Relaxed);
                call(&mut index)
            })
        })
    }

    fn on_disk<T>(&self, call: impl FnOnce() -> io::Result<T>) -> Result<T, StorageError> {
        self.watch.during(call).map_err(|cause| self.fail(of_store(&self.path)(cause)))
    }

    /// Lets the next flush fail, like a faulty disk, for the tests of a store.
    #[cfg(debug_assertions)]
    pub fn break_sync(&self) {
        self.end.lock().file = File::open("/dev/null").expect("Linux has this device");
    }
}

/// `postponed_at` is the length of the log at its last failed compaction.
fn is_log_sparse(end: LogEnd, postponed_at: u64) -> bool {
    end.bytes > 2 * NewLog::bytes_for(end.contents).max(postponed_at) + SLACK_BYTES
}

fn warn_of_rebuilt_log(path: &Path) {
    warn(format_args!("rebuilt the damaged log of `{}` from its index, in full", path.display()));
}

fn warn_of_loss(path: &Path, loss: &str, effect: &str) {
    warn(format_args!("the store `{}` is damaged: {loss}; {effect}", path.display()));
}

fn of_store(path: &Path) -> impl Fn(io::Error) -> StorageError + Copy + '_ {
    |cause| StorageError::Io { path: path.to_owned(), cause }
}

#[cfg(test)]
mod tests;
