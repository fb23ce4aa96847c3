//! Detection of changed files. Metadata shows most writes at once. A second read shows the others:
//! those through a memory map, and those within one tick of a coarse clock.

use std::collections::HashMap;
use std::fs::{File, Metadata};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustix::fs::FsWord;
use rustix::io::Errno;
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
const WITHOUT_INODES: [FsWord; 3] = [0x4d44, 0x2011_bab0, 0x6573_5546];

/// tmpfs, ramfs and hugetlbfs write no page back, so a memory map stays writable unnoticed.
const WITHOUT_WRITEBACK: [FsWord; 3] = [0x0102_1994, 0x8584_58f6, 0x9584_58f6];

/// Files of one scan that are synced alone. For more, one sync of their file system is faster.
const SINGLE_SYNCS_MAX: usize = 16;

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

    /// Returns the stamp in the form that a catalog has. Release 0.6.0 took its stamps without a
    /// writeback, so they may hide a write. The inverted inode lets none of them match.
    pub const fn stored(self) -> Self {
        Self { inode: !self.inode, ..self }
    }

    /// Returns the ctime, as the time since 1970.
    fn changed(&self) -> Duration {
        let (seconds, ns) = self.changed;
        Duration::new(seconds.max(0) as u64, ns as u32)
    }

    const fn tick(&self) -> Duration {
        if self.changed.1 == 0 { COARSE_TICK } else { FINE_TICK }
    }
}

/// Takes the stamps of one scan.
///
/// A write through a memory map sets the ctime only if its page is clean. If a recorder writes to a
/// page before and after a scan, the second write shows only if the scan has written the page back.
#[derive(Default)]
pub struct StampTaker {
    single_syncs: usize,
    /// The start of the sync of each device's file system.
    synced: HashMap<u64, Duration>,
}

impl StampTaker {
    /// Returns a stamp that each write from now on changes. The file must be read afterwards.
    pub fn take(&mut self, file: &File, metadata: &Metadata) -> Option<WriteStamp> {
        let stamp = WriteStamp::of(metadata);
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        if now.abs_diff(stamp.changed()) <= stamp.tick() {
            return None;
        }
        let written_back = match self.synced.get(&metadata.dev()) {
            // No page has become dirty since.
            Some(start) if stamp.changed() + stamp.tick() < *start => Ok(()),
            None if self.single_syncs >= SINGLE_SYNCS_MAX => {
                rustix::fs::syncfs(file).map(|()| _ = self.synced.insert(metadata.dev(), now))
            }
            _ => {
                self.single_syncs += 1;
                rustix::fs::fdatasync(file)
            }
        };
        // A file system such as ISO 9660 cannot sync, and has no dirty pages.
        matches!(written_back, Ok(()) | Err(Errno::INVAL | Errno::ROFS)).then(|| stamp.stored())
    }
}

/// Returns whether equal stamps mean equal content in this directory, also after a new mount.
pub fn keeps_stamps(directory: &Path) -> bool {
    rustix::fs::statfs(directory).is_ok_and(|it| {
        !WITHOUT_INODES.contains(&it.f_type) && !WITHOUT_WRITEBACK.contains(&it.f_type)
    })
}

/// Returns whether a file keeps the number of its inode, also after a new mount.
pub fn keeps_inode(file: &File) -> bool {
    rustix::fs::fstatfs(file).is_ok_and(|it| !WITHOUT_INODES.contains(&it.f_type))
}
