//! A database is replaced only while no program has it open. SQLite looks for a journal by its
//! name, so a connection to the former database would pair that with the journal of the new one.
//!
//! A connection need not have a lock, but Linux refuses a write lease while any user has the file
//! open. The lease also stops each program that opens the file, until it is released.

use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::fd::AsRawFd as _;
use std::path::Path;
use std::time::Duration;

use compute_base::private_file;

use crate::databases::{is_database, is_locked};
use crate::file_tree::walk;

/// The `libc` crate lacks this command of `fcntl`.
const F_SETSIG: libc::c_int = 10;

/// Pauses that outlast a short query. All databases of a merge share them, because many can wait.
pub const PAUSES: [Duration; 3] =
    [Duration::from_millis(5), Duration::from_millis(15), Duration::from_millis(30)];

pub const IS_OPEN: &str = "a program has opened the database, and would mix two versions; it \
    follows when that program closes it";
const IS_FOREIGN: &str = "the database belongs to another user, so the node cannot tell whether a \
    program has opened it; give it to the node's user, or move it away";

/// A database that no program has open. Do not open it while this exists.
pub struct ClosedDatabase {
    pub file: File,
    /// False on a file system without leases, where only SQLite's locks show a program.
    pub is_leased: bool,
}

impl ClosedDatabase {
    /// Fails if a program still has the database open when the `pauses` are used up. Returns `None`
    /// if it is no regular file.
    pub fn hold(path: &Path, pauses: &mut &[Duration]) -> io::Result<Option<Self>> {
        if !path.symlink_metadata().is_ok_and(|found| found.is_file()) {
            return Ok(None);
        }
        loop {
            let file = private_file::open(path, OpenOptions::new().read(true))?;
            match lease(&file) {
                Ok(()) => return Ok(Some(Self { file, is_leased: true })),
                Err(_) if !has_leases(path) && !is_locked(&file) => {
                    return Ok(Some(Self { file, is_leased: false }));
                }
                Err(error) if error.kind() == ErrorKind::PermissionDenied && !is_locked(&file) => {
                    return Err(io::Error::other(IS_FOREIGN));
                }
                Err(_) => drop(file),
            }
            std::thread::sleep(*pauses.split_off_first().ok_or_else(|| io::Error::other(IS_OPEN))?);
        }
    }

    /// Returns whether a program has begun to open the database meanwhile.
    pub fn is_wanted(&self) -> bool {
        if !self.is_leased {
            return is_locked(&self.file);
        }
        // SAFETY: the descriptor is open, and the command takes no argument.
        unsafe { libc::fcntl(self.file.as_raw_fd(), libc::F_GETLEASE) != libc::F_WRLCK }
    }
}

/// Returns whether `path` is a database, or has one below it. Fails while a program has one open.
pub fn check_closed(path: &Path) -> io::Result<bool> {
    let mut pauses = &PAUSES[..];
    let mut checked = Ok(false);
    // A directory that cannot be read can still be replaced.
    let _ = walk(path, &mut |path, found| {
        if checked.is_ok() && found.is_file() && is_database(path) {
            checked = ClosedDatabase::hold(path, &mut pauses).map(|_| true);
        }
        Ok(())
    });
    checked
}

/// A network file system may refuse each lease, with the error that means an open file.
fn has_leases(database: &Path) -> bool {
    let unused = tempfile::tempfile_in(database.parent().unwrap_or(database));
    // Without a trial, the refusal counts.
    unused.map_or(true, |unused| lease(&unused).is_ok())
}

/// Takes a write lease, which ends with its `file`.
fn lease(file: &File) -> io::Result<()> {
    // SAFETY: the descriptor is open, and both commands take a number. A program that opens the
    // file meanwhile causes a signal, and the default one would end this process.
    let status = unsafe {
        libc::fcntl(file.as_raw_fd(), F_SETSIG, libc::SIGURG);
        libc::fcntl(file.as_raw_fd(), libc::F_SETLEASE, libc::F_WRLCK)
    };
    if status == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}
