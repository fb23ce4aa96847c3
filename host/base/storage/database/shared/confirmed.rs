//! `ConfirmedRecords`: the durable records of a database, with its open files.
//!
//! The index on disk may lack the last batches of the log, because each write of it copies whole
//! paths of the tree. Each process applies those batches in memory, and keeps the result.

use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::Arc;

use super::super::end::{EndFile, LogEnd};
use super::super::index::RecordIndex as _;
use super::super::log::BatchLog;
use super::RecordSchema;
use super::blocks::damaged;
use super::tree_index::TreeIndex;

pub struct ConfirmedRecords<S> {
    /// Its length is that of the batches in `index`.
    pub log: BatchLog,
    pub index: TreeIndex<S>,
    end_file: Arc<EndFile>,
}

impl<S: RecordSchema> ConfirmedRecords<S> {
    pub fn new(database: &Path, log: BatchLog, index: TreeIndex<S>) -> io::Result<Self> {
        Ok(Self { log, index, end_file: Arc::new(EndFile::open_shared(database)?) })
    }

    /// Returns the present records, and reads only what `known` lacks. Writes nothing.
    pub fn read(database: &Path, known: Option<Self>) -> io::Result<Self> {
        let blocks = known.as_ref().map(|known| known.index.tree.blocks.clone());
        // The head is read before the end file, and written after it, so it is never ahead.
        let (published, indexed) = TreeIndex::latest(database, blocks)?;
        let mut records = match known {
            Some(known) if known.index.is_based_on(&published) => known,
            _ => {
                let log = BatchLog::open(database, Some(indexed), true)?;
                let log = log.filter(|log| log.generation == indexed.generation);
                let log = BatchLog { bytes: indexed.bytes, ..log.ok_or_else(damaged)? };
                Self::new(database, log, published)?
            }
        };
        let confirmed = records.end_file.read_shared()?.ok_or_else(damaged)?;
        let known_bytes = records.log.bytes;
        if confirmed.generation == records.log.generation && confirmed.bytes > known_bytes {
            records.log.synced = confirmed.bytes;
            records.log.bytes = confirmed.bytes;
            let survey = records.log.read_from(known_bytes, |it| records.index.set_all(it))?;
            records.log.bytes = survey.whole;
        }
        if records.end() == confirmed { Ok(records) } else { Err(damaged()) }
    }

    pub fn is_latest(&self) -> bool {
        self.end_file.read_shared().is_ok_and(|end| end == Some(self.end()))
    }

    /// Applies the batches that a killed writer has not confirmed, and returns whether there were
    /// any. Fails if the log is not the newest, or differs in any other way. Needs the lock.
    pub fn apply_unconfirmed(&mut self, database: &Path) -> io::Result<bool> {
        let (file, confirmed) = (self.log.file.metadata()?, self.log.bytes);
        let is_replaced = BatchLog::path(database, self.log.generation + 1).try_exists()?;
        if is_replaced || file.nlink() == 0 || file.len() < confirmed {
            return Err(damaged());
        }
        if file.len() > confirmed {
            self.log.bytes = file.len();
            let survey = self.log.read_unconfirmed(confirmed, |it| self.index.set_all(it))?;
            if survey.lost > 0 || survey.is_damaged() || survey.is_newer {
                return Err(damaged());
            }
        }
        Ok(self.log.bytes > confirmed)
    }

    /// Shows the batches to other processes. The log must be durable.
    pub fn confirm(&mut self) -> io::Result<()> {
        let end = self.end();
        self.end_file.write_shared(end)?;
        if self.index.is_written() { self.index.publish(end) } else { Ok(()) }
    }

    pub fn end(&self) -> LogEnd {
        self.log.end(self.index.contents())
    }

    /// Returns the bytes of the log that the index on disk lacks.
    pub fn unindexed_bytes(&self) -> u64 {
        self.log.bytes.saturating_sub(self.index.published_bytes())
    }
}

impl<S> Clone for ConfirmedRecords<S> {
    fn clone(&self) -> Self {
        Self { log: self.log.clone(), index: self.index.clone(), end_file: self.end_file.clone() }
    }
}
