//! Ledger of credit. The change that removes an acknowledged receipt from the queue also credits
//! it, so it is credited once. Bytes earn credit once for each sender and destination key. Later,
//! batches move the acknowledgements to the archive.

use serde::{Deserialize, Serialize};

use super::archive::{Archive, ArchiveOffset, ArchivedAck};
use super::records::{AckDetails, AcknowledgedVersion, VerifiedReply};
use super::{
    BreakerRecord, CourierChange, CourierStore, CourierStoreError, DestinationTag, decode, keys,
};
use crate::digest::Digest;
use crate::key::PublicKey;
use crate::storage::{default_at_end, encode_as};
use crate::wire::{Acknowledgement, Delivery, IdPrefix, Receipt, ReceiptId, SentVersion};

/// Acknowledgements per archive batch. Each batch needs one write to disk.
pub const ARCHIVED_AT_ONCE: usize = 256;

/// Credit for one receipt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Credit {
    pub credit: u64,
    pub credited_ms: u64,
    /// Position of the acknowledgement in the archive; `None` before it is archived.
    pub position: Option<ArchiveOffset>,
}

/// Credit earned with one destination.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreditTotals {
    pub receipts: u64,
    pub bytes: u64,
    pub credit: u64,
}

impl CreditTotals {
    pub(super) fn add(&mut self, bytes: u64, credit: u64) {
        self.receipts += 1;
        self.bytes = self.bytes.saturating_add(bytes);
        self.credit = self.credit.saturating_add(credit);
    }
}

/// An acknowledgement that is not archived yet.
#[derive(Serialize, Deserialize)]
struct UnarchivedAck {
    acknowledgement: Vec<u8>,
    credit: u64,
    credited_ms: u64,
    /// Records before version 3 end before it.
    #[serde(deserialize_with = "default_at_end")]
    details: AckDetails,
}

impl CourierStore {
    #[cfg(test)]
    pub(crate) fn acknowledge(
        &self,
        reply: &VerifiedReply,
        credit: u64,
        now_ms: u64,
        breaker: Option<&BreakerRecord>,
    ) -> Result<Option<u64>, CourierStoreError> {
        Ok(self.acknowledge_all([(reply, credit)], now_ms, breaker)?[0])
    }

    /// Removes each acknowledged receipt from the queue, credits its amount, and records the
    /// destination's circuit breaker. That is one change for each, on disk on return. If `breaker`
    /// is given, each counts as an attempt. Returns the credits: 0 for bytes that were credited
    /// before, and `None` for a receipt that does not exist (any more).
    pub(crate) fn acknowledge_all<'a>(
        &self,
        replies: impl IntoIterator<Item = (&'a VerifiedReply, u64)>,
        now_ms: u64,
        breaker: Option<&BreakerRecord>,
    ) -> Result<Vec<Option<u64>>, CourierStoreError> {
        self.change_each(replies, |change, (reply, credit)| {
            if let Some(breaker) = breaker {
                change.tally.attempts += 1;
                let key = keys::breaker(DestinationTag::of(breaker.destination.as_ref()));
                if change.get::<BreakerRecord>(&key)?.as_ref() != Some(breaker) {
                    change.put(key, breaker);
                }
            }
            let id = reply.acknowledgement.delivery().receipt;
            let Some(receipt) = change.get::<Receipt>(&keys::receipt(&id))? else {
                return Ok(None);
            };
            change.remove_receipt(&receipt);
            change.update_inbox_notice(&receipt, reply);
            let version = change.record_version(&receipt, reply)?;
            change.credit(&reply.acknowledgement, version, credit, now_ms).map(Some)
        })
    }

    /// Returns the receipt that has credited the same bundle and sender for `destination`.
    pub(crate) fn credited_as(
        &self,
        destination: &PublicKey,
        receipt: &Receipt,
    ) -> Result<Option<ReceiptId>, CourierStoreError> {
        self.get(&keys::credited(destination, &receipt.bundle.blake3, &receipt.sender))
    }

    /// Moves acknowledgements to the archive, and removes bundles that are no longer needed.
    /// Returns the number of moved acknowledgements: 0 if none are left.
    pub fn archive(&self) -> Result<usize, CourierStoreError> {
        let _removing = self.bundle_gc.write();
        self.database.check()?;
        let mut archive = self.archive.lock();
        let (mut ids, mut entries) = (Vec::new(), Vec::new());
        for pair in self.database.prefixed(&[keys::UNARCHIVED]).take(ARCHIVED_AT_ONCE) {
            let (key, value) = pair?;
            let unarchived: UnarchivedAck = decode(&self.database, &value)?;
            let UnarchivedAck { acknowledgement, credit, credited_ms, details } = unarchived;
            let acknowledgement = Acknowledgement::from_stored_bytes(&acknowledgement);
            let acknowledgement = acknowledgement.map_err(|error| CourierStoreError::Damaged {
                path: self.database.path().to_owned(),
                message: error.to_string(),
            })?;
            ids.extend(keys::id_in(&key));
            entries.push(ArchivedAck { acknowledgement, credit, credited_ms, details });
        }
        if entries.is_empty() {
            return Ok(0);
        }
        // A credit that is not on disk may be lost in a crash, and its bundle is then needed again.
        self.flush()?;
        let needs = |entry: &ArchivedAck| {
            let delivery = entry.acknowledgement.delivery();
            keys::needs(&delivery.bundle.blake3, &delivery.receipt)
        };
        let needed: Vec<Vec<u8>> = entries.iter().map(needs).collect();
        let before = archive.end();
        let positions = archive.append(&entries)?;
        let end = archive.end();
        let record = |change: &mut CourierChange<'_>| {
            for ((id, entry), position) in ids.iter().zip(&entries).zip(positions) {
                let ArchivedAck { credit, credited_ms, .. } = *entry;
                change.remove(keys::unarchived(id));
                change.put(
                    keys::ledger(id),
                    &Credit { credit, credited_ms, position: Some(position) },
                );
            }
            needed.iter().for_each(|key| change.remove(key.clone()));
            change.tally.unarchived = change.tally.unarchived.saturating_sub(entries.len() as u64);
            change.tally.archive_end = end;
            Ok(())
        };
        // Bundles are removed after the archive has the acknowledgements, and before the change.
        // After a crash in between, the change is made again without these bundles. Removal
        // inside the change would make all other changes wait.
        let moved = self.remove_unneeded(&entries, &needed).and_then(|()| self.change(record));
        if let Err(error) = moved {
            // The acknowledgements are still in the database, and must not be archived twice. If
            // the database has failed, either state is possible, and opening it again decides.
            if !self.database.has_failed() {
                archive.truncate(before)?;
            }
            return Err(error);
        }
        if archive.is_full() {
            archive.seal()?;
            self.remove_sealed(&archive)?;
        }
        Ok(entries.len())
    }

    /// Removes the bundles of `entries` that only the keys in `needed` refer to. No record can
    /// start to need one meanwhile.
    fn remove_unneeded(
        &self,
        entries: &[ArchivedAck],
        needed: &[Vec<u8>],
    ) -> Result<(), CourierStoreError> {
        let mut digests: Vec<Digest> =
            entries.iter().map(|entry| entry.acknowledgement.delivery().bundle.blake3).collect();
        digests.sort_unstable();
        digests.dedup();
        for digest in digests {
            if !self.database.any_but(&keys::needs_of(&digest), needed)? {
                self.bundles.remove(&digest)?;
            }
        }
        Ok(())
    }

    /// Removes the ledger entries of sealed segments, whose indexes contain the same information.
    pub(super) fn remove_sealed(&self, archive: &Archive) -> Result<(), CourierStoreError> {
        let current = archive.end().segment;
        loop {
            let is_sealed = |credit: &Credit| {
                credit.position.is_some_and(|position| position.segment < current)
            };
            let mut sealed = Vec::new();
            for pair in self.database.prefixed(&[keys::LEDGER]) {
                let (key, value) = pair?;
                if is_sealed(&decode(&self.database, &value)?) {
                    sealed.push(key.to_vec());
                }
                if sealed.len() >= ARCHIVED_AT_ONCE {
                    break;
                }
            }
            let end = archive.end();
            let done = sealed.is_empty();
            self.change(|change| {
                change.tally.archive_end = end;
                sealed.into_iter().for_each(|key| change.remove(key));
                Ok(())
            })?;
            if done {
                return Ok(());
            }
        }
    }

    /// Returns the credit for a receipt; `None` if it was not acknowledged.
    pub fn credit(&self, id: &ReceiptId) -> Result<Option<Credit>, CourierStoreError> {
        if let Some(credit) = self.get(&keys::ledger(id))? {
            return Ok(Some(credit));
        }
        let found = self.archive.lock().find(id)?;
        Ok(found.map(|(position, ArchivedAck { credit, credited_ms, .. })| Credit {
            credit,
            credited_ms,
            position: Some(position),
        }))
    }

    /// Returns acknowledged receipts with this id prefix, at most `max`.
    pub fn acknowledged_named(
        &self,
        prefix: &IdPrefix,
        max: usize,
    ) -> Result<Vec<ArchivedAck>, CourierStoreError> {
        let (low, high) = prefix.bounds();
        let (low, high) =
            (keys::ledger(&low.into()), [&keys::ledger(&high.into())[..], &[0]].concat());
        let mut found = Vec::new();
        for pair in self.database.between(&low, &high).take(max) {
            let (key, value) = pair?;
            if let Some(id) = keys::id_in(&key) {
                found.extend(self.acknowledged(&id, &decode(&self.database, &value)?)?);
            }
        }
        let archive = self.archive.lock();
        for (id, position) in archive.find_prefix(prefix, max)? {
            if !found.iter().any(|entry| entry.acknowledgement.delivery().receipt == id) {
                found.push(archive.at(position)?);
            }
        }
        found.truncate(max);
        Ok(found)
    }

    fn acknowledged(
        &self,
        id: &ReceiptId,
        credit: &Credit,
    ) -> Result<Option<ArchivedAck>, CourierStoreError> {
        if let Some(position) = credit.position {
            return self.archive.lock().at(position).map(Some);
        }
        let Some(unarchived) = self.get::<UnarchivedAck>(&keys::unarchived(id))? else {
            return Ok(None);
        };
        let Ok(acknowledgement) = Acknowledgement::from_stored_bytes(&unarchived.acknowledgement)
        else {
            return Ok(None);
        };
        Ok(Some(ArchivedAck {
            acknowledgement,
            credit: unarchived.credit,
            credited_ms: unarchived.credited_ms,
            details: unarchived.details,
        }))
    }

    /// Returns archived acknowledgements, oldest first, at most `max`, after the entry at `after`
    /// if one is given.
    pub fn acknowledged_after(
        &self,
        after: Option<ArchiveOffset>,
        max: usize,
    ) -> Result<Vec<(ArchiveOffset, ArchivedAck)>, CourierStoreError> {
        self.archive.lock().after(after, max)
    }

    /// Returns at most `max` archived acknowledgements from `from` on, each with the position
    /// behind it.
    pub(crate) fn acknowledged_from(
        &self,
        from: ArchiveOffset,
        max: usize,
    ) -> Result<Vec<(ArchivedAck, ArchiveOffset)>, CourierStoreError> {
        let archive = self.archive.lock();
        // After a failure of the database, the end of the archive may be taken back.
        self.database.check()?;
        archive.since(from, max)
    }

    /// Returns the credit earned with each destination.
    pub fn totals(&self) -> Result<Vec<(PublicKey, CreditTotals)>, CourierStoreError> {
        let mut totals = Vec::new();
        for pair in self.database.prefixed(&[keys::TOTALS]) {
            let (key, value) = pair?;
            if let Some(key) = key.last_chunk::<{ PublicKey::BYTES }>() {
                totals.push((PublicKey::from_stored_bytes(*key), decode(&self.database, &value)?));
            }
        }
        Ok(totals)
    }
}

impl CourierChange<'_> {
    fn record_version(
        &mut self,
        receipt: &Receipt,
        reply: &VerifiedReply,
    ) -> Result<Option<AcknowledgedVersion>, CourierStoreError> {
        let Some(SentVersion { file, order, content, credits_content, .. }) = receipt.version
        else {
            return Ok(None);
        };
        let version =
            AcknowledgedVersion { file, order, content, credits_content, newest: reply.newest };
        let delivered = self.add_delivered(&reply.acknowledgement, &version)?;
        self.update_notices(receipt, reply, &delivered);
        Ok(Some(version))
    }

    fn credit(
        &mut self,
        acknowledgement: &Acknowledgement,
        version: Option<AcknowledgedVersion>,
        credit: u64,
        now_ms: u64,
    ) -> Result<u64, CourierStoreError> {
        let delivery = acknowledgement.delivery();
        let id = delivery.receipt;
        let credited = credit_keys(delivery, version);
        let mut is_repeat = false;
        for key in &credited {
            is_repeat |= self.database.get(key)?.is_some();
        }
        let (bytes, credit) = if is_repeat { (0, 0) } else { (delivery.bundle.bytes, credit) };
        if !is_repeat {
            credited.into_iter().for_each(|key| self.put(key, &id));
        }
        self.put(keys::ledger(&id), &Credit { credit, credited_ms: now_ms, position: None });
        let unarchived = UnarchivedAck {
            acknowledgement: acknowledgement.to_bytes(),
            credit,
            credited_ms: now_ms,
            details: AckDetails { is_repeat, version },
        };
        self.put_bytes(keys::unarchived(&id), encode_as(3, &unarchived));
        let key = keys::totals(&delivery.destination);
        let mut totals: CreditTotals = self.get(&key)?.unwrap_or_default();
        totals.add(bytes, credit);
        self.put(key, &totals);
        self.tally.add_credit(bytes, credit);
        self.tally.unarchived += 1;
        Ok(credit)
    }
}

/// Returns the keys that record a delivery's credit. If one exists, the delivery earns nothing.
pub(super) fn credit_keys(
    delivery: &Delivery,
    version: Option<AcknowledgedVersion>,
) -> Vec<Vec<u8>> {
    let content = version.filter(|it| it.credits_content).map(|it| it.content);
    let digests = std::iter::once(delivery.bundle.blake3).chain(content);
    digests.map(|it| keys::credited(&delivery.destination, &it, &delivery.sender)).collect()
}
