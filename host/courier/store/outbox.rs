//! Outbox: receipts to be forwarded, and the results of their delivery attempts.

use std::fs::File;

use serde::{Deserialize, Serialize};

use super::records::{NamedRecord as _, SidecarRecord};
use super::{CourierChange, CourierStore, CourierStoreError, Credit, DestinationTag, decode, keys};
use crate::key::{KeyName, PublicKey};
use crate::proof::Blob;
use crate::storage::{KeyValue, StorageError, WrittenFile, encode};
use crate::wire::{IdPrefix, Receipt, ReceiptId, ReceiptState, SentVersion};

/// Stored part of a destination's circuit breaker. So a destination that failed does not count as
/// working after a restart.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BreakerRecord {
    /// `None` for the default destination.
    pub destination: Option<KeyName>,
    /// Number of consecutive failures.
    pub failures: u32,
    /// Time before which no attempt starts.
    pub not_before_ms: u64,
}

/// A receipt, and the bytes of its bundle.
pub struct Submission<'a> {
    pub bundle: WrittenFile,
    pub receipt: &'a Receipt,
    /// The acknowledged receipt that this one repeats.
    pub repeated: Option<ReceiptId>,
}

/// Result of a submission.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SubmitResult {
    New,
    /// The receipt existed already. It is unchanged.
    Known(Box<Receipt>),
    /// The receipt was delivered and credited earlier.
    Credited(Credit),
}

/// Result of an attempt that did not end in a verified acknowledgement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailedAttempt {
    pub at_ms: u64,
    pub error: String,
    /// True if the reply was not a valid acknowledgement of the delivery.
    pub is_invalid_acknowledgement: bool,
    /// True if a part of the bundle has arrived. The count of attempts begins anew.
    pub is_interruption: bool,
    /// Time of the next attempt; `None` if there is none.
    pub due_ms: Option<u64>,
}

impl CourierStore {
    /// Adds one receipt, as [`CourierStore::submit_all`] does.
    pub fn submit(
        &self,
        bundle: WrittenFile,
        receipt: &Receipt,
        repeated: Option<ReceiptId>,
    ) -> Result<SubmitResult, CourierStoreError> {
        Ok(self.submit_all(vec![Submission { bundle, receipt, repeated }])?.remove(0))
    }

    /// Adds receipts and their bundles. Returns the result of each when all are on disk.
    pub fn submit_all(
        &self,
        submissions: Vec<Submission<'_>>,
    ) -> Result<Vec<SubmitResult>, CourierStoreError> {
        let _no_gc = self.bundle_gc.read();
        let (mut bundles, mut receipts) = (Vec::new(), Vec::new());
        for Submission { bundle, receipt, repeated } in submissions {
            let known = self.known(&receipt.id)?;
            let listed = match &known {
                None => Some(receipt),
                // Its own copy may be damaged.
                Some(SubmitResult::Known(dead))
                    if dead.state == ReceiptState::Dead && dead.bundle == receipt.bundle =>
                {
                    Some(&**dead)
                }
                Some(_) => None,
            };
            if let Some(listed) = listed {
                bundles.push((bundle, SidecarRecord::Submitted(listed.clone()).to_record()));
            }
            receipts.push((receipt, repeated, known));
        }
        self.bundles.store(bundles)?;
        self.change_each(receipts, |change, submission| {
            let (receipt, repeated, known) = submission;
            // A known receipt waits for the sync too, because it may not be on disk yet.
            if let Some(known) = known {
                return Ok(known);
            }
            // No segment of the archive is sealed meanwhile, because the lock is held. So a receipt
            // that was credited since is in the ledger.
            if let Some(known) = change.get::<Receipt>(&keys::receipt(&receipt.id))? {
                return Ok(SubmitResult::Known(Box::new(known)));
            }
            if let Some(credit) = change.get::<Credit>(&keys::ledger(&receipt.id))? {
                return Ok(SubmitResult::Credited(credit));
            }
            change.put_receipt(receipt, None);
            if let Some(repeated) = &repeated {
                change.put(keys::repeated(&receipt.id), repeated);
            }
            change.mark(keys::needs(&receipt.bundle.blake3, &receipt.id));
            change.put_breaker_of(receipt)?;
            Ok(SubmitResult::New)
        })
    }

    /// Binds a receipt to the peer with this name and key. Its id stays.
    pub(crate) fn readdress(
        &self,
        receipt: &Receipt,
        name: &KeyName,
        key: PublicKey,
    ) -> Result<(), CourierStoreError> {
        if receipt.destination.as_ref() == Some(name) && receipt.key() == Some(key) {
            return Ok(());
        }
        let _no_gc = self.bundle_gc.read();
        let bound = self.update(&receipt.id, |receipt| {
            receipt.destination = Some(name.clone());
            receipt.version = receipt.version.map(|it| SentVersion { key: Some(key), ..it });
        })?;
        let Some(bound) = bound else { return Ok(()) };
        let record = SidecarRecord::Submitted(bound).to_record();
        self.bundles.append_record(&receipt.bundle.blake3, &record)
    }

    fn known(&self, id: &ReceiptId) -> Result<Option<SubmitResult>, CourierStoreError> {
        if let Some(receipt) = self.receipt(id)? {
            return Ok(Some(SubmitResult::Known(Box::new(receipt))));
        }
        Ok(self.credit(id)?.map(SubmitResult::Credited))
    }

    pub fn receipt(&self, id: &ReceiptId) -> Result<Option<Receipt>, CourierStoreError> {
        self.get(&keys::receipt(id))
    }

    /// Returns receipts with this id prefix, at most `max`.
    pub(crate) fn receipts_named(
        &self,
        prefix: &IdPrefix,
        max: usize,
    ) -> Result<Vec<Receipt>, CourierStoreError> {
        let (low, high) = prefix.bounds();
        let (low, high) = (keys::receipt(&low.into()), keys::receipt(&high.into()));
        let mut found = Vec::new();
        // The range includes the greatest id.
        for pair in self.database.between(&low, &[&high[..], &[0]].concat()).take(max) {
            found.push(decode(&self.database, &pair?.1)?);
        }
        Ok(found)
    }

    /// Returns receipts in this state, oldest first, at most `max`, after `after` if it is given.
    pub(crate) fn receipts_in(
        &self,
        state: ReceiptState,
        after: Option<&Receipt>,
        max: usize,
    ) -> Result<Vec<Receipt>, CourierStoreError> {
        let prefix = in_state(state);
        let from = after
            .map_or_else(|| vec![prefix], |after| [keys::created(prefix, after), vec![0]].concat());
        let to = [prefix + 1];
        self.indexed(self.database.between(&from, &to).take(max))
    }

    /// Returns the creation time of the oldest pending receipt.
    pub fn oldest_pending_ms(&self) -> Result<Option<u64>, CourierStoreError> {
        Ok(self
            .receipts_in(ReceiptState::Pending, None, 1)?
            .first()
            .map(|receipt| receipt.created_ms))
    }

    /// Returns the receipts whose ids are at the end of the index keys.
    fn indexed(
        &self,
        index: impl Iterator<Item = Result<KeyValue, StorageError>>,
    ) -> Result<Vec<Receipt>, CourierStoreError> {
        let mut found = Vec::new();
        for pair in index {
            let Some(id) = keys::id_in(&pair?.0) else { continue };
            // The receipt may have been removed since the index was read.
            found.extend(self.receipt(&id)?);
        }
        Ok(found)
    }

    /// Returns the destinations with pending receipts. Reads one key for each.
    pub(crate) fn destinations(
        &self,
    ) -> Result<Vec<(DestinationTag, BreakerRecord)>, CourierStoreError> {
        let mut destinations = Vec::new();
        let mut from = vec![keys::QUEUE];
        loop {
            let first = self.database.between(&from, &[keys::QUEUE + 1]).next().transpose()?;
            let Some(tag) = first.and_then(|(key, _)| DestinationTag::in_key(&key)) else { break };
            destinations.push((tag, self.get(&keys::breaker(tag))?.unwrap_or_default()));
            match tag.next() {
                Some(next) => from = keys::queue_start(next),
                None => break,
            }
        }
        Ok(destinations)
    }

    /// Returns the pending receipts of a destination in order of due time, at most `max`. Starts
    /// after the position `after` if it is given, and ends with receipts due at `due_ms`.
    pub fn page(
        &self,
        tag: DestinationTag,
        after: Option<(u64, ReceiptId)>,
        due_ms: u64,
        max: usize,
    ) -> Result<Vec<Receipt>, CourierStoreError> {
        let from = match after {
            Some((due_ms, id)) => [keys::queue(tag, due_ms, id.as_bytes()), vec![0]].concat(),
            None => keys::queue_start(tag),
        };
        let to = [keys::queue(tag, due_ms, &[0xff; ReceiptId::BYTES]), vec![0]].concat();
        if from >= to {
            return Ok(Vec::new());
        }
        self.indexed(self.database.between(&from, &to).take(max))
    }

    /// Returns the earliest time at which a receipt for one of these destinations may be attempted.
    pub(crate) fn next_due_ms(
        &self,
        tags: &[DestinationTag],
    ) -> Result<Option<u64>, CourierStoreError> {
        let mut next: Option<u64> = None;
        for tag in tags {
            if let Some(receipt) = self.page(*tag, None, u64::MAX, 1)?.first() {
                let breaker: BreakerRecord = self.get(&keys::breaker(*tag))?.unwrap_or_default();
                let due_ms = receipt.due_ms.max(breaker.not_before_ms);
                next = Some(next.map_or(due_ms, |other| other.min(due_ms)));
            }
        }
        Ok(next)
    }

    /// Opens a bundle that is to be forwarded; `None` if its bytes are missing.
    pub fn bundle(&self, bundle: &Blob) -> Result<Option<File>, CourierStoreError> {
        self.bundles.open(&bundle.blake3)
    }

    pub(crate) fn bundle_path(&self, bundle: &Blob) -> std::path::PathBuf {
        self.bundles.path(&bundle.blake3)
    }

    /// Moves a damaged bundle aside, so that it is no longer used.
    pub(crate) fn quarantine(
        &self,
        bundle: &Blob,
    ) -> Result<std::path::PathBuf, CourierStoreError> {
        self.bundles.quarantine(&bundle.blake3)
    }

    /// Records a failed attempt and the destination's circuit breaker.
    pub(crate) fn record_failure(
        &self,
        id: &ReceiptId,
        attempt: &FailedAttempt,
        breaker: &BreakerRecord,
    ) -> Result<(), CourierStoreError> {
        self.change(|change| {
            change.tally.attempts += 1;
            change.tally.failures += 1;
            change.tally.invalid_acknowledgements += u64::from(attempt.is_invalid_acknowledgement);
            change.put_breaker(breaker);
            let Some(former) = change.get::<Receipt>(&keys::receipt(id))? else { return Ok(()) };
            let mut receipt = former.clone();
            let earlier = if attempt.is_interruption { 0 } else { receipt.attempts };
            receipt.attempts = earlier.saturating_add(1);
            receipt.attempted_ms = attempt.at_ms;
            receipt.last_error = Some(bounded(&attempt.error));
            match attempt.due_ms {
                Some(due_ms) => receipt.due_ms = due_ms,
                None => receipt.state = ReceiptState::Dead,
            }
            change.put_receipt(&receipt, Some(&former));
            Ok(())
        })
    }

    /// Makes a receipt a dead letter without an attempt, for example because its bundle is damaged.
    pub fn give_up(&self, id: &ReceiptId, reason: &str) -> Result<(), CourierStoreError> {
        self.update(id, |receipt| {
            receipt.state = ReceiptState::Dead;
            receipt.last_error = Some(bounded(reason));
        })
        .map(drop)
    }

    /// Sets a receipt to pending, due at `due_ms`, even if it was dead. Extends its expiry to
    /// `expires_ms` if it would expire earlier. Returns `None` if there is no such receipt.
    pub(crate) fn revive(
        &self,
        id: &ReceiptId,
        due_ms: u64,
        expires_ms: u64,
    ) -> Result<Option<Receipt>, CourierStoreError> {
        self.update(id, |receipt| {
            receipt.state = ReceiptState::Pending;
            receipt.due_ms = due_ms;
            receipt.expires_ms = receipt.expires_ms.max(expires_ms);
        })
    }

    pub(super) fn update(
        &self,
        id: &ReceiptId,
        update: impl FnOnce(&mut Receipt),
    ) -> Result<Option<Receipt>, CourierStoreError> {
        self.change(|change| {
            let Some(former) = change.get::<Receipt>(&keys::receipt(id))? else { return Ok(None) };
            let mut receipt = former.clone();
            update(&mut receipt);
            change.put_receipt(&receipt, Some(&former));
            change.put_breaker_of(&receipt)?;
            Ok(Some(receipt))
        })
    }

    /// Records a destination's circuit breaker without an attempt for a receipt.
    pub(crate) fn record_breaker(&self, breaker: &BreakerRecord) -> Result<(), CourierStoreError> {
        self.change(|change| {
            change.put_breaker(breaker);
            Ok(())
        })
    }

    /// Removes a receipt, and its bundle if no other receipt needs it. Returns `None` if there is
    /// no such receipt.
    pub(crate) fn drop_receipt(
        &self,
        id: &ReceiptId,
    ) -> Result<Option<Receipt>, CourierStoreError> {
        Ok(self.drop_receipts([id])?.pop())
    }

    /// Does the same for several receipts, with one sync. Returns those that it has found.
    pub(crate) fn drop_receipts<'a>(
        &self,
        ids: impl IntoIterator<Item = &'a ReceiptId>,
    ) -> Result<Vec<Receipt>, CourierStoreError> {
        let _removing = self.bundle_gc.write();
        let dropped = self.change_each(ids, |change, id| {
            let Some(receipt) = change.get::<Receipt>(&keys::receipt(id))? else { return Ok(None) };
            let needs = keys::needs(&receipt.bundle.blake3, id);
            let others = change
                .database
                .any_but(&keys::needs_of(&receipt.bundle.blake3), std::slice::from_ref(&needs))?;
            change.remove_receipt(&receipt);
            change.remove(needs);
            Ok(Some((receipt, others)))
        })?;
        let mut receipts = Vec::new();
        for (receipt, others) in dropped.into_iter().flatten() {
            let digest = &receipt.bundle.blake3;
            if others {
                let record = encode(&SidecarRecord::ReceiptDropped(receipt.id));
                self.bundles.append_record(digest, &record)?;
            } else {
                self.bundles.remove(digest)?;
            }
            receipts.push(receipt);
        }
        Ok(receipts)
    }
}

const fn in_state(state: ReceiptState) -> u8 {
    match state {
        ReceiptState::Pending => keys::PENDING,
        ReceiptState::Dead => keys::DEAD,
    }
}

fn bounded(error: &str) -> String {
    error[..error.floor_char_boundary(Receipt::ERROR_BYTES_MAX)].to_owned()
}

impl CourierChange<'_> {
    /// Writes a receipt and its index entries. `former` is the receipt that it replaces, if any.
    pub(super) fn put_receipt(&mut self, receipt: &Receipt, former: Option<&Receipt>) {
        if let Some(former) = former {
            self.remove_indices(former);
        }
        self.put_live(keys::receipt(&receipt.id), receipt, former);
        self.mark(keys::created(in_state(receipt.state), receipt));
        if let Some(key) = keys::version(receipt) {
            self.mark(key);
        }
        let bytes = receipt.bundle.bytes;
        match receipt.state {
            ReceiptState::Pending => {
                let tag = DestinationTag::of(receipt.destination.as_ref());
                self.mark(keys::queue(tag, receipt.due_ms, receipt.id.as_bytes()));
                self.tally.pending += 1;
                self.tally.pending_bytes += bytes;
            }
            ReceiptState::Dead => {
                self.tally.dead += 1;
                self.tally.dead_bytes += bytes;
            }
        }
    }

    fn put_breaker(&mut self, breaker: &BreakerRecord) {
        self.put(keys::breaker(DestinationTag::of(breaker.destination.as_ref())), breaker);
    }

    /// Creates the circuit breaker of the receipt's destination, unless it exists.
    pub(super) fn put_breaker_of(&mut self, receipt: &Receipt) -> Result<(), CourierStoreError> {
        let destination = receipt.destination.clone();
        let key = keys::breaker(DestinationTag::of(destination.as_ref()));
        if self.get::<BreakerRecord>(&key)?.is_none() {
            self.put(key, &BreakerRecord { destination, ..BreakerRecord::default() });
        }
        Ok(())
    }

    /// Removes the receipt and its index entries, but not the entry that its bundle is needed.
    pub(super) fn remove_receipt(&mut self, receipt: &Receipt) {
        self.remove_indices(receipt);
        self.remove(keys::repeated(&receipt.id));
        self.remove_live(keys::receipt(&receipt.id), receipt);
    }

    fn remove_indices(&mut self, receipt: &Receipt) {
        self.remove(keys::created(in_state(receipt.state), receipt));
        if let Some(key) = keys::version(receipt) {
            self.remove(key);
        }
        let bytes = receipt.bundle.bytes;
        match receipt.state {
            ReceiptState::Pending => {
                let tag = DestinationTag::of(receipt.destination.as_ref());
                self.remove(keys::queue(tag, receipt.due_ms, receipt.id.as_bytes()));
                self.tally.pending = self.tally.pending.saturating_sub(1);
                self.tally.pending_bytes = self.tally.pending_bytes.saturating_sub(bytes);
            }
            ReceiptState::Dead => {
                // The receipt may have no such entry.
                self.remove(keys::expired(receipt));
                self.tally.dead = self.tally.dead.saturating_sub(1);
                self.tally.dead_bytes = self.tally.dead_bytes.saturating_sub(bytes);
            }
        }
    }
}
