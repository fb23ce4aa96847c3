//! Partial bundles: the bytes that have arrived of a bundle while its delivery was interrupted.
//! Each is a file in `partial/`, and its name says which delivery may resume it:
//!
//! `<carrier>-<receipt>-<bundle>`: the carrier's public key, the receipt's id, and the bundle's
//! digest, in hexadecimal.
//!
//! There is no other record that could disagree with the file. The length is what the carrier need
//! not send again. The content is not trusted, because a crash may have damaged it: the complete
//! file must match the digest.

use std::ffi::OsStr;
use std::fs::{File, OpenOptions};
use std::io::Write as _;
use std::path::PathBuf;
use std::sync::OnceLock;
use std::time::UNIX_EPOCH;

use crate::base::private_file;
use crate::base::time::millis;
use crate::digest::Digest;
use crate::key::PublicKey;
use crate::storage::{Reserve, StorageError, WrittenFile, entries, if_exists};
use crate::wire::{Delivery, ReceiptId};

/// Identity of a partial bundle.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PartialId {
    pub carrier: PublicKey,
    receipt: ReceiptId,
    bundle: Digest,
}

impl PartialId {
    pub const fn of(delivery: &Delivery) -> Self {
        let Delivery { carrier, receipt, bundle, .. } = delivery;
        Self { carrier: *carrier, receipt: *receipt, bundle: bundle.blake3 }
    }

    fn file_name(&self) -> String {
        format!("{}-{}-{}", self.carrier, self.receipt, self.bundle)
    }

    fn of_file(name: &OsStr) -> Option<Self> {
        let mut parts = name.to_str()?.split('-');
        let (carrier, receipt, bundle) = (parts.next()?, parts.next()?, parts.next()?);
        let id = Self {
            carrier: carrier.parse().ok()?,
            receipt: receipt.parse().ok()?,
            bundle: bundle.parse().ok()?,
        };
        (*id.file_name() == *name).then_some(id)
    }
}

/// The partial bundles of a node.
pub struct PartialBundles {
    directory: PathBuf,
    reserve: OnceLock<Reserve>,
}

/// A partial bundle on disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartialBundle {
    pub id: PartialId,
    pub bytes: u64,
    /// Time at which the last bytes arrived, by the system's clock.
    pub written_ms: u64,
}

/// A partial bundle to which bytes are appended. The file stays when this value is dropped. Only
/// one may exist for each id.
pub struct PartialFile {
    path: PathBuf,
    file: File,
    bytes: u64,
    reserve: Option<Reserve>,
}

impl PartialBundles {
    /// Creates a handle for the files in `directory`, which is created on first use.
    pub const fn new(directory: PathBuf) -> Self {
        Self { directory, reserve: OnceLock::new() }
    }

    /// Sets the disk reserve that later bytes must leave free. Only the first call has an effect.
    pub fn set_reserve(&self, reserve: Reserve) {
        self.reserve.get_or_init(|| reserve);
    }

    /// Returns the number of bytes that are on disk; 0 if there is no such file. Returns when they
    /// are durable.
    pub fn flush(&self, id: &PartialId) -> Result<u64, StorageError> {
        let path = self.path(id);
        let opened = private_file::open(&path, OpenOptions::new().read(true));
        let Some(file) = if_exists(opened).map_err(StorageError::at(&path))? else { return Ok(0) };
        file.sync_all().map_err(StorageError::at(&path))?;
        Ok(file.metadata().map_err(StorageError::at(&path))?.len())
    }

    /// Opens a file to append to it. Creates it if it is missing.
    pub fn open(&self, id: &PartialId) -> Result<PartialFile, StorageError> {
        let path = self.path(id);
        let at = StorageError::at(&path);
        let open = || private_file::open(&path, OpenOptions::new().create(true).append(true));
        let file = match open() {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                private_file::make_directory(&self.directory).and_then(|()| open())
            }
            opened => opened,
        };
        let file = file.map_err(at)?;
        let bytes = file.metadata().map_err(at)?.len();
        if bytes == 0 {
            private_file::sync_directory_of(&path).map_err(at)?;
        }
        Ok(PartialFile { file, bytes, reserve: self.reserve.get().cloned(), path })
    }

    /// Returns all partial bundles, in no order.
    pub fn list(&self) -> Result<Vec<PartialBundle>, StorageError> {
        let mut found = Vec::new();
        for entry in entries(&self.directory)? {
            let entry = entry.map_err(StorageError::at(&self.directory))?;
            let Some(id) = PartialId::of_file(&entry.file_name()) else { continue };
            // A delivery that ends meanwhile removes its file.
            let metadata = if_exists(entry.metadata()).map_err(StorageError::at(&entry.path()))?;
            let Some(metadata) = metadata else { continue };
            let written = metadata.modified().map_err(StorageError::at(&entry.path()))?;
            let written_ms = written.duration_since(UNIX_EPOCH).map_or(0, millis);
            found.push(PartialBundle { id, bytes: metadata.len(), written_ms });
        }
        Ok(found)
    }

    pub fn remove(&self, id: &PartialId) -> Result<(), StorageError> {
        let path = self.path(id);
        if_exists(std::fs::remove_file(&path)).map(drop).map_err(StorageError::at(&path))
    }

    fn path(&self, id: &PartialId) -> PathBuf {
        self.directory.join(id.file_name())
    }
}

impl PartialFile {
    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    pub fn write(&mut self, bytes: &[u8]) -> Result<(), StorageError> {
        self.reserve.as_ref().map_or(Ok(()), |reserve| reserve.check(bytes.len() as u64))?;
        self.file.write_all(bytes).map_err(StorageError::at(&self.path))?;
        self.bytes += bytes.len() as u64;
        Ok(())
    }

    /// Returns when all bytes are on disk.
    pub fn flush(&self) -> Result<(), StorageError> {
        self.file.sync_all().map_err(StorageError::at(&self.path))
    }

    /// Ends the writing, and reads the whole file for its digest.
    pub fn finish(self) -> Result<WrittenFile, StorageError> {
        drop(self.file);
        WrittenFile::adopt(self.path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::key::NodeKey;

    fn partial_bundles() -> (tempfile::TempDir, PartialBundles) {
        let directory = tempfile::tempdir().unwrap();
        let partials = PartialBundles::new(directory.path().join("courier/partial"));
        (directory, partials)
    }

    fn id(carrier: u8, bundle: &[u8]) -> PartialId {
        PartialId {
            carrier: NodeKey::from_secret([carrier; 32]).public(),
            receipt: [7; 16].into(),
            bundle: Digest::of(bundle),
        }
    }

    #[test]
    fn a_partial_bundle_grows_until_it_is_whole() {
        let (_directory, partials) = partial_bundles();
        let id = id(1, b"bundle");
        assert_eq!((partials.flush(&id).unwrap(), partials.list().unwrap()), (0, vec![]));
        partials.open(&id).unwrap().write(b"bun").unwrap();
        assert_eq!(partials.flush(&id).unwrap(), 3);
        let mut file = partials.open(&id).unwrap();
        assert_eq!(file.bytes(), 3);
        file.write(b"dle").unwrap();
        file.flush().unwrap();
        let written = file.finish().unwrap();
        assert_eq!((written.digest(), written.bytes()), (Digest::of(b"bundle"), 6));
        drop(written);
        assert_eq!(partials.list().unwrap(), [], "what is not stored is removed");
    }

    #[test]
    fn each_carrier_and_each_bundle_has_its_own_file() {
        let (_directory, partials) = partial_bundles();
        let ids = [id(1, b"bundle"), id(2, b"bundle"), id(1, b"another")];
        for (bytes, id) in (1..).zip(&ids) {
            partials.open(id).unwrap().write(&vec![7; bytes]).unwrap();
        }
        std::fs::write(partials.directory.join("note.txt"), b"").unwrap();
        let mut listed = partials.list().unwrap();
        listed.sort_by_key(|partial| partial.bytes);
        assert!(listed.iter().all(|partial| partial.written_ms > 0));
        assert_eq!(listed.into_iter().map(|partial| partial.id).collect::<Vec<_>>(), ids);
        partials.remove(&ids[0]).unwrap();
        partials.remove(&ids[0]).unwrap();
        assert_eq!(ids.each_ref().map(|id| partials.flush(id).unwrap()), [0, 2, 3]);
    }
}
