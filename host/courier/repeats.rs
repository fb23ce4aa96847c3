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
use super::quotas::QuotaError;
use super::store::{ContentSum, CourierStoreError, Received};
use super::wire::{Delivery, HeldBundle, Receipt, ReceiptId};
use crate::key::PublicKey;

impl Courier {
    /// Returns the signed answer to `repeat`, if this node still has the bundle of `earlier`. The
    /// carrier's signature of `repeat` must have been checked.
    pub(crate) fn answer_repeat(
        &self,
        repeat: &Delivery,
        earlier: ReceiptId,
    ) -> Result<Option<Vec<u8>>, QuotaError> {
        let _slot = self.quotas.slot(&repeat.carrier)?;
        let is_held = self.still_has(&repeat.carrier, &earlier).map_err(QuotaError::Storage)?;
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

    /// Removes the receipt of a repeat whose destination has answered.
    pub(crate) fn end_repeat(
        &self,
        receipt: &Receipt,
        breaker: &Mutex<CircuitBreaker>,
    ) -> Result<(), CourierStoreError> {
        if breaker.lock().record_success() {
            let record = breaker.lock().record().clone();
            self.store.record_breaker(&record)?;
        }
        // A `send` may be about to take this receipt for its own.
        let _one_at_a_time = receipt.version.map(|version| self.lock_file(&version.file));
        self.store.drop_receipt(&receipt.id).map(drop)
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
