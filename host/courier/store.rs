//! Store of the courier: receipts to be forwarded, received bundles, and the ledger of credit. All
//! files are in one directory:
//!
//! | name         |                                                                      |
//! |--------------|----------------------------------------------------------------------|
//! | `queue/`     | the database; `keys` lists its contents                              |
//! | `bundles/`   | the bundles to be forwarded, with a sidecar each                     |
//! | `received/`  | the received bundles, with a sidecar each                            |
//! | `partial/`   | what has arrived of bundles whose delivery was interrupted           |
//! | `pruned/`    | the manifests of pruned increments                                   |
//! | `withdrawn/` | the orders of dropped versions                                       |
//! | `archive/`   | acknowledgements                                                     |
//!
//! `catalogs-v1/` beside them belongs to the commands that send increments.
//!
//! A change is one batch: all of it is applied or none, together with the tally. A change is on
//! disk before it is reported.

mod bundles;
mod records;
mod archive;
mod keys;
mod tally;
mod newest;
mod withdrawn;
mod notices;
mod outbox;
mod clock;
mod ledger;
mod unpublished;
mod conflicts;
mod repeats;
mod folders;
mod inbox;
mod partial;
mod reindex;
mod check;
mod mark;
mod fsck;
mod inspect;

use std::collections::HashMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicU64;

use parking_lot::{Mutex, RwLock};
use serde::Serialize;
use serde::de::DeserializeOwned;

use self::archive::Archive;
pub(crate) use self::archive::{ArchiveOffset, ArchivedAck, Damage};
use self::bundles::BundleFiles;
pub use self::bundles::blob_of;
pub(crate) use self::check::FsckReport;
pub(crate) use self::conflicts::InboxConflicts;
pub(crate) use self::folders::{ReceivedFolder, StoredIncrement};
pub(crate) use self::inbox::NewBundle;
pub(crate) use self::keys::DestinationTag;
pub(crate) use self::ledger::{ARCHIVED_AT_ONCE, Credit, CreditTotals};
pub(crate) use self::mark::{FoundMark, InboxDoubt, InboxFolder, InboxMark, MarkOrigin, list_of};
pub(crate) use self::notices::DeliveryNotice;
pub use self::outbox::Submission;
pub(crate) use self::outbox::{BreakerRecord, FailedAttempt, SubmitResult};
pub(crate) use self::partial::{PartialBundle, PartialBundles, PartialFile, PartialId};
use self::records::NamedRecord;
pub(crate) use self::records::{Received, ReceivedVersion, StatedFile, VerifiedReply};
pub(crate) use self::repeats::ContentSum;
pub(crate) use self::tally::CourierTally;
use self::tally::{LatestTally, ScrubCursor};
pub(crate) use self::unpublished::UnpublishedBundle;
use crate::base::private_file;
use crate::storage::{
    self, Change, Database, FormerLayout, NotARecord, RecordCheck, Reserve, StagedFile,
    StorageError, StoreHealth, WriteBatch,
};

const FORMER: FormerLayout = FormerLayout { in_pieces: &[], changes: Some(keys::TALLY) };

#[derive(Debug, thiserror::Error)]
pub enum CourierStoreError {
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(
        "the courier's store `{}` is damaged: {message}; `node courier fsck` rebuilds it \
        from the bundles and the archive",
        path.display()
    )]
    Damaged { path: PathBuf, message: String },
    #[error("cannot add a record of {bytes} bytes to `{}`: a record has 1 to {max} \
    bytes", path.display())]
    RecordLength { path: PathBuf, bytes: usize, max: usize },
    #[error("`{}` has format {found}, and this program reads format {known}; use the version that \
    wrote it", path.display())]
    Format { path: PathBuf, found: u16, known: u16 },
    #[error("{0}; `node courier fsck` reports all damage, and rebuilds the indexes")]
    ArchiveDamaged(Damage),
    #[error(
        "the archive has lost acknowledgements: `{}` has {bytes} bytes, and the database has \
        recorded {known}; restore the file from a backup, or run `node courier fsck` to \
        continue without them",
        path.display()
    )]
    ArchiveShort { path: PathBuf, bytes: u64, known: u64 },
    #[error(
        "the database may be an older copy: `{}` has {bytes} bytes of acknowledgements that it \
        has not recorded, more than a crash leaves; `node courier fsck` adds them to the \
        database",
        path.display()
    )]
    ArchiveLong { path: PathBuf, bytes: u64 },
    #[error("cannot add {count} acknowledgements to `{}` at once: the maximum is \
    {max}", path.display())]
    TooManyEntries { path: PathBuf, count: usize, max: usize },
}

impl CourierStoreError {
    fn at(path: &Path) -> impl Fn(io::Error) -> Self + Copy + '_ {
        move |cause| StorageError::at(path)(cause).into()
    }
}

impl From<CourierStoreError> for StorageError {
    fn from(error: CourierStoreError) -> Self {
        match error {
            CourierStoreError::Storage(error) => error,
            error => Self::Owner(Box::new(error)),
        }
    }
}

pub struct CourierStore {
    directory: PathBuf,
    database: Database,
    /// Locked by each caller that makes a change.
    latest: Mutex<LatestTally>,
    /// Locked by a caller that scans all records.
    checking: Mutex<()>,
    bundles: BundleFiles,
    received: BundleFiles,
    partial: PartialBundles,
    archive: Mutex<Archive>,
    /// Lock against removal of a bundle that a record is about to need. Read-locked from the time a
    /// bundle gets its name until a record needs it. Write-locked while bundles that no record
    /// needs are removed. Lock order: this lock, then the archive's, then the tally's.
    bundle_gc: RwLock<()>,
    /// Grows with each change of folders that is not a part of a delivery.
    revision: AtomicU64,
}

impl CourierStore {
    /// Opens or creates the store in `directory`. No other process may have it open. A store that
    /// is damaged, or has lost data, is not opened: the error tells how to rebuild it.
    pub fn open(directory: &Path) -> Result<Self, CourierStoreError> {
        Self::open_with(directory, RecordCheck::AtOpening)
    }

    pub fn open_with(directory: &Path, check: RecordCheck) -> Result<Self, CourierStoreError> {
        Self::open_at(directory, &directory.join("queue"), check)
    }

    /// Opens the store with the database at `queue`.
    fn open_at(
        directory: &Path,
        queue: &Path,
        check: RecordCheck,
    ) -> Result<Self, CourierStoreError> {
        let io = |cause| StorageError::Io { path: directory.to_owned(), cause };
        private_file::make_directory(directory).map_err(io)?;
        let database = Database::open_with(queue, FORMER, check).map_err(|error| match error {
            StorageError::Failed { path, message } => CourierStoreError::Damaged { path, message },
            other => other.into(),
        })?;
        let tally = read_tally(&database, directory)?;
        let archive = Archive::open(directory.join("archive"), tally.archive_end)?;
        let store = Self {
            directory: directory.to_owned(),
            database,
            latest: Mutex::new(LatestTally { tally, scrub: None }),
            checking: Mutex::default(),
            bundles: BundleFiles::new(directory.join("bundles")),
            received: received_in(directory),
            partial: PartialBundles::new(directory.join("partial")),
            archive: Mutex::new(archive),
            bundle_gc: RwLock::new(()),
            revision: AtomicU64::new(0),
        };
        if tally.changes == 0 {
            // The tally precedes all bundles, so that their presence reveals a lost database.
            store.change(|change| {
                change.put(keys::TALLY.to_vec(), &tally);
                Ok(())
            })?;
        }
        store.bundles.remove_staged_leftovers()?;
        store.received.remove_staged_leftovers()?;
        Ok(store)
    }

    /// Sets the disk reserve that later bundles must leave free. Only the first call has an effect.
    pub fn set_reserve(&self, reserve: &Reserve) {
        [&self.bundles, &self.received]
            .into_iter()
            .for_each(|bundles| bundles.set_reserve(reserve.clone()));
        self.partial.set_reserve(reserve.clone());
    }

    pub(crate) const fn partial(&self) -> &PartialBundles {
        &self.partial
    }

    pub fn health(&self) -> StoreHealth {
        self.database.health()
    }

    /// Reopens a store that has failed. Returns whether the store had failed. Afterwards it
    /// reflects what is on disk.
    pub fn reopen(&self) -> Result<bool, CourierStoreError> {
        if !self.database.has_failed() {
            return Ok(false);
        }
        let _exclusive = self.bundle_gc.write();
        let (mut archive, mut latest) = (self.archive.lock(), self.latest.lock());
        self.database.reopen()?;
        let read = || {
            let tally = read_tally(&self.database, &self.directory)?;
            Ok((tally, Archive::open(self.directory.join("archive"), tally.archive_end)?))
        };
        let (tally, opened) =
            read().map_err(|error: CourierStoreError| self.database.fail(error.into()))?;
        *archive = opened;
        // A scan in progress starts again from the first record.
        let scrub = latest.scrub.take().map(|_| ScrubCursor::default());
        *latest = LatestTally { tally, scrub };
        self.note_revision();
        Ok(true)
    }

    pub fn tally(&self) -> CourierTally {
        self.latest.lock().tally
    }

    /// Creates a file for the bytes of a bundle that is to be forwarded.
    pub fn stage(&self) -> Result<StagedFile, CourierStoreError> {
        Ok(self.bundles.stage()?)
    }

    /// Returns when all changes so far are on disk.
    pub fn flush(&self) -> Result<(), CourierStoreError> {
        self.change(|_| Ok(()))
    }

    /// Makes one change. Returns the result of `edit` when the change is on disk. If `edit` fails,
    /// nothing changes.
    fn change<T>(
        &self,
        edit: impl FnOnce(&mut CourierChange<'_>) -> Result<T, CourierStoreError>,
    ) -> Result<T, CourierStoreError> {
        let (result, unflushed) = self.apply(edit)?;
        self.make_durable(&[unflushed]).map(|()| result)
    }

    /// Makes one change for each item, which sees those before it. They share one sync.
    fn change_each<I, T>(
        &self,
        items: impl IntoIterator<Item = I>,
        edit: impl Fn(&mut CourierChange<'_>, I) -> Result<T, CourierStoreError>,
    ) -> Result<Vec<T>, CourierStoreError> {
        let applied = items.into_iter().map(|item| self.apply(|change| edit(change, item)));
        let (results, unflushed): (Vec<_>, Vec<_>) = applied.collect::<Result<_, _>>()?;
        self.make_durable(&unflushed).map(|()| results)
    }

    /// The last change does not stand for the others: the database may have been reopened between.
    fn make_durable(&self, changes: &[Change]) -> Result<(), CourierStoreError> {
        Ok(changes.iter().try_for_each(|change| self.database.flush(*change))?)
    }

    fn apply<T>(
        &self,
        edit: impl FnOnce(&mut CourierChange<'_>) -> Result<T, CourierStoreError>,
    ) -> Result<(T, Change), CourierStoreError> {
        let mut latest = self.latest.lock();
        // A failed database can show a part of a batch, which `edit` would take for durable.
        self.database.check()?;
        let (tally, scrub) = (latest.tally, latest.scrub.clone());
        let mut change = CourierChange {
            database: &self.database,
            batch: WriteBatch::default(),
            tally,
            scrub,
            current: HashMap::new(),
            is_empty: true,
        };
        let result = edit(&mut change)?;
        let CourierChange { mut batch, tally: mut changed, scrub, is_empty, .. } = change;
        if is_empty && changed == tally {
            return Ok((result, self.database.latest_change()));
        }
        changed.changes += 1;
        batch.insert(keys::TALLY, storage::encode(&changed));
        let unflushed = self.database.apply(batch)?;
        *latest = LatestTally { tally: changed, scrub };
        Ok((result, unflushed))
    }

    fn get<T: DeserializeOwned>(&self, key: &[u8]) -> Result<Option<T>, CourierStoreError> {
        read(&self.database, key)
    }
}

fn received_in(directory: &Path) -> BundleFiles {
    BundleFiles::new(directory.join("received"))
}

/// Refuses a database that has lost a batch, which may have been a credit.
fn read_tally(database: &Database, directory: &Path) -> Result<CourierTally, CourierStoreError> {
    if let Some(loss) = database.loss()? {
        return Err(check::damaged(directory, loss));
    }
    match read(database, keys::TALLY)? {
        None if has_content(directory)? => {
            let message = "it is missing, but its bundles or its archive exist".to_owned();
            Err(check::damaged(directory, message))
        }
        tally => Ok(tally.unwrap_or_default()),
    }
}

/// Returns whether the store's directory contains bundles or acknowledgements.
fn has_content(directory: &Path) -> Result<bool, CourierStoreError> {
    for files in ["bundles", "received"].map(|name| directory.join(name)) {
        for entry in storage::entries(&files)? {
            if entry.map_err(CourierStoreError::at(&files))?.file_name() != "staged" {
                return Ok(true);
            }
        }
    }
    Archive::has_entries(&directory.join("archive"))
}

fn read<T: DeserializeOwned>(
    database: &Database,
    key: &[u8],
) -> Result<Option<T>, CourierStoreError> {
    database.get(key)?.map(|value| decode(database, &value)).transpose()
}

fn decode<T: DeserializeOwned>(database: &Database, value: &[u8]) -> Result<T, CourierStoreError> {
    storage::decode(value).map_err(|error| match error {
        NotARecord::Damaged => CourierStoreError::Damaged {
            path: database.path().to_owned(),
            message: error.to_string(),
        },
        NotARecord::Newer(_) => StorageError::Version { path: database.path().to_owned() }.into(),
    })
}

/// A change that is being made. Its reads do not see its own writes.
struct CourierChange<'a> {
    database: &'a Database,
    batch: WriteBatch,
    tally: CourierTally,
    scrub: Option<ScrubCursor>,
    /// The exception: what [`CourierChange::put_current`] has written.
    current: HashMap<Vec<u8>, Vec<u8>>,
    is_empty: bool,
}

impl CourierChange<'_> {
    fn get<T: DeserializeOwned>(&self, key: &[u8]) -> Result<Option<T>, CourierStoreError> {
        read(self.database, key)
    }

    fn put(&mut self, key: Vec<u8>, value: &impl Serialize) {
        self.put_bytes(key, storage::encode(value));
    }

    fn get_current<T: DeserializeOwned>(&self, key: &[u8]) -> Result<Option<T>, CourierStoreError> {
        match self.current.get(key) {
            Some(value) => decode(self.database, value).map(Some),
            None => self.get(key),
        }
    }

    /// Writes a record that [`CourierChange::get_current`] reads back in the same change.
    fn put_current(&mut self, key: Vec<u8>, value: &impl Serialize) {
        let value = storage::encode(value);
        self.current.insert(key.clone(), value.clone());
        self.put_bytes(key, value);
    }

    fn put_bytes(&mut self, key: Vec<u8>, value: Vec<u8>) {
        self.is_empty = false;
        self.batch.insert(key, value);
    }

    /// Adds an index entry. The key contains all its information.
    fn mark(&mut self, key: Vec<u8>) {
        self.put_bytes(key, Vec::new());
    }

    fn remove(&mut self, key: Vec<u8>) {
        self.is_empty = false;
        self.batch.remove(key);
    }

    /// Writes a live record, which the tally counts. `former` is the record that it replaces, if
    /// any.
    fn put_live<T: NamedRecord>(&mut self, key: Vec<u8>, value: &T, former: Option<&T>) {
        if let Some(former) = former {
            self.count(&key, |tally| tally.remove_live(&key, &former.to_record()));
        }
        let value = value.to_record();
        self.count(&key, |tally| tally.add_live(&key, &value));
        self.put_bytes(key, value);
    }

    fn remove_live(&mut self, key: Vec<u8>, former: &impl NamedRecord) {
        self.count(&key, |tally| tally.remove_live(&key, &former.to_record()));
        self.remove(key);
    }

    /// Counts a record in the tally, and in a scan that has already passed its key.
    fn count(&mut self, key: &[u8], count: impl Fn(&mut CourierTally)) {
        count(&mut self.tally);
        if let Some(scrub) = self.scrub.as_mut().filter(|scrub| *key < *scrub.before) {
            count(&mut scrub.found);
        }
    }
}

#[cfg(test)]
mod formats;
#[cfg(test)]
pub(crate) mod tests;
