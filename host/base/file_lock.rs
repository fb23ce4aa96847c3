//! Locks between processes. The kernel releases a lock when its file is closed, so a killed process
//! blocks nobody. Each call opens the file again, so a lock also excludes the other threads.

use std::fs::{File, OpenOptions, TryLockError};
use std::io::{self, Write as _};
use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use crate::private_file;
use crate::text::printable;

/// After this time the user gets a note, because the holder of the lock may be suspended.
pub const LONG_WAIT: Duration = Duration::from_secs(15);

/// Opens or creates a private file for a lock.
pub fn open(path: &Path) -> io::Result<File> {
    private_file::open(path, OpenOptions::new().read(true).write(true).create(true).truncate(false))
}

/// Locks the file, or returns `None` while somebody else holds its lock.
pub fn try_hold(path: &Path) -> io::Result<Option<File>> {
    let file = open(path)?;
    match file.try_lock() {
        Ok(()) => Ok(Some(file)),
        Err(TryLockError::WouldBlock) => Ok(None),
        Err(TryLockError::Error(error)) => Err(error),
    }
}

/// Opens the file, and waits for its lock.
pub fn hold(path: &Path) -> io::Result<File> {
    let file = open(path)?;
    wait_for(&file, path).map(|()| file)
}

/// Locks a file or a directory that was opened at `path`.
pub fn wait_for(file: &File, path: &Path) -> io::Result<()> {
    if file.try_lock().is_ok() {
        return Ok(());
    }
    // No owner: the channel only signals the end of this wait.
    let (_waiting, ended) = mpsc::channel::<()>();
    let shown = path.to_owned();
    // Without the thread, only the note is missing.
    let _ = std::thread::Builder::new().spawn(move || {
        if ended.recv_timeout(LONG_WAIT) == Err(RecvTimeoutError::Timeout) {
            note_long_wait(&shown);
        }
    });
    file.lock()
}

pub fn note_long_wait(path: &Path) {
    let note = format!("waiting until another process releases `{}`", path.display());
    if tracing::enabled!(tracing::Level::ERROR) {
        tracing::info!("{note}");
    } else {
        let _ = writeln!(io::stderr(), "note: {}", printable(&note));
    }
}
