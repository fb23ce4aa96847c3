//! The compaction of a [`SharedDatabase`], beside its writers.
//!
//! Log and index are copied from a snapshot, without the lock. The copies then follow the batches
//! that have come meanwhile. Only the last few of those, and the change of names, need the lock.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::thread::Builder;

use super::super::index::RecordIndex as _;
use super::super::log::NewLog;
use super::super::{is_log_sparse, of_store};
use super::blocks::damaged;
use super::confirmed::ConfirmedRecords;
use super::tree_index::{TreeIndex, path_in, path_of_copy};
use super::{RecordSchema, SharedDatabase};
use crate::storage::health::DiskWatch;
use crate::storage::{StorageError, warn};
use crate::{file_lock, pause};

/// Bytes of the log that the copies may lack when the lock is taken.
const LAG_BYTES_MAX: u64 = 64 << 10;

/// Most attempts to get that near. Writers that are faster than the compaction then wait for it.
const ROUNDS_MAX: usize = 16;

struct CompactCopies<S> {
    log: NewLog,
    index: TreeIndex<S>,
    /// The records that they have.
    original: ConfirmedRecords<S>,
}

impl<S: RecordSchema> SharedDatabase<S> {
    /// Rewrites both copies, so that no record that was removed before stays in them.
    pub fn purge(&self) -> Result<(), StorageError> {
        let _alone = file_lock::hold(&self.compaction_lock()).map_err(of_store(&self.path))?;
        if self.compact().is_ok() {
            return Ok(());
        }
        self.scrub()?;
        self.compact().map_err(|cause| {
            let why = format!("it cannot be rewritten, and still has removed records: {cause}");
            of_store(&self.path)(io::Error::new(cause.kind(), why))
        })
    }

    /// Starts a compaction on another thread, if one is due. Without a thread, the next write does.
    pub(super) fn compact_if_sparse(&self, records: &ConfirmedRecords<S>) {
        let mut thread = self.compaction.lock();
        if self.is_sparse(records) && thread.as_ref().is_none_or(|it| it.is_finished()) {
            let mut other = Self::at(&self.path);
            other.known = self.known.clone();
            other.postponed_at = self.postponed_at.clone();
            let builder = Builder::new().name("compaction".to_owned());
            *thread = builder.spawn(move || other.compact_unless_done()).ok();
        }
    }

    fn is_sparse(&self, records: &ConfirmedRecords<S>) -> bool {
        let (end, postponed_at) = (records.end(), self.postponed_at.load(Ordering::Relaxed));
        is_log_sparse(end, postponed_at)
            || records.index.is_sparse() && end.bytes > 2 * postponed_at
    }

    /// Another process may compact the database, or have done so.
    fn compact_unless_done(&self) {
        let Ok(Some(_alone)) = file_lock::try_hold(&self.compaction_lock()) else { return };
        let Some(records) = self.snapshot().ok().filter(|it| self.is_sparse(it)) else { return };
        let compacted = self.compact();
        let postponed_at = if compacted.is_ok() { 0 } else { records.log.bytes };
        self.postponed_at.store(postponed_at, Ordering::Relaxed);
        // The disk may lack only the space for a second file, or the copy has met damage. If the
        // recovery fails, the next write reports that.
        if let Err(error) = compacted {
            warn(format_args!("cannot compact `{}` now: {error}", self.path.display()));
            let _ = self.scrub();
        }
    }

    fn compaction_lock(&self) -> PathBuf {
        self.path.join("lock")
    }

    fn snapshot(&self) -> io::Result<ConfirmedRecords<S>> {
        let _lock = file_lock::hold(&self.lock_path())?;
        self.catch_up()
    }

    fn compact(&self) -> io::Result<()> {
        self.replace_files().inspect_err(|_| drop(fs::remove_file(path_of_copy(&self.path))))
    }

    fn replace_files(&self) -> io::Result<()> {
        let mut copies = CompactCopies::of(&self.path, self.snapshot()?)?;
        for _ in 0..ROUNDS_MAX {
            let records = self.snapshot()?;
            if records.log.bytes <= copies.original.log.bytes + LAG_BYTES_MAX {
                break;
            }
            copies.follow(records)?;
        }
        pause::wait_for_backup();
        let lock = file_lock::hold(&self.lock_path())?;
        copies.follow(self.catch_up()?)?;
        let CompactCopies { log, index, original } = copies;
        let mut new = ConfirmedRecords::new(&self.path, log.install()?, index)?;
        new.confirm()?;
        fs::rename(path_of_copy(&self.path), path_in(&self.path))?;
        *self.known.lock() = None;
        // The last close of the former files frees their space, which takes long.
        drop((lock, original));
        Ok(())
    }
}

impl<S: RecordSchema> CompactCopies<S> {
    fn of(database: &Path, mut original: ConfirmedRecords<S>) -> io::Result<Self> {
        let (generation, watch) = (original.log.generation + 1, DiskWatch::default());
        let log =
            original.index.read_all(|all| NewLog::write(database, generation, all, &watch))??;
        original.index.confirm(log.contents)?;
        Ok(Self { log, index: original.index.copy(database)?, original })
    }

    /// Adds the batches that later records have. Fails if a repair has replaced their files.
    fn follow(&mut self, later: ConfirmedRecords<S>) -> io::Result<()> {
        let files = |it: &ConfirmedRecords<S>| (it.log.generation, it.index.tree.blocks.inode);
        if files(&later) != files(&self.original) {
            return Err(damaged());
        }
        self.log.extend(&later.log, self.original.log.bytes, |batch| self.index.apply(batch))?;
        self.index.confirm(later.index.contents())?;
        self.original = later;
        self.index.write().map(drop)
    }
}
