//! `Ledger`: a file of records that only grows, and the books that follow from it.
//!
//! A record is JSON in a [`RecordLog`]. Callers append under one lock, and then share a flush.

mod record;
mod tail;
mod index;
mod books;
mod checkpoint;

use std::fs::{File, OpenOptions};
use std::ops::{Deref, DerefMut, Range};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use compute_base::blocking::blocking;
use compute_base::digest::Digest;
use compute_base::private_file;
use compute_base::storage::{
    AsyncGroupCommit, GroupCommit, LogRecord, RecordIter, RecordLog, StorageError,
};
use parking_lot::{Mutex, MutexGuard};

pub use self::books::{Books, ManualEntry};
use self::checkpoint::Checkpoints;
pub use self::record::{AcceptedOrder, Authorship, Earned, LedgerRecord, RewardCursor};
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
    /// After a failed flush, nobody knows which records are on disk until the file is read again.
    has_failed: Arc<AtomicBool>,
}

struct LedgerState {
    books: Books,
    end: u64,
    checkpoints: Checkpoints,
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
        let checkpoints = Checkpoints::of(path, checkpoint_every);
        let (books, end) = checkpoints.load(&file).map_err(at)?;
        let ledger = Self {
            path: path.to_owned(),
            file,
            framing: RecordLog::new(DOMAIN, &[], RECORD_BYTES_MAX),
            flushes: GroupCommit::default(),
            async_flushes: AsyncGroupCommit::default(),
            has_failed: books.index.has_failed.clone(),
            state: Mutex::new(LedgerState { books, end, checkpoints }),
        };
        ledger.replay()?;
        ledger.check()?;
        Ok(ledger)
    }

    fn replay(&self) -> Result<(), StorageError> {
        let at = StorageError::at(&self.path);
        let mut state = self.state.lock();
        let len = self.file.metadata().map_err(at)?.len();
        let file = self.file.try_clone().map_err(at)?;
        for record in RecordIter::new(self.framing.clone(), file, state.end, len) {
            match record.map_err(at)? {
                LogRecord::Whole { payload, .. } => {
                    let newer = |_| StorageError::Version { path: self.path.clone() };
                    let record = serde_json::from_slice(&payload).map_err(newer)?;
                    state.apply(record, payload.len(), &self.file);
                }
                LogRecord::Damaged { offset, .. } => return self.move_torn_tail(offset..len),
            }
        }
        Ok(())
    }

    fn move_torn_tail(&self, tail: Range<u64>) -> Result<(), StorageError> {
        let at = StorageError::at(&self.path);
        if tail.end - tail.start > self.framing.bytes_max() as u64 {
            return Err(self.damaged(tail.start));
        }
        let mut bytes = vec![0; (tail.end - tail.start) as usize];
        self.file.read_exact_at(&mut bytes, tail.start).map_err(at)?;
        if !tail::is_torn(&self.framing, tail.start, &bytes) {
            return Err(self.damaged(tail.start));
        }
        let kept = self.path.with_extension(format!("torn-{}", tail.start));
        private_file::replace(&kept, &bytes).map_err(at)?;
        tracing::warn!("moved the incomplete end of the ledger to `{}`", kept.display());
        self.file.set_len(tail.start).map_err(at)
    }

    fn damaged(&self, offset: u64) -> StorageError {
        let message = format!("the record at byte {offset} is damaged; restore it from a backup");
        StorageError::Failed { path: self.path.clone(), message }
    }

    pub fn lock(&self) -> LedgerGuard<'_> {
        LedgerGuard { ledger: self, state: self.state.lock() }
    }

    /// Makes all records durable that were appended before this call.
    pub fn flush(&self) -> Result<(), StorageError> {
        self.flushes.join(|| {
            if let Err(error) = self.file.sync_data() {
                tracing::error!("cannot flush `{}`: {error}", self.path.display());
                self.has_failed.store(true, Ordering::SeqCst);
            }
        });
        self.check()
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
        let message = "a write did not reach the disk, or a read has failed; check the disk, and restart the node";
        Err(StorageError::Failed { path: self.path.clone(), message: message.to_owned() })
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
            _ => Err(self.damaged(offset)),
        }
    }

    fn read(&self, offset: u64) -> Result<LedgerRecord, StorageError> {
        let at = StorageError::at(&self.path);
        let mut length = [0; 4];
        self.file.read_exact_at(&mut length, offset).map_err(at)?;
        let end = offset + RecordLog::bytes(u32::from_le_bytes(length) as usize) as u64;
        let payload = self.framing.read_at(&self.file, offset, end).map_err(at)?;
        let record = payload.and_then(|payload| serde_json::from_slice(&payload).ok());
        record.ok_or_else(|| self.damaged(offset))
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

impl LedgerGuard<'_> {
    /// Appends a record and applies it. Acknowledge it only after [`Ledger::flush`].
    pub fn append(&mut self, record: LedgerRecord) -> Result<(), StorageError> {
        let Ledger { path, file, framing, has_failed, .. } = self.ledger;
        self.ledger.check()?;
        let (start, payload, mut bytes) = (self.state.end, json(&record), Vec::new());
        if payload.len() > RECORD_BYTES_MAX {
            let message = format!("a record has more than {RECORD_BYTES_MAX} bytes");
            return Err(StorageError::Failed { path: path.clone(), message });
        }
        framing.write(start, &payload, &mut bytes);
        if let Err(error) = file.write_all_at(&bytes, start) {
            has_failed.fetch_or(file.set_len(start).is_err(), Ordering::SeqCst);
            return Err(StorageError::at(path)(error));
        }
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
