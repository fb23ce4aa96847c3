//! Rewards: copies the credit in the archive to the ledger of the market.

use std::sync::Arc;

use compute_market::{CarriedBundles, CreditedBundle, Market, RewardCursor};

use super::Courier;
use super::store::{ARCHIVED_AT_ONCE, ArchiveOffset, ArchivedAck, CourierStoreError};

impl Courier {
    /// Records all rewards in this ledger, from now on and for the past.
    pub fn set_market(&self, market: Arc<Market>) {
        *self.market.lock() = Some(market);
        self.record_rewards();
    }

    /// Moves a batch of acknowledgements to the archive, and records their rewards. Returns their
    /// number: 0 if none are left.
    pub(crate) fn archive(&self) -> Result<usize, CourierStoreError> {
        let count = self.store.archive()?;
        if count > 0 {
            self.record_rewards();
        }
        Ok(count)
    }

    /// Returns when the archive has all acknowledgements from before the call.
    pub(crate) fn archive_all(&self) -> Result<(), CourierStoreError> {
        while self.archive()? == ARCHIVED_AT_ONCE {}
        Ok(())
    }

    fn record_rewards(&self) {
        if let Some(market) = &*self.market.lock() {
            self.record_rewards_in(market);
        }
    }

    /// A failure stops no delivery: the archive keeps the credit for the next call.
    pub(crate) fn record_rewards_in(&self, market: &Market) {
        if let Err(error) = self.catch_up(market) {
            tracing::error!("cannot record the courier's rewards yet: {error}");
        }
    }

    fn catch_up(&self, market: &Market) -> Result<(), CourierStoreError> {
        let end = cursor_at(self.store.tally().archive_end);
        // A cursor beyond the end belongs to an archive that was removed or replaced.
        let Some(mut cursor) = market.reward_cursor().filter(|cursor| *cursor <= end) else {
            return self.import_totals(market);
        };
        while cursor < end {
            let from = ArchiveOffset { segment: cursor.segment, offset: cursor.offset };
            let archived = self.store.acknowledged_from(from, ARCHIVED_AT_ONCE)?;
            let bundles: Vec<CreditedBundle> =
                archived.into_iter().map(|(ack, end)| credited(ack, end)).collect();
            let Some(last) = bundles.last() else { break };
            market.reward(&bundles)?;
            cursor = last.end;
        }
        Ok(())
    }

    /// Records the credit from before the ledger. Nobody has agreed to pay for it.
    fn import_totals(&self, market: &Market) -> Result<(), CourierStoreError> {
        // The totals must be those of the archive.
        let mut tally = self.store.tally();
        while tally.unarchived > 0 && self.store.archive()? > 0 {
            tally = self.store.tally();
        }
        let (bundles, bytes, credit) = (tally.credited, tally.credited_bytes, tally.credit);
        let totals = CarriedBundles { bundles, bytes, credit, ..CarriedBundles::default() };
        Ok(market.import_rewards(&totals, cursor_at(tally.archive_end))?)
    }
}

const fn cursor_at(ArchiveOffset { segment, offset }: ArchiveOffset) -> RewardCursor {
    RewardCursor { segment, offset }
}

fn credited(archived: ArchivedAck, end: ArchiveOffset) -> CreditedBundle {
    let delivery = archived.acknowledgement.delivery();
    CreditedBundle {
        receipt: delivery.receipt.to_string(),
        sender: (delivery.hops == 1).then(|| delivery.sender.as_str().to_owned()),
        bytes: archived.credited_bytes(),
        credit: archived.credit,
        end: cursor_at(end),
    }
}
