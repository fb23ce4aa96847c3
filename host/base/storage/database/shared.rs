//! `SharedDatabase`: a database that many processes use at once. It has the log of a
//! [`Database`], and a tree as its index.
//!
//! A read takes no lock, and sees only durable batches. A write locks `NAME.lock` for one batch.
//! Both read only the paths to their records, so neither costs more in a large database. The index
//! is written for many batches at once, and when a process opens or closes the database. If a read
//! meets damage, both copies are read in full, and the whole copy repairs the other.

mod blocks;
mod tree;
mod tree_index;
mod confirmed;
mod compaction;

use std::fs::File;
use std::io;
use std::ops::{Deref, Range};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::JoinHandle;

use parking_lot::Mutex;

use self::confirmed::ConfirmedRecords;
pub use self::tree::{KeyOrder, RecordTree};
use super::batch::WriteBatch;
use super::files::{DatabaseFiles, unused_path};
use super::migration::{self, FormerLayout};
use super::recovery::{LOSS_KEY, Recovered};
use super::{Database, of_store, warn_of_loss};
use crate::storage::health::{DiskWatch, FirstFailure, StoreHealth};
use crate::storage::{StorageError, reserve};
use crate::{file_lock, pause, private_file};

/// The first bytes of the keys of derived records, which are in the index alone.
pub const DERIVED_KEYS: Range<u8> = 0x80..0xff;

/// Most bytes of the log that the index on disk lacks: about 1,000 proofs. Another process reads
/// them all when it opens the database.
const UNINDEXED_BYTES_MAX: u64 = 1 << 20;

/// The path to which a database was moved, and what was wrong with it.
type UnusableDatabase = (PathBuf, &'static str);

/// The rules of a store for its records.
pub trait RecordSchema: Sized + Send + 'static {
    const FORMER: FormerLayout;

    /// The consequence of a lost batch, in words for the operator.
    const EFFECT_OF_LOSS: &str;

    /// Sets a record in the tree, and updates the records with [`DERIVED_KEYS`], such as counts.
    /// They must not depend on the order of the changes, because a compaction reorders the log.
    fn set(tree: &mut RecordTree, key: &[u8], value: Option<&[u8]>) -> io::Result<()>;

    /// Makes the records that a loss has left consistent.
    fn repair(records: &mut Transaction<Self>) -> io::Result<()>;
}

pub struct SharedDatabase<S: RecordSchema> {
    path: PathBuf,
    /// The records of the last read or write.
    known: Arc<Mutex<Option<ConfirmedRecords<S>>>>,
    failure: FirstFailure,
    /// The length of the log at the last failed compaction.
    postponed_at: Arc<AtomicU64>,
    /// The thread of the last compaction.
    compaction: Mutex<Option<JoinHandle<()>>>,
    watch: DiskWatch,
    rebuilds: AtomicU64,
}

/// The changes of one batch. Reads see them.
pub struct Transaction<S> {
    records: ConfirmedRecords<S>,
    batch: WriteBatch,
}

impl<S: RecordSchema> SharedDatabase<S> {
    /// Opens, migrates or creates the database in the directory `path`. A database that is beyond
    /// repair, or too old, is moved aside and replaced.
    pub fn open(path: &Path) -> Result<(Self, Option<UnusableDatabase>), StorageError> {
        let database = Self::at(path);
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

    fn at(path: &Path) -> Self {
        Self {
            path: path.to_owned(),
            known: Arc::default(),
            failure: FirstFailure::default(),
            postponed_at: Arc::default(),
            compaction: Mutex::default(),
            watch: DiskWatch::default(),
            rebuilds: AtomicU64::new(0),
        }
    }

    /// Fails if the log of the database at `path` is damaged, or has a loss that is not accepted.
    /// Changes nothing, and the database may be in use.
    pub fn inspect(path: &Path) -> Result<(), StorageError> {
        if !migration::is_complete(path).map_err(of_store(path))? {
            return Database::inspect(path, S::FORMER, |_| {});
        }
        let mut loss = None;
        DatabaseFiles(path).read_log(|batch| {
            for (_, text) in batch.changes().filter(|(key, _)| *key == LOSS_KEY) {
                loss = text.map(|text| String::from_utf8_lossy(text).into_owned());
            }
            Ok(())
        })?;
        loss.map_or(Ok(()), |message| Err(StorageError::Failed { path: path.to_owned(), message }))
    }

    /// Gives `read` the durable records. It is called again after the repair of damage.
    pub fn read<T>(&self, read: impl Fn(&RecordTree) -> io::Result<T>) -> Result<T, StorageError> {
        self.watch.during(|| read(&self.latest()?)).or_else(|_| {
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
        let (changed, result) = self.begin(change).map_err(|error| self.failure.record(error))?;
        self.compact_if_sparse(&self.commit(changed)?);
        Ok(result)
    }

    /// Reads both copies in full, and repairs either from the other.
    pub fn scrub(&self) -> Result<(), StorageError> {
        let _lock = self.lock()?;
        // This spares the rebuild after a kill. The recovery deals with any error.
        let _ = self.catch_up();
        self.recover().map(drop)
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

    /// Any change of the records shows in the end file, so a reader looks no further.
    fn latest(&self) -> io::Result<RecordTree> {
        match &*self.known.lock() {
            Some(known) if known.is_latest() => return Ok(known.index.tree.clone()),
            _ => {}
        }
        Ok(self.confirmed()?.index.tree)
    }

    fn confirmed(&self) -> io::Result<ConfirmedRecords<S>> {
        let mut known = self.known.lock();
        let records = ConfirmedRecords::read(&self.path, known.take())?;
        Ok(known.insert(records).clone())
    }

    fn lock_path(&self) -> PathBuf {
        self.path.with_added_extension("lock")
    }

    /// The lock is outside the directory, which may be moved aside. All methods below need it.
    fn lock(&self) -> Result<File, StorageError> {
        file_lock::hold(&self.lock_path()).map_err(of_store(&self.path))
    }

    fn prepare(&self) -> Result<(), StorageError> {
        let path = &self.path;
        if !path.try_exists().map_err(of_store(path))? {
            // An operator may remove the directory to forget all records.
            DatabaseFiles(path).remove()?;
            private_file::make_directory(path).map_err(of_store(path))?;
        }
        let is_new = migration::prepare(path, S::FORMER)?;
        self.begin(|_| Ok(()))?;
        self.update_index();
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
        let attempt = |records| {
            let mut changed = Transaction::on(records);
            change(&mut changed).map(|result| (changed, result))
        };
        let first = self.watch.during(|| self.catch_up()).and_then(attempt);
        first.or_else(|_| attempt(self.recover()?).map_err(of_store(&self.path)))
    }

    /// Confirms the batches that a killed writer has left in the log alone. Fails if the log, its
    /// end file and the index differ in any other way.
    fn catch_up(&self) -> io::Result<ConfirmedRecords<S>> {
        let mut records = self.confirmed()?;
        if records.apply_unconfirmed(&self.path)? {
            self.confirm(&mut records)?;
        }
        Ok(records)
    }

    /// Writes the confirmed batches to the index. After a failure, they stay in the log alone.
    fn update_index(&self) {
        if let Ok(mut records) = self.confirmed()
            && records.unindexed_bytes() > 0
        {
            let _ = self.watch.during(|| self.publish(&mut records));
        }
    }

    fn recover(&self) -> Result<ConfirmedRecords<S>, StorageError> {
        let io = of_store(&self.path);
        // Only an index with all batches can repair the log.
        self.update_index();
        let Recovered { log, index, was_rebuilt, .. } = Recovered::from_disk(&self.path)?;
        self.rebuilds.fetch_add(was_rebuilt.into(), Ordering::Relaxed);
        let mut changed =
            Transaction::on(ConfirmedRecords::new(&self.path, log, index).map_err(io)?);
        if let Some(loss) = changed.get(LOSS_KEY).map_err(io)? {
            warn_of_loss(&self.path, &String::from_utf8_lossy(&loss), S::EFFECT_OF_LOSS);
            S::repair(&mut changed).and_then(|()| changed.remove(LOSS_KEY)).map_err(io)?;
        }
        let mut records = self.commit(changed)?;
        self.publish(&mut records).map_err(io)?;
        Ok(records)
    }

    fn commit(&self, changed: Transaction<S>) -> Result<ConfirmedRecords<S>, StorageError> {
        let Transaction { mut records, batch } = changed;
        if batch.0.is_empty() {
            return Ok(records);
        }
        let commit = || {
            // The blocks come first, so that a full disk cannot let the log run ahead.
            if records.unindexed_bytes() + batch.0.len() as u64 > UNINDEXED_BYTES_MAX {
                records.index.write()?;
            }
            records.log.append(&batch)?;
            records.log.file.sync_data()?;
            records.log.synced = records.log.bytes;
            self.confirm(&mut records).map(|()| records)
        };
        self.watch.during(commit).map_err(|cause| self.failure.record(of_store(&self.path)(cause)))
    }

    fn confirm(&self, records: &mut ConfirmedRecords<S>) -> io::Result<()> {
        // Without this lock, a reader in this process would read the new batch from the log.
        let mut known = self.known.lock();
        records.confirm()?;
        let former = known.replace(records.clone());
        // Readers need not wait while the former nodes are freed.
        drop((known, former));
        Ok(())
    }

    /// Confirms the records, and writes all of them to the index.
    fn publish(&self, records: &mut ConfirmedRecords<S>) -> io::Result<()> {
        records.index.write()?;
        self.confirm(records)
    }
}

impl<S: RecordSchema> Drop for SharedDatabase<S> {
    /// Gives the last batches their second copy, unless another process is at work.
    fn drop(&mut self) {
        drop(self.compaction.get_mut().take().map(JoinHandle::join));
        let is_behind = self.known.lock().as_ref().is_some_and(|it| it.unindexed_bytes() > 0);
        if is_behind && let Ok(Some(_lock)) = file_lock::try_hold(&self.lock_path()) {
            self.update_index();
        }
    }
}

impl<S: RecordSchema> Transaction<S> {
    fn on(records: ConfirmedRecords<S>) -> Self {
        Self { records, batch: WriteBatch::default() }
    }

    pub fn insert(&mut self, key: &[u8], value: &[u8]) -> io::Result<()> {
        if self.records.index.set(key, Some(value))? {
            self.batch.insert(key, value);
        }
        Ok(())
    }

    pub fn remove(&mut self, key: &[u8]) -> io::Result<()> {
        if self.records.index.set(key, None)? {
            self.batch.remove(key);
        }
        Ok(())
    }
}

impl<S> Deref for Transaction<S> {
    type Target = RecordTree;

    fn deref(&self) -> &RecordTree {
        &self.records.index.tree
    }
}

#[cfg(test)]
mod tests;
