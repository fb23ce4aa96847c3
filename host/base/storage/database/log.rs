//! `BatchLog`: the batches of a database, in a [`RecordLog`] whose owner is its generation.
//!
//! A batch has one or more *frames*, so that the search behind a damaged one stays short:
//!
//! | field   | type |                                                       |
//! |---------|------|-------------------------------------------------------|
//! | version | u8   | of the log and of the records in it                   |
//! | flags   | u8   | 1 in the first frame of a batch, plus 2 in the last   |
//! | synced  | u64  | so many bytes of the log were durable; little-endian  |
//! | changes |      | a part of the [`WriteBatch`]                          |

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufWriter, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tempfile::NamedTempFile;

use super::KeyValue;
use super::batch::{LENGTHS_BYTES, WriteBatch};
use super::end::LogEnd;
use super::index::RecordSum;
use crate::private_file;
use crate::storage::health::DiskWatch;
use crate::storage::{LogRecord, RecordIter, RecordLog, if_exists};

/// Version 1 was sled alone.
pub const VERSION: u8 = 2;

const FIRST: u8 = 1;
const LAST: u8 = 2;
const HEAD_BYTES: usize = 10;
const CHANGES_BYTES_MAX: usize = 16 << 10;

/// Bytes per write of a new log.
const WRITE_BYTES: usize = 256 << 10;

/// Bytes per sync of a new log. A longer sync would delay those of other files.
const SYNC_BYTES: u64 = 4 << 20;

/// The start of the names of files that no later process needs.
pub const TEMPORARY: &str = ".tmp";

#[derive(Clone)]
pub struct BatchLog {
    pub file: Arc<File>,
    pub generation: u64,
    pub bytes: u64,
    pub synced: u64,
}

/// The result of reading a log.
#[derive(Clone, Copy, Default)]
pub struct LogSurvey {
    /// The end of the last batch before any damage.
    pub whole: u64,
    /// So many bytes were durable, by the end file or by a later frame.
    pub confirmed: u64,
    /// The confirmed bytes that belong to no whole batch.
    pub lost: u64,
    pub is_newer: bool,
}

impl LogSurvey {
    /// Damage behind the confirmed end is that of a crash, and concerns nothing acknowledged.
    pub const fn is_damaged(&self) -> bool {
        self.whole < self.confirmed
    }
}

impl BatchLog {
    pub fn path(database: &Path, generation: u64) -> PathBuf {
        database.join(format!("log-{generation}"))
    }

    /// Returns the generation of the newest log.
    pub fn newest(database: &Path) -> io::Result<Option<u64>> {
        let mut newest = None;
        for entry in if_exists(fs::read_dir(database))?.into_iter().flatten() {
            newest = newest.max(generation_of(&entry?.file_name().to_string_lossy()));
        }
        Ok(newest)
    }

    /// Opens the newest log, unless it is older than the confirmed one.
    pub fn open(database: &Path, end: Option<LogEnd>, writes: bool) -> io::Result<Option<Self>> {
        let is_current = |found: &u64| end.is_none_or(|end| *found >= end.generation);
        let Some(generation) = Self::newest(database)?.filter(is_current) else { return Ok(None) };
        let path = Self::path(database, generation);
        let file = private_file::open(&path, OpenOptions::new().read(true).write(writes))?;
        let synced = end.filter(|end| end.generation == generation).map_or(0, |end| end.bytes);
        Ok(Some(Self { generation, bytes: file.metadata()?.len(), synced, file: file.into() }))
    }

    pub const fn end(&self, contents: RecordSum) -> LogEnd {
        LogEnd { generation: self.generation, bytes: self.bytes, contents }
    }

    pub const fn is_beyond(&self, end: LogEnd) -> bool {
        self.generation > end.generation || self.bytes > end.bytes
    }

    pub fn append(&mut self, batch: &WriteBatch) -> io::Result<()> {
        let frames = frames_of(batch, self.generation, self.bytes, self.synced);
        self.file.write_all_at(&frames, self.bytes)?;
        self.bytes += frames.len() as u64;
        Ok(())
    }

    /// Gives each whole batch to `each`, also those behind damage.
    pub fn read(&self, each: impl FnMut(&WriteBatch) -> io::Result<()>) -> io::Result<LogSurvey> {
        self.read_from(0, each)
    }

    /// Makes a log durable that may be longer than its confirmed end, and reads it from the batch
    /// at `offset` on. Cuts off what a crash has torn, unless the log is damaged.
    pub fn read_unconfirmed(
        &mut self,
        offset: u64,
        each: impl FnMut(&WriteBatch) -> io::Result<()>,
    ) -> io::Result<LogSurvey> {
        private_file::sync_and_evict(&self.file)?;
        let survey = self.read_from(offset, each)?;
        if !survey.is_damaged() && !survey.is_newer {
            if survey.whole < self.bytes {
                self.file.set_len(survey.whole)?;
                self.file.sync_data()?;
            }
            (self.bytes, self.synced) = (survey.whole, survey.whole);
        }
        Ok(survey)
    }

    /// Reads from the batch at `offset` on.
    pub fn read_from(
        &self,
        offset: u64,
        mut each: impl FnMut(&WriteBatch) -> io::Result<()>,
    ) -> io::Result<LogSurvey> {
        let mut survey =
            LogSurvey { whole: offset, confirmed: self.synced, ..LogSurvey::default() };
        let (mut begun, mut last_end) = (None, offset);
        let file = self.file.try_clone()?;
        for record in RecordIter::new(framing(self.generation), file, offset, self.bytes) {
            let LogRecord::Whole { offset, payload } = record? else {
                begun = None;
                continue;
            };
            let Some((&[VERSION, flags, ref synced @ ..], changes)) =
                payload.split_first_chunk::<HEAD_BYTES>()
            else {
                return Ok(LogSurvey { is_newer: true, ..survey });
            };
            survey.confirmed = survey.confirmed.max(u64::from_le_bytes(*synced));
            if flags & FIRST != 0 {
                begun = Some((offset, WriteBatch::default()));
            }
            if let Some((_, batch)) = &mut begun {
                batch.0.extend_from_slice(changes);
            }
            if let Some((start, batch)) = begun.take_if(|_| flags & LAST != 0) {
                each(&batch)?;
                survey.lost += start - last_end;
                last_end = offset + RecordLog::bytes(payload.len()) as u64;
                if survey.lost == 0 {
                    survey.whole = last_end;
                }
            }
        }
        survey.lost += survey.confirmed.saturating_sub(last_end);
        Ok(survey)
    }
}

/// A synced log that has no name yet.
pub struct NewLog {
    file: NamedTempFile,
    database: PathBuf,
    generation: u64,
    bytes: u64,
    /// The records with which it has begun.
    pub contents: RecordSum,
}

impl NewLog {
    /// Returns about the length of a new log with these records.
    pub const fn bytes_for(contents: RecordSum) -> u64 {
        contents.bytes + contents.records * RecordLog::bytes(HEAD_BYTES + LENGTHS_BYTES) as u64
    }

    /// Each record gets a batch of its own, so that damage costs no other.
    pub fn write(
        database: &Path,
        generation: u64,
        records: impl Iterator<Item = io::Result<KeyValue>>,
        watch: &DiskWatch,
    ) -> io::Result<Self> {
        let file = private_file::temporary_in(database, TEMPORARY)?;
        let mut writer = BufWriter::with_capacity(WRITE_BYTES, file.as_file());
        let (mut bytes, mut contents) = (0, RecordSum::default());
        for record in records {
            let (key, value) = record?;
            contents.count(1, &key, &value);
            let mut batch = WriteBatch::default();
            batch.insert(key, value);
            let frames = frames_of(&batch, generation, bytes, bytes);
            watch.during(|| writer.write_all(&frames))?;
            if bytes % SYNC_BYTES + frames.len() as u64 >= SYNC_BYTES {
                watch.during(|| file.as_file().sync_data())?;
            }
            bytes += frames.len() as u64;
        }
        watch.during(|| writer.into_inner()?.sync_all())?;
        Ok(Self { file, database: database.to_owned(), generation, bytes, contents })
    }

    /// Adds the batches of `log` from `offset` on, and gives each to `each`.
    pub fn extend(
        &mut self,
        log: &BatchLog,
        offset: u64,
        mut each: impl FnMut(&WriteBatch) -> io::Result<()>,
    ) -> io::Result<()> {
        log.read_from(offset, |batch| {
            let frames = frames_of(batch, self.generation, self.bytes, self.bytes);
            self.file.as_file().write_all_at(&frames, self.bytes)?;
            self.bytes += frames.len() as u64;
            each(batch)
        })?;
        self.file.as_file().sync_data()
    }

    /// Makes this the newest log, and removes the others.
    pub fn install(self) -> io::Result<BatchLog> {
        let Self { file, database, generation, bytes, .. } = self;
        let file = file.persist(BatchLog::path(&database, generation))?;
        private_file::sync_directory(&database)?;
        remove_leftovers(&database, generation)?;
        Ok(BatchLog { file: file.into(), generation, bytes, synced: bytes })
    }
}

/// Removes temporary files, and the logs before `generation`.
pub fn remove_leftovers(database: &Path, generation: u64) -> io::Result<()> {
    remove_entries(database, |name| {
        name.starts_with(TEMPORARY) || generation_of(name).is_some_and(|found| found < generation)
    })
}

pub fn remove_entries(directory: &Path, is_chosen: impl Fn(&str) -> bool) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if is_chosen(&entry.file_name().to_string_lossy()) {
            match entry.file_type()?.is_dir() {
                true => fs::remove_dir_all(entry.path())?,
                false => fs::remove_file(entry.path())?,
            }
        }
    }
    Ok(())
}

pub fn generation_of(name: &str) -> Option<u64> {
    name.strip_prefix("log-")?.parse().ok()
}

pub fn framing(generation: u64) -> RecordLog {
    let owner = generation.to_le_bytes();
    RecordLog::new("compute-host database log", &owner, HEAD_BYTES + CHANGES_BYTES_MAX)
}

fn frames_of(batch: &WriteBatch, generation: u64, offset: u64, synced: u64) -> Vec<u8> {
    let (framing, mut frames) = (framing(generation), Vec::new());
    let mut parts = batch.0.chunks(CHANGES_BYTES_MAX).peekable();
    while let Some(changes) = parts.next() {
        let first = if frames.is_empty() { FIRST } else { 0 };
        let last = if parts.peek().is_none() { LAST } else { 0 };
        let payload = [&[VERSION, first | last][..], &synced.to_le_bytes(), changes].concat();
        framing.write(offset + frames.len() as u64, &payload, &mut frames);
    }
    frames
}
