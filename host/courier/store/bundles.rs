//! Bundle files, named by their digest, in shard directories named by its first two hex digits:
//!
//! | file                   |                                                               |
//! |------------------------|---------------------------------------------------------------|
//! | `ab/<64 hex>.bundle`   | the bundle                                                    |
//! | `ab/<64 hex>.receipts` | its sidecar, from which the database's records can be rebuilt |
//! | `ab/<64 hex>.damaged`  | a damaged file that was found in the bundle's place           |
//! | `staged/`              | bundles that are being written                                |
//!
//! A bundle is on disk before it gets its name, so a name never refers to a partial bundle.

mod sidecar;

use std::collections::BTreeSet;
use std::fs::{DirBuilder, File, OpenOptions};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::PathBuf;

use parking_lot::Mutex;

use self::sidecar::SidecarAppends;
pub use self::sidecar::SidecarRecords;
use super::CourierStoreError;
use crate::base::private_file;
use crate::digest::Digest;
use crate::proof::Blob;
use crate::storage::{
    Reserve, StagedFile, StagingDirectory, StorageError, WrittenFile, digest_of, entries, if_exists,
};

/// The bundles in one directory. No other process, and no other `BundleFiles`, may change it.
pub struct BundleFiles {
    directory: PathBuf,
    staging: StagingDirectory,
    /// True for each shard directory that is known to be on disk. Callers that change a sidecar
    /// hold its shard's lock.
    shards: [Mutex<bool>; 256],
}

/// Result of comparing a bundle with the digest in its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Health {
    Intact,
    Missing,
    Damaged,
}

impl BundleFiles {
    /// Creates a handle for the bundles in `directory`. The directory is created on first use.
    pub fn new(directory: PathBuf) -> Self {
        Self {
            staging: StagingDirectory::new(directory.clone()),
            directory,
            shards: [const { Mutex::new(false) }; 256],
        }
    }

    /// Starts to write a bundle.
    pub fn stage(&self) -> Result<StagedFile, StorageError> {
        self.staging.stage()
    }

    /// Sets the disk reserve that later bundles must leave free. Only the first call has an effect.
    pub fn set_reserve(&self, reserve: Reserve) {
        self.staging.set_reserve(reserve);
    }

    /// Gives each bundle its name and appends its record, of 1 to [`RECORD_BYTES_MAX`] bytes, to
    /// its sidecar, durably. A file with the same name is replaced, which repairs a damaged bundle.
    ///
    /// [`RECORD_BYTES_MAX`]: sidecar::RECORD_BYTES_MAX
    pub fn store(&self, bundles: Vec<(WrittenFile, Vec<u8>)>) -> Result<(), CourierStoreError> {
        let digests = Vec::from_iter(bundles.iter().map(|(bundle, _)| bundle.digest()));
        self.append_in_shards(&digests, |appends| {
            for (bundle, record) in bundles {
                let (digest, path) = (bundle.digest(), self.path(&bundle.digest()));
                bundle.rename(&path)?;
                appends.unsynced.add_name(&path);
                appends.append(&self.sidecar_path(&digest), &digest, &record)?;
            }
            Ok(())
        })
    }

    /// Removes the staged files of a process that died. Returns their number. Must be called before
    /// anything is staged.
    pub fn remove_staged_leftovers(&self) -> Result<u64, StorageError> {
        self.staging.remove_leftovers()
    }

    /// Appends `record`, of 1 to [`RECORD_BYTES_MAX`] bytes, to the bundle's sidecar, durably.
    pub fn append_record(&self, digest: &Digest, record: &[u8]) -> Result<(), CourierStoreError> {
        let path = self.sidecar_path(digest);
        self.append_in_shards(&[*digest], |appends| appends.append(&path, digest, record))
    }

    /// Returns the records of the bundle's sidecar.
    pub fn records(&self, digest: &Digest) -> Result<SidecarRecords, CourierStoreError> {
        SidecarRecords::open(self.sidecar_path(digest), digest)
    }

    /// Opens the bundle's file for reading. The content is not checked.
    pub fn open(&self, digest: &Digest) -> Result<Option<File>, CourierStoreError> {
        let path = self.path(digest);
        let opened = private_file::open(&path, OpenOptions::new().read(true));
        if_exists(opened).map_err(CourierStoreError::at(&path))
    }

    /// Returns the path of the bundle, whether or not the bundle exists.
    pub fn path(&self, digest: &Digest) -> PathBuf {
        self.named(digest, "bundle")
    }

    /// Removes the bundle and its sidecar. Missing files are no error. A system crash can restore
    /// them without harm: [`BundleFiles::all`] finds them, and nothing refers to them.
    pub fn remove(&self, digest: &Digest) -> Result<(), CourierStoreError> {
        let _appending = self.shards[usize::from(digest.as_bytes()[0])].lock();
        // The sidecar is removed first: a bundle without a sidecar is useless, but a sidecar
        // without its bundle would mean a loss.
        for path in [self.sidecar_path(digest), self.path(digest)] {
            if_exists(std::fs::remove_file(&path)).map_err(CourierStoreError::at(&path))?;
        }
        Ok(())
    }

    /// Moves the bundle aside for inspection, so that it is no longer used. Returns the new path.
    /// A file that was moved there earlier is replaced: the bundle has been intact since.
    pub fn quarantine(&self, digest: &Digest) -> Result<PathBuf, CourierStoreError> {
        let (path, aside) = (self.path(digest), self.named(digest, "damaged"));
        let moved =
            std::fs::rename(&path, &aside).and_then(|()| private_file::sync_directory_of(&path));
        moved.map(|()| aside).map_err(CourierStoreError::at(&path))
    }

    /// Reads the bundle again and checks its length, `bytes`, and its digest.
    pub fn verify(&self, digest: &Digest, bytes: u64) -> Result<Health, CourierStoreError> {
        let Some(mut file) = self.open(digest)? else { return Ok(Health::Missing) };
        let path = self.path(digest);
        let at = CourierStoreError::at(&path);
        if file.metadata().map_err(at)?.len() != bytes {
            return Ok(Health::Damaged);
        }
        Ok(if digest_of(&mut file).map_err(at)? == *digest {
            Health::Intact
        } else {
            Health::Damaged
        })
    }

    /// Returns the digests that have a bundle or a sidecar, in order. Memory use is that of one
    /// shard's names.
    pub fn all(&self) -> impl Iterator<Item = Result<Digest, CourierStoreError>> + '_ {
        (0..=u8::MAX).flat_map(|shard| match self.digests(shard) {
            Ok(digests) => digests.into_iter().map(Ok).collect(),
            Err(error) => vec![Err(error)],
        })
    }

    fn digests(&self, shard: u8) -> Result<BTreeSet<Digest>, CourierStoreError> {
        let shard = format!("{shard:02x}");
        let directory = self.directory.join(&shard);
        let mut digests = BTreeSet::new();
        for entry in entries(&directory)? {
            let name = entry.map_err(CourierStoreError::at(&directory))?.file_name();
            let name = name.to_str().unwrap_or_default();
            let stem = name.strip_suffix(".bundle").or_else(|| name.strip_suffix(".receipts"));
            // Files with other names, or in the wrong shard, do not belong to this store.
            let digest = stem.filter(|stem| stem.starts_with(&shard)).and_then(|stem| {
                let digest: Digest = stem.parse().ok()?;
                (digest.to_string() == stem).then_some(digest)
            });
            digests.extend(digest);
        }
        Ok(digests)
    }

    /// Returns the path of the bundle's sidecar, whether or not it exists.
    pub fn sidecar_path(&self, digest: &Digest) -> PathBuf {
        self.named(digest, "receipts")
    }

    fn named(&self, digest: &Digest, extension: &str) -> PathBuf {
        let hex = digest.to_string();
        self.directory.join(&hex[..2]).join(format!("{hex}.{extension}"))
    }

    /// Locks and creates the shards of `digests`, and makes the work of `append` durable.
    fn append_in_shards(
        &self,
        digests: &[Digest],
        append: impl FnOnce(&mut SidecarAppends) -> Result<(), CourierStoreError>,
    ) -> Result<(), CourierStoreError> {
        // All callers lock in this order.
        let shards = BTreeSet::from_iter(digests.iter().map(|digest| digest.as_bytes()[0]));
        let mut locks =
            Vec::from_iter(shards.iter().map(|it| self.shards[usize::from(*it)].lock()));
        let mut appends = SidecarAppends::default();
        for (shard, _) in shards.iter().zip(&locks).filter(|(_, is_on_disk)| !***is_on_disk) {
            self.staging.create()?;
            let directory = self.directory.join(format!("{shard:02x}"));
            let created = DirBuilder::new().recursive(true).mode(0o700).create(&directory);
            created.map_err(CourierStoreError::at(&directory))?;
            // Also if it exists: its creator may have died before the sync.
            appends.unsynced.add_name(&directory);
        }
        append(&mut appends)?;
        appends.commit()?;
        for is_on_disk in &mut locks {
            **is_on_disk = true;
        }
        Ok(())
    }
}

/// Returns the digest and the length of a bundle that has been written.
pub fn blob_of(file: &WrittenFile) -> Blob {
    Blob { blake3: file.digest(), bytes: file.bytes() }
}

#[cfg(test)]
mod tests;
