//! Check of a store that is not in use, and rebuild of a database that is damaged or has lost data.
//! The sources are the bundles' sidecars, which contain the receipts, and the archive, which
//! contains the acknowledgements.

use std::collections::HashMap;
use std::path::Path;

use super::CourierStoreError;
use super::archive::{Archive, ArchiveOffset, ArchivedAck};
use super::bundles::BundleFiles;
use super::check::FsckReport;
use super::ledger::{Credit, CreditTotals};
use super::records::{Received, SidecarRecord};
use super::tally::CourierTally;
use super::{CourierChange, CourierStore, FORMER, keys, read};
use crate::key::PublicKey;
use crate::storage::{
    Database, DatabaseFiles, RecordCheck, WriteBatch, decode, encode, if_exists, unused_path,
};
use crate::wire::{Acknowledgement, Receipt, ReceiptId};

/// Records per batch during a rebuild.
const AT_ONCE: usize = 1_000;

impl CourierStore {
    /// Checks the store in `directory`: all records, all bundles' bytes, and all acknowledgements'
    /// signatures. Rebuilds the database if it is damaged or has lost data. No other process may
    /// have the store open.
    pub(crate) fn fsck(directory: &Path) -> Result<FsckReport, CourierStoreError> {
        Self::open_checked(directory).map(|(_, report)| report)
    }

    /// Does what [`CourierStore::fsck`] does, and returns the store too.
    pub(crate) fn open_checked(directory: &Path) -> Result<(Self, FsckReport), CourierStoreError> {
        let mut report = FsckReport::default();
        let opened =
            Self::open(directory).and_then(|store| store.check_records(|| false).map(|()| store));
        let store = match opened {
            Ok(store) => store,
            Err(
                error @ (CourierStoreError::Damaged { .. }
                | CourierStoreError::ArchiveShort { .. }
                | CourierStoreError::ArchiveLong { .. }),
            ) => {
                report.done.push(error.to_string());
                Self::rebuild(directory, &mut report)?
            }
            Err(error) => return Err(error),
        };
        store.check_files(|| false, &mut report)?;
        Ok((store, report))
    }

    /// Moves the database aside and builds a new one from the sidecars and the archive. The new one
    /// gets its name when it is complete. After a crash before that, the next `fsck` begins again.
    fn rebuild(directory: &Path, report: &mut FsckReport) -> Result<Self, CourierStoreError> {
        let (unfinished, finished) = (directory.join("queue.rebuilt"), directory.join("queue"));
        let former = Database::open(&finished, FORMER).ok();
        let before: CourierTally =
            former.and_then(|former| read(&former, keys::TALLY).ok()?).unwrap_or_default();
        let aside = unused_path(&finished, "damaged");
        DatabaseFiles(&finished).rename(&aside)?;
        // The journal of a database that could not be migrated.
        if_exists(std::fs::rename(directory.join("journal"), aside.join("journal")))
            .map_err(CourierStoreError::at(&aside))?;
        report.done.push(format!("moved `{}` to `{}`", finished.display(), aside.display()));
        let archive_directory = directory.join("archive");
        let end = if archive_directory.exists() {
            Archive::end_of_files(&archive_directory)?
        } else {
            ArchiveOffset::default()
        };
        DatabaseFiles(&unfinished).remove()?;
        let database = Database::open(&unfinished, FORMER)?;
        // Counts of attempts cannot be rebuilt from the files.
        let tally = CourierTally {
            // A count above 0, because this is not a new store.
            changes: 1,
            archive_end: end,
            attempts: before.attempts,
            failures: before.failures,
            invalid_acknowledgements: before.invalid_acknowledgements,
            ..CourierTally::default()
        };
        let mut first = WriteBatch::default();
        first.insert(keys::TALLY, encode(&tally));
        database.apply(first)?;
        drop(database);
        let store = Self::open_at(directory, &unfinished, RecordCheck::AtOpening)?;
        store.restore_ledger()?;
        let receipts = store.restore(&store.bundles, report)?;
        let received = store.restore(&store.received, report)?;
        report.done.push(format!(
            "rebuilt the database: {receipts} receipts, {received} received bundles"
        ));
        if received > 0 {
            let lost = "forgot which bundles wait for an inbox; `node courier save` writes them";
            report.done.push(lost.to_owned());
        }
        drop(store);
        DatabaseFiles(&unfinished).rename(&finished)?;
        Self::open(directory)
    }

    fn restore_ledger(&self) -> Result<(), CourierStoreError> {
        let archive = self.archive.lock();
        let current = archive.end().segment;
        let mut entries = archive.iter().filter_map(|entry| match entry {
            Err(CourierStoreError::ArchiveDamaged(_)) => None,
            entry => Some(entry),
        });
        loop {
            let some: Vec<_> = entries.by_ref().take(AT_ONCE).collect::<Result<_, _>>()?;
            if some.is_empty() {
                return Ok(());
            }
            self.change(|change| {
                let mut totals: HashMap<Vec<u8>, CreditTotals> = HashMap::new();
                for (position, entry) in some {
                    let ArchivedAck { credit, credited_ms, .. } = entry;
                    let delivery = entry.acknowledgement.delivery();
                    if position.segment == current {
                        let credit = Credit { credit, credited_ms, position: Some(position) };
                        change.put(keys::ledger(&delivery.receipt), &credit);
                    }
                    let key = keys::totals(&delivery.destination);
                    let before = change.get(&key)?.unwrap_or_default();
                    let total = totals.entry(key).or_insert(before);
                    total.add(entry.credited_bytes(), credit);
                    change.tally.add_credit(entry.credited_bytes(), credit);
                }
                totals.into_iter().for_each(|(key, total)| change.put(key, &total));
                Ok(())
            })?;
        }
    }

    /// Restores the records of the sidecars. Returns the number of restored records.
    fn restore(
        &self,
        files: &BundleFiles,
        report: &mut FsckReport,
    ) -> Result<u64, CourierStoreError> {
        let mut restored = 0;
        for digest in files.all() {
            let mut latest: HashMap<(Vec<u8>, ReceiptId), SidecarRecord> = HashMap::new();
            let digest = digest?;
            let mut records = files.records(&digest)?;
            for record in records.by_ref() {
                if let Ok(record) = decode::<SidecarRecord>(&record?) {
                    latest.insert(record.key(), record);
                }
                if latest.len() >= AT_ONCE {
                    restored += self.restore_records(latest.drain().map(|(_, record)| record))?;
                }
            }
            restored += self.restore_records(latest.drain().map(|(_, record)| record))?;
            let bytes = records.damaged_bytes();
            if bytes > 0 {
                let path = files.sidecar_path(&digest);
                report.problem(format!(
                    "{bytes} bytes of `{}` are damaged: receipts may be lost",
                    path.display()
                ));
            }
        }
        Ok(restored)
    }

    fn restore_records(
        &self,
        records: impl Iterator<Item = SidecarRecord>,
    ) -> Result<u64, CourierStoreError> {
        let mut needed = Vec::new();
        for record in records {
            let is_needed = match &record {
                SidecarRecord::Submitted(receipt) => self.credit(&receipt.id)?.is_none(),
                SidecarRecord::Received(_)
                | SidecarRecord::ReceiptDropped(_)
                | SidecarRecord::ReceivedDropped(..) => true,
            };
            needed.extend(is_needed.then_some(record));
        }
        self.change(|change| {
            let mut count = 0;
            for record in needed {
                count += u64::from(change.restore_record(record)?);
            }
            Ok(count)
        })
    }
}

impl SidecarRecord {
    /// Returns the carrier's key and the receipt's id. The key is empty for a receipt of this node.
    fn key(&self) -> (Vec<u8>, ReceiptId) {
        match self {
            Self::Submitted(receipt) => (Vec::new(), receipt.id),
            Self::ReceiptDropped(id) => (Vec::new(), *id),
            Self::Received(received) => {
                let carrier = Acknowledgement::from_stored_bytes(&received.acknowledgement);
                let delivery = carrier.map(|acknowledgement| acknowledgement.delivery().clone());
                delivery.map_or((Vec::new(), [0; 16].into()), |delivery| {
                    (delivery.carrier.as_bytes().to_vec(), delivery.receipt)
                })
            }
            Self::ReceivedDropped(carrier, id) => (carrier.to_vec(), *id),
        }
    }
}

impl CourierChange<'_> {
    fn restore_record(&mut self, record: SidecarRecord) -> Result<bool, CourierStoreError> {
        match record {
            SidecarRecord::Submitted(receipt) => {
                let former = self.get::<Receipt>(&keys::receipt(&receipt.id))?;
                self.put_receipt(&receipt, former.as_ref());
                self.mark(keys::needs(&receipt.bundle.blake3, &receipt.id));
                self.put_breaker_of(&receipt)?;
                Ok(former.is_none())
            }
            SidecarRecord::Received(received) => {
                let Ok(acknowledgement) =
                    Acknowledgement::from_stored_bytes(&received.acknowledgement)
                else {
                    return Ok(false);
                };
                let (carrier, id) =
                    (acknowledgement.delivery().carrier, acknowledgement.delivery().receipt);
                if let Some(first) = self.get::<Received>(&keys::received(&carrier, &id))? {
                    // A crash during a rotation leaves a sealed bundle beside its content.
                    if first.is_stored && received.bundle.bytes < first.bundle.bytes {
                        self.replace_received(&carrier, &id, &first, &received)?;
                    }
                    return Ok(false);
                }
                self.put_received(&carrier, &id, &received);
                self.put_increment(&carrier, &id, &received, false);
                Ok(true)
            }
            SidecarRecord::ReceiptDropped(id) => {
                if let Some(receipt) = self.get::<Receipt>(&keys::receipt(&id))? {
                    self.remove_receipt(&receipt);
                    self.remove(keys::needs(&receipt.bundle.blake3, &id));
                }
                Ok(false)
            }
            SidecarRecord::ReceivedDropped(carrier, id) => {
                let carrier = PublicKey::from_stored_bytes(carrier);
                if let Some(received) = self
                    .get::<Received>(&keys::received(&carrier, &id))?
                    .filter(|received| received.is_stored)
                {
                    self.drop_bundle(&carrier, &id, &received);
                }
                Ok(false)
            }
        }
    }
}
