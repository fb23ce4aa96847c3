//! One delivery attempt for one receipt: sends the bundle, verifies the reply, and records the
//! result.

use std::fs::File;
use std::io::Read as _;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::circuit_breaker::{BreakerFailure, CircuitBreaker, FailureScope};
use super::forward::{BundleContent, ForwardError, ForwardOutcome, Forwarder, OutboundBundle};
use super::identity::RepeatedReceipt;
use super::replies::ReplyObjection;
use super::sealed::{SEALED_NAME, SealedHeader};
use super::store::{BreakerRecord, FailedAttempt, VerifiedReply};
use super::wire::{Delivery, Receipt, ReceiptId, SignedRefusal};
use super::{Courier, CourierError, Peer, backoff};
use crate::base::blocking::blocking;
use crate::base::time::{millis, timestamp};
use crate::key::{PublicKey, Signature};

/// Bundles up to this size are read into memory before the attempt. Larger ones are streamed.
const IN_MEMORY_BYTES_MAX: u64 = 64 << 10;

/// Wait after a failure that only an owner can end.
const OWNER_RETRY: Duration = Duration::from_secs(60 * 60);

const REFUSED_INCREMENT: &str = "; if you drop the receipt, the next `send` packs its files again, \
    within this node's `courier.bundle_bytes_max` and --exclude";

pub struct EndedAttempt {
    pub outcome: AttemptOutcome,
    /// Time of the transfer, without that of recording its result.
    pub took: Duration,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AttemptOutcome {
    /// Success: acknowledged and credited, on disk.
    Forwarded { credit: u64 },
    /// Exported by a transport that returns the acknowledgement later.
    Exported,
    /// Success without a transfer: the destination still has the bundle of the `repeated` receipt.
    Held { repeated: ReceiptId },
    /// Failure with another attempt to follow.
    Failed { error: String, due_ms: u64 },
    /// Broken connection after a part of the bundle has arrived. The same receipt should be next.
    Interrupted { error: String, due_ms: u64 },
    /// Final failure: the receipt is a dead letter.
    DeadLettered { error: String },
    /// No result: the owner dropped the receipt meanwhile, or it was acknowledged by another
    /// transport.
    ReceiptRemoved,
    /// No attempt: the receipt was not sent to this peer's key, and repeats one that was.
    Merged { into: ReceiptId },
    /// No result: the flush ended before the destination replied. The receipt stays pending.
    Abandoned,
}

/// The carrier's signed statements for one attempt.
struct CarrierStatements {
    signature: Signature,
    version: Option<Vec<u8>>,
}

/// Reason why an attempt failed, and its consequence for the destination.
struct AttemptFailure {
    error: String,
    is_permanent: bool,
    is_invalid_acknowledgement: bool,
    /// Pause that the destination requested.
    retry_after: Option<Duration>,
    scope: FailureScope,
}

impl AttemptFailure {
    /// Creates a failure that ends the attempts for this receipt.
    fn of_receipt(error: String) -> Self {
        Self { is_permanent: true, scope: FailureScope::Receipt, ..Self::of_destination(error) }
    }

    const fn of_destination(error: String) -> Self {
        Self {
            error,
            is_permanent: false,
            is_invalid_acknowledgement: false,
            retry_after: None,
            scope: FailureScope::Destination,
        }
    }

    fn of_reply(peer: &Peer, objection: &ReplyObjection) -> Self {
        let failure = Self::of_destination(format!("`{}` {objection}", peer.name));
        match objection {
            ReplyObjection::Invalid(_) => Self { is_invalid_acknowledgement: true, ..failure },
            ReplyObjection::Early => Self { scope: FailureScope::Receipt, ..failure },
            ReplyObjection::Unconfirmed | ReplyObjection::Diverged => {
                Self { scope: FailureScope::Receipt, retry_after: Some(OWNER_RETRY), ..failure }
            }
        }
    }

    fn of(error: ForwardError, sent: &Delivery, now_ms: u64) -> Self {
        let message = error.to_string();
        match error {
            ForwardError::Offline { .. } => {
                Self { scope: FailureScope::Network, ..Self::of_destination(message) }
            }
            ForwardError::Interrupted { .. } => {
                Self { scope: FailureScope::Connection, ..Self::of_destination(message) }
            }
            ForwardError::Damaged { .. } => Self::of_receipt(message),
            ForwardError::Refused { status, code, signed, retry_after, .. } => {
                let remark = match (signed.map(|signed| effect_of(&signed, sent)), code) {
                    (Some(RefusalEffect::Final), _) => return Self::of_receipt(message),
                    (Some(RefusalEffect::Expired), _) => {
                        format!("; it is {} by this node's clock", timestamp(now_ms))
                    }
                    (Some(RefusalEffect::Invalid(reason)), _) => {
                        format!("; its signed refusal is invalid: {reason}")
                    }
                    (None, Some(code)) if code == "not_for_this_node" => {
                        "; if it has rotated its key, ask for the statement, and follow it: `node \
                        courier peer follow FILE`"
                            .to_owned()
                    }
                    (None, Some(_)) if (400..500).contains(&status) => {
                        "; the refusal is not signed, so it is not final".to_owned()
                    }
                    (None, _) => String::new(),
                };
                Self { retry_after, ..Self::of_destination(message + &remark) }
            }
            ForwardError::InvalidResponse { .. } => {
                Self { is_invalid_acknowledgement: true, ..Self::of_destination(message) }
            }
            ForwardError::Unreachable { .. } => Self::of_destination(message),
            ForwardError::Io { .. } | ForwardError::NoRoute { .. } => {
                Self { scope: FailureScope::Receipt, ..Self::of_destination(message) }
            }
        }
    }
}

impl Courier {
    /// Makes one attempt for `receipt`. Returns the result and the duration. `abandoned` ends the
    /// attempt as long as there is no reply. A reply is always recorded and counted. `retry_ms` is
    /// the period in which the flush retries.
    pub(super) async fn attempt<F: Forwarder>(
        self: Arc<Self>,
        forwarder: Arc<F>,
        receipt: Receipt,
        to: Peer,
        breaker: Arc<Mutex<CircuitBreaker>>,
        retry_ms: Range<u64>,
        abandoned: impl Future<Output = ()>,
    ) -> Result<EndedAttempt, CourierError> {
        let (courier, of, peer) = (self.clone(), receipt.clone(), to.clone());
        let repeated = match blocking(move || courier.find_repeated(&of, &peer)).await?? {
            Some(RepeatedReceipt::Merged(into)) => {
                let outcome = AttemptOutcome::Merged { into };
                return Ok(EndedAttempt { outcome, took: Duration::ZERO });
            }
            Some(RepeatedReceipt::Acknowledged(repeated)) => Some(repeated),
            None => None,
        };
        let failures_before = breaker.lock().failures();
        let began = Instant::now();
        let version = self.stated_version(&receipt, to.public_key)?;
        let (delivery, signed) = {
            let key = self.signer.key();
            let delivery = Delivery::of(&receipt, to.public_key, key.public());
            let signed = CarrierStatements {
                signature: delivery.sign(&key),
                version: version.as_ref().map(|version| version.sign(&delivery, &key)),
            };
            (delivery, signed)
        };
        let sending = self.send_bundle(&*forwarder, &receipt, &to, &delivery, signed, repeated);
        let sent = tokio::select! {
            biased;
            sent = sending => sent?,
            () = abandoned => {
                let took = began.elapsed();
                return Ok(EndedAttempt { outcome: AttemptOutcome::Abandoned, took });
            }
        };
        let took = began.elapsed();
        let acknowledged = match sent {
            Ok(ForwardOutcome::Exported) => {
                return Ok(EndedAttempt { outcome: AttemptOutcome::Exported, took });
            }
            Ok(ForwardOutcome::Held { repeated }) => {
                blocking(move || self.end_repeat(&receipt, &breaker)).await??;
                return Ok(EndedAttempt { outcome: AttemptOutcome::Held { repeated }, took });
            }
            Ok(ForwardOutcome::Acknowledged(reply)) => {
                let (courier, receipt) = (self.clone(), receipt.clone());
                let judge = move || courier.judge(&receipt, &delivery, version.as_ref(), &reply);
                blocking(judge).await??.map_err(|it| AttemptFailure::of_reply(&to, &it))
            }
            Err(failure) => Err(failure),
        };
        let outcome = match acknowledged {
            Ok(reply) => self.record_success(receipt, reply, &to, &breaker).await?,
            Err(failure) => {
                self.record_failure(&receipt, &to, failure, &breaker, failures_before, retry_ms)
                    .await?
            }
        };
        Ok(EndedAttempt { outcome, took })
    }

    async fn send_bundle(
        self: &Arc<Self>,
        forwarder: &impl Forwarder,
        receipt: &Receipt,
        to: &Peer,
        delivery: &Delivery,
        CarrierStatements { signature, version }: CarrierStatements,
        repeated: Option<ReceiptId>,
    ) -> Result<Result<ForwardOutcome, AttemptFailure>, CourierError> {
        let bundle = receipt.bundle;
        let courier = self.clone();
        let of = receipt.clone();
        let content = blocking(move || {
            let Some(mut file) = courier.store.bundle(&bundle)? else {
                return Ok(Err("the bundle's file is missing in this node's store".to_owned()));
            };
            if let Some(key) = courier.lost_recipient(&of, &file) {
                return Ok(Err(format!(
                    "the bundle is sealed for the key {key}, which no peer has any more; drop the \
                    receipt, and send the file again"
                )));
            }
            if bundle.bytes > IN_MEMORY_BYTES_MAX {
                return Ok(Ok(BundleContent::File(file)));
            }
            let mut bytes = Vec::with_capacity(bundle.bytes as usize);
            match file.by_ref().take(IN_MEMORY_BYTES_MAX + 1).read_to_end(&mut bytes) {
                Ok(_) => Ok(Ok(BundleContent::Bytes(bytes.into()))),
                // If the bytes cannot be read, sending them reports the error.
                Err(_) => Ok::<_, CourierError>(Ok(BundleContent::File(file))),
            }
        });
        let content = match content.await?? {
            Ok(content) => content,
            Err(error) => return Ok(Err(AttemptFailure::of_receipt(error))),
        };
        let outbound = OutboundBundle {
            to: to.clone(),
            delivery: delivery.clone(),
            signature,
            version,
            repeated,
            content,
        };
        match forwarder.forward(outbound).await {
            Err(error @ ForwardError::Damaged { .. }) => {
                let courier = self.clone();
                let aside = blocking(move || courier.store.quarantine(&bundle)).await??;
                let error = format!("{error}; the file was moved to `{}`", aside.display());
                Ok(Err(AttemptFailure::of_receipt(error)))
            }
            Err(ForwardError::Refused { code: Some(code), .. })
                if code == "malformed" && receipt.increment.is_some() =>
            {
                Ok(Err(AttemptFailure::of_reply(to, &ReplyObjection::Unconfirmed)))
            }
            sent => Ok(sent.map_err(|error| {
                let mut failure = AttemptFailure::of(error, delivery, self.now_ms());
                if failure.is_permanent && receipt.increment.is_some() {
                    failure.error += REFUSED_INCREMENT;
                }
                failure
            })),
        }
    }

    /// Returns the recipient of a bundle that was sealed on this node, if no peer has that key any
    /// more. After a rotation, the recipient could not open the bundle.
    fn lost_recipient(&self, receipt: &Receipt, file: &File) -> Option<PublicKey> {
        let name = receipt.name.as_ref().filter(|_| receipt.hops == 0)?;
        let mut start = [0; SealedHeader::BYTES];
        if name.as_str() != SEALED_NAME || file.read_exact_at(&mut start, 0).is_err() {
            return None;
        }
        let recipient = *SealedHeader::read(&start).ok()??.recipient();
        self.peers().of_key(&recipient).is_none().then_some(recipient)
    }

    async fn record_success(
        self: &Arc<Self>,
        receipt: Receipt,
        reply: VerifiedReply,
        to: &Peer,
        breaker: &Mutex<CircuitBreaker>,
    ) -> Result<AttemptOutcome, CourierError> {
        if breaker.lock().record_success() {
            tracing::info!(destination = %to.name, "a destination accepts bundles again");
        }
        let record = breaker.lock().record().clone();
        let (courier, to) = (self.clone(), to.clone());
        match blocking(move || courier.settle(&receipt, &reply, &to, Some(&record))).await?? {
            Some(credit) => Ok(AttemptOutcome::Forwarded { credit }),
            None => Ok(AttemptOutcome::ReceiptRemoved),
        }
    }

    /// Replaces a receipt with its credit. Returns `None` if the receipt is gone.
    pub(crate) fn settle(
        &self,
        receipt: &Receipt,
        reply: &VerifiedReply,
        to: &Peer,
        breaker: Option<&BreakerRecord>,
    ) -> Result<Option<u64>, CourierError> {
        let credit =
            self.settings.credit(receipt.bundle.bytes, reply.acknowledgement.delivery().hops);
        let credited = self.store.acknowledge(reply, credit, self.now_ms(), breaker)?;
        self.bind_earlier(receipt, to)?;
        Ok(credited)
    }

    async fn record_failure(
        self: &Arc<Self>,
        receipt: &Receipt,
        to: &Peer,
        failure: AttemptFailure,
        breaker: &Mutex<CircuitBreaker>,
        failures_before: u32,
        retry_ms: Range<u64>,
    ) -> Result<AttemptOutcome, CourierError> {
        let AttemptFailure { error, is_permanent, is_invalid_acknowledgement, retry_after, scope } =
            failure;
        let is_interruption = scope == FailureScope::Connection;
        let former = if is_interruption { 0 } else { receipt.attempts };
        let (now_ms, attempts) = (self.now_ms(), former.saturating_add(1));
        // Each probe of a failing destination may be the first attempt of its receipt.
        let failures = attempts.max(failures_before.saturating_add(1));
        // Wait that the network or the destination imposes on all receipts for the destination.
        let imposed = match (scope, retry_after) {
            (FailureScope::Network, _) => Some(backoff::offline(self.random())),
            (_, Some(pause)) => Some(backoff::after_retry_after(pause, failures, self.random())),
            (_, None) => None,
        };
        let wait_max = backoff::wait_max(&retry_ms, now_ms, retry_after.unwrap_or_default());
        let wait = imposed.unwrap_or_else(|| backoff::delay(attempts, self.random())).min(wait_max);
        let due_ms = (!is_permanent).then_some(now_ms.saturating_add(millis(wait)));
        let (record, is_first) = {
            let mut breaker = breaker.lock();
            let is_first = breaker.failures() == 0;
            let failure =
                BreakerFailure { scope, failures_before, at_ms: now_ms, wait: imposed, wait_max };
            breaker.record_failure(failure, self.random());
            (breaker.record().clone(), is_first && breaker.failures() > 0)
        };
        if is_first {
            tracing::info!(
                destination = %to.name,
                error,
                "a destination does not accept bundles; trying again"
            );
        }
        if is_permanent {
            tracing::warn!(
                destination = %to.name,
                receipt = %receipt.id,
                error,
                "a bundle cannot be delivered"
            );
        }
        let failed = FailedAttempt {
            at_ms: now_ms,
            error: error.clone(),
            is_invalid_acknowledgement,
            is_interruption,
            due_ms,
        };
        // The next attempt also waits for the destination.
        let next_ms = due_ms.map(|due_ms| due_ms.max(record.not_before_ms));
        let (courier, id) = (self.clone(), receipt.id);
        blocking(move || courier.store.record_failure(&id, &failed, &record)).await??;
        Ok(match next_ms {
            Some(due_ms) if is_interruption => AttemptOutcome::Interrupted { error, due_ms },
            Some(due_ms) => AttemptOutcome::Failed { error, due_ms },
            None => AttemptOutcome::DeadLettered { error },
        })
    }
}

#[derive(Debug, PartialEq, Eq)]
enum RefusalEffect {
    /// The destination has signed the refusal: the receipt is a dead letter.
    Final,
    /// The destination has signed that the receipt has expired by its clock. This node judges
    /// expiry by its own clock, before the next attempt.
    Expired,
    /// The destination has not signed the refusal, or has signed it for another delivery.
    Invalid(String),
}

/// Classifies a refusal that is said to be signed. `sent` names the pinned key.
fn effect_of(signed: &[u8], sent: &Delivery) -> RefusalEffect {
    let refusal = match SignedRefusal::from_bytes(signed) {
        Ok(refusal) => refusal,
        Err(error) => return RefusalEffect::Invalid(error.to_string()),
    };
    if refusal.delivery() != sent {
        return RefusalEffect::Invalid(
            "it belongs to a different delivery, or was signed with a key that is not pinned"
                .to_owned(),
        );
    }
    match refusal.code() {
        SignedRefusal::EXPIRED => RefusalEffect::Expired,
        _ => RefusalEffect::Final,
    }
}
