//! Quotas of the receiving side: concurrent deliveries, stored bundles, and their bytes. Each
//! carrier has its own shares, so that one carrier cannot block the others.

use std::sync::Arc;

use parking_lot::Mutex;

use super::Settings;
use super::store::{CourierStore, CourierStoreError};
use super::wire::ReceiptId;
use crate::base::shares::{Pool, Share, ShareRefused, Shares};
use crate::key::PublicKey;

/// Number of bundles that are received at once.
pub const RECEIVING_MAX: u64 = 256;

/// Received bundles per read from the store.
const PAGE: usize = 1_000;

/// Quotas of one node.
pub struct CarrierQuotas {
    /// Slots for concurrent deliveries.
    slots: Pool<PublicKey>,
    /// Limits on stored bundles, and on their bytes.
    bundles_max: u64,
    bytes_max: u64,
    /// `None` until the first delivery: a command that receives nothing need not count the stored
    /// bundles.
    stored: Arc<Mutex<Option<CarrierUse>>>,
}

/// Stored bundles, deliveries in progress, and the bytes of partial bundles, by carrier.
struct CarrierUse {
    bundles: Shares<PublicKey>,
    bytes: Shares<PublicKey>,
}

/// Reason why a reservation fails.
#[derive(Debug)]
pub enum QuotaError {
    /// All delivery slots of this carrier are in use. One is free when one of its deliveries ends.
    Busy,
    /// The carrier's storage share is used up.
    Full,
    Storage(CourierStoreError),
}

/// The place of a request among those in progress. The deliveries of a group share it.
pub type DeliverySlot = Arc<Share<PublicKey>>;

/// Reservation for one delivery. Dropping it releases the reservation, except for a bundle that
/// [`DeliveryReservation::commit`] marked as stored.
pub struct DeliveryReservation {
    carrier: PublicKey,
    bytes: u64,
    /// Bytes that stay reserved after the drop, for a partial bundle.
    partial_bytes: u64,
    stored: Arc<Mutex<Option<CarrierUse>>>,
    is_stored: bool,
    _slot: DeliverySlot,
}

impl CarrierQuotas {
    pub fn new(settings: &Settings) -> Self {
        Self {
            slots: Pool::new(RECEIVING_MAX),
            bundles_max: settings.received_max,
            bytes_max: settings.received_bytes_max,
            stored: Arc::default(),
        }
    }

    /// Reserves a slot, which limits the threads that one carrier keeps busy.
    pub fn slot(&self, carrier: &PublicKey) -> Result<DeliverySlot, QuotaError> {
        self.slots.reserve(carrier, 1).map(Arc::new).map_err(|ShareRefused| QuotaError::Busy)
    }

    /// Reserves space for a bundle of `bytes` from `carrier`. `partial_bytes` of them are on disk,
    /// and so reserved already.
    pub fn reserve(
        &self,
        store: &CourierStore,
        carrier: PublicKey,
        bytes: u64,
        partial_bytes: u64,
        slot: DeliverySlot,
    ) -> Result<DeliveryReservation, QuotaError> {
        let mut stored = self.stored.lock();
        let counted = match &mut *stored {
            Some(counted) => counted,
            uncounted => uncounted.insert(
                CarrierUse::count(self.bundles_max, self.bytes_max, store)
                    .map_err(QuotaError::Storage)?,
            ),
        };
        counted.bundles.reserve(&carrier, 1).map_err(|ShareRefused| QuotaError::Full)?;
        counted.bytes.release(&carrier, partial_bytes);
        if let Err(ShareRefused) = counted.bytes.reserve(&carrier, bytes) {
            counted.bytes.restore(&carrier, partial_bytes);
            counted.bundles.release(&carrier, 1);
            return Err(QuotaError::Full);
        }
        drop(stored);
        Ok(DeliveryReservation {
            carrier,
            bytes,
            partial_bytes,
            stored: self.stored.clone(),
            is_stored: false,
            _slot: slot,
        })
    }

    /// Releases the space of a partial bundle that was removed.
    pub fn release_partial(&self, carrier: &PublicKey, bytes: u64) {
        if let Some(stored) = &mut *self.stored.lock() {
            stored.bytes.release(carrier, bytes);
        }
    }

    /// Drops a received bundle, and releases its space.
    pub fn drop_received(
        &self,
        store: &CourierStore,
        carrier: &PublicKey,
        id: &ReceiptId,
    ) -> Result<(), CourierStoreError> {
        let remove = || store.drop_received(carrier, id);
        // A bundle must not be removed during the first count, or it would be counted and never
        // released.
        let counting = self.stored.lock();
        let is_counted = counting.is_some();
        let removed = if is_counted {
            drop(counting);
            remove()?
        } else {
            let removed = remove()?;
            drop(counting);
            removed
        };
        if let (true, Some(removed)) = (is_counted, removed) {
            release(&self.stored, carrier, removed.bundle.bytes);
        }
        Ok(())
    }
}

impl DeliveryReservation {
    /// Keeps the reservation after the drop, because the bundle is stored with so many `bytes`.
    pub fn commit(mut self, bytes: u64) {
        if let Some(stored) = &mut *self.stored.lock() {
            stored.bytes.release(&self.carrier, self.bytes - bytes);
        }
        self.is_stored = true;
    }

    /// Keeps the reservation of `bytes` after the drop, because a partial bundle has that many.
    pub fn keep_partial(&mut self, bytes: u64) {
        self.partial_bytes = bytes.min(self.bytes);
    }
}

impl Drop for DeliveryReservation {
    fn drop(&mut self) {
        if !self.is_stored {
            release(&self.stored, &self.carrier, self.bytes - self.partial_bytes);
        }
    }
}

impl CarrierUse {
    fn count(
        bundles_max: u64,
        bytes_max: u64,
        store: &CourierStore,
    ) -> Result<Self, CourierStoreError> {
        let mut stored = Self { bundles: Shares::new(bundles_max), bytes: Shares::new(bytes_max) };
        for partial in store.partial().list()? {
            stored.bytes.restore(&partial.id.carrier, partial.bytes);
        }
        let mut after = None;
        loop {
            let page = store.received_list(after, PAGE)?;
            let Some((carrier, id, last)) = page.last() else { return Ok(stored) };
            after = Some((last.stored_ms, *carrier, *id));
            for (carrier, _, received) in &page {
                stored.bundles.restore(carrier, 1);
                stored.bytes.restore(carrier, received.bundle.bytes);
            }
        }
    }
}

fn release(stored: &Mutex<Option<CarrierUse>>, carrier: &PublicKey, bytes: u64) {
    if let Some(stored) = &mut *stored.lock() {
        stored.bundles.release(carrier, 1);
        stored.bytes.release(carrier, bytes);
    }
}
