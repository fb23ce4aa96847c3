//! Modes, events and summary of a flush.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::key::KeyName;
use crate::wire::ReceiptId;

/// Selection of the receipts to attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FlushMode {
    /// All pending receipts at once. Failed ones are retried for this long.
    All { retry_for: Duration },
    /// Receipts that are due now.
    Due,
    /// All pending receipts, once.
    Once,
}

/// Progress event of a flush.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "event")]
pub enum FlushEvent {
    /// Pending receipts at the start.
    Begun {
        pending: u64,
        pending_bytes: u64,
    },
    Forwarded {
        id: ReceiptId,
        to: KeyName,
        bytes: u64,
        credit: u64,
        took_us: u64,
    },
    /// A receipt is removed, because the peer still has the bundle of the `repeated` one.
    Held {
        id: ReceiptId,
        to: KeyName,
        repeated: ReceiptId,
    },
    #[serde(rename = "carried")]
    Exported {
        id: ReceiptId,
        to: KeyName,
        bytes: u64,
    },
    Failed {
        id: ReceiptId,
        to: KeyName,
        error: String,
        due_ms: u64,
        took_us: u64,
    },
    /// The receipt is a dead letter now.
    #[serde(rename = "died")]
    DeadLettered {
        id: ReceiptId,
        to: Option<KeyName>,
        error: String,
        took_us: Option<u64>,
    },
    /// The destination cannot be reached as configured.
    #[serde(rename = "no_way")]
    NoRoute {
        destination: Option<KeyName>,
        #[serde(rename = "why")]
        reason: String,
    },
    /// A receipt is removed, because `into` has the same bundle, sender and destination.
    Merged {
        id: ReceiptId,
        into: ReceiptId,
    },
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Summary {
    pub forwarded: u64,
    pub forwarded_bytes: u64,
    pub credit: u64,
    /// Exported receipts, whose acknowledgements come later by the same transport.
    #[serde(rename = "carried")]
    pub exported: u64,
    pub attempts: u64,
    pub failures: u64,
    /// Receipts that became dead letters.
    #[serde(rename = "died")]
    pub dead_lettered: u64,
    /// Pending receipts after the flush, the time of the next possible attempt, and the number of
    /// dead receipts.
    pub pending: u64,
    pub next_due_ms: Option<u64>,
    pub dead: u64,
    /// The dead receipts of whose file a later version was delivered. Only the command counts them.
    pub superseded: u64,
    pub interrupted: bool,
}

impl Summary {
    /// Counts the attempt that an event reports.
    pub(crate) fn count(&mut self, event: &FlushEvent) {
        match event {
            FlushEvent::Forwarded { bytes, credit, .. } => {
                self.attempts += 1;
                self.forwarded += 1;
                self.forwarded_bytes += bytes;
                self.credit = self.credit.saturating_add(*credit);
            }
            FlushEvent::Failed { .. } | FlushEvent::DeadLettered { took_us: Some(_), .. } => {
                self.attempts += 1;
                self.failures += 1;
            }
            _ => {}
        }
        self.dead_lettered += u64::from(matches!(event, FlushEvent::DeadLettered { .. }));
    }

    /// Adds the work of an `earlier` flush that this one has continued. An export counts all of its
    /// receipts again.
    pub(crate) const fn after(self, earlier: &Self) -> Self {
        Self {
            forwarded: self.forwarded + earlier.forwarded,
            forwarded_bytes: self.forwarded_bytes + earlier.forwarded_bytes,
            credit: self.credit.saturating_add(earlier.credit),
            attempts: self.attempts + earlier.attempts,
            failures: self.failures + earlier.failures,
            dead_lettered: self.dead_lettered + earlier.dead_lettered,
            ..self
        }
    }
}
