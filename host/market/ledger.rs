//! `Ledger`: a file of records that only grows, and the books that follow from it.
//!
//! A record is JSON in a [`RecordLog`]. Callers append under one lock, and then share a flush.

mod record;
mod books;

use std::fs::{File, OpenOptions};
use std::ops::{Deref, DerefMut, Range};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use compute_base::blocking::blocking;
use compute_base::private_file;
use compute_base::storage::{
    AsyncGroupCommit, GroupCommit, LogRecord, RecordIter, RecordLog, StorageError,
};
use parking_lot::{Mutex, MutexGuard};

pub use self::books::{Books, Payer};
pub use self::record::{AcceptedOrder, Authorship, Earned, LedgerRecord, RewardCursor};
use super::entry::LedgerEntry;
use super::seal::json;

const DOMAIN: &str = "compute-host ledger v1";

/// Longest record: a price list with all its lanes.
const RECORD_BYTES_MAX: usize = 60 << 10;

pub struct Ledger {
    path: PathBuf,
    file: File,
    framing: RecordLog,
    state: Mutex<LedgerState>,
    flushes: GroupCommit<()>,
    async_flushes: AsyncGroupCommit,
    /// After a failed flush, nobody knows which records are on disk until the file is read again.
    has_failed: AtomicBool,
}

#[derive(Default)]
struct LedgerState {
    books: Books,
    end: u64,
}

/// Exclusive access to the books, so that a check and its entry are one step.
pub struct LedgerGuard<'a> {
    ledger: &'a Ledger,
    state: MutexGuard<'a, LedgerState>,
}

impl Ledger {
    /// Opens or creates the ledger. An incomplete last record is moved to a file beside it. Any
    /// other damage is an error, and changes nothing.
    pub fn open(path: &Path) -> Result<Self, StorageError> {
        let at = StorageError::at(path);
        let mut options = OpenOptions::new();
        let options = options.read(true).write(true).create(true).truncate(false);
        let file = private_file::open(path, options).map_err(at)?;
        private_file::sync_directory_of(path).map_err(at)?;
        let ledger = Self {
            path: path.to_owned(),
            file,
            framing: RecordLog::new(DOMAIN, &[], RECORD_BYTES_MAX),
            state: Mutex::default(),
            flushes: GroupCommit::default(),
            async_flushes: AsyncGroupCommit::default(),
            has_failed: AtomicBool::new(false),
        };
        ledger.replay()?;
        Ok(ledger)
    }

    fn replay(&self) -> Result<(), StorageError> {
        let (at, mut state) = (StorageError::at(&self.path), self.state.lock());
        let len = self.file.metadata().map_err(at)?.len();
        let file = self.file.try_clone().map_err(at)?;
        for record in RecordIter::new(self.framing.clone(), file, 0, len) {
            match record.map_err(at)? {
                LogRecord::Whole { offset, payload } => {
                    let newer = |_| StorageError::Version { path: self.path.clone() };
                    state.end = offset + RecordLog::bytes(payload.len()) as u64;
                    let place = offset..state.end;
                    state.books.apply(serde_json::from_slice(&payload).map_err(newer)?, place);
                }
                LogRecord::Damaged { offset, bytes } if offset + bytes == len => {
                    self.move_torn_record(offset..len)?;
                }
                LogRecord::Damaged { offset, .. } => return Err(self.damaged(offset)),
            }
        }
        Ok(())
    }

    /// Moves the beginning of a record whose write a crash has ended. Bytes that are as long as
    /// their length field says may be a complete record that was acknowledged, so they are damage.
    fn move_torn_record(&self, tail: Range<u64>) -> Result<(), StorageError> {
        let at = StorageError::at(&self.path);
        if tail.end - tail.start > self.framing.bytes_max() as u64 {
            return Err(self.damaged(tail.start));
        }
        let mut bytes = vec![0; (tail.end - tail.start) as usize];
        self.file.read_exact_at(&mut bytes, tail.start).map_err(at)?;
        let is_cut = bytes.first_chunk().is_none_or(|length| {
            let length = u32::from_le_bytes(*length) as usize;
            length <= RECORD_BYTES_MAX && bytes.len() < RecordLog::bytes(length)
        });
        // Some file systems extend a file before they write its bytes.
        if !is_cut && bytes.iter().any(|byte| *byte != 0) {
            return Err(self.damaged(tail.start));
        }
        let kept = self.path.with_extension(format!("torn-{}", tail.start));
        private_file::replace(&kept, &bytes).map_err(at)?;
        tracing::warn!("moved an incomplete record of the ledger to `{}`", kept.display());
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
        let message = "a write did not reach the disk; check the disk, and restart the node";
        Err(StorageError::Failed { path: self.path.clone(), message: message.to_owned() })
    }

    /// Reads the entry at a place that [`Books::places`] has returned.
    pub fn read(&self, place: &Range<u64>) -> Result<LedgerEntry, StorageError> {
        let payload = self.framing.read_at(&self.file, place.start, place.end);
        let payload = payload.map_err(StorageError::at(&self.path))?;
        match payload.and_then(|payload| serde_json::from_slice(&payload).ok()) {
            Some(LedgerRecord::Entry(entry) | LedgerRecord::Reward { entry: Some(entry), .. }) => {
                Ok(entry)
            }
            _ => Err(self.damaged(place.start)),
        }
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
        let end = start + bytes.len() as u64;
        self.state.end = end;
        self.state.books.apply(record, start..end);
        Ok(())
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
