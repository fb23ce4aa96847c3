//! Bundles received for this node, stored until its owner drops them. Each bundle's
//! acknowledgement is stored for as long as its carrier may ask again.

use std::fs::File;
use std::path::{Path, PathBuf};

use super::records::{NamedRecord as _, Received, SidecarRecord, StatedFile};
use super::unpublished::UnpublishedBundle;
use super::{CourierChange, CourierStore, CourierStoreError, blob_of, decode, keys, received_in};
use crate::key::PublicKey;
use crate::proof::Blob;
use crate::storage::{KeyValue, StagedFile, StorageError, WrittenFile, encode};
use crate::wire::{Acknowledgement, BundleName, CLOCK_SET_MS, Delivery, IdPrefix, ReceiptId};

/// Number of expired records that one new bundle removes.
const EXPIRED_AT_ONCE: usize = 4;

/// Time for which the record of a dropped bundle is stored if its carrier's clock was never set: a
/// year.
const WITHOUT_CLOCK_MS: u64 = 365 * 24 * 60 * 60 * 1_000;

impl Received {
    /// Returns the time until which the carrier may ask again, by the clock that gave `stored_ms`.
    /// The expiry time of a carrier whose clock was never set means nothing, so it is not used.
    pub const fn wanted_until_ms(&self) -> u64 {
        if self.expires_ms < CLOCK_SET_MS {
            self.stored_ms.saturating_add(WITHOUT_CLOCK_MS)
        } else {
            self.expires_ms
        }
    }
}

/// A bundle that has arrived, and the records to store with it.
pub struct NewBundle {
    pub bundle: WrittenFile,
    pub stated: StatedFile,
    pub unpublished: Option<UnpublishedBundle>,
    pub acknowledgement: Acknowledgement,
}

impl NewBundle {
    fn to_record(&self) -> Received {
        let StatedFile { name, version, increment } = &self.stated;
        let delivery = self.acknowledgement.delivery();
        Received {
            bundle: blob_of(&self.bundle),
            sender: delivery.sender.clone(),
            hops: delivery.hops,
            expires_ms: delivery.expires_ms,
            stored_ms: self.acknowledgement.stored_ms(),
            acknowledgement: self.acknowledgement.to_bytes(),
            is_stored: true,
            name: name.clone(),
            version: *version,
            increment: *increment,
        }
    }
}

impl CourierStore {
    /// Creates a file for the bytes of a bundle that is being received.
    pub(crate) fn stage_received(&self) -> Result<StagedFile, CourierStoreError> {
        Ok(self.received.stage()?)
    }

    pub fn received(
        &self,
        carrier: &PublicKey,
        id: &ReceiptId,
    ) -> Result<Option<Received>, CourierStoreError> {
        self.get(&keys::received(carrier, id))
    }

    /// Stores received bundles and returns when they are on disk. Returns each stored record, and
    /// whether it is this one: of several concurrent deliveries, the first one wins.
    pub(crate) fn receive(
        &self,
        new: Vec<NewBundle>,
    ) -> Result<Vec<(Received, bool)>, CourierStoreError> {
        let _no_gc = self.bundle_gc.read();
        let (mut bundles, mut records) = (Vec::new(), Vec::new());
        for new in new {
            let received = new.to_record();
            let Delivery { carrier, receipt, .. } = *new.acknowledgement.delivery();
            let first = self.received(&carrier, &receipt)?;
            if first.is_none() {
                bundles.push((new.bundle, SidecarRecord::Received(received.clone()).to_record()));
            }
            records.push((carrier, receipt, first, received, new.unpublished));
        }
        self.received.store(bundles)?;
        self.change_each(records, |change, (carrier, id, first, received, unpublished)| {
            let (carrier, id) = (&carrier, &id);
            // The first record waits for the sync too, because it may not be on disk yet.
            if let Some(first) = first.or(change.get(&keys::received(carrier, id))?) {
                return Ok((first, false));
            }
            change.add_received(carrier, id, &received)?;
            change.remove_expired(received.stored_ms)?;
            change.put_received(carrier, id, &received);
            change.put_increment(carrier, id, &received, unpublished.is_none());
            if let Some(unpublished) = &unpublished {
                change.put(keys::unpublished(carrier, id), unpublished);
            }
            Ok((received, true))
        })
    }

    /// Returns the received bundles that are still stored, oldest first, at most `max`, after
    /// `after` if it is given.
    pub(crate) fn received_list(
        &self,
        after: Option<(u64, PublicKey, ReceiptId)>,
        max: usize,
    ) -> Result<Vec<(PublicKey, ReceiptId, Received)>, CourierStoreError> {
        let from = match &after {
            Some((stored_ms, carrier, id)) => {
                [keys::stored(*stored_ms, carrier, id), vec![0]].concat()
            }
            None => vec![keys::STORED],
        };
        self.received_at(self.database.between(&from, &[keys::STORED + 1]).take(max))
    }

    /// Returns the last `max` received bundles, the newest first.
    pub(crate) fn received_last(
        &self,
        max: usize,
    ) -> Result<Vec<(PublicKey, ReceiptId, Received)>, CourierStoreError> {
        let index = self.database.between(&[keys::STORED], &[keys::STORED + 1]);
        self.received_at(index.rev().take(max))
    }

    fn received_at(
        &self,
        index: impl Iterator<Item = Result<KeyValue, StorageError>>,
    ) -> Result<Vec<(PublicKey, ReceiptId, Received)>, CourierStoreError> {
        let mut found = Vec::new();
        for pair in index {
            let Some((carrier, id)) = keys::carrier_and_id_in(&pair?.0) else { continue };
            found.extend(self.received(&carrier, &id)?.map(|received| (carrier, id, received)));
        }
        Ok(found)
    }

    /// Returns the received bundles with this id prefix, from all carriers, at most `max`. Scans
    /// all received bundles.
    pub(crate) fn received_named(
        &self,
        prefix: &IdPrefix,
        max: usize,
    ) -> Result<Vec<(PublicKey, ReceiptId, Received)>, CourierStoreError> {
        let (low, high) = prefix.bounds();
        let mut found = Vec::new();
        for pair in self.database.prefixed(&[keys::RECEIVED]) {
            let (key, value) = pair?;
            let Some((carrier, id)) = keys::carrier_and_id_in(&key) else { continue };
            if (low..=high).contains(id.as_bytes()) && found.len() < max {
                found.push((carrier, id, decode(&self.database, &value)?));
            }
        }
        Ok(found)
    }

    /// Returns the path of a received bundle's file in the store at `directory`.
    pub(crate) fn received_path_in(directory: &Path, bundle: &Blob) -> PathBuf {
        received_in(directory).path(&bundle.blake3)
    }

    /// Returns the path of a received bundle's file.
    pub(crate) fn received_path(&self, bundle: &Blob) -> PathBuf {
        self.received.path(&bundle.blake3)
    }

    /// Opens a received bundle; `None` if its bytes are missing.
    pub fn received_bundle(&self, bundle: &Blob) -> Result<Option<File>, CourierStoreError> {
        self.received.open(&bundle.blake3)
    }

    /// Stores the decrypted content of a sealed bundle in its place, under the name inside.
    pub(crate) fn replace_sealed(
        &self,
        carrier: &PublicKey,
        id: &ReceiptId,
        content: WrittenFile,
        name: BundleName,
    ) -> Result<(), CourierStoreError> {
        let _removing = self.bundle_gc.write();
        let Some(sealed) = self.received(carrier, id)?.filter(|it| it.is_stored) else {
            return Ok(());
        };
        let plain = Received { bundle: blob_of(&content), name: Some(name), ..sealed.clone() };
        self.received.store(vec![(content, SidecarRecord::Received(plain.clone()).to_record())])?;
        self.change(|change| change.replace_received(carrier, id, &sealed, &plain))?;
        if !self.database.any_but(&keys::deliveries_of(&sealed.bundle.blake3), &[])? {
            self.received.remove(&sealed.bundle.blake3)?;
        }
        Ok(())
    }

    /// Drops a received bundle. Its acknowledgement is stored until its carrier can no longer ask.
    /// Returns `None` if there is no such bundle.
    pub(crate) fn drop_received(
        &self,
        carrier: &PublicKey,
        id: &ReceiptId,
    ) -> Result<Option<Received>, CourierStoreError> {
        let key = keys::received(carrier, id);
        let _removing = self.bundle_gc.write();
        let dropped = self.change(|change| {
            let Some(former) = change.get::<Received>(&key)?.filter(|received| received.is_stored)
            else {
                return Ok(None);
            };
            let delivered = keys::delivered(&former.bundle.blake3, carrier, id);
            let others = change.database.any_but(
                &keys::deliveries_of(&former.bundle.blake3),
                std::slice::from_ref(&delivered),
            )?;
            Ok(Some((change.drop_bundle(carrier, id, &former), others)))
        })?;
        let Some((dropped, others)) = dropped else { return Ok(None) };
        let digest = &dropped.bundle.blake3;
        if others {
            self.received.append_record(
                digest,
                &encode(&SidecarRecord::ReceivedDropped(*carrier.as_bytes(), *id)),
            )?;
        } else {
            self.received.remove(digest)?;
        }
        if dropped.increment.is_some() {
            self.note_revision();
        }
        Ok(Some(dropped))
    }
}

impl CourierChange<'_> {
    /// Writes the record of a stored bundle and its index entries.
    pub(super) fn put_received(
        &mut self,
        carrier: &PublicKey,
        id: &ReceiptId,
        received: &Received,
    ) {
        self.put_live(keys::received(carrier, id), received, None);
        self.mark(keys::stored(received.stored_ms, carrier, id));
        self.mark(keys::delivered(&received.bundle.blake3, carrier, id));
        self.tally.received += 1;
        self.tally.received_bytes = self.tally.received_bytes.saturating_add(received.bundle.bytes);
    }

    /// Replaces the record of a stored, sealed bundle with that of its content.
    pub(super) fn replace_received(
        &mut self,
        carrier: &PublicKey,
        id: &ReceiptId,
        sealed: &Received,
        plain: &Received,
    ) -> Result<(), CourierStoreError> {
        self.put_live(keys::received(carrier, id), plain, Some(sealed));
        self.remove(keys::delivered(&sealed.bundle.blake3, carrier, id));
        self.mark(keys::delivered(&plain.bundle.blake3, carrier, id));
        let others = self.tally.received_bytes.saturating_sub(sealed.bundle.bytes);
        self.tally.received_bytes = others.saturating_add(plain.bundle.bytes);
        match sealed.file() {
            Some(_) => Ok(()),
            None => self.add_received(carrier, id, plain),
        }
    }

    /// Marks a bundle as dropped. Its record is stored until its carrier can no longer ask.
    pub(super) fn drop_bundle(
        &mut self,
        carrier: &PublicKey,
        id: &ReceiptId,
        former: &Received,
    ) -> Received {
        let dropped = Received { is_stored: false, ..former.clone() };
        self.put_live(keys::received(carrier, id), &dropped, Some(former));
        self.remove(keys::delivered(&former.bundle.blake3, carrier, id));
        self.remove(keys::stored(former.stored_ms, carrier, id));
        self.remove(keys::unpublished(carrier, id));
        self.remove(keys::conflicts(carrier, id));
        self.mark(keys::dropped(former.wanted_until_ms(), carrier, id));
        self.tally.received = self.tally.received.saturating_sub(1);
        self.tally.received_bytes = self.tally.received_bytes.saturating_sub(former.bundle.bytes);
        dropped
    }

    /// Removes some expired records. A carrier that delivers such a bundle again gets the refusal
    /// that it has expired.
    fn remove_expired(&mut self, now_ms: u64) -> Result<(), CourierStoreError> {
        let to = [&[keys::DROPPED][..], &now_ms.to_be_bytes()].concat();
        let expired = self.database.between(&[keys::DROPPED], &to).take(EXPIRED_AT_ONCE);
        for pair in expired.collect::<Result<Vec<_>, _>>()? {
            let Some((carrier, id)) = keys::carrier_and_id_in(&pair.0) else { continue };
            let key = keys::received(&carrier, &id);
            if let Some(received) = self.get::<Received>(&key)? {
                self.forget_received(&carrier, &id, &received)?;
                self.remove_live(key, &received);
            }
            self.remove(keys::pruned_content(&carrier, &id));
            self.remove(pair.0.to_vec());
        }
        Ok(())
    }
}
