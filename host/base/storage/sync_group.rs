//! `SyncGroup`: files and names on one file system that become durable together.

use std::collections::BTreeSet;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use super::StorageError;
use crate::{pause, private_file};

/// So many files are synced one by one. `syncfs` also waits for the writes of other programs.
const SINGLE_FILES_MAX: usize = 4;

/// The types of `statfs(2)` whose `syncfs` is as good as an `fsync` of each file: ext4, XFS, Btrfs,
/// F2FS, overlayfs and tmpfs. That of FUSE, for example, does not reach the disk.
const SYNCED_AS_A_WHOLE: [u32; 6] =
    [0xef53, 0x5846_5342, 0x9123_683e, 0xf2f5_2010, 0x794c_7630, 0x0102_1994];

/// Before Linux 5.8, `syncfs` succeeds although a write has failed.
static SYNCFS_REPORTS_FAILURES: LazyLock<bool> = LazyLock::new(|| {
    let release = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    let mut numbers = release.split(['.', '-']).map(|number| number.parse::<u32>().ok());
    (numbers.next().flatten(), numbers.next().flatten()) >= (Some(5), Some(8))
});

/// Keeps only a few files open, however many are added.
#[derive(Default)]
pub struct SyncGroup {
    files: Vec<(PathBuf, File)>,
    directories: BTreeSet<PathBuf>,
    is_whole_disk: bool,
}

impl SyncGroup {
    /// Adds a file that is written. Files must come in the order in which they were opened, because
    /// `syncfs` reports only the failures since the opening of its file.
    pub fn add_file(&mut self, path: &Path, file: File) -> Result<(), StorageError> {
        if self.files.len() < SINGLE_FILES_MAX {
            self.files.push((path.to_owned(), file));
            return Ok(());
        }
        self.is_whole_disk = self.is_whole_disk
            || *SYNCFS_REPORTS_FAILURES
                && rustix::fs::fstatfs(&file)
                    .is_ok_and(|disk| SYNCED_AS_A_WHOLE.contains(&(disk.f_type as u32)));
        if self.is_whole_disk { Ok(()) } else { file.sync_all().map_err(StorageError::at(path)) }
    }

    /// Adds the name `path`, which is in its directory by the time of the sync.
    pub fn add_name(&mut self, path: &Path) {
        self.directories.insert(private_file::directory_of(path).to_owned());
    }

    pub fn sync(self) -> Result<(), StorageError> {
        if let Some((path, first)) = self.files.first().filter(|_| self.is_whole_disk) {
            pause::wait_for_backup();
            return rustix::fs::syncfs(first).map_err(|errno| StorageError::at(path)(errno.into()));
        }
        for (path, file) in &self.files {
            file.sync_all().map_err(StorageError::at(path))?;
        }
        // A file system that has committed its journal for a file has written the names with it.
        for directory in &self.directories {
            private_file::sync_directory(directory).map_err(StorageError::at(directory))?;
        }
        Ok(())
    }
}
