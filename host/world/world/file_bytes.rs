//! Bytes of one file in the world.

use std::ops::{Deref, Range};

use serde::{Deserialize, Serialize};

use crate::asset::SharedBytes;

/// Bytes of a file.
#[derive(Clone, Serialize, Deserialize)]
pub enum FileBytes {
    /// Bytes that the guest wrote.
    Own(Vec<u8>),
    /// A part of an archive. All runs share it, until one changes the file.
    Packed(#[serde(skip, default = "no_archive")] SharedBytes, Range<usize>),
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
            Self::Packed(..) => 0,
        }
    }
}

impl Deref for FileBytes {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Self::Own(bytes) => bytes,
            Self::Packed(archive, part) => &archive[part.clone()],
        }
    }
}
