//! Files of stored models, under their digests.

use std::collections::HashMap;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;

use super::{ModelRecord, ModelsError, StoredFile, has_file};
use compute_base::digest::Digest;
use compute_base::private_file;
use compute_base::storage::if_exists;
use compute_sandbox::Asset;
use compute_sandbox::digest::HashThreads;
use compute_sandbox::mapped::{check_unchanged, digest_of_file, map_private};

/// Prefix of the names of unfinished files.
const TEMPORARY: &str = ".new-";

pub struct ModelFiles {
    pub directory: PathBuf,
    /// Files that this process has mapped and checked. The system frees their pages when it needs
    /// memory.
    pub open: Mutex<HashMap<Digest, Asset>>,
}

impl ModelFiles {
    pub fn path(&self, digest: &Digest) -> PathBuf {
        self.directory.join(digest.to_string())
    }

    /// Returns whether a file is there, with the bytes of its digest.
    pub fn contains(&self, digest: &Digest) -> bool {
        digest_of(&self.path(digest)).is_ok_and(|(found, _)| found == *digest)
    }

    /// Copies a file, whose digest was computed just now.
    pub fn copy(&self, from: &Path, digest: &Digest) -> Result<(), ModelsError> {
        let copied = || {
            let mut file = private_file::temporary_in(&self.directory, TEMPORARY)?;
            io::copy(&mut File::open(from)?, file.as_file_mut())?;
            let (copied, _) = digest_of(file.path()).map_err(io::Error::other)?;
            if copied != *digest {
                return Err(io::Error::other("it changed while it was copied"));
            }
            private_file::persist_durably(file, &self.path(digest))
        };
        copied().map_err(ModelsError::at(from))
    }

    /// Removes the files that no record names, also those of an interrupted change.
    pub fn remove_all_but(&self, records: &[ModelRecord]) -> Result<(), ModelsError> {
        let remove = || {
            for entry in fs::read_dir(&self.directory)? {
                let name = entry?.file_name();
                let digest = name.to_str().and_then(|name| name.parse::<Digest>().ok());
                if !digest.is_some_and(|digest| has_file(records, &digest)) {
                    fs::remove_file(self.directory.join(name))?;
                }
            }
            Ok(())
        };
        remove().map_err(ModelsError::at(&self.directory))
    }

    /// Returns a stored file as an asset, or `None` if it is missing or damaged.
    pub fn open(&self, file: &StoredFile) -> Result<Option<Asset>, ModelsError> {
        let path = self.path(&file.digest);
        let mut open = self.open.lock();
        // Those of removed models are no longer needed, and a changed one is checked again.
        open.retain(|digest, asset| self.path(digest).exists() && check_unchanged(asset).is_ok());
        if let Some(asset) = open.get(&file.digest) {
            return Ok(Some(asset.clone()));
        }
        let opened = if_exists(private_file::open(&path, OpenOptions::new().read(true)));
        let Some(opened) = opened.map_err(ModelsError::at(&path))? else { return Ok(None) };
        let part = 0..opened.metadata().map_err(ModelsError::at(&path))?.len();
        // SAFETY: a file gets its name when it is complete, in a private directory. From then on it
        // is only read and removed.
        let asset = unsafe { map_private(opened, part, &HashThreads::for_each_core(), ()) };
        let asset = asset.map_err(ModelsError::at(&path))?;
        if asset.digest() != file.digest {
            return Ok(None);
        }
        open.insert(file.digest, asset.clone());
        Ok(Some(asset))
    }
}

/// Returns the digest and the length of a file.
pub fn digest_of(path: &Path) -> Result<(Digest, u64), ModelsError> {
    let read = || {
        let file = private_file::open_regular(path)?;
        let bytes = file.metadata()?.len();
        Ok((digest_of_file(&file, &(0..bytes), &HashThreads::for_each_core())?, bytes))
    };
    read().map_err(ModelsError::at(path))
}
