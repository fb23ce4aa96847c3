//! Records for repeats. A rebuild loses them, and a repeat then travels again.

use serde::{Deserialize, Serialize};

use super::bundles::Health;
use super::{CourierStore, CourierStoreError, keys};
use crate::digest::Digest;
use crate::key::PublicKey;
use crate::proof::Blob;
use crate::wire::ReceiptId;

/// A checksum of the files and links of a folder, which does not depend on their order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContentSum([u8; 16]);

impl ContentSum {
    pub fn add(&mut self, content: &Digest) {
        let term = *content.as_bytes().first_chunk().expect("a digest has 32 bytes");
        self.0 = u128::from_le_bytes(self.0).wrapping_add(u128::from_le_bytes(term)).to_le_bytes();
    }
}

impl CourierStore {
    /// Returns the acknowledged receipt that a pending or dead one repeats.
    pub(crate) fn repeated(&self, id: &ReceiptId) -> Result<Option<ReceiptId>, CourierStoreError> {
        self.get(&keys::repeated(id))
    }

    /// Lets a receipt travel without a question.
    pub(crate) fn forget_repeated(&self, id: &ReceiptId) -> Result<(), CourierStoreError> {
        self.change(|change| {
            change.remove(keys::repeated(id));
            Ok(())
        })
    }

    /// Reads a received bundle, and compares it with its digest.
    pub(crate) fn has_intact_received(&self, bundle: &Blob) -> Result<bool, CourierStoreError> {
        Ok(self.received.verify(&bundle.blake3, bundle.bytes)? == Health::Intact)
    }

    /// Returns the content of a folder that was received whole, and then pruned.
    pub(crate) fn pruned_content(
        &self,
        carrier: &PublicKey,
        id: &ReceiptId,
    ) -> Result<Option<ContentSum>, CourierStoreError> {
        self.get(&keys::pruned_content(carrier, id))
    }

    pub(crate) fn note_pruned_content(
        &self,
        carrier: &PublicKey,
        id: &ReceiptId,
        content: ContentSum,
    ) -> Result<(), CourierStoreError> {
        self.change(|change| {
            change.put(keys::pruned_content(carrier, id), &content);
            Ok(())
        })
    }
}
