//! Receiving side: a delivery is checked, stored, published in the inbox, and acknowledged.

mod group;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use compute_folders::IncrementManifest;

use super::quotas::{DeliveryReservation, DeliverySlot, QuotaError};
use super::store::{CourierStoreError, NewBundle, Received, ReceivedFolder, StatedFile, blob_of};
use super::versions::open_sealed;
use super::wire::{
    Acknowledgement, BundleStatus, CLOCK_SET_MS, CourierFileId, Delivery, SignedRefusal,
};
use super::{Courier, FileStatement, SignedReply};
use crate::base::time::timestamp;
use crate::key::Signature;
use crate::storage::{StagedFile, StorageError, WrittenFile};

/// Delays after which a refused carrier should retry.
const BUSY_RETRY: Duration = Duration::from_secs(1);
const FULL_RETRY: Duration = Duration::from_secs(60);

/// Reason why a delivery is refused. The carrier's owner reads the message.
#[derive(Debug, thiserror::Error)]
pub enum DeliveryRefusal {
    #[error(
        "the carrier is not a peer of this node; this node's owner can add its key with `node \
        courier peer add NAME KEY`, or follow a rotation of its key with `node courier peer \
        follow FILE`"
    )]
    UnknownCarrier,
    #[error("the delivery is not signed by its carrier")]
    WrongSignature,
    #[error("this carrier has delivered a different bundle with the same receipt id")]
    Conflict,
    #[error("the bundle is for a different node: its destination is not this node's key")]
    NotForThisNode,
    #[error(
        "the receipt has expired: its time ended at {}, and it is {} by this node's clock; if one \
        of the two clocks is wrong, set it and send the bundle again",
        timestamp(*.expires_ms), timestamp(*.now_ms)
    )]
    Expired { expires_ms: u64, now_ms: u64 },
    #[error("the bundle has {bytes} bytes, and this node accepts at most {max}")]
    TooLarge { bytes: u64, max: u64 },
    #[error(
        "the files of the increment have {bytes} bytes, and the destination's \
        `courier.received_bytes_max` is {max}"
    )]
    Expands { bytes: u64, max: u64 },
    #[error("the request has {found} bytes of the bundle, and the delivery names {expected}")]
    WrongLength { expected: u64, found: u64 },
    #[error("the bundle's digest is not the one in its delivery")]
    WrongDigest,
    #[error(
        "the request begins at byte {offset} of the bundle, and this node has {bytes}; a `HEAD` \
        request tells where to resume"
    )]
    WrongOffset { offset: u64, bytes: u64 },
    #[error("this node is receiving the maximum number of bundles from this carrier; try again")]
    Busy,
    #[error(
        "the storage quota of this carrier is full; this node's owner can free space with `node \
        courier prune`, or raise `courier.received_bytes_max`"
    )]
    QuotaFull,
    #[error("the bundle is not the increment that its carrier states: {0}")]
    WrongIncrement(String),
    #[error("the bundle is sealed for a former key of this node; have it sealed and sent again")]
    FormerKey,
    #[error("the bundle cannot be stored")]
    Storage(#[source] CourierStoreError),
}

/// Machine-readable part of a refusal, for programs and protocols.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RefusalKind {
    pub code: &'static str,
    /// HTTP status code.
    pub status: u16,
    pub retry_after: Option<Duration>,
}

impl DeliveryRefusal {
    pub const fn kind(&self) -> RefusalKind {
        let (code, status, retry_after) = match self {
            Self::UnknownCarrier => ("unknown_carrier", 403, None),
            Self::WrongSignature => ("wrong_signature", 403, None),
            Self::Conflict => ("conflict", 409, None),
            Self::Expired { .. } => (SignedRefusal::EXPIRED, 410, None),
            Self::TooLarge { .. } | Self::Expands { .. } => ("too_large", 413, None),
            Self::NotForThisNode => ("not_for_this_node", 422, None),
            Self::WrongLength { .. } => ("wrong_length", 422, None),
            Self::WrongDigest => ("wrong_digest", 422, None),
            Self::WrongIncrement(_) => ("wrong_increment", 422, None),
            Self::FormerKey => ("former_key", 422, None),
            Self::WrongOffset { .. } => ("wrong_offset", 409, None),
            Self::Busy => ("busy", 429, Some(BUSY_RETRY)),
            Self::QuotaFull => ("quota_full", 503, Some(FULL_RETRY)),
            Self::Storage(_) => ("storage_failed", 503, Some(FULL_RETRY)),
        };
        RefusalKind { code, status, retry_after }
    }

    /// Returns whether the same delivery will always be refused. A refusal is not final if a node
    /// in between could have caused it. Nor is it final if this node's owner can change it with one
    /// command.
    const fn is_final(&self) -> bool {
        matches!(
            self,
            Self::Conflict
                | Self::WrongIncrement(_)
                | Self::FormerKey
                | Self::TooLarge { .. }
                | Self::Expands { .. }
                | Self::Expired { .. }
        )
    }
}

impl From<QuotaError> for DeliveryRefusal {
    fn from(error: QuotaError) -> Self {
        match error {
            QuotaError::Busy => Self::Busy,
            QuotaError::Full => Self::QuotaFull,
            QuotaError::Storage(cause) => Self::Storage(cause),
        }
    }
}

impl From<CourierStoreError> for DeliveryRefusal {
    fn from(cause: CourierStoreError) -> Self {
        Self::Storage(cause)
    }
}

impl From<StorageError> for DeliveryRefusal {
    fn from(cause: StorageError) -> Self {
        CourierStoreError::from(cause).into()
    }
}

/// Result of admitting a delivery.
pub enum Admission {
    /// The bundle was received before: the bytes of its first acknowledgement.
    Already(Vec<u8>),
    /// The bundle's bytes may be sent.
    Open(Box<IncomingBundle>),
}

/// A bundle that is being received. Dropping it discards everything that was staged.
pub struct IncomingBundle {
    courier: Arc<Courier>,
    staged: StagedFile,
    arrival: BundleArrival,
}

/// An admitted delivery, without its bytes.
pub struct BundleArrival {
    pub delivery: Delivery,
    pub statement: FileStatement,
    pub reservation: DeliveryReservation,
}

/// The bytes of an acknowledgement, and whether its bundle is new.
type StoredDelivery = (Vec<u8>, bool);

impl Courier {
    /// Decides whether the bundle of `delivery` may be sent. Reads the disk, so call it where
    /// blocking is allowed.
    pub fn admit(
        self: &Arc<Self>,
        delivery: Delivery,
        signature: &Signature,
    ) -> Result<Admission, DeliveryRefusal> {
        self.count_failure(self.open_delivery(delivery, signature, None))
    }

    /// A delivery takes a slot of its own, unless it has that of its group.
    fn open_delivery(
        self: &Arc<Self>,
        delivery: Delivery,
        signature: &Signature,
        slot: Option<DeliverySlot>,
    ) -> Result<Admission, DeliveryRefusal> {
        if let Some(acknowledgement) = self.check_delivery(&delivery, signature)? {
            return Ok(Admission::Already(acknowledgement));
        }
        let slot = slot.map_or_else(|| self.quotas.slot(&delivery.carrier), Ok)?;
        let reservation = self.reserve(&delivery, 0, &slot)?;
        Ok(Admission::Open(Box::new(IncomingBundle {
            courier: self.clone(),
            staged: self.store.stage_received()?,
            arrival: BundleArrival { delivery, statement: FileStatement::None, reservation },
        })))
    }

    fn check_carrier(
        &self,
        delivery: &Delivery,
        signature: &Signature,
    ) -> Result<(), DeliveryRefusal> {
        if self.peers().of_key(&delivery.carrier).is_none() {
            return Err(DeliveryRefusal::UnknownCarrier);
        }
        if delivery.is_signed(signature) { Ok(()) } else { Err(DeliveryRefusal::WrongSignature) }
    }

    /// Decides whether a delivery is acceptable. Returns the acknowledgement if its bundle was
    /// received before.
    pub(super) fn check_delivery(
        &self,
        delivery: &Delivery,
        signature: &Signature,
    ) -> Result<Option<Vec<u8>>, DeliveryRefusal> {
        self.check_carrier(delivery, signature)?;
        if let Some(received) = self.store.received(&delivery.carrier, &delivery.receipt)? {
            return if received.is_of(delivery) {
                self.acknowledge_again(received, delivery).map(Some)
            } else {
                Err(DeliveryRefusal::Conflict)
            };
        }
        if delivery.destination != self.signer.public() {
            return Err(DeliveryRefusal::NotForThisNode);
        }
        let (expires_ms, now_ms) = (delivery.expires_ms, self.now_ms());
        // The expiry time of a carrier whose clock was never set means nothing.
        if expires_ms >= CLOCK_SET_MS && expires_ms <= now_ms {
            return Err(DeliveryRefusal::Expired { expires_ms, now_ms });
        }
        let (bytes, max) = (delivery.bundle.bytes, self.settings.bundle_bytes_max);
        if bytes > max {
            return Err(DeliveryRefusal::TooLarge { bytes, max });
        }
        Ok(None)
    }

    /// Counts the failure if the store has failed.
    pub(super) fn count_failure<T>(
        &self,
        result: Result<T, DeliveryRefusal>,
    ) -> Result<T, DeliveryRefusal> {
        if matches!(result, Err(DeliveryRefusal::Storage(_))) {
            self.count_storage_failure();
        }
        result
    }

    /// Signs an acknowledgement. The key may have been retired since the bundle was admitted.
    fn acknowledge(&self, delivery: Delivery) -> Result<Acknowledgement, DeliveryRefusal> {
        let key = self.signer.key();
        if delivery.destination != key.public() {
            return Err(DeliveryRefusal::NotForThisNode);
        }
        Ok(Acknowledgement::sign(delivery, self.now_ms(), &key))
    }

    /// Returns the acknowledgement of a delivery that was received before. Another request may have
    /// stored it just now, and it must be on disk before the reply. If this node's key was rotated
    /// since, the new key signs the same acknowledgement for a carrier that has pinned it.
    fn acknowledge_again(
        &self,
        received: Received,
        delivery: &Delivery,
    ) -> Result<Vec<u8>, DeliveryRefusal> {
        self.store.flush()?;
        let former = Acknowledgement::from_stored_bytes(&received.acknowledgement);
        if former.is_ok_and(|former| former.delivery().destination == delivery.destination) {
            return Ok(received.acknowledgement);
        }
        let key = self.signer.key();
        if delivery.destination != key.public() {
            return Err(DeliveryRefusal::NotForThisNode);
        }
        Ok(Acknowledgement::sign(delivery.clone(), received.stored_ms, &key).to_bytes())
    }

    /// Returns the bytes of this node's signed refusal of `delivery`, if the refusal is final and
    /// the delivery is for this node.
    pub(crate) fn sign_refusal(
        &self,
        delivery: &Delivery,
        refusal: &DeliveryRefusal,
    ) -> Option<Vec<u8>> {
        let key = self.signer.key();
        let may_sign = refusal.is_final() && delivery.destination == key.public();
        let sign = || {
            SignedRefusal::sign(delivery.clone(), self.now_ms(), refusal.kind().code, &key)
                .to_bytes()
        };
        may_sign.then(sign)
    }
}

impl IncomingBundle {
    pub(crate) fn set_statement(&mut self, statement: FileStatement) {
        self.arrival.statement = statement;
    }

    /// Appends bytes to the bundle. Writes to disk.
    pub fn write(&mut self, bytes: &[u8]) -> Result<(), DeliveryRefusal> {
        let (found, expected) =
            (self.staged.bytes() + bytes.len() as u64, self.arrival.delivery.bundle.bytes);
        if found > expected {
            return Err(DeliveryRefusal::WrongLength { expected, found });
        }
        let written = self.staged.write(bytes).map_err(DeliveryRefusal::from);
        self.courier.count_failure(written)
    }

    /// Stores the bundle and then acknowledges it. Returns the acknowledgement's bytes, and whether
    /// the bundle is new. Of several concurrent deliveries the first one counts, and all get the
    /// same response.
    pub fn finish(self) -> Result<(Vec<u8>, bool), DeliveryRefusal> {
        let Self { courier, staged, arrival } = self;
        let (found, expected) = (staged.bytes(), arrival.delivery.bundle.bytes);
        if found != expected {
            return Err(DeliveryRefusal::WrongLength { expected, found });
        }
        let written = staged.finish().map_err(DeliveryRefusal::from);
        courier.count_failure(written.and_then(|written| courier.store_one(arrival, written)))
    }
}

impl Courier {
    /// Stores a bundle that has arrived completely, and then acknowledges it, as
    /// [`IncomingBundle::finish`] does.
    pub(super) fn store_one(
        &self,
        arrival: BundleArrival,
        written: WrittenFile,
    ) -> Result<StoredDelivery, DeliveryRefusal> {
        self.store_all(vec![(arrival, written)])?.remove(0)
    }

    /// Does the same for bundles of one carrier with different ids. Returns the result of each.
    fn store_all(
        &self,
        arrived: Vec<(BundleArrival, WrittenFile)>,
    ) -> Result<Vec<Result<StoredDelivery, DeliveryRefusal>>, DeliveryRefusal> {
        let no_rotation = self.rotation.read();
        let (mut new, mut checked) = (Vec::new(), Vec::new());
        for (arrival, written) in arrived {
            checked.push(self.check_bundle(&arrival, written).map(|bundle| {
                new.push(bundle);
                arrival
            }));
        }
        let stored = self.store.receive(new)?;
        drop(no_rotation);
        // The slot of the reservations limits the threads that one carrier keeps busy here.
        let deliveries = checked.iter().flatten().map(|arrival| &arrival.delivery);
        self.publish_all(deliveries.zip(stored.iter().map(|(received, _)| received)));
        let mut stored = stored.into_iter();
        let conclude = |arrival: Result<BundleArrival, _>| {
            let BundleArrival { delivery, reservation, .. } = arrival?;
            let (received, is_new) = stored.next().expect("each checked bundle has a record");
            if is_new {
                reservation.commit(received.bundle.bytes);
            }
            if !received.is_of(&delivery) {
                return Err(DeliveryRefusal::Conflict);
            }
            Ok((received.acknowledgement, is_new))
        };
        Ok(checked.into_iter().map(conclude).collect())
    }

    fn check_bundle(
        &self,
        arrival: &BundleArrival,
        written: WrittenFile,
    ) -> Result<NewBundle, DeliveryRefusal> {
        let BundleArrival { delivery, statement, .. } = arrival;
        if blob_of(&written) != delivery.bundle {
            return Err(DeliveryRefusal::WrongDigest);
        }
        // The store has the acknowledgement on disk before anybody gets it.
        let acknowledgement = self.acknowledge(delivery.clone())?;
        if statement.may_be_sealed() && self.is_for_former_key(&written)? {
            return Err(DeliveryRefusal::FormerKey);
        }
        // One bad read can look like a bad increment, whose refusal is final.
        let examine = || self.examine(statement.clone(), &written);
        let (stated, unsealed) = examine().or_else(|_| examine())?;
        let unpublished = self.inbox_record(&delivery.carrier);
        Ok(NewBundle { bundle: unsealed.unwrap_or(written), stated, unpublished, acknowledgement })
    }

    /// Returns what a bundle is, and the decrypted copy of a sealed increment.
    fn examine(
        &self,
        statement: FileStatement,
        written: &WrittenFile,
    ) -> Result<(StatedFile, Option<WrittenFile>), DeliveryRefusal> {
        let stated = self.received_version(statement, written)?;
        if stated.increment.is_none() {
            return Ok((stated, None));
        }
        let unsealed = self.unsealed(written)?;
        self.check_increment(unsealed.as_ref().unwrap_or(written), &stated)?;
        Ok((stated, unsealed))
    }

    /// Decrypts a sealed increment. Later ones read parts of it, also after a key rotation.
    fn unsealed(&self, written: &WrittenFile) -> Result<Option<WrittenFile>, DeliveryRefusal> {
        let Some((header, rest)) = open_sealed(written)? else { return Ok(None) };
        Ok(Some(self.decrypt(&header, rest)?.map_err(unusable(written))?.content))
    }

    fn check_increment(
        &self,
        bundle: &WrittenFile,
        stated: &StatedFile,
    ) -> Result<(), DeliveryRefusal> {
        let manifest = IncrementManifest::read(bundle.path()).map_err(unusable(bundle))?;
        let name = format!("{}/", manifest.head.name).parse().ok();
        let found = (name.as_ref().map(CourierFileId::of_name), Some(manifest.head.span));
        if found != (stated.version.map(|version| version.file), stated.increment) {
            return Err(DeliveryRefusal::WrongIncrement("it has another name or id".to_owned()));
        }
        let (bytes, max) = (manifest.expanded_bytes(), self.settings.received_bytes_max);
        if bytes > max {
            return Err(DeliveryRefusal::Expands { bytes, max });
        }
        Ok(())
    }

    /// Returns the statements about a stored bundle. An increment gets its acknowledgement only if
    /// all content that it refers to is stored too.
    pub(crate) fn reply(
        &self,
        delivery: &Delivery,
        mut acknowledgement: Vec<u8>,
    ) -> Result<SignedReply, DeliveryRefusal> {
        let (carrier, id) = (&delivery.carrier, &delivery.receipt);
        // An increment can be found damaged since it was stored.
        let received = self.store.received(carrier, id)?.ok_or(DeliveryRefusal::Busy)?;
        let status = match ReceivedFolder::of(carrier, &received).zip(received.increment) {
            Some((folder, span)) => {
                let _slot = self.quotas.slot(carrier)?;
                let (report, is_unpublished) = self.report_on(folder, span)?;
                if !report.holds(span) || report.is_incomplete(span) {
                    acknowledgement.clear();
                }
                BundleStatus { is_unpublished, report: Some(report) }
            }
            None => {
                // The first delivery of the bundle may still be on its way to the inbox.
                if self.store.unpublished(carrier, id)?.is_some_and(|it| it.problem.is_none()) {
                    let _slot = self.quotas.slot(carrier)?;
                    self.publish_all(std::iter::once((delivery, &received)));
                }
                let is_unpublished = self.store.unpublished(carrier, id)?.is_some();
                BundleStatus { is_unpublished, report: None }
            }
        };
        let confirmation = self.confirm(delivery, received)?;
        let key = self.signer.key();
        let status = (delivery.destination == key.public()).then_some(status);
        let status = status.and_then(|status| status.sign(delivery, self.now_ms(), &key));
        Ok(SignedReply { acknowledgement, confirmation, status })
    }
}

/// Tells a failed read of an increment from a fault in its bytes.
fn unusable(increment: &WrittenFile) -> impl Fn(io::Error) -> DeliveryRefusal + Copy {
    move |error| match error.raw_os_error() {
        Some(_) => StorageError::at(increment.path())(error).into(),
        None => DeliveryRefusal::WrongIncrement(error.to_string()),
    }
}

#[cfg(test)]
mod tests;
