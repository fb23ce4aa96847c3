//! SQLite databases. One is valid only with its journals of the same moment, so a database and its
//! *companions* are one unit: its journals, and the index that its programs share.

use std::ffi::OsStr;
use std::fs::{File, OpenOptions};
use std::io::{self, Read as _};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use compute_base::private_file;
use rustix::process::{Flock, FlockType, fcntl_getlk};

/// The beginning of a database.
pub const SQLITE: &[u8; 16] = b"SQLite format 3\0";

/// The files of a unit. A *slot* is an index into this list.
const SUFFIXES: [&str; SLOTS] = ["", "-wal", "-journal", "-shm"];
pub const SLOTS: usize = 4;
pub const DATABASE: usize = 0;
/// The first program that opens the database builds this file again, so it has no data.
pub const SHARED_INDEX: usize = 3;

/// The beginnings of a write-ahead log and of a hot journal. SQLite ignores any other journal.
const LIVE_JOURNALS: [[u8; 3]; 2] = [[0x37, 0x7f, 0x06], [0xd9, 0xd5, 0x05]];

/// A database lacks transactions or is corrupt without its live journal of the same moment.
#[derive(Debug, thiserror::Error)]
#[error(
    "the SQLite journal `{}` and its database are valid only together; send a snapshot of \
    `VACUUM INTO`, or their folder with both",
    .0.display()
)]
pub struct SplitDatabase(PathBuf);

pub fn is_database(path: &Path) -> bool {
    head_of(path) == Some(*SQLITE)
}

pub fn is_live_journal(path: &Path) -> bool {
    let is_live = || head_of(path).is_some_and(|head| LIVE_JOURNALS.contains(&head));
    database_of(path).is_some_and(|(database, _)| is_live() && is_database(database))
}

/// Refuses a file that is or has a live journal, unless that journal `travels` with its database.
pub fn check_unit(path: &Path, travels: impl Fn(&Path) -> bool) -> Result<(), SplitDatabase> {
    let split = files_of(path).into_iter().find(|it| is_live_journal(it) && !travels(it));
    split.map_or(Ok(()), |journal| Err(SplitDatabase(journal)))
}

fn head_of<const BYTES: usize>(path: &Path) -> Option<[u8; BYTES]> {
    let mut head = [0; BYTES];
    open(path).ok()?.read_exact(&mut head).ok()?;
    Some(head)
}

/// Returns the path of each slot.
pub fn files_of(database: &Path) -> [PathBuf; SLOTS] {
    SUFFIXES.map(|suffix| [database.as_os_str(), suffix.as_ref()].join("".as_ref()).into())
}

/// Returns the database that a companion at `path` would belong to, and its slot.
pub fn database_of(path: &Path) -> Option<(&Path, usize)> {
    let path = path.as_os_str().as_bytes();
    let without = |slot: usize| Some((path.strip_suffix(SUFFIXES[slot].as_bytes())?, slot));
    let (database, slot) = (DATABASE + 1..SLOTS).find_map(without)?;
    let name = database.rsplit(|byte| *byte == b'/').next()?;
    (!matches!(name, b"" | b"." | b"..")).then(|| (Path::new(OsStr::from_bytes(database)), slot))
}

/// Returns whether another process has a lock on a database. In WAL mode, each program has one from
/// its first query until it closes the database.
pub fn is_in_use(database: &Path) -> bool {
    open(database).is_ok_and(|file| is_locked(&file))
}

pub(crate) fn is_locked(database: &File) -> bool {
    matches!(fcntl_getlk(database, &Flock::from(FlockType::WriteLock)), Ok(Some(_)))
}

fn open(path: &Path) -> io::Result<File> {
    private_file::open(path, OpenOptions::new().read(true))
}
