//! A handle of sled that cannot hang after an I/O error.
//!
//! If sled fails to write a blob, it never releases that record's place in the log (`encapsulate`
//! in `pagecache/logger.rs`). A later flush, read or close then waits for ever, and a read holds a
//! lock that all databases share. Only a failed write of the log ends such waits.

use std::time::Duration;

use sled::{IVec, LogKind, Lsn, PageId};

use super::super::sync_file_range::with_failing_syncs;
use crate::node_files::FileId;

/// Length of a record that fills the log. It is too short to become a blob.
const FILLER_BYTES: usize = super::SEGMENT_BYTES / 8;

/// Pause between such records, in which sled's threads write the log.
const FILLER_PAUSE: Duration = Duration::from_millis(5);

#[derive(Clone)]
pub struct Handle {
    pub db: sled::Db,
    pub log: FileId,
}

impl Handle {
    /// Returns the position up to which the log is on disk.
    pub fn log_end(&self) -> Lsn {
        self.db.context.pagecache.log.stable_offset()
    }

    /// Makes sled refuse all writes, and wait for none. Must follow each I/O error of `db`, also
    /// that of a read, which may split a page.
    pub fn stop(&self) {
        let (log, filler) = (&self.db.context.pagecache.log, IVec::from(vec![0; FILLER_BYTES]));
        with_failing_syncs(self.log, || {
            // A reservation needs no shared lock, and is cancelled when it is dropped. The first
            // one that fails wakes all waiting threads.
            while log.reserve(LogKind::Link, PageId::MAX, &filler, &sled::pin()).is_ok() {
                std::thread::sleep(FILLER_PAUSE);
            }
        });
    }
}
