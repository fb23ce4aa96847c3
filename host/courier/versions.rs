//! Exchange of versions: the carrier states which version of which file a bundle is, and the
//! destination stores and confirms that.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use super::Courier;
use super::sealed::{SEALED_NAME, SealedHeader};
use super::store::{CourierStoreError, Received, ReceivedVersion, StatedFile, blob_of};
use super::wire::{BundleName, BundleVersion, CourierFileId, Delivery, Receipt};
use crate::key::PublicKey;
use crate::storage::{StorageError, WrittenFile};

/// A carrier's signed statement about the file in a bundle.
#[derive(Clone)]
pub enum FileStatement {
    None,
    /// From a medium that a release before 0.5.0 has written.
    Name(BundleName),
    Version(BundleVersion),
}

impl FileStatement {
    pub fn of_version(signed: &[u8], delivery: &Delivery) -> Result<Self, &'static str> {
        BundleVersion::read_signed(signed, delivery).map(Self::Version)
    }

    /// A file that was sent under its own name is not opened, whatever its first bytes are.
    pub fn may_be_sealed(&self) -> bool {
        match self {
            Self::None => true,
            Self::Name(name) | Self::Version(BundleVersion { name, .. }) => {
                name.as_str() == SEALED_NAME
            }
        }
    }
}

impl Courier {
    /// Returns what this node states about a receipt that goes to the key `to`.
    pub(crate) fn stated_version(
        &self,
        receipt: &Receipt,
        to: PublicKey,
    ) -> Result<Option<BundleVersion>, CourierStoreError> {
        let (Some(name), Some(sent)) = (receipt.name.clone(), receipt.version) else {
            return Ok(None);
        };
        let mut newest = sent.order;
        // The two keys differ after a rotation.
        for key in [to, sent.key.unwrap_or(to)] {
            if sent.file != CourierFileId::unknown()
                && let Some(delivered) = self.store.delivered_file(&key, &sent.file)?
            {
                newest = newest.max(delivered.rank.order);
            }
        }
        Ok(Some(BundleVersion {
            name,
            order: sent.order,
            newest,
            attributes: sent.attributes,
            increment: receipt.increment,
        }))
    }

    /// Returns the name and the version under which a bundle is stored.
    pub(crate) fn received_version(
        &self,
        statement: FileStatement,
        bundle: &WrittenFile,
    ) -> Result<StatedFile, StorageError> {
        Ok(match statement {
            FileStatement::None => StatedFile::default(),
            FileStatement::Name(name) => StatedFile { name: Some(name), ..StatedFile::default() },
            FileStatement::Version(BundleVersion {
                name,
                order,
                newest,
                attributes,
                increment,
            }) => {
                let file = self.file_id(&name, bundle, None)?;
                let version = Some(ReceivedVersion { file, order, newest, attributes });
                StatedFile { name: Some(name), version, increment }
            }
        })
    }

    /// Returns the id of a bundle's file. That of a sealed one depends on the name inside. `to` is
    /// the next destination, if there is one.
    pub(crate) fn file_id(
        &self,
        name: &BundleName,
        bundle: &WrittenFile,
        to: Option<PublicKey>,
    ) -> Result<CourierFileId, StorageError> {
        let sealed = if name.as_str() == SEALED_NAME { open_sealed(bundle)? } else { None };
        let Some((header, rest)) = sealed else { return Ok(CourierFileId::of_name(name)) };
        if Some(*header.recipient()) == to {
            return Ok(CourierFileId::unknown());
        }
        let key = self.signer.key();
        if to.is_none()
            && *header.recipient() == key.public()
            && let Some(opened) = if_valid(bundle.path(), header.open(&key, rest))?
            && let Some(name) = opened.name()
        {
            return Ok(CourierFileId::of_name(name));
        }
        Ok(CourierFileId::of_sealed(&blob_of(bundle)))
    }

    /// Signs the confirmation of an acknowledged delivery, if it came with a version.
    pub(crate) fn confirm(
        &self,
        delivery: &Delivery,
        received: Received,
    ) -> Result<Option<Vec<u8>>, CourierStoreError> {
        // The carrier of a bundle that is stored decrypted must not learn the name inside.
        let is_decrypted = received.bundle != delivery.bundle;
        let name = if is_decrypted { SEALED_NAME.parse().ok() } else { received.name };
        let (Some(name), Some(version)) = (name, received.version) else { return Ok(None) };
        let increment = received.increment;
        let ReceivedVersion { file, order, mut newest, attributes } = version;
        if let Some(rank) = self.store.newest_received(&delivery.carrier, &file)? {
            newest = newest.max(rank.order);
        }
        let key = self.signer.key();
        if delivery.destination != key.public() {
            return Ok(None);
        }
        let version = BundleVersion { name, order, newest, attributes, increment };
        Ok(Some(version.confirm(delivery.clone(), self.now_ms(), &key)))
    }
}

/// Returns the header of a sealed bundle, and the rest; `None` for any other bundle.
pub fn open_sealed(bundle: &WrittenFile) -> Result<Option<(SealedHeader, File)>, StorageError> {
    if blob_of(bundle).bytes < SealedHeader::BYTES as u64 {
        return Ok(None);
    }
    let (at, mut start) = (StorageError::at(bundle.path()), [0; SealedHeader::BYTES]);
    let mut file = File::open(bundle.path()).map_err(at)?;
    file.read_exact(&mut start).map_err(at)?;
    Ok(SealedHeader::read(&start).ok().flatten().map(|header| (header, file)))
}

/// Separates a fault of the content, which gives `None`, from one of the disk.
pub fn if_valid<T>(bundle: &Path, read: io::Result<T>) -> Result<Option<T>, StorageError> {
    match read {
        Err(error) if error.raw_os_error().is_some() => Err(StorageError::at(bundle)(error)),
        read => Ok(read.ok()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unreadable_bundle_is_not_taken_for_a_plain_one() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("bundle");
        for bytes in [0, SealedHeader::BYTES - 1, SealedHeader::BYTES] {
            crate::base::private_file::replace(&path, &vec![0; bytes]).unwrap();
            let bundle = WrittenFile::adopt(path.clone()).unwrap();
            assert!(open_sealed(&bundle).unwrap().is_none());
            std::fs::write(&path, "").unwrap();
            assert_eq!(open_sealed(&bundle).is_err(), bytes == SealedHeader::BYTES);
        }
    }
}
