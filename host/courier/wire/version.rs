//! Versions of a named file: their order, and the attributes that travel with them.

use std::fs::Metadata;
use std::os::unix::fs::MetadataExt as _;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};

use super::name::BundleName;
use crate::digest::Digest;
use crate::key::PublicKey;
use crate::proof::Blob;

const FILE_DOMAIN: &str = "compute-host courier file v1";
const CONTENT_DOMAIN: &str = "compute-host courier content v1";

/// Id that all versions of one file share.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CourierFileId(Digest);

impl CourierFileId {
    /// A file and a folder with the same name are versions of each other.
    pub fn of_name(name: &BundleName) -> Self {
        Self(Digest::in_domain(FILE_DOMAIN, name.file_name().as_bytes()))
    }

    /// Returns the id of a sealed file that its destination cannot open. It has no other version.
    pub const fn of_sealed(bundle: &Blob) -> Self {
        Self(bundle.blake3)
    }

    /// Returns the id that a carrier gives to bundles which others have sealed for the destination.
    /// Each may be a version of any file there.
    pub fn unknown() -> Self {
        Self([0; 32].into())
    }

    pub fn as_bytes(&self) -> &[u8; 32] {
        self.0.as_bytes()
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileAttributes {
    /// Modification time, in nanoseconds since 1970-01-01 UTC.
    pub modified_ns: Option<i64>,
    pub is_executable: bool,
    /// True if not all users may read the file.
    pub is_private: bool,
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
        let mode = if self.is_executable { 0o777 } else { 0o666 };
        if self.is_private { mode & 0o700 } else { mode }
    }

    pub fn modified(&self) -> Option<SystemTime> {
        let ns = self.modified_ns?;
        let distance = Duration::from_nanos(ns.unsigned_abs());
        if ns < 0 { UNIX_EPOCH.checked_sub(distance) } else { UNIX_EPOCH.checked_add(distance) }
    }

    /// Returns what tells two versions apart: the digest of the bytes, and the mode.
    pub(crate) fn content_of(&self, bytes: &Digest) -> Digest {
        let mode = self.mode().to_le_bytes();
        Digest::in_domain(CONTENT_DOMAIN, &[&bytes.as_bytes()[..], &mode].concat())
    }
}

/// The version of a file that a receipt delivers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SentVersion {
    pub file: CourierFileId,
    /// Greater than that of each earlier version, and at least the time of sending in milliseconds.
    /// So it also grows after a restore from a backup.
    pub order: u64,
    /// Digest of the bytes and the mode, which tells two versions apart.
    pub content: Digest,
    /// True if equal `content` is credited once. A folder's bundle also has its name and times.
    pub credits_content: bool,
    pub attributes: FileAttributes,
    /// The key that the destination had when the file was sent.
    pub key: Option<PublicKey>,
}
