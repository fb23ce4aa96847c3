//! SQLite databases. One is valid only with its journals of the same moment, so a database and its
//! *companions* are one unit: its journals, and the index that its programs share.

use std::ffi::OsStr;
use std::fs::{File, OpenOptions};
use std::io::{self, Read as _};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use compute_base::private_file;
use rustix::fs::{FlockOperation, fcntl_lock};
use rustix::io::Errno;
use rustix::process::{Flock, FlockType, fcntl_getlk};

use crate::stamp::RETRY_PAUSES;

/// The beginning of a database.
pub const SQLITE: &[u8; 16] = b"SQLite format 3\0";

/// The files of a unit. A *slot* is an index into this list.
const SUFFIXES: [&str; SLOTS] = ["", "-wal", "-journal", "-shm"];
pub const SLOTS: usize = 4;
pub const DATABASE: usize = 0;
pub(crate) const WRITE_AHEAD_LOG: usize = 1;
/// The first program that opens the database builds this file again, so it has no data.
pub const SHARED_INDEX: usize = 3;

/// The byte of the header that is 2 in WAL mode.
const READ_VERSION: usize = 19;

pub fn is_database(path: &Path) -> bool {
    head_of(path) == Some(*SQLITE)
}

pub(crate) fn is_in_wal_mode(database: &Path) -> bool {
    head_of::<{ READ_VERSION + 1 }>(database)
        .is_some_and(|head| head.starts_with(SQLITE) && head[READ_VERSION] == 2)
}

fn head_of<const BYTES: usize>(path: &Path) -> Option<[u8; BYTES]> {
    let mut head = [0; BYTES];
    open(path).and_then(|mut file| file.read_exact(&mut head)).ok().map(|()| head)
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
    let wanted = Flock::from(FlockType::WriteLock);
    open(database).is_ok_and(|file| matches!(fcntl_getlk(file, &wanted), Ok(Some(_))))
}

/// A POSIX lock, which SQLite respects. It ends when this process closes the database by any
/// descriptor, so do not read the database meanwhile.
pub(crate) struct DatabaseLock(pub File);

impl DatabaseLock {
    /// Keeps all programs out, or returns `None` if one uses the database.
    pub fn exclusive(database: &Path) -> Option<Self> {
        let file = private_file::open(database, OpenOptions::new().read(true).write(true)).ok()?;
        fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive).ok().map(|()| Self(file))
    }

    /// Keeps out the programs that would remove a journal by its name: at the end of a transaction,
    /// or when they close the database. Returns `None` if the file cannot have a lock.
    pub fn shared(database: &Path) -> io::Result<Option<Self>> {
        let Ok(file) = open(database) else { return Ok(None) };
        let mut pauses = RETRY_PAUSES.into_iter();
        loop {
            match fcntl_lock(&file, FlockOperation::NonBlockingLockShared) {
                Err(Errno::AGAIN | Errno::ACCESS) => {}
                locked => return Ok(locked.ok().map(|()| Self(file))),
            }
            let reason = "a program has locked the database; it follows when the transaction ends";
            std::thread::sleep(pauses.next().ok_or_else(|| io::Error::other(reason))?);
        }
    }
}

fn open(path: &Path) -> io::Result<File> {
    private_file::open(path, OpenOptions::new().read(true))
}
