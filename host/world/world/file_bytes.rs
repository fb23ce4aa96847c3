//! Bytes of one file in the world.

use std::ops::{Deref, Range};

use serde::{Deserialize, Serialize};

use super::directory::Inode;
use crate::asset::SharedBytes;

/// Bytes of a file.
#[derive(Clone, Serialize, Deserialize)]
pub enum FileBytes {
    /// Bytes that the guest wrote.
    Own(Vec<u8>),
    /// A part of an archive. All runs share it, until one changes the file.
    Packed(#[serde(skip, default = "no_archive")] SharedBytes, Range<usize>),
    /// A file that comes on demand. It is empty until its content is observed.
    #[serde(skip)]
    Given(GivenFile),
}

#[derive(Clone)]
pub struct GivenFile {
    /// Identifies the file, wherever it moves.
    pub first_inode: Inode,
    pub is_read_only: bool,
    /// The length among its attributes, once those are observed.
    pub length: u64,
    pub bytes: Option<SharedBytes>,
}

impl GivenFile {
    pub const fn new(first_inode: Inode, is_read_only: bool) -> Self {
        Self { first_inode, is_read_only, length: 0, bytes: None }
    }
}

/// Stands for the archive until [`Files::attach`](super::Files::attach) is called.
fn no_archive() -> SharedBytes {
    SharedBytes::of([])
}

impl FileBytes {
    /// Returns the number of bytes that count towards the limit on written files.
    pub fn own_len(&self) -> u64 {
        match self {
            Self::Own(bytes) => bytes.len() as u64,
            Self::Packed(..) | Self::Given(_) => 0,
        }
    }

    /// Returns whether the file is still that of the root tree.
    pub const fn is_shared(&self) -> bool {
        !matches!(self, Self::Own(_))
    }

    /// Returns the length that the guest sees, for which it need not read the file.
    pub fn size(&self) -> u64 {
        match self {
            Self::Given(GivenFile { length, bytes: None, .. }) => *length,
            _ => self.len() as u64,
        }
    }
}

impl Deref for FileBytes {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Self::Own(bytes) => bytes,
            Self::Packed(archive, part) => &archive[part.clone()],
            Self::Given(file) => file.bytes.as_deref().unwrap_or_default(),
        }
    }
}
