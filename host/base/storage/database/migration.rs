//! The first log of a database: an empty one, or one with the records of a release up to 0.5.0.
//!
//! These had sled alone, which changes its files when it opens them, and takes a failed read for
//! their end. So it reads only copies, and two readings must be equal. The migration is complete
//! when the stub replaces sled's file `db`; until then each start repeats it.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::mem::ManuallyDrop;
use std::path::Path;

use super::end::{EndFile, LogEnd, read_slots};
use super::files::{DatabaseFiles, copy_entries, is_of_sled};
use super::index::{CLOSED, RecordSum};
use super::log::{BatchLog, NewLog, TEMPORARY, VERSION, remove_entries, remove_leftovers};
use super::sled_file::{SledFile, catching, open_sled, start_sled};
use super::{KeyValue, of_store, warn_of_rebuilt_log};
use crate::private_file;
use crate::storage::health::DiskWatch;
use crate::storage::record::decode_start;
use crate::storage::{StorageError, if_exists, reserve};

pub const FORMER_SEGMENT_BYTES: usize = 64 << 10;
pub const VERSION_KEY: &[u8] = b"v";
const FORMER_VERSION: u8 = 1;

/// A file of sled whose only record is [`VERSION`]. Earlier releases refuse it as a newer store.
pub const STUB: &[u8] = include_bytes!("stub.sled");

/// One failed read spoils one reading.
const READINGS_MAX: usize = 3;

/// The keys of the pieces of one value share so many bytes: a letter and a number.
const SHARED_KEY_BYTES: usize = 9;

/// The facts about a store that its migration needs.
#[derive(Clone, Copy, Default)]
pub struct FormerLayout {
    /// The first letters of the keys whose values were stored in pieces.
    pub in_pieces: &'static [u8],
    /// The key of the record that begins with the number of changes, as the store's journal does.
    pub changes: Option<&'static [u8]>,
}

/// The records of one reading, or why they are unusable.
type FormerRecords = Result<NewLog, StorageError>;

/// Makes sure that the database has the current layout. Returns whether its log is new.
pub fn prepare(path: &Path, layout: FormerLayout) -> Result<bool, StorageError> {
    let (io, db) = (of_store(path), path.join("db"));
    let start = start_of(&db).map_err(io)?;
    let mut is_new = false;
    if start.as_deref() != Some(STUB) {
        if let Some(log) = first_log(path, layout, start.is_some())? {
            log.install().and_then(|_| private_file::sync_directory_of(path)).map_err(io)?;
            is_new = true;
        }
        // Without a log, an operator may need the files as they are.
        if BatchLog::newest(path).map_err(io)?.is_none() {
            return Ok(false);
        }
        private_file::replace(&db, STUB).map_err(io)?;
    }
    let is_former = |name: &str| matches!(name, "conf" | "blobs") || name.starts_with("snap.");
    remove_entries(path, is_former).map_err(io)?;
    if layout.changes.is_some() {
        if_exists(fs::remove_file(DatabaseFiles(path).journal())).map_err(io)?;
    }
    restore_log(path).map_err(io)?;
    Ok(is_new)
}

/// Returns whether the database has a log, and no records outside it.
pub fn is_complete(path: &Path) -> io::Result<bool> {
    Ok(start_of(&path.join("db"))?.as_deref() == Some(STUB) && BatchLog::newest(path)?.is_some())
}

/// Returns as many bytes of sled's file as the stub has.
fn start_of(db: &Path) -> io::Result<Option<Vec<u8>>> {
    let Some(file) = if_exists(File::open(db))? else { return Ok(None) };
    let mut start = Vec::new();
    file.take(STUB.len() as u64).read_to_end(&mut start)?;
    Ok(Some(start))
}

/// Replaces a damaged log if 0.6.0 or 0.7.0 has left a whole index, which had a value in sled for
/// each record.
fn restore_log(path: &Path) -> io::Result<()> {
    let index = path.join("index");
    if !index.join(CLOSED).metadata().is_ok_and(|closed| closed.len() == 0)
        || matches!(DatabaseFiles(path).check_log(), Ok(()) | Err(StorageError::Version { .. }))
    {
        return Ok(());
    }
    let Some(end) = LogEnd::read(path)? else { return Ok(()) };
    if BatchLog::open(path, Some(end), false)?.is_some_and(|log| log.is_beyond(end)) {
        return Ok(());
    }
    let open_whole = || {
        let sled = SledFile::open(&index)?;
        let is_whole = RecordSum::of(&mut sled.all())? == end.contents;
        Ok(is_whole.then_some(sled))
    };
    let Ok(Some(sled)) = catching(open_whole) else { return Ok(()) };
    let watch = DiskWatch::default();
    let log = catching(move || NewLog::write(path, end.generation + 1, sled.all(), &watch))?;
    if log.contents != end.contents {
        return Err(io::Error::other("two readings of its index differ; check the disk"));
    }
    log.install().map(|_| warn_of_rebuilt_log(path))
}

/// Returns `None` if the database has had a log, and only its stub is missing or damaged.
fn first_log(
    path: &Path,
    layout: FormerLayout,
    has_db: bool,
) -> Result<Option<NewLog>, StorageError> {
    let (io, end) = (of_store(path), EndFile::path(path));
    let was_used = end.try_exists().map_err(io)?;
    let newest = BatchLog::newest(path).map_err(io)?;
    let journal = layout.changes.map(|_| read_slots::<u64>(&DatabaseFiles(path).journal()));
    let changes = journal.transpose().map_err(io)?.into_iter().flatten().max().unwrap_or(0);
    let former = FormerStore { path, layout, changes, generation: newest.unwrap_or(0) + 1 };
    if !has_db {
        return if was_used || newest.is_some() { Ok(None) } else { former.empty().map(Some) };
    }
    match former.read_twice()? {
        Ok(_) if was_used && newest.is_some() => Err(io(io::Error::other(format!(
            "it has a log, and also the file `db` of release 0.5.0 or earlier; remove `db` to keep \
            the records of the log, or `{}` to keep those of `db`",
            end.display()
        )))),
        Ok(log) => if_exists(fs::remove_file(end)).map(|_| Some(log)).map_err(io),
        // After an interrupted migration, `db` can have more records than the log.
        Err(_) if was_used => Ok(None),
        Err(unusable) => Err(unusable),
    }
}

struct FormerStore<'a> {
    path: &'a Path,
    layout: FormerLayout,
    /// The number of changes that its journal has confirmed.
    changes: u64,
    generation: u64,
}

impl FormerStore<'_> {
    fn empty(&self) -> FormerRecords {
        if self.changes > 0 {
            return Err(self.damaged("its database is missing"));
        }
        self.new_log(std::iter::empty()).map_err(of_store(self.path))
    }

    fn read_twice(&self) -> Result<FormerRecords, StorageError> {
        let io = of_store(self.path);
        start_sled().and_then(|()| remove_leftovers(self.path, 0)).map_err(io)?;
        let mut earlier = Vec::new();
        for _ in 0..READINGS_MAX {
            let reading = self.read_copy()?;
            let summary = reading.as_ref().map(|log| log.contents).ok();
            if earlier.contains(&summary) {
                return Ok(reading);
            }
            earlier.push(summary);
        }
        Err(io(io::Error::other("each reading gave other records; check the disk, and try again")))
    }

    fn read_copy(&self) -> Result<FormerRecords, StorageError> {
        let io = of_store(self.path);
        let copy = tempfile::Builder::new().prefix(TEMPORARY).tempdir_in(self.path).map_err(io)?;
        copy_entries(self.path, copy.path(), is_of_sled).map_err(io)?;
        let read = || {
            // After a failed write of a blob, sled would never close.
            let db = ManuallyDrop::new(open_sled(copy.path(), FORMER_SEGMENT_BYTES)?);
            self.read(&db).inspect(|_| drop(ManuallyDrop::into_inner(db)))
        };
        catching(read).or_else(|cause| {
            if cause.raw_os_error().is_some_and(|code| code != libc::ENOENT) {
                return Err(io(cause));
            }
            // On a full disk, sled can fail as it does at damage.
            reserve::shortage(self.path).map_or(Ok(Err(self.damaged("its files are damaged"))), Err)
        })
    }

    fn read(&self, db: &sled::Db) -> io::Result<FormerRecords> {
        let path = self.path.to_owned();
        let counted = self.layout.changes.map(|key| db.get(key)).transpose()?.flatten();
        let changes = counted.and_then(|record| decode_start(&record).ok()).unwrap_or(0_u64);
        Ok(match db.get(VERSION_KEY)?.as_deref() {
            Some([VERSION..=u8::MAX]) => Err(StorageError::Version { path }),
            Some([0]) => Err(StorageError::FormerVersion { path }),
            Some([FORMER_VERSION]) if changes >= self.changes => Ok(self.new_log(self.joined(db))?),
            _ => Err(self.damaged("it has lost changes that were on disk")),
        })
    }

    /// Returns the records, each value in one piece.
    fn joined(&self, db: &sled::Db) -> impl Iterator<Item = io::Result<KeyValue>> {
        let is_version = |(key, _): &KeyValue| key == VERSION_KEY;
        let mut pairs = db.iter().filter(move |it| !it.as_ref().is_ok_and(is_version)).peekable();
        let is_in_pieces = |key: &&[u8]| self.layout.in_pieces.contains(&key[0]);
        std::iter::from_fn(move || {
            Some(pairs.next()?.map_err(Into::into).map(|(key, first)| {
                let Some(shared) = key.get(..SHARED_KEY_BYTES).filter(is_in_pieces) else {
                    return (key, first);
                };
                let is_piece = |(key, _): &KeyValue| key.starts_with(shared);
                let mut value = first.to_vec();
                while let Some(Ok((_, piece))) = pairs.next_if(|it| it.as_ref().is_ok_and(is_piece))
                {
                    value.extend_from_slice(&piece);
                }
                (shared.into(), value.into())
            }))
        })
    }

    fn new_log(&self, records: impl Iterator<Item = io::Result<KeyValue>>) -> io::Result<NewLog> {
        NewLog::write(self.path, self.generation, records, &DiskWatch::default())
    }

    fn damaged(&self, message: &str) -> StorageError {
        StorageError::Failed { path: self.path.to_owned(), message: message.to_owned() }
    }
}
