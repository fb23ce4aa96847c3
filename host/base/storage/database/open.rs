//! Creation and opening of a sled database, and the classification of their failures.

use std::fs::File;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::super::sync_file_range::{id_of_open, sync_as_sled};
use super::super::{StorageError, reserve};
use super::SEGMENT_BYTES;
use super::blobs::Blobs;
use super::handle::Handle;
use crate::private_file;
use crate::process::check_threads;

/// Cache size of sled. Its default of 1 GiB is meant for servers that do nothing else.
const CACHE_BYTES: u64 = 8 << 20;

/// Threads that sled starts for the first database of a process. It panics or hangs without them.
const SLED_THREADS: usize = 8;
static HAS_SLED_THREADS: AtomicBool = AtomicBool::new(false);

/// Number of attempts to get sled's file lock.
const LOCK_ATTEMPTS: u32 = 100;
const LOCK_RETRY: Duration = Duration::from_millis(10);

/// Key of the version of all other records.
const VERSION_KEY: &[u8] = b"v";

pub struct OpenDatabase {
    pub handle: Handle,
    /// sled's log, opened again: see `check_writes`.
    pub log: File,
    pub blobs: Blobs,
}

impl OpenDatabase {
    pub fn when_unlocked(path: &Path, version: u8) -> Result<Self, StorageError> {
        for _ in 0..LOCK_ATTEMPTS {
            match Self::try_open(path, version) {
                Err(StorageError::Io { cause, .. }) if is_locked(&cause) => {
                    std::thread::sleep(LOCK_RETRY)
                }
                opened => return opened,
            }
        }
        Self::try_open(path, version)
    }

    /// Creates a database beside `path`, then renames it: sled cannot open a partly created one.
    pub fn create(path: &Path, version: u8) -> Result<(), StorageError> {
        let unfinished = path.with_extension("making");
        let io = |cause| StorageError::Io { path: path.to_owned(), cause };
        match std::fs::remove_dir_all(&unfinished) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(io(error)),
            _ => {}
        }
        drop(Self::try_open(&unfinished, version)?);
        sync_all_in(&unfinished).map_err(io)?;
        std::fs::rename(&unfinished, path).map_err(io)?;
        private_file::sync_directory_of(path).map_err(io)
    }

    fn try_open(path: &Path, version: u8) -> Result<Self, StorageError> {
        let failed = |message: &str| StorageError::Failed {
            path: path.to_owned(),
            message: message.to_owned(),
        };
        let sled_failed = |error| on_open(path, error);
        let io = |cause| StorageError::Io { path: path.to_owned(), cause };
        if !HAS_SLED_THREADS.load(Ordering::Relaxed) {
            check_threads(SLED_THREADS).map_err(|error| failed(&error.to_string()))?;
        }
        let log = path.join("db");
        let existed = log.exists();
        if existed {
            // Records that are read count as durable, and sled refers to them in its next snapshot.
            // A dead process may have just written them.
            File::open(&log).and_then(|log| sync_as_sled(&log)).map_err(io)?;
        }
        remove_half_written_snapshots(path).map_err(io)?;
        let open = || {
            let config = sled::Config::new()
                .path(path)
                .cache_capacity(CACHE_BYTES)
                .segment_size(SEGMENT_BYTES)
                .flush_every_ms(None);
            // Some 7 ms on two cores, most of the time of a short command: sled starts seven
            // threads, which spin until the last one has started.
            let db = config.open()?;
            let log = File::open(log)?;
            let handle = Handle { db, log: id_of_open(&log)? };
            let blobs = Blobs::open(path, handle.log_end())?;
            let version = handle.db.get(VERSION_KEY).inspect_err(|_| handle.stop())?;
            Ok((Self { handle, log, blobs }, version))
        };
        // On a full disk, sled may panic as it does on damage, although nothing is damaged.
        let panicked =
            || reserve::shortage(path).unwrap_or_else(|| failed("its files are damaged"));
        let opened = catch_unwind(AssertUnwindSafe(open)).map_err(|_| panicked())?;
        let (opened, stored) = opened.map_err(sled_failed)?;
        HAS_SLED_THREADS.store(true, Ordering::Relaxed);
        match stored.as_deref() {
            Some([stored]) if *stored == version => {}
            Some([stored]) if *stored > version => {
                return Err(StorageError::Version { path: path.to_owned() });
            }
            Some([_]) => return Err(StorageError::FormerVersion { path: path.to_owned() }),
            Some(_) => return Err(failed("its version cannot be read")),
            // sled may treat a damaged file as an empty one.
            None if existed => return Err(failed("its records are missing")),
            None => {
                opened.handle.db.insert(VERSION_KEY, &[version]).map_err(sled_failed)?;
                opened.handle.db.flush().map_err(sled_failed)?;
            }
        }
        if !existed {
            sync_all_in(path).map_err(io)?;
        }
        Ok(opened)
    }
}

/// Syncs a new database's files and their directory entries. sled does not sync its settings file.
pub fn sync_all_in(path: &Path) -> io::Result<()> {
    for entry in std::fs::read_dir(path)? {
        match entry? {
            entry if entry.file_type()?.is_dir() => private_file::sync_directory(&entry.path())?,
            entry => File::open(entry.path())?.sync_all()?,
        }
    }
    private_file::sync_directory(path)?;
    private_file::sync_directory_of(path)
}

/// Removes unfinished snapshots. If sled is killed while it opens, it leaves a partial snapshot. At
/// the next open, it uses that snapshot as the latest one: the file name extension that it skips is
/// not the one that it writes. The previous snapshot exists until the new one has its final name.
fn remove_half_written_snapshots(path: &Path) -> io::Result<()> {
    let entries = match std::fs::read_dir(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        let file = entry?;
        let name = file.file_name();
        if name
            .to_str()
            .is_some_and(|name| name.starts_with("snap.") && name.ends_with(".generating"))
        {
            std::fs::remove_file(file.path())?;
        }
    }
    Ok(())
}

/// Classifies an error of opening. System I/O errors and a held lock do not mean damage.
fn on_open(path: &Path, error: sled::Error) -> StorageError {
    match error {
        sled::Error::Io(cause) if cause.kind() != io::ErrorKind::Other || is_locked(&cause) => {
            StorageError::Io { path: path.to_owned(), cause }
        }
        other => reserve::shortage(path).unwrap_or_else(|| StorageError::Failed {
            path: path.to_owned(),
            message: other.to_string(),
        }),
    }
}

/// sled has no error kind of its own for a held lock.
fn is_locked(error: &io::Error) -> bool {
    error.to_string().contains("could not acquire lock")
}
