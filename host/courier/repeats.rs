//! Repeats of delivered bundles. A repeat has a receipt of its own, like a new version.
//!
//! 1. Its carrier asks the destination about the earlier receipt.
//! 2. A destination that still has those bytes signs a [`HeldBundle`], and the receipt is dropped.
//! 3. Without that answer, the bundle is delivered like any other.

use std::path::Path;

use compute_folders::digest_at;
use compute_interface::exclude::is_system_file;
use parking_lot::Mutex;

use super::Courier;
use super::circuit_breaker::CircuitBreaker;
use super::file_tree::walk;
use super::store::{ContentSum, CourierStoreError, Received};
use super::wire::{Delivery, HeldBundle, Receipt, ReceiptId};
use crate::key::PublicKey;

impl Courier {
    /// Returns the signed answer to `repeat`, if this node still has the bundle of `earlier`. The
    /// carrier's signature of `repeat` must have been checked, and the caller must hold a slot.
    pub(crate) fn answer_repeat(
        &self,
        repeat: &Delivery,
        earlier: ReceiptId,
    ) -> Result<Option<Vec<u8>>, CourierStoreError> {
        let is_held = self.still_has(&repeat.carrier, &earlier)?;
        let key = self.signer.key();
        let may_sign = is_held && repeat.destination == key.public();
        Ok(may_sign.then(|| HeldBundle(earlier).sign(repeat, self.now_ms(), &key)))
    }

    /// Compares only with this node's own records, so that a peer cannot test a guessed digest.
    fn still_has(&self, carrier: &PublicKey, id: &ReceiptId) -> Result<bool, CourierStoreError> {
        let Some(received) = self.store.received(carrier, id)? else { return Ok(false) };
        if received.increment.is_some() || !self.store.is_newest(carrier, id, &received)? {
            return Ok(false);
        }
        if received.is_stored && self.store.has_intact_received(&received.bundle)? {
            return Ok(true);
        }
        self.is_in_inbox(carrier, id, &received)
    }

    fn is_in_inbox(
        &self,
        carrier: &PublicKey,
        id: &ReceiptId,
        received: &Received,
    ) -> Result<bool, CourierStoreError> {
        let peers = self.peers();
        let Some((inbox, peer)) = self.inbox_path().zip(peers.of_key(carrier)) else {
            return Ok(false);
        };
        let name = received.name.as_ref();
        let path = inbox
            .join(peer.name.as_str())
            .join(name.map_or_else(|| id.to_string(), |name| name.file_name().to_owned()));
        if !name.is_some_and(|name| name.is_folder()) {
            return Ok(digest_at(&path) == Some(received.bundle.blake3));
        }
        let pruned = self.store.pruned_content(carrier, id)?;
        Ok(pruned.is_some_and(|pruned| content_of(&path) == Some(pruned)))
    }

    /// Removes the receipts of repeats whose destination has answered.
    pub(crate) fn end_repeats(
        &self,
        receipts: &[Receipt],
        breaker: &Mutex<CircuitBreaker>,
    ) -> Result<(), CourierStoreError> {
        if breaker.lock().record_success() {
            let record = breaker.lock().record().clone();
            self.store.record_breaker(&record)?;
        }
        // A `send` may be about to take such a receipt for its own.
        let versions = receipts.iter().filter_map(|receipt| receipt.version);
        let _one_at_a_time = self.lock_files(versions.map(|version| version.file));
        self.store.drop_receipts(receipts.iter().map(|receipt| &receipt.id)).map(drop)
    }
}

/// Returns `None` if the folder is missing, or cannot be read.
fn content_of(folder: &Path) -> Option<ContentSum> {
    let mut sum = ContentSum::default();
    let walked = walk(folder, &mut |path, metadata| {
        if !metadata.is_dir() && !is_system_file(path) {
            sum.add(&digest_at(path).ok_or(std::io::ErrorKind::InvalidData)?);
        }
        Ok(())
    });
    (walked.is_ok() && folder.is_dir()).then_some(sum)
}
