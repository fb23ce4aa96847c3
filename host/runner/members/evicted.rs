//! `EvictedSale`: a withdrawn result whose proof was evicted, so only the ledger knows it.
//!
//! An owner can have millions. So those of a token share files, by the digest of their slice ids.

use std::collections::{BTreeMap, HashSet};
use std::io;
use std::path::{Path, PathBuf};

use compute_base::digest::Digest;
use compute_base::private_file;
use compute_base::storage::if_exists;
use serde::{Deserialize, Serialize};

pub const EXTENSION: &str = "sales";

/// Hexadecimal digits of a file's name. A million sales then give files of 40 KB.
const NAME_DIGITS: usize = 3;
const FILE_BYTES_MAX: u64 = 256 << 20;

#[derive(PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct EvictedSale {
    pub slice_id: String,
    pub claim: Digest,
}

impl EvictedSale {
    /// Adds sales to those in the directory of a token.
    pub fn keep_all(directory: &Path, sales: Vec<Self>) -> io::Result<()> {
        let mut files = BTreeMap::<_, HashSet<_>>::new();
        for sale in sales {
            files.entry(file_of(directory, &sale.slice_id)).or_default().insert(sale);
        }
        for (file, mut sales) in files {
            sales.extend(Self::all_in(&file)?);
            private_file::replace(&file, &serde_json::to_vec(&sales)?)?;
        }
        Ok(())
    }

    /// Returns whether the directory of a token has a sale of this slice.
    pub fn is_in(directory: &Path, slice_id: &str) -> io::Result<bool> {
        Ok(Self::all_in(&file_of(directory, slice_id))?.iter().any(|it| it.slice_id == slice_id))
    }

    pub fn all_in(file: &Path) -> io::Result<Vec<Self>> {
        let bytes = if_exists(private_file::read(file, FILE_BYTES_MAX))?;
        bytes.map_or(Ok(Vec::new()), |bytes| Ok(serde_json::from_slice(&bytes)?))
    }
}

fn file_of(directory: &Path, slice_id: &str) -> PathBuf {
    let digits = Digest::of(slice_id.as_bytes()).to_string();
    directory.join(&digits[..NAME_DIGITS]).with_extension(EXTENSION)
}
