//! The attributes that travel with a file.

use std::fs::{File, Metadata, OpenOptions};
use std::io;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};

use crate::digest::Digest;
use crate::file_tree::{PRIVATE, SHARED};

const CONTENT_DOMAIN: &str = "compute-host courier content v1";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileAttributes {
    /// Modification time, in nanoseconds since 1970-01-01 UTC.
    pub modified_ns: Option<i64>,
    pub is_executable: bool,
    /// True if not all users may read the file.
    pub is_private: bool,
}

/// The users of the receiver who get a file that its sender has kept private.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PrivateAccess {
    #[default]
    Owner,
    /// The file's group too, and all that its ACL names.
    Group,
}

impl PrivateAccess {
    /// Returns the mode of a private directory, before the umask.
    pub const fn mode(self) -> u32 {
        match self {
            Self::Owner => PRIVATE,
            Self::Group => 0o770,
        }
    }
}

impl FileAttributes {
    pub fn of(metadata: &Metadata) -> Self {
        let seconds_ns = metadata.mtime().checked_mul(1_000_000_000);
        Self {
            modified_ns: seconds_ns.and_then(|ns| ns.checked_add(metadata.mtime_nsec())),
            is_executable: metadata.mode() & 0o111 != 0,
            is_private: metadata.mode() & 0o004 == 0,
        }
    }

    /// Returns the mode of a copy, before the umask.
    pub const fn mode(&self) -> u32 {
        self.mode_for(PrivateAccess::Owner)
    }

    const fn mode_for(&self, access: PrivateAccess) -> u32 {
        let mode = if self.is_executable { SHARED } else { 0o666 };
        if self.is_private { mode & access.mode() } else { mode }
    }

    pub fn modified(&self) -> Option<SystemTime> {
        let ns = self.modified_ns?;
        let distance = Duration::from_nanos(ns.unsigned_abs());
        if ns < 0 { UNIX_EPOCH.checked_sub(distance) } else { UNIX_EPOCH.checked_add(distance) }
    }

    /// Returns what tells two versions apart: the digest of the bytes, and the mode.
    pub fn content_of(&self, bytes: &Digest) -> Digest {
        let mode = self.mode().to_le_bytes();
        Digest::in_domain(CONTENT_DOMAIN, &[&bytes.as_bytes()[..], &mode].concat())
    }
}

/// Writes a new file, which has its mode from the start.
pub fn create_file<T>(
    path: &Path,
    attributes: FileAttributes,
    access: PrivateAccess,
    write: impl FnOnce(&mut File) -> io::Result<T>,
) -> io::Result<File> {
    let mode = attributes.mode_for(access);
    let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(path)?;
    write(&mut file)?;
    // Some file systems have no such time. The content is complete without it.
    let _ = attributes.modified().map(|modified| file.set_modified(modified));
    Ok(file)
}
