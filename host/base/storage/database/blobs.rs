//! Durability of sled's blobs.
//!
//! sled writes a page above a quarter of a segment to a file in `blobs/`, named by its position in
//! the log. It never syncs that file (`pagecache/blob_io.rs`). After a loss of power, recovery
//! would stop at the first empty one, and drop all later records.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use rustix::fs::{IFlags, ioctl_getflags, ioctl_setflags};
use sled::Lsn;

use crate::private_file::sync_directory;

pub enum Blobs {
    /// The directory has the attribute of `chattr +S`, which its files inherit, as on ext4 and XFS.
    /// So a blob is on disk before the log refers to it.
    Synchronous,
    /// Each flush syncs the blobs after the position `synced`.
    Buffered { directory: PathBuf, synced: Mutex<Lsn> },
}

impl Blobs {
    /// Takes the blobs of a database whose log ends at `end`.
    pub fn open(database: &Path, end: Lsn) -> io::Result<Self> {
        let directory = database.join("blobs");
        let handle = File::open(&directory)?;
        if is_synchronous(&handle) {
            return Ok(Self::Synchronous);
        }
        // A dead process may have just written them.
        if std::fs::read_dir(&directory)?.next().is_some() {
            rustix::fs::syncfs(&handle)?;
        }
        if make_synchronous(&directory, &handle)? {
            return Ok(Self::Synchronous);
        }
        Ok(Self::Buffered { directory, synced: Mutex::new(end) })
    }

    /// Returns when all blobs up to the position `end` are on disk.
    pub fn sync(&self, end: Lsn) -> io::Result<()> {
        let Self::Buffered { directory, synced } = self else { return Ok(()) };
        let (mut synced, mut has_new) = (synced.lock(), false);
        for entry in std::fs::read_dir(directory)? {
            let entry = entry?;
            let position = entry.file_name().to_str().and_then(|name| name.parse::<Lsn>().ok());
            if position.is_some_and(|position| position > *synced) {
                has_new = true;
                match File::open(entry.path()) {
                    // sled has replaced the page meanwhile.
                    Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                    file => file?.sync_data()?,
                }
            }
        }
        if has_new {
            sync_directory(directory)?;
        }
        *synced = end;
        Ok(())
    }
}

fn is_synchronous(file: &File) -> bool {
    ioctl_getflags(file).is_ok_and(|flags| flags.contains(IFlags::SYNC))
}

/// Returns `false` if the file system lacks the attribute, or files do not inherit it, as on Btrfs.
fn make_synchronous(directory: &Path, handle: &File) -> io::Result<bool> {
    let Ok(flags) = ioctl_getflags(handle) else { return Ok(false) };
    if ioctl_setflags(handle, flags | IFlags::SYNC).is_err() {
        return Ok(false);
    }
    let is_inherited = tempfile::tempfile_in(directory).is_ok_and(|file| is_synchronous(&file));
    if !is_inherited {
        ioctl_setflags(handle, flags)?;
    }
    Ok(is_inherited)
}
