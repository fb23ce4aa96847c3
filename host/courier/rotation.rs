//! Sealed bundles and the rotation of this node's key, which destroys the secret that opens them.
//! The stored ones are decrypted before the rotation, and later ones are refused.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use anyhow::Context as _;
use compute_interface::body::CHUNK_BYTES;

use super::sealed::{SEALED_NAME, SealedHeader};
use super::store::{CourierStoreError, Received};
use super::versions::{if_valid, open_sealed};
use super::wire::{BundleName, ReceiptId};
use super::{Courier, directory_in};
use crate::key::{KeyError, PublicKey, RetiredKey};
use crate::storage::{StorageError, WrittenFile};

/// Received bundles per read from the store.
const PAGE: usize = 1_000;

/// The content of a sealed bundle, staged in the store.
pub struct DecryptedBundle {
    pub name: Option<BundleName>,
    pub content: WrittenFile,
}

/// Returns whether the node with this state directory has ever received a bundle.
pub fn has_received(state: &Path) -> bool {
    directory_in(state).join("received").exists()
}

impl Courier {
    /// Decrypts the stored bundles that are sealed for this node's key, and then calls `rotate`. No
    /// bundle is stored in between.
    pub fn rotate_key(
        &self,
        rotate: &dyn Fn() -> Result<RetiredKey, KeyError>,
    ) -> anyhow::Result<RetiredKey> {
        let _no_deliveries = self.rotation.write();
        let mut after = None;
        loop {
            let page = self.store.received_list(after, PAGE)?;
            let Some((carrier, id, last)) = page.last() else { return Ok(rotate()?) };
            after = Some((last.stored_ms, *carrier, *id));
            for (carrier, id, received) in &page {
                // The cause is a part of the message, because the caller shows no chain.
                self.decrypt_stored(carrier, id, received).map_err(|cause| {
                    anyhow::anyhow!(
                        "the key is not rotated, because the sealed bundle {id} needs it and cannot \
                        be decrypted: {cause:#}; fix that, or `node courier drop` the bundle"
                    )
                })?;
            }
        }
    }

    /// Leaves a bundle that is missing or damaged, because no key opens it.
    fn decrypt_stored(
        &self,
        carrier: &PublicKey,
        id: &ReceiptId,
        received: &Received,
    ) -> anyhow::Result<()> {
        if received.name.as_ref().is_some_and(|name| name.as_str() != SEALED_NAME) {
            return Ok(());
        }
        let Some(mut file) = self.store.received_bundle(&received.bundle)? else { return Ok(()) };
        let mut start = Vec::new();
        file.by_ref().take(SealedHeader::BYTES as u64).read_to_end(&mut start)?;
        let mut header = SealedHeader::read(&start).ok().flatten();
        let Some(header) = header.take_if(|it| *it.recipient() == self.public_key()) else {
            return Ok(());
        };
        let path = self.store.received_path(&received.bundle);
        let Some(decrypted) = if_valid(&path, self.decrypt(&header, file)?)? else { return Ok(()) };
        // The id is also the name under which such a file is saved.
        let name =
            decrypted.name.or_else(|| id.to_string().parse().ok()).context("it has no name")?;
        Ok(self.store.replace_sealed(carrier, id, decrypted.content, name)?)
    }

    /// Decrypts the `rest` of a bundle with this node's key. The inner error is one of reading it.
    pub(crate) fn decrypt(
        &self,
        header: &SealedHeader,
        rest: File,
    ) -> Result<io::Result<DecryptedBundle>, CourierStoreError> {
        let opened = header.open(&self.signer.key(), rest);
        let mut opened = match opened {
            Ok(opened) => opened,
            Err(error) => return Ok(Err(error)),
        };
        let (mut staged, mut piece) = (self.store.stage_received()?, vec![0; CHUNK_BYTES]);
        loop {
            match opened.read(&mut piece) {
                Ok(0) => break,
                Ok(bytes) => staged.write(&piece[..bytes])?,
                Err(error) => return Ok(Err(error)),
            }
        }
        Ok(Ok(DecryptedBundle { name: opened.name().cloned(), content: staged.finish()? }))
    }

    /// Returns whether a bundle is sealed for a key whose secret this node has destroyed.
    pub(crate) fn is_for_former_key(&self, bundle: &WrittenFile) -> Result<bool, StorageError> {
        Ok(open_sealed(bundle)?.is_some_and(|(header, _)| self.is_former_key(header.recipient())))
    }

    /// An interrupted rotation leaves a statement about the present key.
    pub(crate) fn is_former_key(&self, key: &PublicKey) -> bool {
        *key != self.public_key() && self.keyring.statement(key).exists()
    }
}
