//! Failed attempts: their causes, and the waits that follow.

use std::time::Duration;

use super::{AttemptOutcome, AttemptTarget};
use crate::base::time::{millis, timestamp};
use crate::circuit_breaker::{BreakerFailure, FailureScope};
use crate::forward::ForwardError;
use crate::replies::ReplyObjection;
use crate::store::{CourierStoreError, FailedAttempt};
use crate::wire::{Delivery, Receipt, SignedRefusal};
use crate::{Courier, Peer, backoff};

/// Wait after a failure that only an owner can end.
const OWNER_RETRY: Duration = Duration::from_secs(60 * 60);

/// Reason why an attempt failed, and its consequence for the destination.
pub struct AttemptFailure {
    pub error: String,
    pub is_permanent: bool,
    is_invalid_acknowledgement: bool,
    /// Pause that the destination requested.
    retry_after: Option<Duration>,
    scope: FailureScope,
}

impl AttemptFailure {
    /// Creates a failure that ends the attempts for this receipt.
    pub fn of_receipt(error: String) -> Self {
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

    pub fn of_reply(peer: &Peer, objection: &ReplyObjection) -> Self {
        let failure = Self::of_destination(format!("`{}` {objection}", peer.name));
        match objection {
            ReplyObjection::Invalid(_) => Self { is_invalid_acknowledgement: true, ..failure },
            ReplyObjection::Early => Self { scope: FailureScope::Receipt, ..failure },
            ReplyObjection::Unconfirmed | ReplyObjection::Diverged => {
                Self { scope: FailureScope::Receipt, retry_after: Some(OWNER_RETRY), ..failure }
            }
        }
    }

    pub fn of(error: ForwardError, sent: &Delivery, now_ms: u64) -> Self {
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
    pub(super) fn record_failure(
        &self,
        receipt: &Receipt,
        failure: AttemptFailure,
        target: &AttemptTarget,
    ) -> Result<AttemptOutcome, CourierStoreError> {
        let &AttemptTarget { ref to, ref breaker, failures_before, ref retry_ms } = target;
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
        let wait_max = backoff::wait_max(retry_ms, now_ms, retry_after.unwrap_or_default());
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
        self.store.record_failure(&receipt.id, &failed, &record)?;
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
