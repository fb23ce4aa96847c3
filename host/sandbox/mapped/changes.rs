//! Detection of changes to a file by its metadata.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::MetadataExt as _;
use std::time::{Duration, SystemTime};

/// File systems that only this kernel changes, and that update the ctime at the first write through
/// a new map (`linux/magic.h`): ext4, XFS, Btrfs, F2FS, bcachefs, ZFS and overlayfs; not tmpfs.
const TRACKING_FILE_SYSTEMS: [u32; 7] =
    [0xef53, 0x5846_5342, 0x9123_683e, 0xf2f5_2010, 0xca45_1a4e, 0x2fc1_2fc1, 0x794c_7630];

/// Twice the longest tick of the kernel's clock for timestamps.
const TICK: Duration = Duration::from_millis(20);

/// Command of `fcntl` that selects the signal of a broken lease (`asm-generic/fcntl.h`).
const F_SETSIG: libc::c_int = 10;

/// The metadata that a write changes. Times are in seconds and nanoseconds.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct FileStamp {
    /// Length of the file.
    pub bytes: u64,
    inode: (u64, u64),
    mtime: (i64, i64),
    ctime: (i64, i64),
}

impl FileStamp {
    /// Reads the stamp of a file.
    ///
    /// # Errors
    ///
    /// The system cannot tell the metadata.
    pub fn of(file: &File) -> io::Result<Self> {
        let metadata = file.metadata()?;
        Ok(Self {
            bytes: metadata.len(),
            inode: (metadata.dev(), metadata.ino()),
            mtime: (metadata.mtime(), metadata.mtime_nsec()),
            ctime: (metadata.ctime(), metadata.ctime_nsec()),
        })
    }

    /// Returns the stamp as bytes, to recognise the file in another process.
    pub fn to_bytes(self) -> Vec<u8> {
        let Self { bytes, inode: (device, inode), mtime, ctime } = self;
        let times = [mtime.0, mtime.1, ctime.0, ctime.1].map(i64::cast_unsigned);
        [bytes, device, inode].into_iter().chain(times).flat_map(u64::to_le_bytes).collect()
    }

    /// Ignores the ctime, which no program can set back, but which also changes when the file is
    /// removed.
    pub const fn without_ctime(self) -> Self {
        Self { ctime: (0, 0), ..self }
    }

    /// Returns whether each write to `file` after this call will change this stamp of it. Waits
    /// until the clock has passed the ctime.
    pub fn will_show_writes(self, file: &File) -> bool {
        let is_tracked = rustix::fs::fstatfs(file)
            .is_ok_and(|system| TRACKING_FILE_SYSTEMS.contains(&(system.f_type as u32)));
        if !is_tracked {
            return false;
        }
        let (seconds, nanoseconds) = self.ctime;
        // Old inodes have whole seconds.
        let tick = if nanoseconds == 0 { Duration::from_secs(1) + TICK } else { TICK };
        let changed = Duration::new(seconds.try_into().unwrap_or(0), nanoseconds as u32);
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        std::thread::sleep(tick.saturating_sub(now.saturating_sub(changed)));
        has_no_writer(file)
    }
}

/// Returns whether it is certain that no process has the file open or mapped for writing. Only then
/// does the kernel grant a read lease, and only to the file's owner.
fn has_no_writer(file: &File) -> bool {
    // SAFETY: these commands take a number, and touch no memory.
    let set =
        |command, value: libc::c_int| unsafe { libc::fcntl(file.as_raw_fd(), command, value) == 0 };
    // A writer that opens the file during the lease causes a signal. SIGIO would end this process.
    set(F_SETSIG, libc::SIGURG)
        && set(libc::F_SETLEASE, libc::F_RDLCK)
        && set(libc::F_SETLEASE, libc::F_UNLCK)
}
