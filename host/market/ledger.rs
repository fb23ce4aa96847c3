//! `Ledger`: a file of records that only grows, and the books that follow from it.
//!
//! A record is JSON in a [`RecordLog`]. Callers append under one lock, and then share a flush.

mod record;
mod tail;
mod index;
mod books;
mod checkpoint;
mod recovery;

use std::fs::{File, OpenOptions};
use std::ops::{Deref, DerefMut};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use compute_base::blocking::blocking;
use compute_base::digest::Digest;
use compute_base::storage::{
    AsyncGroupCommit, DiskWatch, GroupCommit, RecordLog, RequiredFile, StorageError, StoreHealth,
};
use compute_base::{pause, private_file};
use parking_lot::{Mutex, MutexGuard};

pub use self::books::{Books, ManualEntry};
use self::checkpoint::Checkpoints;
pub use self::record::{
    AcceptedOrder, Authorship, Earned, LedgerRecord, RewardCursor, UnsoldResults,
};
use super::account::Account;
use super::entry::LedgerEntry;
use super::seal::json;

const DOMAIN: &str = "compute-host ledger v1";

/// Longest record: a price list with all its lanes.
const RECORD_BYTES_MAX: usize = 60 << 10;

/// Records between two checkpoints. A start reads up to four times as many.
pub const CHECKPOINT_EVERY: u64 = 32_768;

pub struct Ledger {
    path: PathBuf,
    file: File,
    framing: RecordLog,
    state: Mutex<LedgerState>,
    flushes: GroupCommit<()>,
    async_flushes: AsyncGroupCommit,
    /// Set by a failed sync or read, until [`Ledger::reopen`].
    has_failed: Arc<AtomicBool>,
    watch: DiskWatch,
}

struct LedgerState {
    books: Books,
    end: u64,
    checkpoints: Checkpoints,
    /// The last bytes before `end`, which a failed sync may lose. Each caller waits for its own.
    unsynced: Vec<u8>,
}

impl LedgerState {
    /// Applies the record that follows `end`.
    fn apply(&mut self, record: LedgerRecord, payload_bytes: usize, file: &File) {
        self.books.apply(record, self.end);
        self.end += RecordLog::bytes(payload_bytes) as u64;
        self.checkpoints.count_record(&mut self.books, file, self.end);
    }
}

/// Exclusive access to the books, so that a check and its entry are one step.
pub struct LedgerGuard<'a> {
    ledger: &'a Ledger,
    state: MutexGuard<'a, LedgerState>,
}

impl Ledger {
    /// Opens or creates the ledger, and reads it from its last checkpoint on. A tail that a crash
    /// has torn is moved to a file beside it. Any other damage is an error, and changes nothing.
    pub fn open(path: &Path, checkpoint_every: u64) -> Result<Self, StorageError> {
        let at = StorageError::at(path);
        let mut options = OpenOptions::new();
        let options = options.read(true).write(true).create(true).truncate(false);
        let file = private_file::open(path, options).map_err(at)?;
        private_file::sync_directory_of(path).map_err(at)?;
        private_file::sync_and_evict(&file).map_err(at)?;
        let checkpoints = Checkpoints::of(path, checkpoint_every);
        let state =
            LedgerState { books: Books::default(), end: 0, checkpoints, unsynced: Vec::new() };
        let ledger = Self {
            path: path.to_owned(),
            file,
            framing: framing(),
            flushes: GroupCommit::default(),
            async_flushes: AsyncGroupCommit::default(),
            has_failed: Arc::default(),
            watch: DiskWatch::default(),
            state: Mutex::new(state),
        };
        ledger.load(&mut ledger.state.lock())?;
        if !ledger.lock().accounts.is_empty() {
            ledger.flush()?;
        }
        Ok(ledger)
    }

    pub fn lock(&self) -> LedgerGuard<'_> {
        LedgerGuard { ledger: self, state: self.state.lock() }
    }

    /// Makes all records durable that were appended before this call.
    pub fn flush(&self) -> Result<(), StorageError> {
        self.flushes.join(|| {
            if let Err(error) = self.sync() {
                tracing::error!("cannot flush `{}`: {error}", self.path.display());
                self.has_failed.store(true, Ordering::SeqCst);
            }
        });
        self.check()
    }

    fn sync(&self) -> std::io::Result<()> {
        pause::wait_for_backup();
        let (end, has_entries) = {
            let state = self.state.lock();
            (state.end, !state.books.accounts.is_empty())
        };
        self.watch.during(|| self.file.sync_data())?;
        // Linux reports a lost write only once, so a later sync proves nothing.
        if self.has_failed.load(Ordering::SeqCst) {
            return Ok(());
        }
        {
            let state = &mut *self.state.lock();
            let synced = state.unsynced.len().saturating_sub((state.end - end) as usize);
            state.unsynced.drain(..synced);
        }
        if has_entries {
            RequiredFile::Ledger.confirm(state_of(&self.path), end)?;
        }
        Ok(())
    }

    /// Does the same as [`Ledger::flush`], but all waiting tasks together occupy one thread.
    pub async fn flush_async(self: &Arc<Self>) -> Result<(), StorageError> {
        let ledger = self.clone();
        let flush = async {
            // Without a thread, the flush has not happened.
            if blocking(move || ledger.flush()).await.is_err() {
                self.has_failed.store(true, Ordering::SeqCst);
            }
        };
        self.async_flushes.join(flush).await;
        self.check()
    }

    /// Returns an error if the ledger accepts no records.
    pub fn check(&self) -> Result<(), StorageError> {
        if !self.has_failed.load(Ordering::SeqCst) {
            return Ok(());
        }
        let message = "a write did not reach the disk, or a read has failed; check the disk";
        Err(StorageError::Failed { path: self.path.clone(), message: message.to_owned() })
    }

    pub fn health(&self) -> StoreHealth {
        let problem = self.watch.check(&self.path).and_then(|()| self.check()).err();
        StoreHealth { problem, rebuilds: 0 }
    }

    /// Reads the entry of an account that follows its first `earlier`.
    pub fn entry(&self, account: &Account, earlier: u64) -> Result<LedgerEntry, StorageError> {
        let offset = self.lock().entry_offset(account, earlier).ok_or_else(|| {
            let message = "its index is damaged; stop the node, and remove `ledger.index`";
            StorageError::Failed { path: self.path.clone(), message: message.to_owned() }
        })?;
        match self.read(offset)? {
            LedgerRecord::Entry(entry) | LedgerRecord::Reward { entry: Some(entry), .. } => {
                Ok(entry)
            }
            _ => Err(damaged(&self.path, offset)),
        }
    }

    fn read(&self, offset: u64) -> Result<LedgerRecord, StorageError> {
        let at = StorageError::at(&self.path);
        let mut length = [0; 4];
        self.file.read_exact_at(&mut length, offset).map_err(at)?;
        let end = offset + RecordLog::bytes(u32::from_le_bytes(length) as usize) as u64;
        let payload = self.framing.read_at(&self.file, offset, end).map_err(at)?;
        let record = payload.and_then(|payload| serde_json::from_slice(&payload).ok());
        record.ok_or_else(|| damaged(&self.path, offset))
    }

    /// Reads a record on which new ones depend. If that fails, the ledger accepts none.
    fn read_or_fail(&self, offset: u64) -> Option<LedgerRecord> {
        let fail = |error: &StorageError| {
            tracing::error!("{error}");
            self.has_failed.store(true, Ordering::SeqCst);
        };
        self.read(offset).inspect_err(fail).ok()
    }
}

fn state_of(ledger: &Path) -> &Path {
    ledger.parent().unwrap_or(ledger)
}

fn framing() -> RecordLog {
    RecordLog::new(DOMAIN, &[], RECORD_BYTES_MAX)
}

fn damaged(path: &Path, offset: u64) -> StorageError {
    let message = format!("the record at byte {offset} is damaged; restore it from a backup");
    StorageError::Failed { path: path.to_owned(), message }
}

impl LedgerGuard<'_> {
    /// Appends a record and applies it. Acknowledge it only after [`Ledger::flush`].
    pub fn append(&mut self, record: LedgerRecord) -> Result<(), StorageError> {
        let Ledger { path, file, framing, has_failed, watch, .. } = self.ledger;
        self.ledger.check()?;
        let (start, payload, mut bytes) = (self.state.end, json(&record), Vec::new());
        if payload.len() > RECORD_BYTES_MAX {
            let message = format!("a record has more than {RECORD_BYTES_MAX} bytes");
            return Err(StorageError::Failed { path: path.clone(), message });
        }
        framing.write(start, &payload, &mut bytes);
        if let Err(error) = watch.during(|| file.write_all_at(&bytes, start)) {
            has_failed.fetch_or(file.set_len(start).is_err(), Ordering::SeqCst);
            return Err(StorageError::at(path)(error));
        }
        self.state.unsynced.extend(bytes);
        self.state.apply(record, payload.len(), file);
        Ok(())
    }

    /// Returns the terms of a task or a video.
    pub fn accepted(&self, id: &str) -> Option<AcceptedOrder> {
        match self.ledger.read_or_fail(self.accepted_offset(id)?)? {
            LedgerRecord::Order(order) => Some(order),
            _ => None,
        }
    }

    /// Returns the earnings that a dispute of a claim would reverse.
    pub fn authors(&self, claim: &Digest) -> Vec<Authorship> {
        let author = |offset| match self.ledger.read_or_fail(offset)? {
            LedgerRecord::Authorship(author) => Some(author),
            _ => None,
        };
        self.author_offsets(claim).into_iter().filter_map(author).collect()
    }
}

impl Deref for LedgerGuard<'_> {
    type Target = Books;

    fn deref(&self) -> &Books {
        &self.state.books
    }
}

impl DerefMut for LedgerGuard<'_> {
    fn deref_mut(&mut self) -> &mut Books {
        &mut self.state.books
    }
}
