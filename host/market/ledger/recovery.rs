//! The reading of a ledger: at a start, after a failure of the disk, and for a check or a search.

use std::fs::File;
use std::mem::take;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::atomic::Ordering;

use compute_base::private_file;
use compute_base::storage::{LogRecord, RecordIter, RequiredFile, StorageError, if_exists, warn};

use super::record::LedgerRecord;
use super::{Ledger, LedgerState, damaged, framing, state_of, tail};

impl Ledger {
    /// Reads all records, also those before the checkpoint, and changes nothing.
    pub fn inspect(path: &Path) -> Result<(), StorageError> {
        let file = if_exists(private_file::open_regular(path)).map_err(StorageError::at(path))?;
        let Some(file) = file else { return Ok(()) };
        let confirmed = confirmed_bytes(path)?;
        read_records(path, &file, 0, confirmed, |_, _| {})?;
        check_length(path, file.metadata().map_err(StorageError::at(path))?.len(), confirmed)
    }

    /// Gives `each` all records, while others append.
    pub fn for_each(&self, mut each: impl FnMut(LedgerRecord)) -> Result<(), StorageError> {
        let file = private_file::open_regular(&self.path).map_err(StorageError::at(&self.path))?;
        let confirmed = self.state.lock().end;
        read_records(&self.path, &file, 0, confirmed, |record, _| each(record)).map(drop)
    }

    /// Lets a failed ledger go on with all its records, and returns whether it had failed.
    pub fn reopen(&self) -> Result<bool, StorageError> {
        if self.check().is_ok() {
            return Ok(false);
        }
        let state = &mut *self.state.lock();
        let write_again = || {
            self.file.write_all_at(&state.unsynced, state.end - state.unsynced.len() as u64)?;
            self.file.set_len(state.end)?;
            self.file.sync_data()
        };
        write_again().map_err(StorageError::at(&self.path))?;
        self.load(state)?;
        self.has_failed.store(false, Ordering::SeqCst);
        Ok(true)
    }

    /// Replaces the books by those of the file. What is only in memory stays.
    pub(super) fn load(&self, state: &mut LedgerState) -> Result<(), StorageError> {
        let at = StorageError::at(&self.path);
        let checkpoints = state.checkpoints.restart();
        let (books, end) = checkpoints.load(&self.file).map_err(at)?;
        let mut read = LedgerState { books, end, checkpoints, unsynced: Vec::new() };
        let apply = |record, payload_bytes| read.apply(record, payload_bytes, &self.file);
        let confirmed = confirmed_bytes(&self.path)?.max(state.end);
        let torn = read_records(&self.path, &self.file, end, confirmed, apply)?;
        // An operator may have restored a whole, older ledger on purpose.
        check_length(&self.path, read.end, confirmed).unwrap_or_else(warn);
        let has_failed =
            std::mem::replace(&mut read.books.index.has_failed, self.has_failed.clone());
        if has_failed.load(Ordering::SeqCst) {
            return Err(at(std::io::Error::other(
                "its index cannot be read; start again, or remove `ledger.index`",
            )));
        }
        if !torn.is_empty() {
            let kept = self.path.with_extension(format!("torn-{}", read.end));
            private_file::replace(&kept, &torn).map_err(at)?;
            warn(format_args!("moved the incomplete end of the ledger to `{}`", kept.display()));
            self.file.set_len(read.end).map_err(at)?;
        }
        for (account, book) in &state.books.accounts {
            read.books.account_mut(account).held = book.held;
        }
        read.books.needed = take(&mut state.books.needed);
        read.books.undecided = take(&mut state.books.undecided);
        *state = read;
        Ok(())
    }
}

fn confirmed_bytes(path: &Path) -> Result<u64, StorageError> {
    let confirmed = RequiredFile::Ledger.confirmed_bytes(state_of(path));
    Ok(confirmed.map_err(StorageError::at(path))?.unwrap_or(0))
}

fn check_length(path: &Path, bytes: u64, confirmed: u64) -> Result<(), StorageError> {
    if bytes >= confirmed {
        return Ok(());
    }
    let message = format!(
        "it has lost its last entries: {bytes} of {confirmed} bytes are left; restore a newer backup, \
        or accept that with `node fsck --forget ledger`"
    );
    Err(StorageError::Failed { path: path.to_owned(), message })
}

/// Gives `each` the records from `start` on, with their lengths. Returns the tail that a crash has
/// torn; any other damage is an error.
fn read_records(
    path: &Path,
    file: &File,
    start: u64,
    confirmed: u64,
    mut each: impl FnMut(LedgerRecord, usize),
) -> Result<Vec<u8>, StorageError> {
    let at = StorageError::at(path);
    let end = file.metadata().map_err(at)?.len();
    for record in RecordIter::new(framing(), file.try_clone().map_err(at)?, start, end) {
        match record.map_err(at)? {
            LogRecord::Whole { payload, .. } => {
                let newer = |_| StorageError::Version { path: path.to_owned() };
                each(serde_json::from_slice(&payload).map_err(newer)?, payload.len());
            }
            LogRecord::Damaged { offset, .. } if end - offset > framing().bytes_max() as u64 => {
                return Err(damaged(path, offset));
            }
            LogRecord::Damaged { offset, .. } => {
                let mut bytes = vec![0; (end - offset) as usize];
                file.read_exact_at(&mut bytes, offset).map_err(at)?;
                let is_torn = tail::is_torn(&framing(), offset, &bytes);
                is_torn.then_some(()).ok_or_else(|| damaged(path, offset))?;
                return check_length(path, offset, confirmed).map(|()| bytes);
            }
        }
    }
    Ok(Vec::new())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::account::Account;
    use crate::entry::{EntryKind, LedgerEntry};

    #[test]
    fn a_reopened_ledger_has_what_a_failed_sync_has_lost() {
        let directory = tempfile::tempdir().unwrap();
        let ledger = Ledger::open(&directory.path().join("ledger"), 100).unwrap();
        let (owner, amount) = (Account::Owner("anna".to_owned()), "1".parse().unwrap());
        let entry = LedgerEntry::new(EntryKind::Earning, Account::House, owner.clone(), amount);
        let append = || ledger.lock().append(LedgerRecord::Entry(entry.clone()));
        append().and_then(|()| ledger.flush()).unwrap();
        let synced = ledger.file.metadata().unwrap().len();
        append().unwrap();
        ledger.lock().account_mut(&owner).held = amount;
        ledger.file.write_all_at(&[0; 20], synced).unwrap();
        ledger.has_failed.store(true, Ordering::SeqCst);
        assert!(ledger.flush().is_err() && append().is_err());

        assert!(ledger.reopen().unwrap());
        append().and_then(|()| ledger.flush()).unwrap();
        let book = &ledger.lock().accounts[&owner];
        assert_eq!((book.last.entries, book.held), (3, amount));
    }
}
