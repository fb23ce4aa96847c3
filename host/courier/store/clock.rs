//! Correction of receipts after the node's clock was set, back or for the first time. A check that
//! finds nothing wrong reads one page of an index.

use super::outbox::BreakerRecord;
use super::{CourierStore, CourierStoreError, DestinationTag, keys};
use crate::wire::{Receipt, ReceiptId, ReceiptState};

/// Receipts per page.
const PAGE: usize = 256;

impl CourierStore {
    /// Corrects the receipts of a destination that are due after `now_ms` because another clock set
    /// their times. If there were any, the destination may be tried at once. Returns the number of
    /// corrected receipts.
    ///
    /// Reads the next page while all receipts of a page needed correction. So the receipts that
    /// remain are due soon, or are found by the next check.
    pub(crate) fn correct_times(
        &self,
        tag: DestinationTag,
        now_ms: u64,
    ) -> Result<u64, CourierStoreError> {
        let mut count = 0;
        loop {
            let after = Some((now_ms, ReceiptId::from([0xff; ReceiptId::BYTES])));
            let page = self.page(tag, after, u64::MAX, PAGE)?;
            let corrected: Vec<Receipt> =
                page.iter().filter_map(|receipt| receipt.with_corrected_times(now_ms)).collect();
            for receipt in &corrected {
                self.set_times(receipt)?;
            }
            count += corrected.len() as u64;
            if corrected.len() < PAGE {
                break;
            }
        }
        if count > 0 {
            let breaker: BreakerRecord = self.get(&keys::breaker(tag))?.unwrap_or_default();
            let not_before_ms = breaker.not_before_ms.min(now_ms);
            self.record_breaker(&BreakerRecord { not_before_ms, ..breaker })?;
        }
        Ok(count)
    }

    /// Replaces the times of a receipt by those of `times`.
    pub fn set_times(&self, times: &Receipt) -> Result<Option<Receipt>, CourierStoreError> {
        self.update(&times.id, |receipt| {
            (receipt.created_ms, receipt.expires_ms) = (times.created_ms, times.expires_ms);
            (receipt.attempted_ms, receipt.due_ms) = (times.attempted_ms, times.due_ms);
        })
    }

    /// Makes a receipt that has expired by this node's clock a dead letter. If the clock is later
    /// set back before that time, [`CourierStore::revive_unexpired`] finds the receipt again.
    pub(crate) fn give_up_expired(
        &self,
        id: &ReceiptId,
        reason: &str,
    ) -> Result<(), CourierStoreError> {
        self.change(|change| {
            let Some(former) = change.get::<Receipt>(&keys::receipt(id))? else { return Ok(()) };
            let receipt = Receipt {
                state: ReceiptState::Dead,
                last_error: Some(reason.to_owned()),
                ..former.clone()
            };
            change.put_receipt(&receipt, Some(&former));
            change.mark(keys::expired(&receipt));
            Ok(())
        })
    }

    /// Revives the receipts that became dead letters because the clock was ahead, and that have not
    /// expired at `now_ms`. Returns their number.
    pub(crate) fn revive_unexpired(&self, now_ms: u64) -> Result<u64, CourierStoreError> {
        let mut count = 0;
        loop {
            let (from, to) = (keys::expired_after(now_ms), keys::after(keys::EXPIRED));
            let pairs = self.database.between(&from, &to).take(PAGE);
            let ids: Vec<ReceiptId> = pairs
                .filter_map(|pair| pair.map(|(key, _)| keys::id_in(&key)).transpose())
                .collect::<Result<_, _>>()?;
            if ids.is_empty() {
                return Ok(count);
            }
            for id in ids {
                let revived = self.update(&id, |receipt| {
                    (receipt.state, receipt.due_ms, receipt.last_error) =
                        (ReceiptState::Pending, now_ms, None);
                })?;
                count += u64::from(revived.is_some());
            }
        }
    }
}
