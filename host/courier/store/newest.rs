//! The newest version of each file: on a destination, and as its carrier knows it. Both sides apply
//! [`VersionRank::supersedes`], so the carrier can tell a repeat from a new version.

use serde::{Deserialize, Serialize};

use super::records::{AcknowledgedVersion, Received};
use super::{CourierChange, CourierStore, CourierStoreError, keys};
use crate::digest::Digest;
use crate::key::PublicKey;
use crate::wire::{Acknowledgement, CourierFileId, Receipt, ReceiptId, Sender, SentVersion};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionRank {
    pub id: ReceiptId,
    pub order: u64,
    /// False if the bundle has arrived without its version, as before release 0.5.0.
    is_ordered: bool,
    stored_ms: u64,
}

impl VersionRank {
    /// The version that was stored later wins, unless it says that it is the older one.
    fn supersedes(&self, other: &Self) -> bool {
        if self.is_ordered && other.is_ordered && self.order != other.order {
            // Tuesday's version stays, although Monday's stick arrives after it.
            self.order > other.order
        } else if (self.stored_ms, self.id) >= (other.stored_ms, other.id) {
            // This one arrived last. From a carrier that knows no versions, it always wins.
            !self.is_ordered || self.order >= other.order
        } else {
            // This one arrived first. It stays only if the other says that it was sent before.
            other.is_ordered && other.order < self.order
        }
    }
}

/// A carrier's record of one file on one destination.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeliveredFile {
    /// The newest version there, its sender, and its content if the carrier is sure of it.
    pub rank: VersionRank,
    pub sender: Sender,
    pub content: Option<Digest>,
    /// Order and content of the version that was sent last, among those that have arrived.
    last_sent: (u64, Digest),
}

impl DeliveredFile {
    /// Returns the greatest order that has arrived.
    pub fn order_max(&self) -> u64 {
        self.rank.order.max(self.last_sent.0)
    }

    pub(super) fn is_outdated(&self) -> bool {
        self.content != Some(self.last_sent.1)
    }
}

impl CourierStore {
    pub(crate) fn delivered_file(
        &self,
        destination: &PublicKey,
        file: &CourierFileId,
    ) -> Result<Option<DeliveredFile>, CourierStoreError> {
        self.get(&keys::delivered_file(destination, file))
    }

    /// Returns the pending and dead receipts of a file up to an order, for all destinations, the
    /// newest first.
    pub(crate) fn undelivered_versions(
        &self,
        file: &CourierFileId,
        order_max: u64,
    ) -> impl Iterator<Item = Result<(Receipt, SentVersion), CourierStoreError>> {
        let mut before = keys::versions_end(file, order_max);
        let from = keys::versions_of(file);
        let mut next = move || loop {
            let last = self.database.between(&from, &before).next_back().transpose()?;
            let Some((key, _)) = last else { return Ok(None) };
            before = key.to_vec();
            // The receipt may have been removed since the index was read.
            if let Some(id) = keys::id_in(&key)
                && let Some(receipt) = self.receipt(&id)?
                && let Some(version) = receipt.version
            {
                return Ok(Some((receipt, version)));
            }
        };
        std::iter::from_fn(move || next().transpose())
    }

    /// Returns the newest version of a file that `carrier` has delivered.
    pub(crate) fn newest_received(
        &self,
        carrier: &PublicKey,
        file: &CourierFileId,
    ) -> Result<Option<VersionRank>, CourierStoreError> {
        self.get(&keys::received_file(carrier, file))
    }

    /// Returns whether no later version of this bundle's file has arrived from its carrier.
    pub fn is_newest(
        &self,
        carrier: &PublicKey,
        id: &ReceiptId,
        received: &Received,
    ) -> Result<bool, CourierStoreError> {
        let Some(file) = received.file() else { return Ok(true) };
        Ok(self.newest_received(carrier, &file)?.is_some_and(|newest| newest.id == *id))
    }
}

impl CourierChange<'_> {
    /// Records that a version has arrived at its destination.
    pub(super) fn add_delivered(
        &mut self,
        acknowledgement: &Acknowledgement,
        version: &AcknowledgedVersion,
    ) -> Result<DeliveredFile, CourierStoreError> {
        let delivery = acknowledgement.delivery();
        let order = version.newest.unwrap_or(version.order);
        let mut file = DeliveredFile {
            rank: VersionRank {
                id: delivery.receipt,
                order,
                is_ordered: version.newest.is_some(),
                stored_ms: acknowledgement.stored_ms(),
            },
            sender: delivery.sender.clone(),
            content: (order == version.order).then_some(version.content),
            last_sent: (version.order, version.content),
        };
        let key = keys::delivered_file(&delivery.destination, &version.file);
        if let Some(former) = self.get_current::<DeliveredFile>(&key)? {
            let last_sent = file.last_sent.max(former.last_sent);
            let supersedes = match (file.content, former.content) {
                // The confirmation of a late version has only the order of the newest one.
                (None, _) => order > former.rank.order,
                (Some(_), None) if order == former.rank.order => true,
                (Some(_), _) => file.rank.supersedes(&former.rank),
            };
            file = DeliveredFile { last_sent, ..if supersedes { file } else { former } };
        }
        self.put_current(key, &file);
        Ok(file)
    }

    /// Records that a version has arrived at this node.
    pub(super) fn add_received(
        &mut self,
        carrier: &PublicKey,
        id: &ReceiptId,
        received: &Received,
    ) -> Result<(), CourierStoreError> {
        let Some(file) = received.file() else { return Ok(()) };
        // The later version may have come under the carrier's former key.
        if received.version.is_some_and(|version| version.newest > version.order) {
            return Ok(());
        }
        let rank = VersionRank {
            id: *id,
            order: received.version.map_or(0, |version| version.order),
            is_ordered: received.version.is_some(),
            stored_ms: received.stored_ms,
        };
        let key = keys::received_file(carrier, &file);
        if self.get_current(&key)?.is_none_or(|former| rank.supersedes(&former)) {
            self.put_current(key, &rank);
        }
        Ok(())
    }

    /// Forgets a file together with the record of its newest version.
    pub(super) fn forget_received(
        &mut self,
        carrier: &PublicKey,
        id: &ReceiptId,
        received: &Received,
    ) -> Result<(), CourierStoreError> {
        let Some(file) = received.file() else { return Ok(()) };
        let key = keys::received_file(carrier, &file);
        if self.get_current::<VersionRank>(&key)?.is_some_and(|newest| newest.id == *id) {
            self.remove(key);
        }
        Ok(())
    }
}
