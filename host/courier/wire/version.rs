//! Versions of a named file: their order, and the attributes that travel with them.

pub use compute_folders::attributes::FileAttributes;
use serde::{Deserialize, Serialize};

use super::name::BundleName;
use crate::digest::Digest;
use crate::key::PublicKey;
use crate::proof::Blob;

const FILE_DOMAIN: &str = "compute-host courier file v1";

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

    pub(crate) fn from_bytes(bytes: [u8; 32]) -> Self {
        Self(bytes.into())
    }

    pub fn as_bytes(&self) -> &[u8; 32] {
        self.0.as_bytes()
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
