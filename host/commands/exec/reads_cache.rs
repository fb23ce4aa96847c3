//! `ReadsCache`: the records in `cache/reads`. Each is only a hint, whose loss costs some work.

use std::fs::{self, DirBuilder};
use std::io::{self, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use serde::Serialize;
use serde::de::DeserializeOwned;

use compute_base::digest::Digest;
use compute_base::private_file;
use compute_base::storage::if_exists;

/// Limits on one record, and on all.
const RECORD_BYTES_MAX: u64 = 64 << 20;
const ALL_BYTES_MAX: u64 = 256 << 20;

/// One of so many writes removes the oldest records.
const WRITES_PER_SWEEP: u8 = 32;

#[derive(Clone)]
pub struct ReadsCache(PathBuf);

impl ReadsCache {
    pub fn in_cache(cache: &Path) -> Self {
        Self(cache.join("reads"))
    }

    pub(super) fn get<T: DeserializeOwned>(&self, key: &Digest) -> Option<T> {
        let bytes = private_file::read(&self.0.join(key.to_string()), RECORD_BYTES_MAX).ok()?;
        postcard::from_bytes(&bytes).ok()
    }

    pub(super) fn put(&self, key: &Digest, record: &impl Serialize) -> anyhow::Result<()> {
        let bytes = postcard::to_vec(record)?;
        DirBuilder::new().recursive(true).mode(0o700).create(&self.0)?;
        if Digest::of(&bytes).as_bytes()[0].is_multiple_of(WRITES_PER_SWEEP) {
            self.remove_oldest(ALL_BYTES_MAX)?;
        }
        let mut file = private_file::temporary_in(&self.0, "new-")?;
        file.write_all(&bytes)?;
        Ok(file.persist(self.0.join(key.to_string())).map(drop)?)
    }

    /// Removes all records. Returns the freed bytes.
    pub fn clean(&self) -> io::Result<u64> {
        Ok(if_exists(self.remove_oldest(0))?.unwrap_or(0))
    }

    fn remove_oldest(&self, bytes_max: u64) -> io::Result<u64> {
        let mut files = Vec::new();
        for entry in fs::read_dir(&self.0)?.flatten() {
            if let Ok(found) = entry.metadata() {
                files.push((found.modified()?, found.len().max(4_096), entry.path()));
            }
        }
        files.sort();
        let mut bytes = 0;
        let mut freed_bytes = 0;
        for (_, length, path) in files.into_iter().rev() {
            bytes += length;
            if bytes > bytes_max && fs::remove_file(path).is_ok() {
                freed_bytes += length;
            }
        }
        Ok(freed_bytes)
    }
}
