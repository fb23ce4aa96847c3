//! The guard against a drive that is not mounted. Its mount point is an empty directory, and
//! `--delete` would remove all its files from the receiver.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use anyhow::anyhow;

use super::{FolderScan, ScannedDirectory, ScannedPath};
use crate::packer::unsent;

const NOT_MOUNTED: &str = "it is empty and on another file system than before, so --delete is \
    refused; mount its drive, or put any file into it if you have emptied it on purpose";

impl FolderScan<'_> {
    /// Records the file system of the folder or of a mount point in it, or refuses an empty one.
    pub(super) fn check_drive(
        &mut self,
        at: ScannedPath<'_>,
        within: &ScannedDirectory,
        names: &BTreeSet<OsString>,
        metadata: &Metadata,
    ) -> anyhow::Result<()> {
        let from = self.root.join(at.path);
        let is_sent = |name| !(self.excludes)(&at.path.join(name), from.join(name).is_dir());
        if names.iter().any(is_sent) {
            let is_top = at.within.device != within.device;
            let file_system = is_top.then(|| file_system_of(&from, metadata));
            return self.packer.catalog.set_file_system(at.path, file_system);
        }
        if self.deletes
            && within.records.values().any(|record| !record.is_deleted())
            && let Some(former) = self.packer.catalog.file_system(at.path)?
            && former != file_system_of(&from, metadata)
        {
            return Err(unsent(anyhow!(NOT_MOUNTED)));
        }
        Ok(())
    }
}

/// ext4 and Btrfs derive their id from the UUID. A device number can change with each boot.
fn file_system_of(directory: &Path, metadata: &Metadata) -> u64 {
    match rustix::fs::statvfs(directory) {
        Ok(found) if found.f_fsid != 0 => found.f_fsid,
        _ => metadata.dev(),
    }
}
