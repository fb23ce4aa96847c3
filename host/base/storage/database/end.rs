//! `EndFile`: the confirmed end of a log. Without it, a lost or damaged last batch would look like
//! one that a crash has torn.
//!
//! The file is written after each sync of the log, and is not synced itself: it can be behind,
//! but never ahead. Writes alternate between two slots, each a `u16` length and a record.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::index::RecordSum;
use crate::private_file;
use crate::storage::if_exists;
use crate::storage::record::{RECORD_BYTES_MAX, decode_start, encode};

const SLOT_BYTES: usize = RECORD_BYTES_MAX;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogEnd {
    pub generation: u64,
    pub bytes: u64,
    /// The records after the last batch.
    pub contents: RecordSum,
}

impl LogEnd {
    pub fn read(database: &Path) -> io::Result<Option<Self>> {
        let slots = read_slots::<Self>(&EndFile::path(database))?;
        Ok(slots.into_iter().max_by_key(|end| (end.generation, end.bytes)))
    }
}

pub struct EndFile {
    pub file: File,
    writes: u64,
}

impl EndFile {
    /// The file is outside the directory, so that it also reveals a missing or older one.
    pub fn path(database: &Path) -> PathBuf {
        database.with_added_extension("end")
    }

    pub fn open(database: &Path) -> io::Result<Self> {
        let mut options = OpenOptions::new();
        let options = options.write(true).create(true).truncate(false);
        Ok(Self { file: private_file::open(&Self::path(database), options)?, writes: 0 })
    }

    pub fn write(&mut self, end: LogEnd) -> io::Result<()> {
        self.write_slot(self.writes % 2, end)?;
        self.writes += 1;
        Ok(())
    }

    /// Opens the file of a database that several processes write. They use only the first slot,
    /// because the other could be far behind when a reader finds this one torn.
    pub fn open_shared(database: &Path) -> io::Result<Self> {
        Ok(Self { file: private_file::open_existing(&Self::path(database))?, writes: 0 })
    }

    pub fn read_shared(&self) -> io::Result<Option<LogEnd>> {
        let mut slot = [0; SLOT_BYTES];
        let bytes = self.file.read_at(&mut slot, 0)?;
        Ok(read_slot(&slot[..bytes]))
    }

    pub fn write_shared(&self, end: LogEnd) -> io::Result<()> {
        self.write_slot(0, end)
    }

    fn write_slot(&self, number: u64, end: LogEnd) -> io::Result<()> {
        let record = encode(&end);
        let slot = [&(record.len() as u16).to_le_bytes()[..], &record].concat();
        self.file.write_all_at(&slot, number * SLOT_BYTES as u64)
    }
}

/// Returns the first fields of each undamaged slot.
pub fn read_slots<T: DeserializeOwned>(path: &Path) -> io::Result<Vec<T>> {
    let bytes = if_exists(std::fs::read(path))?.unwrap_or_default();
    Ok(bytes.chunks(SLOT_BYTES).filter_map(read_slot).collect())
}

fn read_slot<T: DeserializeOwned>(slot: &[u8]) -> Option<T> {
    let (length, rest) = slot.split_first_chunk()?;
    decode_start(rest.get(..u16::from_le_bytes(*length).into())?).ok()
}
