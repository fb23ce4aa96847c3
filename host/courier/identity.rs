//! Identity of a delivery. A file is a repeat if the destination's key has, or will have, the same
//! bytes and mode as the newest version under that name. Anything else is a new version. A bundle
//! without a name has no versions, so its bytes are its identity.

use compute_folders::IncrementSpan;

use super::store::{CourierStoreError, DeliveryNotice};
use super::wire::{CourierFileId, Receipt, ReceiptId, ReceiptState, Sender, SentVersion};
use super::{Courier, Peer};
use crate::digest::Digest;
use crate::key::PublicKey;

/// Receipts per read.
const PAGE: usize = 256;

/// The version of a file that a destination has after all receipts are delivered.
struct LastVersion {
    id: ReceiptId,
    order: u64,
    sender: Sender,
    /// `None` if it is uncertain that the destination ends with this version.
    content: Option<Digest>,
}

/// The receipt that another one repeats.
pub enum RepeatedReceipt {
    /// A pending or dead receipt, which has taken the place of the other one.
    Merged(ReceiptId),
    Acknowledged(ReceiptId),
}

impl Courier {
    /// Returns the key to which a receipt would go now.
    pub(crate) fn key_for(&self, receipt: &Receipt) -> Option<PublicKey> {
        self.peer_for(receipt.destination.as_ref()).ok().map(|peer| peer.public_key)
    }

    /// Sets the id of a new receipt, and the order of its version. Unless it is to be sent `again`,
    /// a repeat of a waiting receipt gets that id. Returns the acknowledged receipt that it
    /// repeats.
    pub(crate) fn identify(
        &self,
        receipt: &mut Receipt,
        again: bool,
    ) -> Result<Option<ReceiptId>, CourierStoreError> {
        let Some(mut version) = receipt.version else {
            return Ok(self.identify_without_name(receipt)?.filter(|_| !again));
        };
        // The reply to any increment tells what that to an empty one would.
        if let Some(key) = version.key.filter(|_| receipt.increment.is_some_and(|it| it.is_empty()))
            && let Some(undelivered) = self.undelivered_increments(&version.file, key).next()
        {
            receipt.id = undelivered?.0.id;
            return Ok(None);
        }
        let again = again || receipt.increment.is_some();
        let last = self.last_version(&version.file, version.key, None)?;
        let mut equal = last.filter(|last| !again && last.content == Some(version.content));
        let doubtful = self.doubtful_order(&version)?;
        equal.take_if(|equal| equal.order < doubtful);
        let mut repeated = None;
        if let Some(equal) = equal {
            version.order = equal.order;
            let id = match equal.sender == receipt.sender {
                true => equal.id,
                false => ReceiptId::of_version(&receipt.bundle, &receipt.sender, &version),
            };
            if self.store.credit(&id)?.is_none() {
                (receipt.id, receipt.version) = (id, Some(version));
                return Ok(None);
            }
            repeated = Some(id);
        }
        // A repeat needs a new order too: the destination may have a version that is unknown here.
        version.order = self.next_order(&version)?;
        receipt.id = ReceiptId::of_version(&receipt.bundle, &receipt.sender, &version);
        receipt.version = Some(version);
        Ok(repeated)
    }

    fn identify_without_name(
        &self,
        receipt: &mut Receipt,
    ) -> Result<Option<ReceiptId>, CourierStoreError> {
        let waiting = receipt.id_for(None);
        if receipt.destination == self.default_destination()
            && self.store.receipt(&waiting)?.is_some()
        {
            receipt.id = waiting;
            return Ok(None);
        }
        receipt.id = receipt.id_for(receipt.destination.as_ref());
        let Some(key) = self.key_for(receipt) else { return Ok(None) };
        // The last delivery is the one that the destination most likely has.
        let mut repeated = self.store.credited_as(&key, receipt)?;
        while self.store.credit(&receipt.id)?.is_some() {
            repeated = repeated.and(Some(receipt.id));
            receipt.id = receipt.id.successor();
        }
        Ok(repeated)
    }

    /// Returns the greatest order of a bundle that may have replaced this file without a record: a
    /// dropped version, or a sealed bundle whose name this node cannot read.
    fn doubtful_order(&self, version: &SentVersion) -> Result<u64, CourierStoreError> {
        let Some(key) = version.key else { return Ok(0) };
        let any = CourierFileId::unknown();
        let sealed = self.last_version(&any, Some(key), None)?.map_or(0, |last| last.order);
        let withdrawn = |file| self.store.withdrawn_order(&key, file);
        Ok(sealed.max(withdrawn(&any)?).max(withdrawn(&version.file)?))
    }

    fn next_order(&self, version: &SentVersion) -> Result<u64, CourierStoreError> {
        let mut order = self.now_ms();
        let mut exceed = |other: u64| order = order.max(other.saturating_add(1));
        if let Some((_, last)) = self.last_undelivered(&version.file, version.key, None)? {
            exceed(last.order);
        }
        if let Some(key) = &version.key
            && let Some(delivered) = self.store.delivered_file(key, &version.file)?
        {
            exceed(delivered.order_max());
        }
        Ok(order)
    }

    /// Returns the last version of a file for `key`, as if the receipt `without` did not exist.
    fn last_version(
        &self,
        file: &CourierFileId,
        key: Option<PublicKey>,
        without: Option<ReceiptId>,
    ) -> Result<Option<LastVersion>, CourierStoreError> {
        // In this order, a receipt that is acknowledged meanwhile is seen at least once.
        let undelivered = self.last_undelivered(file, key, without)?.map(|(receipt, version)| {
            let is_certain =
                self.key_for(&receipt) == key && (version.key.is_none() || version.key == key);
            LastVersion {
                id: receipt.id,
                order: version.order,
                sender: receipt.sender,
                content: is_certain.then_some(version.content),
            }
        });
        let Some(key) = key else { return Ok(undelivered) };
        let delivered = self.store.delivered_file(&key, file)?.map(|file| LastVersion {
            id: file.rank.id,
            order: file.rank.order,
            sender: file.sender,
            content: file.content,
        });
        Ok(delivered.into_iter().chain(undelivered).max_by_key(|last| last.order))
    }

    /// Returns the last receipt of a file that may go to `key`. One without a peer may go to any.
    fn last_undelivered(
        &self,
        file: &CourierFileId,
        key: Option<PublicKey>,
        without: Option<ReceiptId>,
    ) -> Result<Option<(Receipt, SentVersion)>, CourierStoreError> {
        for found in self.store.undelivered_versions(file, u64::MAX) {
            let (receipt, version) = found?;
            let target = self.key_for(&receipt).or(version.key);
            if Some(receipt.id) != without && (key.is_none() || target.is_none() || target == key) {
                return Ok(Some((receipt, version)));
            }
        }
        Ok(None)
    }

    /// Returns the receipt of the same bundle that waits for a destination, if `receipt` has one.
    pub(crate) fn waiting_twin(
        &self,
        receipt: &Receipt,
    ) -> Result<Option<ReceiptId>, CourierStoreError> {
        if receipt.destination.is_none() || self.default_destination().is_some() {
            return Ok(None);
        }
        let Some(version) = receipt.version else { return Ok(Some(receipt.id_for(None))) };
        let last = self.last_undelivered(&version.file, version.key, Some(receipt.id))?;
        let Some((twin, twin_version)) = last else { return Ok(None) };
        let is_twin = twin.destination.is_none()
            && (twin.sender == receipt.sender && twin_version.content == version.content);
        Ok(is_twin.then_some(twin.id))
    }

    /// Returns the receipt that `receipt` repeats for the peer `to`. If that one waits too,
    /// `receipt` is removed, which is possible only if it was not sent to this peer's key.
    pub(crate) fn find_repeated(
        &self,
        receipt: &Receipt,
        to: &Peer,
    ) -> Result<Option<RepeatedReceipt>, CourierStoreError> {
        let is_redirected = receipt.version.is_some_and(|it| it.key != Some(to.public_key));
        if receipt.destination.is_some() && !is_redirected {
            return Ok(self.store.repeated(&receipt.id)?.map(RepeatedReceipt::Acknowledged));
        }
        // Otherwise two receipts could be merged into each other.
        let _one_at_a_time = receipt.version.map(|version| self.lock_file(&version.file));
        let into = match receipt.version {
            Some(version) => self
                .last_version(&version.file, Some(to.public_key), Some(receipt.id))?
                .filter(|last| last.content == Some(version.content))
                .filter(|last| last.sender == receipt.sender)
                // One that was sent to a former key may have arrived, as the newest version.
                .filter(|last| version.key.is_none() || last.order > version.order)
                .map(|last| last.id),
            None => match self.store.receipt(&receipt.id_for(Some(&to.name)))? {
                Some(pending) => Some(pending.id),
                None => self.store.credited_as(&to.public_key, receipt)?,
            },
        };
        let Some(into) = into else { return Ok(None) };
        if self.store.receipt(&into)?.is_none() {
            return Ok(Some(RepeatedReceipt::Acknowledged(into)));
        }
        Ok(self.store.drop_receipt(&receipt.id)?.map(|_| RepeatedReceipt::Merged(into)))
    }

    /// Binds the earlier versions of an acknowledged receipt to the key of its peer. So they are
    /// known as superseded also after the next rotation.
    pub(crate) fn bind_earlier(
        &self,
        receipt: &Receipt,
        to: &Peer,
    ) -> Result<(), CourierStoreError> {
        let Some(version) = receipt.version else { return Ok(()) };
        for found in self.store.undelivered_versions(&version.file, version.order).take(PAGE) {
            let (earlier, _) = found?;
            if earlier.destination.as_ref() == Some(&to.name) {
                self.store.readdress(&earlier, &to.name, to.public_key)?;
            }
        }
        Ok(())
    }

    /// Drops a receipt. Its bundle may have arrived, so the version before it is no repeat now.
    pub(crate) fn abandon(&self, receipt: &Receipt) -> Result<(), CourierStoreError> {
        if let (Some(version), Some(key)) =
            (receipt.version, self.key_for(receipt).or(receipt.key()))
        {
            self.store.add_withdrawn(&key, &version)?;
        }
        self.store.drop_receipt(&receipt.id).map(drop)
    }

    /// Gives a peer the receipts that were sent to its key under another name.
    pub(crate) fn follow_rename(&self, peer: &Peer) -> Result<(), CourierStoreError> {
        for state in [ReceiptState::Pending, ReceiptState::Dead] {
            let mut page = self.store.receipts_in(state, None, PAGE)?;
            while let Some(last) = page.last() {
                for receipt in &page {
                    if receipt.key() == Some(peer.public_key) {
                        self.store.readdress(receipt, &peer.name, peer.public_key)?;
                    }
                }
                page = self.store.receipts_in(state, Some(last), PAGE)?;
            }
        }
        self.new_work.send_replace(());
        Ok(())
    }

    /// Returns whether the destination has, or will get, a version of this file.
    pub(crate) fn was_sent(&self, version: &SentVersion) -> Result<bool, CourierStoreError> {
        Ok(self.last_version(&version.file, version.key, None)?.is_some())
    }

    /// Counts the dead receipts of whose file a later version was delivered.
    pub(crate) fn count_superseded(&self) -> Result<u64, CourierStoreError> {
        let (mut count, mut page) = (0, self.store.receipts_in(ReceiptState::Dead, None, PAGE)?);
        while let Some(last) = page.last() {
            for receipt in page.iter().filter(|receipt| receipt.increment.is_none()) {
                let version = receipt.version.filter(|it| it.file != CourierFileId::unknown());
                let Some((version, key)) = version.zip(self.key_for(receipt)) else { continue };
                let delivered = self.store.delivered_file(&key, &version.file)?;
                count += u64::from(delivered.is_some_and(|it| it.rank.order > version.order));
            }
            page = self.store.receipts_in(ReceiptState::Dead, Some(last), PAGE)?;
        }
        Ok(count)
    }

    /// Returns the pending and dead increments of a folder for the key `to`, the newest first.
    pub(crate) fn undelivered_increments(
        &self,
        folder: &CourierFileId,
        to: PublicKey,
    ) -> impl Iterator<Item = Result<(Receipt, IncrementSpan), CourierStoreError>> {
        let increment = move |(receipt, _): (Receipt, _)| {
            let span = receipt.increment.filter(|_| self.key_for(&receipt) == Some(to))?;
            Some((receipt, span))
        };
        let versions = self.store.undelivered_versions(folder, u64::MAX);
        versions.filter_map(move |found| found.map(increment).transpose())
    }

    /// Removes and returns the notices, but for files of which another version is under way.
    pub(crate) fn take_notices(&self) -> Result<Vec<DeliveryNotice>, CourierStoreError> {
        let mut notices = self.store.take_notices(|notice| match notice {
            DeliveryNotice::Unconfirmed { .. } | DeliveryNotice::Unpublished { .. } => Ok(false),
            DeliveryNotice::Outdated { destination, file, .. } => {
                Ok(self.last_undelivered(file, Some(*destination), None)?.is_some())
            }
        })?;
        // A former key gets no more acknowledgements that could withdraw its notices.
        notices.retain(|notice| self.peers().of_key(notice.destination()).is_some());
        Ok(notices)
    }
}

#[cfg(test)]
mod tests;
