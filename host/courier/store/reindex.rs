//! Builds the indexes of credited bundles and of versions, once: for a store of a release without
//! them, and after a rebuild. After a crash it begins again, with the same result.

use super::archive::ArchivedAck;
use super::ledger::credit_keys;
use super::records::Received;
use super::{CourierChange, CourierStore, CourierStoreError, decode, keys};
use crate::sealed::SEALED_NAME;
use crate::wire::{CourierFileId, FileAttributes, Receipt, SentVersion};

/// Records per change.
const PAGE: usize = 4_096;

impl CourierStore {
    pub(crate) fn reindex(&self) -> Result<(), CourierStoreError> {
        if self.database.get(keys::INDEXED)?.is_some() {
            return Ok(());
        }
        while self.archive()? > 0 {}
        let mut after = None;
        loop {
            let page = self.acknowledged_after(after, PAGE)?;
            let Some((last, _)) = page.last() else { break };
            after = Some(*last);
            self.change(|change| page.iter().try_for_each(|(_, entry)| change.index(entry)))?;
        }
        self.for_each_record(keys::RECEIPT, |change, _, value| {
            change.give_version(&decode(change.database, value)?);
            Ok(())
        })?;
        self.for_each_record(keys::RECEIVED, |change, key, value| {
            let Some((carrier, id)) = keys::carrier_and_id_in(key) else { return Ok(()) };
            change.add_received(&carrier, &id, &decode::<Received>(change.database, value)?)
        })?;
        self.change(|change| {
            change.mark(keys::INDEXED.to_vec());
            Ok(())
        })
    }

    fn for_each_record(
        &self,
        prefix: u8,
        edit: impl Fn(&mut CourierChange<'_>, &[u8], &[u8]) -> Result<(), CourierStoreError>,
    ) -> Result<(), CourierStoreError> {
        let (mut from, to) = (vec![prefix], keys::after(prefix));
        loop {
            let page: Vec<_> =
                self.database.between(&from, &to).take(PAGE).collect::<Result<_, _>>()?;
            let Some((last, _)) = page.last() else { return Ok(()) };
            from = [last, &[0][..]].concat();
            self.change(|change| {
                page.iter().try_for_each(|(key, value)| edit(change, key, value))
            })?;
        }
    }
}

impl CourierChange<'_> {
    fn index(&mut self, entry: &ArchivedAck) -> Result<(), CourierStoreError> {
        let delivery = entry.acknowledgement.delivery();
        if !entry.details.is_repeat {
            for key in credit_keys(delivery, entry.details.version) {
                self.put(key, &delivery.receipt);
            }
        }
        if let Some(version) = &entry.details.version {
            self.add_delivered(&entry.acknowledgement, version)?;
        }
        Ok(())
    }

    /// Orders a named receipt of an earlier release by the time of sending. Its id stays.
    fn give_version(&mut self, receipt: &Receipt) {
        let (Some(name), None) = (&receipt.name, receipt.version) else { return };
        let attributes = FileAttributes::default();
        let version = SentVersion {
            file: match name.as_str() {
                SEALED_NAME => CourierFileId::of_sealed(&receipt.bundle),
                _ => CourierFileId::of_name(name),
            },
            order: receipt.created_ms,
            content: attributes.content_of(&receipt.bundle.blake3),
            credits_content: false,
            attributes,
            key: None,
        };
        self.put_receipt(&Receipt { version: Some(version), ..receipt.clone() }, Some(receipt));
    }
}
