//! Scrub of the whole store, also while it is in use. Records are scanned in small groups, with
//! changes in between. A bundle file that appears damaged is checked again under a lock that
//! prevents changes to bundle files.

use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::CourierStoreError;
use super::bundles::{BundleFiles, Health};
use super::records::Received;
use super::tally::ScrubCursor;
use super::{CourierStore, DestinationTag, decode, keys};
use crate::digest::Digest;
use crate::key::PublicKey;
use crate::proof::Blob;
use crate::wire::{Receipt, ReceiptId, ReceiptState};

/// Records per group. A scan of one group blocks changes for some 2 ms.
const RECORDS_AT_ONCE: usize = 256;

/// Pause after each group, during which other threads can make changes. Without it, the scan would
/// lock again at once, and they would never get the lock.
const PAUSE: Duration = Duration::from_micros(100);

/// Received bundles per read from the database.
const RECEIVED_PAGE: usize = 1_000;

/// Maximum number of listed problems. Further ones are only counted.
const LISTED_MAX: usize = 1_000;

/// Error of a receipt whose bundle is lost.
const BUNDLE_LOST: &str =
    "the bundle's file is damaged or missing; drop the receipt, and send the bundle again";

/// Key prefixes of live records, in the order of the scan.
const LIVE: [u8; 2] = [keys::RECEIVED, keys::RECEIPT];

/// Problems that a check found, and repairs that it made.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FsckReport {
    pub receipts: u64,
    pub received: u64,
    pub acknowledgements: u64,
    /// Losses, one sentence each.
    pub problems: Vec<String>,
    pub problems_count: u64,
    /// Repairs, one sentence each.
    pub done: Vec<String>,
}

impl FsckReport {
    /// Returns whether nothing is lost.
    pub const fn is_intact(&self) -> bool {
        self.problems_count == 0
    }

    pub(super) fn problem(&mut self, problem: String) {
        self.problems_count += 1;
        if self.problems.len() < LISTED_MAX {
            self.problems.push(problem);
        }
    }
}

impl CourierStore {
    /// Checks the store while it is in use, as `fsck` does. Damage that `fsck`
    /// would repair by a rebuild is reported as a problem. Stops early when `is_over` returns true.
    pub fn check(&self, is_over: impl Fn() -> bool) -> Result<FsckReport, CourierStoreError> {
        let mut report = FsckReport::default();
        let checked =
            self.check_records(&is_over).and_then(|()| self.check_files(&is_over, &mut report));
        match checked {
            Err(error @ CourierStoreError::Damaged { .. }) => {
                report.problem(format!("{error}; stop the node first"));
            }
            checked => checked?,
        }
        Ok(report)
    }

    /// Checks that all live records exist unchanged, and that their index entries exist.
    pub(super) fn check_records(
        &self,
        is_over: impl Fn() -> bool,
    ) -> Result<(), CourierStoreError> {
        let _one_at_a_time = self.checking.lock();
        self.latest.lock().scrub = Some(ScrubCursor::default());
        let checked = loop {
            match self.check_some() {
                Ok(true) => break Ok(()),
                Err(error) => break Err(error),
                Ok(false) if is_over() => break Ok(()),
                Ok(false) => std::thread::sleep(PAUSE),
            }
        };
        self.latest.lock().scrub = None;
        checked
    }

    /// Scans the next group of records. Returns whether the scan is complete.
    fn check_some(&self) -> Result<bool, CourierStoreError> {
        let latest = &mut *self.latest.lock();
        let Some(scrub) = &mut latest.scrub else { return Ok(true) };
        let Some(&prefix) = LIVE.iter().find(|prefix| *scrub.before < *keys::after(**prefix))
        else {
            return Ok(true);
        };
        let from = scrub.before.clone().max(vec![prefix]);
        let mut count = 0;
        for pair in self.database.between(&from, &keys::after(prefix)).take(RECORDS_AT_ONCE) {
            let (key, value) = pair?;
            self.check_record(&key, &value)?;
            scrub.add(&key, &value);
            count += 1;
        }
        if count == RECORDS_AT_ONCE {
            return Ok(false);
        }
        scrub.before = keys::after(prefix);
        if Some(&prefix) != LIVE.last() {
            return Ok(false);
        }
        let (found, tally) = (scrub.found, latest.tally);
        if (found.live, found.checksum) == (tally.live, tally.checksum) {
            return Ok(true);
        }
        let message = format!(
            "it has {} records, which are not the {} that were written",
            found.live, tally.live
        );
        Err(damaged(&self.directory, message))
    }

    /// Checks that a record can be read, and that its index entries exist.
    fn check_record(&self, key: &[u8], value: &[u8]) -> Result<(), CourierStoreError> {
        let (index_keys, bundle) = if key.starts_with(&[keys::RECEIPT]) {
            receipt_index_keys(&decode(&self.database, value)?)
        } else {
            let Some((carrier, id)) = keys::carrier_and_id_in(key) else { return Ok(()) };
            received_index_keys(&carrier, &id, &decode(&self.database, value)?)
        };
        for key in index_keys {
            if self.database.get(&key)?.is_none() {
                return Err(damaged(
                    &self.directory,
                    format!("an index entry for the bundle {bundle} is missing"),
                ));
            }
        }
        Ok(())
    }

    /// Checks all files beside the database, and fills in the counts of the report.
    pub(super) fn check_files(
        &self,
        is_over: impl Fn() -> bool,
        report: &mut FsckReport,
    ) -> Result<(), CourierStoreError> {
        self.check_bundles(&is_over, report)?;
        let (extent, unarchived) = {
            let archive = self.archive.lock();
            (archive.extent(), self.tally().unarchived)
        };
        let checked = extent.check(&is_over)?;
        checked.damages.iter().for_each(|damage| report.problem(damage.to_string()));
        report.problems_count += checked.damages_count - checked.damages.len() as u64;
        let rebuilt =
            checked.rebuilt.iter().map(|path| format!("rebuilt the index `{}`", path.display()));
        report.done.extend(rebuilt);
        let tally = self.tally();
        report.receipts = tally.pending + tally.dead;
        report.received = tally.received;
        report.acknowledgements = checked.entries + unarchived;
        Ok(())
    }

    /// Checks each bundle against its digest. A damaged bundle is moved aside, and its receipts
    /// become dead letters.
    fn check_bundles(
        &self,
        is_over: &impl Fn() -> bool,
        report: &mut FsckReport,
    ) -> Result<(), CourierStoreError> {
        let mut checked: Option<(Blob, bool)> = None;
        for pair in self.database.prefixed(&[keys::NEEDS]) {
            if is_over() {
                return Ok(());
            }
            let Some(id) = keys::id_in(&pair?.0) else { continue };
            let Some(receipt) = self.receipt(&id)? else { continue };
            if checked.is_none_or(|(bundle, _)| bundle != receipt.bundle) {
                let is_needed = || Ok(self.receipt(&id)?.is_some());
                let is_intact = self.is_intact(
                    &self.bundles,
                    &receipt.bundle,
                    "receipt",
                    &id,
                    is_needed,
                    report,
                )?;
                checked = is_intact.map(|is_intact| (receipt.bundle, is_intact));
            }
            if checked.is_some_and(|(_, is_intact)| !is_intact)
                && receipt.state == ReceiptState::Pending
            {
                self.give_up(&id, BUNDLE_LOST)?;
            }
        }
        let mut after = None;
        loop {
            let page = self.received_list(after, RECEIVED_PAGE)?;
            let Some((carrier, id, received)) = page.last() else { return Ok(()) };
            after = Some((received.stored_ms, *carrier, *id));
            for (carrier, id, received) in &page {
                if is_over() {
                    return Ok(());
                }
                let is_needed =
                    || Ok(self.received(carrier, id)?.is_some_and(|received| received.is_stored));
                self.is_intact(
                    &self.received,
                    &received.bundle,
                    "delivery",
                    id,
                    is_needed,
                    report,
                )?;
            }
        }
    }

    /// Checks a bundle, and moves it aside if it is damaged. Returns `None` if no record needs the
    /// bundle any more.
    pub(super) fn is_intact(
        &self,
        files: &BundleFiles,
        bundle: &Blob,
        record: &str,
        id: &ReceiptId,
        is_needed: impl Fn() -> Result<bool, CourierStoreError>,
        report: &mut FsckReport,
    ) -> Result<Option<bool>, CourierStoreError> {
        if files.verify(&bundle.blake3, bundle.bytes)? == Health::Intact {
            return Ok(Some(true));
        }
        let _no_changes = self.bundle_gc.write();
        if !is_needed()? {
            return Ok(None);
        }
        match files.verify(&bundle.blake3, bundle.bytes)? {
            Health::Intact => return Ok(Some(true)),
            Health::Missing => {
                report.problem(format!("the bundle of the {record} {id} is missing"))
            }
            Health::Damaged => {
                let aside: PathBuf = files.quarantine(&bundle.blake3)?;
                report.problem(format!(
                    "the bundle of the {record} {id} was damaged; it was moved to `{}`",
                    aside.display()
                ));
            }
        }
        self.note_revision();
        Ok(Some(false))
    }
}

/// Returns the index keys that a receipt must have, and its bundle's digest.
fn receipt_index_keys(receipt: &Receipt) -> (Vec<Vec<u8>>, Digest) {
    let tag = DestinationTag::of(receipt.destination.as_ref());
    let mut keys = vec![keys::needs(&receipt.bundle.blake3, &receipt.id)];
    keys.extend(keys::version(receipt));
    match receipt.state {
        ReceiptState::Pending => {
            keys.push(keys::created(keys::PENDING, receipt));
            keys.push(keys::queue(tag, receipt.due_ms, receipt.id.as_bytes()));
            keys.push(keys::breaker(tag));
        }
        ReceiptState::Dead => keys.push(keys::created(keys::DEAD, receipt)),
    }
    (keys, receipt.bundle.blake3)
}

/// Returns the index keys that a received bundle must have, and its digest.
fn received_index_keys(
    carrier: &PublicKey,
    id: &ReceiptId,
    received: &Received,
) -> (Vec<Vec<u8>>, Digest) {
    let digest = received.bundle.blake3;
    let keys = match received.is_stored {
        true => {
            vec![
                keys::stored(received.stored_ms, carrier, id),
                keys::delivered(&digest, carrier, id),
            ]
        }
        false => vec![keys::dropped(received.wanted_until_ms(), carrier, id)],
    };
    (keys, digest)
}

pub(super) fn damaged(directory: &Path, message: String) -> CourierStoreError {
    CourierStoreError::Damaged { path: directory.join("queue"), message }
}
