//! `SharedDatabase`: a database that many processes use at once. It has the log of a
//! [`Database`](super::Database), and a tree as its index.
//!
//! A read takes no lock, and sees only durable batches. A write locks `NAME.lock` for one batch.
//! Both read only the paths to their records, so neither costs more in a large database. If a
//! writer is killed, the next process applies the rest of the log to the index. If a read meets
//! damage, both copies are read in full, and the whole copy repairs the other.

mod blocks;
mod tree;
mod tree_index;

use std::fs::File;
use std::io;
use std::marker::PhantomData;
use std::ops::{Deref, Range};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use self::blocks::{BlockFile, damaged};
pub use self::tree::{KeyOrder, RecordTree};
use self::tree_index::TreeIndex;
use super::batch::WriteBatch;
use super::end::{EndFile, LogEnd};
use super::files::{DatabaseFiles, unused_path};
use super::index::{RecordIndex as _, SledIndex};
use super::log::BatchLog;
use super::migration::{self, FormerLayout};
use super::recovery::{self, LOSS_KEY, Recovered};
use super::{is_log_sparse, of_store, warn_of_loss};
use crate::storage::health::{DiskWatch, FirstFailure, StoreHealth};
use crate::storage::{StorageError, reserve, warn};
use crate::{file_lock, pause, private_file};

/// The first bytes of the keys of derived records, which are in the index alone.
pub const DERIVED_KEYS: Range<u8> = 0x80..0xff;

/// The path to which a database was moved, and what was wrong with it.
type UnusableDatabase = (PathBuf, &'static str);

/// The rules of a store for its records.
pub trait RecordSchema: Sized {
    const FORMER: FormerLayout;

    /// The consequence of a lost batch, in words for the operator.
    const EFFECT_OF_LOSS: &str;

    /// Sets a record in the tree, and updates the records with [`DERIVED_KEYS`], such as counts.
    /// They must not depend on the order of the changes, because a compaction reorders the log.
    fn set(tree: &mut RecordTree, key: &[u8], value: Option<&[u8]>) -> io::Result<()>;

    /// Makes the records that a loss has left consistent.
    fn repair(records: &mut Transaction<Self>) -> io::Result<()>;
}

pub struct SharedDatabase<S> {
    path: PathBuf,
    /// The index file of the last read or write, with its cache.
    blocks: Mutex<Option<Arc<BlockFile>>>,
    failure: FirstFailure,
    /// The length of the log at the last failed compaction.
    postponed_at: AtomicU64,
    watch: DiskWatch,
    rebuilds: AtomicU64,
    schema: PhantomData<S>,
}

/// The changes of one batch. Reads see them.
pub struct Transaction<S> {
    log: BatchLog,
    index: TreeIndex<S>,
    batch: WriteBatch,
}

impl<S: RecordSchema> SharedDatabase<S> {
    /// Opens, migrates or creates the database in the directory `path`. A database that is beyond
    /// repair, or too old, is moved aside and replaced.
    pub fn open(path: &Path) -> Result<(Self, Option<UnusableDatabase>), StorageError> {
        let database = Self {
            path: path.to_owned(),
            blocks: Mutex::default(),
            failure: FirstFailure::default(),
            postponed_at: AtomicU64::new(0),
            watch: DiskWatch::default(),
            rebuilds: AtomicU64::new(0),
            schema: PhantomData,
        };
        if let Some(parent) = path.parent().filter(|it| !it.as_os_str().is_empty() && !it.exists())
        {
            private_file::make_directory(parent).map_err(of_store(path))?;
        }
        let _lock = database.lock()?;
        let (label, finding) = match database.prepare() {
            Err(StorageError::Failed { .. }) => ("damaged", "was damaged"),
            Err(StorageError::FormerVersion { .. }) => ("former", "is of a former version"),
            prepared => return prepared.map(|()| (database, None)),
        };
        let aside = unused_path(path, label);
        DatabaseFiles(path).rename(&aside)?;
        database.prepare().map(|()| (database, Some((aside, finding))))
    }

    /// Gives `read` the durable records. It is called again after the repair of damage.
    pub fn read<T>(&self, read: impl Fn(&RecordTree) -> io::Result<T>) -> Result<T, StorageError> {
        self.watch.during(|| read(&self.latest()?.0.tree)).or_else(|_| {
            // Without the lock, a head or a file that is being replaced looks like damage.
            let _lock = self.lock()?;
            Ok(self.begin(|records| read(records))?.1)
        })
    }

    /// Makes the changes of `change` durable, all or none. No other write comes between its reads
    /// and its changes. It is called again after the repair of damage.
    pub fn write<T>(
        &self,
        change: impl Fn(&mut Transaction<S>) -> io::Result<T>,
    ) -> Result<T, StorageError> {
        pause::wait_for_backup();
        let _lock = self.lock()?;
        self.check()?;
        let (mut records, result) =
            self.begin(change).map_err(|error| self.failure.record(error))?;
        self.commit(&mut records)?;
        self.compact_if_sparse(records);
        Ok(result)
    }

    /// Reads both copies in full, and repairs either from the other.
    pub fn scrub(&self) -> Result<(), StorageError> {
        let _lock = self.lock()?;
        // This spares the rebuild after a kill. The recovery deals with any error.
        let _ = self.catch_up();
        self.recover().map(drop)
    }

    /// Rewrites both copies, so that no removed record stays in them.
    pub fn purge(&self) -> Result<(), StorageError> {
        let _lock = self.lock()?;
        self.compact(self.recover()?).map_err(|cause| {
            let why = format!("it cannot be rewritten, and still has removed records: {cause}");
            of_store(&self.path)(io::Error::new(cause.kind(), why))
        })
    }

    /// Lets a failed database take writes again. Returns whether it had failed.
    pub fn reopen(&self) -> Result<bool, StorageError> {
        if self.check().is_ok() || reserve::shortage(&self.path).is_some() {
            return self.check().map(|()| false);
        }
        self.failure.reset(self.scrub()).map(|()| true)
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

    fn latest(&self) -> io::Result<(TreeIndex<S>, LogEnd)> {
        let open = self.blocks.lock().clone();
        let latest = TreeIndex::latest(&self.path, open);
        *self.blocks.lock() = latest.as_ref().ok().map(|(index, _)| index.tree.blocks.clone());
        latest
    }

    /// The lock is outside the directory, which may be moved aside. All methods below need it.
    fn lock(&self) -> Result<File, StorageError> {
        file_lock::hold(&self.path.with_added_extension("lock")).map_err(of_store(&self.path))
    }

    fn prepare(&self) -> Result<(), StorageError> {
        let path = &self.path;
        if !path.try_exists().map_err(of_store(path))? {
            // An operator may remove the directory to forget all records.
            DatabaseFiles(path).remove()?;
            private_file::make_directory(path).map_err(of_store(path))?;
        }
        let is_new = migration::prepare(path, S::FORMER)?;
        if SledIndex::is_closed(path) && DatabaseFiles(path).check_log().is_err() {
            // Release 0.6.0 has kept the second copy in sled.
            Recovered::<SledIndex>::from_disk(path)?;
        }
        self.begin(|_| Ok(()))?;
        if is_new {
            self.rebuilds.store(0, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Calls `change` on the current records. After any error, repairs them and calls it again.
    fn begin<T>(
        &self,
        change: impl Fn(&mut Transaction<S>) -> io::Result<T>,
    ) -> Result<(Transaction<S>, T), StorageError> {
        let attempt = |mut records| change(&mut records).map(|result| (records, result));
        let first = self.watch.during(|| self.catch_up()).and_then(attempt);
        first.or_else(|_| attempt(self.recover()?).map_err(of_store(&self.path)))
    }

    /// Applies the batches that a killed writer has left in the log alone. Fails if the log, its
    /// end file and the index differ in any other way.
    fn catch_up(&self) -> io::Result<Transaction<S>> {
        let (mut index, indexed) = self.latest()?;
        let confirmed = LogEnd::read(&self.path)?.ok_or_else(damaged)?;
        let mut log = BatchLog::open(&self.path, Some(confirmed), true)?.ok_or_else(damaged)?;
        if log.generation != indexed.generation || log.bytes < indexed.bytes {
            return Err(damaged());
        }
        if log.bytes > indexed.bytes {
            let survey = log.read_unconfirmed(indexed.bytes, |batch| index.apply(batch))?;
            if survey.lost > 0 || survey.is_damaged() || survey.is_newer {
                return Err(damaged());
            }
        }
        let end = log.end(index.contents());
        if confirmed != indexed && confirmed != end {
            return Err(damaged());
        }
        let mut records = Transaction { log, index, batch: WriteBatch::default() };
        if end != indexed {
            records.confirm(&self.path)?;
        }
        Ok(records)
    }

    fn recover(&self) -> Result<Transaction<S>, StorageError> {
        let io = of_store(&self.path);
        let Recovered { log, index, was_rebuilt, .. } = Recovered::from_disk(&self.path)?;
        self.rebuilds.fetch_add(was_rebuilt.into(), Ordering::Relaxed);
        let mut records = Transaction { log, index, batch: WriteBatch::default() };
        if let Some(loss) = records.get(LOSS_KEY).map_err(io)? {
            warn_of_loss(&self.path, &String::from_utf8_lossy(&loss), S::EFFECT_OF_LOSS);
            S::repair(&mut records).and_then(|()| records.remove(LOSS_KEY)).map_err(io)?;
            self.commit(&mut records)?;
        }
        records.index.publish(records.end()).map_err(io)?;
        Ok(records)
    }

    fn commit(&self, records: &mut Transaction<S>) -> Result<(), StorageError> {
        let batch = std::mem::take(&mut records.batch);
        if batch.0.is_empty() {
            return Ok(());
        }
        let commit = || {
            // The blocks come first, so that a full disk leaves no batch that the index cannot
            // take.
            records.index.write()?;
            records.log.append(&batch)?;
            records.log.file.sync_data()?;
            records.log.synced = records.log.bytes;
            records.confirm(&self.path)
        };
        self.watch.during(commit).map_err(|cause| self.failure.record(of_store(&self.path)(cause)))
    }

    fn compact_if_sparse(&self, records: Transaction<S>) {
        let end = records.end();
        let compacted = if is_log_sparse(end, self.postponed_at.load(Ordering::Relaxed)) {
            let compacted = self.compact(records);
            self.postponed_at
                .store(if compacted.is_ok() { 0 } else { end.bytes }, Ordering::Relaxed);
            compacted
        } else if records.index.is_sparse() {
            records.index.compact(&self.path, end)
        } else {
            return;
        };
        // The batch is durable. The disk may lack only the space for a second file, or the copy has
        // met damage. If the recovery fails, the next write reports that.
        if let Err(error) = compacted {
            warn(format_args!("cannot compact `{}` now: {error}", self.path.display()));
            let _ = self.recover();
        }
    }

    fn compact(&self, mut records: Transaction<S>) -> io::Result<()> {
        let generation = records.log.generation + 1;
        records.log = recovery::log_of(&self.path, generation, &mut records.index)?;
        records.confirm(&self.path)?;
        let end = records.end();
        records.index.compact(&self.path, end)?;
        // An open file would keep its space.
        *self.blocks.lock() = None;
        Ok(())
    }
}

impl<S: RecordSchema> Transaction<S> {
    pub fn insert(&mut self, key: &[u8], value: &[u8]) -> io::Result<()> {
        if self.index.set(key, Some(value))? {
            self.batch.insert(key, value);
        }
        Ok(())
    }

    pub fn remove(&mut self, key: &[u8]) -> io::Result<()> {
        if self.index.set(key, None)? {
            self.batch.remove(key);
        }
        Ok(())
    }

    fn end(&self) -> LogEnd {
        self.log.end(self.index.contents())
    }

    /// Records that the log is durable, and shows its batches to readers.
    fn confirm(&mut self, database: &Path) -> io::Result<()> {
        let end = self.end();
        EndFile::open(database)?.write(end)?;
        self.index.publish(end)
    }
}

impl<S> Deref for Transaction<S> {
    type Target = RecordTree;

    fn deref(&self) -> &RecordTree {
        &self.index.tree
    }
}

#[cfg(test)]
mod tests;
