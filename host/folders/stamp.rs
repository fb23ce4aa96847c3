//! Detection of files that change while they are sent. Metadata shows most writes at once. A second
//! read shows the others: those through a memory map, and those within one tick of a coarse clock.

use std::fs::Metadata;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};

/// Pauses before a changed file is read again. They outlast a program that saves a document.
pub const RETRY_PAUSES: [Duration; 2] = [Duration::from_millis(50), Duration::from_millis(200)];

/// Pause before the second reading of a file that grows. A busy database then shows that it also
/// changes its beginning.
pub const GROWTH_PAUSE: Duration = Duration::from_millis(50);

/// More than a tick of the kernel's clock, and than one of a file system with whole seconds.
const FINE_TICK: Duration = Duration::from_millis(20);
const COARSE_TICK: Duration = Duration::from_secs(2);

/// FAT, exFAT, and FUSE, which may be either. They have no ctime and no lasting inodes.
const WITHOUT_STAMPS: [rustix::fs::FsWord; 3] = [0x4d44, 0x2011_bab0, 0x6573_5546];

#[derive(Debug, thiserror::Error)]
#[error("it changed while it was read; send it when no program writes to it, or send a snapshot")]
pub struct ChangedWhileRead;

/// The metadata that a write changes. No program can set the ctime back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteStamp {
    pub bytes: u64,
    inode: u64,
    modified: (i64, i64),
    changed: (i64, i64),
}

impl WriteStamp {
    pub fn of(file: &Metadata) -> Self {
        Self {
            bytes: file.len(),
            inode: file.ino(),
            modified: (file.mtime(), file.mtime_nsec()),
            changed: (file.ctime(), file.ctime_nsec()),
        }
    }

    /// Returns whether the file is longer `now`, as a log is. Any other change is an error.
    pub fn has_grown(self, now: &Metadata) -> Result<bool, ChangedWhileRead> {
        let has_grown = now.ino() == self.inode && now.len() > self.bytes;
        if has_grown || Self::of(now) == self { Ok(has_grown) } else { Err(ChangedWhileRead) }
    }

    /// Returns whether each write from now on gives another stamp.
    pub(crate) fn is_settled(&self) -> bool {
        let (seconds, ns) = self.changed;
        let changed = Duration::new(seconds.max(0) as u64, ns as u32);
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        now.abs_diff(changed) > if ns == 0 { COARSE_TICK } else { FINE_TICK }
    }
}

/// Returns whether equal stamps mean equal content in this directory, also after a new mount.
pub(crate) fn keeps_stamps(directory: &Path) -> bool {
    rustix::fs::statfs(directory).is_ok_and(|it| !WITHOUT_STAMPS.contains(&it.f_type))
}
