//! Disk reserve: free space that new work must leave, so that running work can finish. Also finds
//! out whether the disks accept writes at all: a quota and a failed disk show no lack of space.

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use rustix::fs::{FallocateFlags, StatVfsMountFlags};
use rustix::io::Errno;

use super::StorageError;
use crate::process::file_bytes_max;

/// Upper bound on the reserve: 1/`PART_OF_DISK` of the disk.
const PART_OF_DISK: u64 = 20;

/// Files that running work may still create: outputs, and the stores' own files.
const INODES_RESERVED: u64 = 256;

/// Space and files that a database needs to open.
const OPENING_BYTES: u64 = 1 << 20;
const OPENING_INODES: u64 = 16;

/// Bytes that are written to try a disk.
const TRIED_BYTES: usize = 4 << 10;

/// A clone is cheap and shares the findings.
#[derive(Clone, Debug)]
pub struct Reserve(Arc<Disks>);

#[derive(Debug)]
struct Disks {
    /// A directory on each disk that the node writes to.
    directories: Vec<PathBuf>,
    bytes: u64,
    /// Whether a write has failed since the disks were tried.
    is_suspect: AtomicBool,
    /// Finding of the last try.
    failure: Mutex<Option<Arc<StorageError>>>,
}

impl Reserve {
    /// Reserves `bytes` on the disk of each directory, or a twentieth of a disk if that is less.
    pub fn new(directories: Vec<PathBuf>, bytes: u64) -> Self {
        let (is_suspect, failure) = (AtomicBool::new(false), Mutex::new(None));
        Self(Arc::new(Disks { directories, bytes, is_suspect, failure }))
    }

    /// Checks that the reserve stays free on each disk after `more` bytes are written to one of
    /// them. A file system that does not report its free space passes the check.
    pub fn check(&self, more: u64) -> Result<(), StorageError> {
        let failure = self.0.failure.lock().clone();
        // For a full disk, the numbers say more than the failed write.
        if let Some(failure) = failure.clone().filter(|failure| !failure.is_no_space()) {
            return Err(StorageError::Shared(failure));
        }
        let mut full = Vec::new();
        for path in &self.0.directories {
            if let Some(disk) = FreeSpace::of(path) {
                disk.check(path, self.0.bytes, 0)?;
                full.extend(disk.check(path, self.0.bytes, more).err());
            }
        }
        match full.pop() {
            Some(error) if full.len() + 1 == self.0.directories.len() => Err(error),
            _ => failure.map_or(Ok(()), |failure| Err(StorageError::Shared(failure))),
        }
    }

    /// Returns the free space of each disk, except for file systems that do not report it.
    pub fn spaces(&self) -> Vec<DiskSpace<'_>> {
        let spaces = self.0.directories.iter().filter_map(|directory| {
            let disk = FreeSpace::of(directory)?;
            let reserved_bytes = disk.reserved(self.0.bytes);
            Some(DiskSpace { directory, free_bytes: disk.free, reserved_bytes })
        });
        spaces.collect()
    }

    /// Notes that a write may have failed. [`Reserve::try_disks`] finds out.
    pub fn suspect(&self) {
        self.0.is_suspect.store(true, Ordering::Relaxed);
    }

    /// Writes to each disk if a write may have failed, and again until all writes succeed. Until
    /// then, [`Reserve::check`] returns the failure.
    pub fn try_disks(&self) {
        if !self.0.is_suspect.swap(false, Ordering::Relaxed) {
            return;
        }
        let failure = self.0.directories.iter().find_map(|path| {
            let bytes = FreeSpace::of(path).map_or(0, |disk| disk.reserved(self.0.bytes));
            let cause = try_write(path, bytes).err()?;
            Some(Arc::new(StorageError::File { path: path.clone(), cause }))
        });
        if failure.is_some() {
            self.suspect();
        }
        *self.0.failure.lock() = failure;
    }
}

/// Free space of a disk, and the part of it that new work must leave.
#[derive(Clone, Copy, Debug)]
pub struct DiskSpace<'a> {
    /// A directory on the disk.
    pub directory: &'a Path,
    pub free_bytes: u64,
    pub reserved_bytes: u64,
}

struct FreeSpace {
    free: u64,
    all: u64,
    free_inodes: u64,
    /// 0 if the file system has no fixed number.
    all_inodes: u64,
    is_read_only: bool,
}

impl FreeSpace {
    /// Returns `None` if the file system reports no size.
    fn of(directory: &Path) -> Option<Self> {
        let disk = rustix::fs::statvfs(directory).ok()?;
        let bytes = |blocks: u64| blocks.saturating_mul(disk.f_frsize);
        (disk.f_blocks > 0).then(|| Self {
            free: bytes(disk.f_bavail),
            all: bytes(disk.f_blocks),
            free_inodes: disk.f_favail,
            all_inodes: disk.f_files,
            is_read_only: disk.f_flag.contains(StatVfsMountFlags::RDONLY),
        })
    }

    fn reserved(&self, bytes: u64) -> u64 {
        bytes.min(self.all / PART_OF_DISK)
    }

    fn check(&self, path: &Path, bytes: u64, more: u64) -> Result<(), StorageError> {
        let path = || path.to_owned();
        let Self { free, free_inodes, .. } = *self;
        let (reserved, inodes) =
            (self.reserved(bytes), INODES_RESERVED.min(self.all_inodes / PART_OF_DISK));
        if self.is_read_only {
            let cause = io::ErrorKind::ReadOnlyFilesystem.into();
            Err(StorageError::File { path: path(), cause })
        } else if free < reserved.saturating_add(more) {
            Err(StorageError::NoSpace { path: path(), free, reserved, more })
        } else if free_inodes < inodes {
            Err(StorageError::NoInodes { path: path(), free: free_inodes, reserved: inodes })
        } else {
            Ok(())
        }
    }
}

/// Reserves `bytes` in a file without a name, writes some of them, and waits for the disk.
fn try_write(directory: &Path, bytes: u64) -> io::Result<()> {
    // A file above `ulimit -f` fails on every disk.
    let bytes = bytes.min(file_bytes_max());
    let mut file = match tempfile::tempfile_in(directory) {
        // The directory is created again when it is needed.
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        file => file?,
    };
    match rustix::fs::fallocate(&file, FallocateFlags::empty(), 0, bytes.max(1)) {
        // Some file systems cannot reserve.
        Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INTR) => {}
        reserved => reserved?,
    }
    file.write_all(&[0; TRIED_BYTES])?;
    file.sync_data()
}

/// Returns the reason why a database cannot be opened at `path`, if the disk takes no more bytes.
pub fn shortage(path: &Path) -> Option<StorageError> {
    let existing = path.ancestors().find(|ancestor| ancestor.exists()).unwrap_or(path);
    let disk = FreeSpace::of(existing)?;
    let inodes = OPENING_INODES.min(disk.all_inodes / PART_OF_DISK);
    if disk.free_inodes < inodes {
        let (path, free) = (existing.to_owned(), disk.free_inodes);
        return Some(StorageError::NoInodes { path, free, reserved: inodes });
    }
    let cause = try_write(existing, disk.reserved(OPENING_BYTES)).err()?;
    let is_refused = is_no_space(&cause) || cause.kind() == io::ErrorKind::ReadOnlyFilesystem;
    is_refused.then(|| StorageError::Io { path: path.to_owned(), cause })
}

/// Returns whether a write failed because the disk or a quota is full.
pub fn is_no_space(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_into_the_reserve_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let reserve = |bytes| Reserve::new(vec![directory.path().to_owned()], bytes);
        let FreeSpace { free, .. } = FreeSpace::of(directory.path()).unwrap();
        reserve(0).check(0).unwrap();
        reserve(0).check(free / 2).unwrap();
        let error = reserve(1 << 20).check(u64::MAX).unwrap_err().to_string();
        assert!(error.contains("store.reserve_bytes"), "{error}");
        reserve(0).check(free.saturating_mul(2)).unwrap_err();
        Reserve::new(vec![directory.path().join("nothing")], 1).check(u64::MAX).unwrap();
        assert!(shortage(&directory.path().join("a/b")).is_none());
    }

    /// The space that is missing is named: bytes, or inodes, of which `df` shows none.
    #[test]
    fn each_shortage_of_a_disk_has_its_own_message() {
        let healthy = || FreeSpace {
            free: 1 << 30,
            all: 1 << 40,
            free_inodes: 1 << 20,
            all_inodes: 1 << 30,
            is_read_only: false,
        };
        let refused = |disk: FreeSpace| {
            disk.check(Path::new("/data"), 1 << 20, 0).map_err(|error| error.to_string())
        };
        assert_eq!(refused(healthy()), Ok(()));
        assert_eq!(refused(FreeSpace { free_inodes: 0, all_inodes: 0, ..healthy() }), Ok(()));
        for (disk, expected) in [
            (FreeSpace { free: 7, ..healthy() }, "7 bytes are free"),
            (FreeSpace { free_inodes: 7, ..healthy() }, "7 inodes are free"),
            (FreeSpace { is_read_only: true, ..healthy() }, "read-only"),
        ] {
            let error = refused(disk).unwrap_err();
            assert!(error.contains("`/data`") && error.contains(expected), "{error}");
        }
    }

    #[test]
    fn a_failed_write_counts_until_a_write_succeeds() {
        let directory = tempfile::tempdir().unwrap();
        // Nobody can create a file below a file, not even root.
        let path = directory.path().join("disk");
        let reserve = Reserve::new(vec![path.clone()], 0);
        std::fs::write(&path, b"").unwrap();
        reserve.try_disks();
        reserve.check(0).unwrap();
        reserve.suspect();
        for _ in 0..2 {
            reserve.try_disks();
            let error = reserve.check(0).unwrap_err().to_string();
            assert!(error.contains(path.to_str().unwrap()), "{error}");
        }
        std::fs::remove_file(&path).unwrap();
        std::fs::create_dir(&path).unwrap();
        reserve.try_disks();
        reserve.check(0).unwrap();
    }

    /// The limit applies to a whole process, so the test starts itself again.
    #[test]
    fn a_limit_on_the_size_of_files_is_no_failure_of_the_disk() {
        if file_bytes_max() > OPENING_BYTES {
            let shell = "trap '' XFSZ; ulimit -f 64; exec \"$0\" --exact \"$1\"";
            let mut child = std::process::Command::new("sh");
            child.args(["-c", shell]).arg(std::env::current_exe().unwrap());
            let ran = child.arg(std::thread::current().name().unwrap()).output().unwrap();
            assert!(String::from_utf8_lossy(&ran.stdout).contains("ok. 1 passed"), "{ran:?}");
            return;
        }
        let directory = tempfile::tempdir().unwrap();
        let reserve = Reserve::new(vec![directory.path().to_owned()], OPENING_BYTES);
        reserve.suspect();
        reserve.try_disks();
        reserve.check(0).unwrap();
    }

    /// A write has failed, too, and its error has no numbers.
    #[test]
    fn a_full_disk_is_named_with_what_is_free_and_reserved() {
        let directory = tempfile::tempdir().unwrap();
        let reserve = Reserve::new(vec![directory.path().to_owned()], 1 << 20);
        let cause = io::ErrorKind::StorageFull.into();
        let failure = StorageError::File { path: directory.path().to_owned(), cause };
        *reserve.0.failure.lock() = Some(Arc::new(failure));
        assert!(reserve.check(0).unwrap_err().is_no_space());
        let error = reserve.check(u64::MAX / 2).unwrap_err().to_string();
        let path = format!("`{}`", directory.path().display());
        for part in [&*path, "bytes are free", "are reserved", "new work needs 9223372036854775807"]
        {
            assert!(error.contains(part), "{part}: {error}");
        }
    }
}
