//! Deliveries in parts. After an interruption, the carrier asks how much of its bundle has arrived,
//! and sends the rest. The bytes wait in [`PartialBundles`](super::store::PartialBundles), within
//! the carrier's share of the quotas.

mod lease;

use std::sync::Arc;

use super::quotas::{DeliveryReservation, DeliverySlot, QuotaError, RECEIVING_MAX};
use super::receive::BundleArrival;
use super::store::{CourierStoreError, PartialBundle, PartialFile, PartialId};
use super::wire::Delivery;
use super::{Courier, CourierError, DeliveryRefusal, FileStatement};
use crate::key::{PublicKey, Signature};

pub use self::lease::{PartialLease, PartialLeases};

/// Time after its last byte at which a partial bundle is removed.
const AGE_MS_MAX: u64 = 7 * 24 * 60 * 60 * 1_000;

/// Maximum number of partial bundles of one carrier: as many as it may send at once.
const PER_CARRIER_MAX: usize = RECEIVING_MAX as usize;

/// Time after its last byte for which a partial bundle stays even if its carrier has no space for
/// another one. Otherwise bundles that arrive at the same time could displace each other for ever.
const IDLE_MS_MIN: u64 = 10 * 60 * 1_000;

/// A part of a bundle that is being received. What was written stays on disk when this value is
/// dropped.
pub struct IncomingPart {
    courier: Arc<Courier>,
    delivery: Delivery,
    file: PartialFile,
    reservation: DeliveryReservation,
    statement: FileStatement,
    /// Dropped last: then the next request may continue.
    lease: PartialLease,
}

pub enum ReceivedPart {
    /// The bundle is not complete. So many of its bytes are on disk.
    Partial { bytes: u64 },
    /// The bundle is complete and stored.
    Stored { acknowledgement: Vec<u8>, is_new: bool },
}

impl Courier {
    /// Checks a delivery. Returns the bytes of its acknowledgement if the bundle was received.
    pub(crate) fn find_acknowledgement(
        &self,
        delivery: &Delivery,
        signature: &Signature,
    ) -> Result<Option<Vec<u8>>, DeliveryRefusal> {
        self.count_failure(self.check_delivery(delivery, signature))
    }

    /// Waits until no other request uses the partial bundle of `delivery`, which must be signed by
    /// its carrier. A former request ends: its connection is probably broken. Returns `None` if it
    /// does not end in time.
    pub(crate) async fn take_partial(&self, delivery: &Delivery) -> Option<PartialLease> {
        self.partial_leases.take(PartialId::of(delivery)).await
    }

    /// Returns the number of bytes that have arrived, when they are on disk.
    pub(crate) fn arrived_bytes(&self, lease: &PartialLease) -> Result<u64, DeliveryRefusal> {
        self.count_failure(self.store.partial().flush(lease.id()).map_err(DeliveryRefusal::from))
    }

    /// Starts to receive a part that begins at byte `offset`. The delivery was checked.
    pub(crate) fn begin_part(
        self: &Arc<Self>,
        delivery: Delivery,
        offset: u64,
        lease: PartialLease,
    ) -> Result<IncomingPart, DeliveryRefusal> {
        let bytes = self.arrived_bytes(&lease)?;
        if offset != bytes {
            return Err(DeliveryRefusal::WrongOffset { offset, bytes });
        }
        let open = || {
            if bytes == 0 {
                self.limit_partials(&delivery.carrier)?;
            }
            let reservation =
                self.reserve(&delivery, bytes, &self.quotas.slot(&delivery.carrier)?)?;
            Ok((reservation, self.store.partial().open(lease.id())?))
        };
        let (reservation, file) = self.count_failure(open())?;
        Ok(IncomingPart {
            courier: self.clone(),
            delivery,
            file,
            reservation,
            statement: FileStatement::None,
            lease,
        })
    }

    /// Reserves space for a bundle, of which `partial_bytes` are on disk. If the carrier's share is
    /// used up, its abandoned partial bundles make way.
    pub(super) fn reserve(
        &self,
        delivery: &Delivery,
        partial_bytes: u64,
        slot: &DeliverySlot,
    ) -> Result<DeliveryReservation, DeliveryRefusal> {
        let (carrier, bytes) = (delivery.carrier, delivery.bundle.bytes);
        loop {
            match self.quotas.reserve(&self.store, carrier, bytes, partial_bytes, slot.clone()) {
                Err(QuotaError::Full) if self.evict_partial(&carrier)? => {}
                reserved => return Ok(reserved?),
            }
        }
    }

    /// Checks that one more partial bundle of `carrier` may begin.
    fn limit_partials(&self, carrier: &PublicKey) -> Result<(), DeliveryRefusal> {
        let partials = self.store.partial().list()?;
        let own = partials.iter().filter(|partial| partial.id.carrier == *carrier).count();
        if own < PER_CARRIER_MAX || self.evict_partial(carrier)? {
            Ok(())
        } else {
            Err(DeliveryRefusal::Busy)
        }
    }

    /// Removes the partial bundle of `carrier` that has waited longest. Returns false if none has
    /// waited long enough.
    fn evict_partial(&self, carrier: &PublicKey) -> Result<bool, DeliveryRefusal> {
        let mut partials = self.store.partial().list()?;
        partials.retain(|partial| partial.id.carrier == *carrier);
        partials.sort_by_key(|partial| partial.written_ms);
        for partial in partials {
            if self.remove_partial(&partial, IDLE_MS_MIN)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Removes the partial bundles to which nothing was added for a long time.
    pub(crate) fn expire_partials(&self) -> Result<(), CourierError> {
        for partial in self.store.partial().list().map_err(CourierStoreError::from)? {
            self.remove_partial(&partial, AGE_MS_MAX)?;
        }
        Ok(())
    }

    /// Removes a partial bundle if it has waited for `idle_ms_min` and no request uses it. Returns
    /// whether it did. A time in the future comes from another clock, and is as old as it is far.
    fn remove_partial(
        &self,
        partial: &PartialBundle,
        idle_ms_min: u64,
    ) -> Result<bool, CourierStoreError> {
        if self.now_ms().abs_diff(partial.written_ms) < idle_ms_min {
            return Ok(false);
        }
        let Some(_lease) = self.partial_leases.try_take(&partial.id) else { return Ok(false) };
        self.store.partial().remove(&partial.id)?;
        self.quotas.release_partial(&partial.id.carrier, partial.bytes);
        Ok(true)
    }
}

impl IncomingPart {
    /// The last part decides.
    pub(crate) fn set_statement(&mut self, statement: FileStatement) {
        self.statement = statement;
    }

    /// Completes when another request wants to continue with this bundle.
    pub fn superseded(&self) -> impl Future<Output = ()> + Send + use<> {
        self.lease.superseded()
    }

    /// Appends bytes to the bundle. Writes to disk.
    pub fn write(&mut self, bytes: &[u8]) -> Result<(), DeliveryRefusal> {
        let (found, expected) =
            (self.file.bytes() + bytes.len() as u64, self.delivery.bundle.bytes);
        if found > expected {
            return Err(DeliveryRefusal::WrongLength { expected, found });
        }
        let written = self.file.write(bytes).map_err(DeliveryRefusal::from);
        self.reservation.keep_partial(self.file.bytes());
        self.courier.count_failure(written)
    }

    /// Ends the part when its bytes are on disk. Stores the bundle if it is complete, as
    /// [`IncomingBundle::finish`](super::IncomingBundle::finish) does. If the complete bundle does
    /// not match its digest, it is removed, and the next request begins with its first byte.
    pub fn finish(self) -> Result<ReceivedPart, DeliveryRefusal> {
        let Self { courier, delivery, file, mut reservation, statement, lease } = self;
        let finish = || {
            let bytes = file.bytes();
            if bytes < delivery.bundle.bytes {
                file.flush()?;
                return Ok(ReceivedPart::Partial { bytes });
            }
            reservation.keep_partial(0);
            let arrival = BundleArrival { delivery, statement, reservation };
            let (acknowledgement, is_new) = courier.store_one(arrival, file.finish()?)?;
            Ok(ReceivedPart::Stored { acknowledgement, is_new })
        };
        let finished = finish();
        drop(lease);
        courier.count_failure(finished)
    }
}
