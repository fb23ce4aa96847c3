//! One delivery attempt for one or more receipts: sends the bundles, verifies the replies, and
//! records the results.

mod failure;

use std::fs::File;
use std::io::Read as _;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use self::failure::AttemptFailure;
use super::circuit_breaker::CircuitBreaker;
use super::forward::{BundleContent, ForwardError, ForwardOutcome, Forwarder, OutboundBundle};
use super::identity::RepeatedReceipt;
use super::replies::ReplyObjection;
use super::sealed::{SEALED_NAME, SealedHeader};
use super::store::{BreakerRecord, CourierStoreError, VerifiedReply};
use super::wire::{BundleVersion, Delivery, Receipt, ReceiptId};
use super::{Courier, CourierError, Peer};
use crate::base::blocking::blocking;
use crate::key::PublicKey;

/// Bundles up to this size are read into memory before the attempt. Larger ones are streamed.
pub const IN_MEMORY_BYTES_MAX: u64 = 64 << 10;

const REFUSED_INCREMENT: &str = "; if you drop the receipt, the next `send` packs its files again, \
    within this node's `courier.bundle_bytes_max` and --exclude";

/// The destination of an attempt.
pub struct AttemptTarget {
    pub to: Peer,
    pub breaker: Arc<Mutex<CircuitBreaker>>,
    /// The failures of the breaker when the attempt began.
    pub failures_before: u32,
    /// The period in which the flush retries.
    pub retry_ms: Range<u64>,
}

pub struct EndedAttempt {
    pub receipt: Receipt,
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
    /// No result: the receipt has got no reply in its group, and should be next, alone.
    Ungrouped,
}

/// A receipt whose bundle is under way, with the statements that its reply must match.
struct SentReceipt {
    receipt: Receipt,
    delivery: Delivery,
    version: Option<BundleVersion>,
}

/// The state of an attempt before the transfer.
#[derive(Default)]
struct PreparedAttempt {
    ended: Vec<EndedAttempt>,
    sent: Vec<SentReceipt>,
    /// The bundle of each of `sent`.
    outbound: Vec<OutboundBundle>,
}

type ForwardResult = Result<ForwardOutcome, ForwardError>;

impl Courier {
    /// Makes one attempt for `receipts`, and returns the result of each. `abandoned` ends the
    /// attempt as long as there is no reply. A reply is always recorded and counted.
    pub(super) async fn attempt<F: Forwarder>(
        self: Arc<Self>,
        forwarder: Arc<F>,
        receipts: Vec<Receipt>,
        target: AttemptTarget,
        abandoned: impl Future<Output = ()>,
    ) -> Result<Vec<EndedAttempt>, CourierError> {
        let courier = self.clone();
        let (prepared, target) =
            blocking(move || (courier.prepare(receipts, &target), target)).await?;
        let PreparedAttempt { mut ended, sent, outbound } = prepared?;
        let began = Instant::now();
        let results = tokio::select! {
            biased;
            results = forward_all(&*forwarder, outbound) => Some(results),
            () = abandoned => None,
        };
        let took = began.elapsed();
        let outcomes = match results {
            Some(results) => blocking(move || self.record_all(sent, results, &target)).await??,
            None => sent.into_iter().map(|it| (it.receipt, AttemptOutcome::Abandoned)).collect(),
        };
        for (receipt, outcome) in outcomes {
            ended.push(EndedAttempt { receipt, outcome, took });
        }
        Ok(ended)
    }

    fn prepare(
        &self,
        receipts: Vec<Receipt>,
        target: &AttemptTarget,
    ) -> Result<PreparedAttempt, CourierStoreError> {
        let (mut prepared, to) = (PreparedAttempt::default(), &target.to);
        for receipt in receipts {
            let mut end = |receipt, outcome| {
                prepared.ended.push(EndedAttempt { receipt, outcome, took: Duration::ZERO });
            };
            let repeated = match self.find_repeated(&receipt, to)? {
                Some(RepeatedReceipt::Merged(into)) => {
                    end(receipt, AttemptOutcome::Merged { into });
                    continue;
                }
                Some(RepeatedReceipt::Acknowledged(repeated)) => Some(repeated),
                None => None,
            };
            let content = match self.content_of(&receipt)? {
                Ok(content) => content,
                Err(error) => {
                    let failure = AttemptFailure::of_receipt(error);
                    let outcome = self.record_failure(&receipt, failure, target)?;
                    end(receipt, outcome);
                    continue;
                }
            };
            let version = self.stated_version(&receipt, to.public_key)?;
            let key = self.signer.key();
            let delivery = Delivery::of(&receipt, to.public_key, key.public());
            prepared.outbound.push(OutboundBundle {
                to: to.clone(),
                delivery: delivery.clone(),
                signature: delivery.sign(&key),
                version: version.as_ref().map(|version| version.sign(&delivery, &key)),
                repeated,
                content,
            });
            prepared.sent.push(SentReceipt { receipt, delivery, version });
        }
        Ok(prepared)
    }

    /// Returns the bytes of a receipt's bundle, or the reason why it can never be sent.
    fn content_of(
        &self,
        receipt: &Receipt,
    ) -> Result<Result<BundleContent, String>, CourierStoreError> {
        let Some(mut file) = self.store.bundle(&receipt.bundle)? else {
            return Ok(Err("the bundle's file is missing in this node's store".to_owned()));
        };
        if let Some(key) = self.lost_recipient(receipt, &file) {
            return Ok(Err(format!(
                "the bundle is sealed for the key {key}, which no peer has any more; drop the \
                receipt, and send the file again"
            )));
        }
        if receipt.bundle.bytes > IN_MEMORY_BYTES_MAX {
            return Ok(Ok(BundleContent::File(file)));
        }
        let mut bytes = Vec::with_capacity(receipt.bundle.bytes as usize);
        Ok(Ok(match file.by_ref().take(IN_MEMORY_BYTES_MAX + 1).read_to_end(&mut bytes) {
            Ok(_) => BundleContent::Bytes(bytes.into()),
            // If the bytes cannot be read, sending them reports the error.
            Err(_) => BundleContent::File(file),
        }))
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

    /// Records the result of each transfer. The credits share one sync, and so do the repeats.
    fn record_all(
        &self,
        sent: Vec<SentReceipt>,
        results: Vec<Option<ForwardResult>>,
        target: &AttemptTarget,
    ) -> Result<Vec<(Receipt, AttemptOutcome)>, CourierStoreError> {
        let AttemptTarget { to, breaker, .. } = target;
        let (mut outcomes, mut acknowledged, mut held) = (Vec::new(), Vec::new(), Vec::new());
        let mut results = results.into_iter();
        for SentReceipt { receipt, delivery, version } in sent {
            let outcome = match results.next().flatten() {
                None => AttemptOutcome::Ungrouped,
                Some(Ok(ForwardOutcome::Exported)) => AttemptOutcome::Exported,
                Some(Ok(ForwardOutcome::Held { repeated })) => {
                    held.push(receipt.clone());
                    AttemptOutcome::Held { repeated }
                }
                Some(Ok(ForwardOutcome::Acknowledged(reply))) => {
                    match self.judge(&receipt, &delivery, version.as_ref(), &reply)? {
                        Ok(reply) => {
                            acknowledged.push((receipt, reply));
                            continue;
                        }
                        Err(objection) => {
                            let failure = AttemptFailure::of_reply(to, &objection);
                            self.record_failure(&receipt, failure, target)?
                        }
                    }
                }
                Some(Err(error)) => {
                    let failure = self.failure_of(error, &receipt, to, &delivery)?;
                    self.record_failure(&receipt, failure, target)?
                }
            };
            outcomes.push((receipt, outcome));
        }
        if !held.is_empty() {
            self.end_repeats(&held, breaker)?;
        }
        if acknowledged.is_empty() {
            return Ok(outcomes);
        }
        if breaker.lock().record_success() {
            tracing::info!(destination = %to.name, "a destination accepts bundles again");
        }
        let record = breaker.lock().record().clone();
        let credits = self.settle(&acknowledged, to, Some(&record))?;
        for ((receipt, _), credit) in acknowledged.into_iter().zip(credits) {
            let forwarded = credit.map(|credit| AttemptOutcome::Forwarded { credit });
            outcomes.push((receipt, forwarded.unwrap_or(AttemptOutcome::ReceiptRemoved)));
        }
        Ok(outcomes)
    }

    /// Also moves a damaged bundle aside.
    fn failure_of(
        &self,
        error: ForwardError,
        receipt: &Receipt,
        to: &Peer,
        delivery: &Delivery,
    ) -> Result<AttemptFailure, CourierStoreError> {
        Ok(match error {
            ForwardError::Damaged { .. } => {
                let aside = self.store.quarantine(&receipt.bundle)?;
                let error = format!("{error}; the file was moved to `{}`", aside.display());
                AttemptFailure::of_receipt(error)
            }
            ForwardError::Refused { code: Some(code), .. }
                if code == "malformed" && receipt.increment.is_some() =>
            {
                AttemptFailure::of_reply(to, &ReplyObjection::Unconfirmed)
            }
            error => {
                let mut failure = AttemptFailure::of(error, delivery, self.now_ms());
                if failure.is_permanent && receipt.increment.is_some() {
                    failure.error += REFUSED_INCREMENT;
                }
                failure
            }
        })
    }

    /// Replaces each receipt with its credit, which is `None` if the receipt is gone.
    pub(crate) fn settle(
        &self,
        acknowledged: &[(Receipt, VerifiedReply)],
        to: &Peer,
        breaker: Option<&BreakerRecord>,
    ) -> Result<Vec<Option<u64>>, CourierStoreError> {
        let credits = acknowledged.iter().map(|(receipt, reply)| {
            let hops = reply.acknowledgement.delivery().hops;
            (reply, self.settings.credit(receipt.bundle.bytes, hops))
        });
        let credited = self.store.acknowledge_all(credits, self.now_ms(), breaker)?;
        acknowledged.iter().try_for_each(|(receipt, _)| self.bind_earlier(receipt, to))?;
        Ok(credited)
    }
}

/// Returns the results in the order of the bundles. Those of a group may be missing.
async fn forward_all(
    forwarder: &impl Forwarder,
    outbound: Vec<OutboundBundle>,
) -> Vec<Option<ForwardResult>> {
    match <[_; 1]>::try_from(outbound) {
        Ok([alone]) => vec![Some(forwarder.forward(alone).await)],
        Err(group) => {
            let outcomes = forwarder.forward_group(group).await.into_iter();
            outcomes.map(|outcome| outcome.map(Ok)).collect()
        }
    }
}
