//! Transports that deliver a bundle to its peer: HTTP, or a directory on removable media.

mod checked;
mod http;
mod directory;

use std::fmt;
use std::fs::File;
use std::time::Duration;

pub use self::directory::{
    DirectoryError, DirectoryForwarder, ExportName, ExportedBundle, acknowledgements, clear,
    deliveries, is_earlier_export, write_acknowledgement,
};
pub use self::http::{HttpForwarder, HttpSetupError};
use super::Peer;
use super::wire::{
    Acknowledgement, BundleStatus, Delivery, NotAStatement, Receipt, ReceiptId, Statement, group,
};
use crate::key::Signature;

/// A transport for bundles.
pub trait Forwarder: Send + Sync + 'static {
    /// Makes one attempt. Dropping the future ends the attempt. The result is then unknown, and the
    /// caller should try again.
    fn forward(
        &self,
        outbound: OutboundBundle,
    ) -> impl Future<Output = Result<ForwardOutcome, ForwardError>> + Send;

    /// Returns whether [`Forwarder::forward_group`] is worth a try for this peer.
    fn takes_groups(&self, _to: &Peer) -> bool {
        false
    }

    /// Makes one attempt for several small bundles to one peer. Returns the results in their order.
    /// A bundle without a result has not failed: it is forwarded alone next.
    fn forward_group(
        &self,
        _group: Vec<OutboundBundle>,
    ) -> impl Future<Output = Vec<Option<ForwardOutcome>>> + Send {
        std::future::ready(Vec::new())
    }
}

/// A bundle to be sent, with its signed delivery and its peer.
#[derive(Debug)]
pub struct OutboundBundle {
    pub to: Peer,
    pub delivery: Delivery,
    /// The carrier's signature of `delivery`.
    pub signature: Signature,
    /// The version of the bundle's file, signed by the carrier
    /// ([`super::wire::BundleVersion::sign`]).
    pub version: Option<Vec<u8>>,
    /// The acknowledged receipt that this one repeats. A transport may ask about it first.
    pub repeated: Option<ReceiptId>,
    /// Bytes of `delivery.bundle`. They are verified while they are read, so the caller need not do
    /// that.
    pub content: BundleContent,
}

#[derive(Debug)]
pub enum BundleContent {
    /// Bytes of a small bundle.
    Bytes(bytes::Bytes),
    /// File of the bundle. The whole file is the bundle, whatever the handle's position. The file
    /// must not be written any more.
    File(File),
}

/// Result of a successful attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ForwardOutcome {
    Acknowledged(SignedReply),
    /// Not sent: the peer has signed that it still has the bundle of the `repeated` receipt.
    Held {
        repeated: ReceiptId,
    },
    /// Exported. The acknowledgement returns by the same transport, and a later attempt finds it.
    Exported,
}

/// The statements of a destination that has stored a bundle. Its carrier must verify them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignedReply {
    /// Empty for an increment that refers to content which the destination lacks.
    pub acknowledgement: Vec<u8>,
    /// `None` if the destination has stored no version with the bundle.
    pub confirmation: Option<Vec<u8>>,
    pub status: Option<Vec<u8>>,
}

/// The reply to one delivery of a group. Its carrier must verify it.
pub(crate) enum GroupedReply {
    Nothing,
    Stored(SignedReply),
    /// A signed [`HeldBundle`](super::wire::HeldBundle).
    Held(Vec<u8>),
}

impl GroupedReply {
    /// Appends the reply to the response to a group.
    pub fn write(&self, body: &mut Vec<u8>) {
        let fields: [&[u8]; 4] = match self {
            Self::Nothing => Default::default(),
            Self::Stored(SignedReply { acknowledgement, confirmation, status }) => [
                acknowledgement,
                confirmation.as_deref().unwrap_or_default(),
                status.as_deref().unwrap_or_default(),
                &[],
            ],
            Self::Held(answer) => [&[], &[], &[], answer],
        };
        group::write_fields(body, &fields);
    }

    /// Reads the response to a group.
    pub fn read_all(body: &[u8]) -> Option<Vec<Self>> {
        let present = |field: &[u8]| (!field.is_empty()).then(|| field.to_vec());
        let read = |fields: [&[u8]; 4]| match fields.map(present) {
            [Some(acknowledgement), confirmation, status, _] => {
                Self::Stored(SignedReply { acknowledgement, confirmation, status })
            }
            [.., Some(answer)] => Self::Held(answer),
            _ => Self::Nothing,
        };
        Some(group::read_fields(body)?.into_iter().map(read).collect())
    }
}

impl SignedReply {
    /// Returns the delivery that its destination has signed here.
    pub(crate) fn delivery(&self) -> Result<Delivery, NotAStatement> {
        Ok(match (&self.acknowledgement[..], &self.status) {
            ([], Some(status)) => Statement::<BundleStatus>::from_bytes(status)?.delivery().clone(),
            (bytes, _) => Acknowledgement::from_bytes(bytes)?.delivery().clone(),
        })
    }
}

impl From<Vec<u8>> for SignedReply {
    fn from(acknowledgement: Vec<u8>) -> Self {
        Self { acknowledgement, confirmation: None, status: None }
    }
}

/// Reason why an attempt did not deliver the bundle.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub enum ForwardError {
    /// No network on this side. This is no failure of the peer, and does not lengthen the next
    /// wait.
    Offline { message: Message },
    /// The peer refused the delivery.
    Refused {
        message: Message,
        /// HTTP status code.
        status: u16,
        /// Reason code of `POST /v1/courier/bundles`, if the reply contains one: up to 64 of
        /// `a`-`z`, `0`-`9` and `_`.
        code: Option<String>,
        /// The peer's signed refusal, not verified yet: up to `REFUSAL_BYTES_MAX` bytes.
        signed: Option<Vec<u8>>,
        /// Pause that the peer requested. `backoff` limits it.
        retry_after: Option<Duration>,
    },
    /// The peer was not reached, or did not complete its reply in time.
    Unreachable { message: Message },
    /// The connection broke after the peer had received more of the bundle than before. The next
    /// attempt continues there.
    Interrupted { message: Message },
    /// This node's copy of the bundle does not match its digest. The peer did not get all of it.
    Damaged { message: Message },
    /// The peer reported success without a valid acknowledgement.
    InvalidResponse { message: Message },
    /// A local file cannot be read or written.
    Io { message: Message },
    /// The transport does not reach the peer.
    NoRoute { message: Message },
}

/// Error message of an attempt, for people: at most [`Receipt::ERROR_BYTES_MAX`] bytes. All
/// characters are printable in a terminal or a list, because part of the text comes from the peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message(String);

impl Message {
    pub fn new(text: &str) -> Self {
        Self(printable(text, Receipt::ERROR_BYTES_MAX))
    }
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Returns `text` in at most `bytes_max` bytes. A truncated text ends with an ellipsis. Characters
/// that are not printable are escaped.
fn printable(text: &str, bytes_max: usize) -> String {
    const ELLIPSIS: &str = "…";
    let mut printable = String::new();
    // Length at which the ellipsis still fits.
    let mut fits = 0;
    for c in text.chars() {
        match c {
            '"' | '\'' => printable.push(c),
            _ => printable.extend(c.escape_debug()),
        }
        if printable.len() > bytes_max {
            printable.truncate(fits);
            return printable + ELLIPSIS;
        }
        if printable.len() + ELLIPSIS.len() <= bytes_max {
            fits = printable.len();
        }
    }
    printable
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_is_bounded_and_printable() {
        for (text, expected) in [
            ("it's \"fine\": ä, 大", "it's \"fine\": ä, 大"),
            ("a\nb\u{1b}[2J\u{202e}\0\\n", r"a\nb\u{1b}[2J\u{202e}\0\\n"),
        ] {
            assert_eq!(Message::new(text).0, expected);
        }
        for filler in ["x", "ä", "大", "\u{1b}", "x\u{1b}"] {
            for length in 0..600 {
                let text: String = filler.chars().cycle().take(length).collect();
                let message = Message::new(&text);
                let whole: String = text.chars().flat_map(char::escape_debug).collect();
                if whole.len() <= Receipt::ERROR_BYTES_MAX {
                    assert_eq!(message.0, whole);
                } else {
                    let start = message.0.strip_suffix('…').expect("an ellipsis");
                    assert!(whole.starts_with(start), "{message}");
                    assert!(
                        (500..=Receipt::ERROR_BYTES_MAX).contains(&message.0.len()),
                        "{message}"
                    );
                }
            }
        }
    }
}
