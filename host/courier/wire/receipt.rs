//! Receipt: the node's promise to deliver one bundle.

use std::fmt;
use std::str::FromStr;

use compute_folders::IncrementSpan;
use data_encoding::HEXLOWER;
use serde::{Deserialize, Serialize};

use super::name::BundleName;
use super::version::SentVersion;
use crate::base::text::name_type;
use crate::digest::{Digest, byte_id};
use crate::key::{KeyName, PublicKey};
use crate::proof::Blob;
use crate::storage::default_at_end;

const ID_DOMAIN: &str = "compute-host courier receipt id v1";
const VERSION_ID_DOMAIN: &str = "compute-host courier receipt id v2";

/// 2025-01-01T00:00:00Z. No node ran before that. An earlier time comes from a clock that was never
/// set.
pub const CLOCK_SET_MS: u64 = 1_735_689_600_000;

/// Name of a bundle's sender: 1 to 128 printable ASCII characters. Spaces are not allowed, so that
/// a name is one word in a list and in a header.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Sender(String);

name_type!(Sender);

/// Error of a text that cannot be a sender's name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a sender's name has 1 to {} printable ASCII characters, and no space", Sender::CHARS_MAX)]
pub struct NotASender;

impl Sender {
    pub(crate) const CHARS_MAX: usize = 128;

    /// Returns the name of a node as a sender: the short form of its key.
    pub(crate) fn of_node(key: &PublicKey) -> Self {
        Self(key.short())
    }
}

impl FromStr for Sender {
    type Err = NotASender;

    fn from_str(text: &str) -> Result<Self, NotASender> {
        let ok = (1..=Self::CHARS_MAX).contains(&text.len())
            && text.bytes().all(|byte| byte.is_ascii_graphic());
        if ok { Ok(Self(text.to_owned())) } else { Err(NotASender) }
    }
}

/// Id of a receipt. Another carrier may use the id too, so it is unique only together with the
/// carrier's key. Shown as 32 hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReceiptId([u8; ReceiptId::BYTES]);

/// Error of a text that is not a receipt's id.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a receipt's id is 32 lowercase hexadecimal digits, as `node courier send` prints it")]
pub struct NotAReceiptId;

impl ReceiptId {
    pub const BYTES: usize = 16;

    /// Computes the id of a bundle without a name. `destination` is `None` for the default one.
    pub fn of(bundle: &Blob, sender: &Sender, destination: Option<&KeyName>) -> Self {
        let mut bytes = bundle.blake3.as_bytes().to_vec();
        bytes.extend(bundle.bytes.to_le_bytes());
        // The zero byte separates the fields, because neither of them can contain one.
        bytes.extend(sender.as_str().as_bytes());
        bytes.push(0);
        bytes.extend(destination.map(KeyName::as_str).unwrap_or_default().as_bytes());
        Self::in_domain(ID_DOMAIN, &bytes)
    }

    /// Computes the id of a version of a file. Its modification time has no part in it.
    pub(crate) fn of_version(bundle: &Blob, sender: &Sender, version: &SentVersion) -> Self {
        let mut bytes = bundle.blake3.as_bytes().to_vec();
        bytes.extend(version.file.as_bytes());
        bytes.extend(version.content.as_bytes());
        bytes.extend(version.order.to_le_bytes());
        bytes.extend(version.key.map(|key| *key.as_bytes()).unwrap_or_default());
        bytes.extend(sender.as_str().as_bytes());
        Self::in_domain(VERSION_ID_DOMAIN, &bytes)
    }

    /// Returns the id to use if this one is taken.
    pub(crate) fn successor(self) -> Self {
        Self::in_domain(ID_DOMAIN, &self.0)
    }

    fn in_domain(domain: &'static str, bytes: &[u8]) -> Self {
        let digest = Digest::in_domain(domain, bytes);
        Self(*digest.as_bytes().first_chunk().expect("a digest has 32 bytes"))
    }

    pub const fn as_bytes(&self) -> &[u8; Self::BYTES] {
        &self.0
    }
}

byte_id!(ReceiptId, ReceiptId::BYTES);

impl fmt::Display for ReceiptId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        HEXLOWER.encode_display(&self.0).fmt(f)
    }
}

impl FromStr for ReceiptId {
    type Err = NotAReceiptId;

    fn from_str(text: &str) -> Result<Self, NotAReceiptId> {
        match IdPrefix::from_str(text)? {
            IdPrefix(digits) if digits.len() == 2 * Self::BYTES => {
                Ok(Self(IdPrefix(digits).bounds().0))
            }
            _ => Err(NotAReceiptId),
        }
    }
}

/// Prefix of an id, in hexadecimal digits. It identifies the id as long as no other id has the same
/// prefix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IdPrefix(String);

name_type!(IdPrefix);

impl IdPrefix {
    /// Returns the smallest and the greatest id with this prefix.
    pub fn bounds(&self) -> ([u8; ReceiptId::BYTES], [u8; ReceiptId::BYTES]) {
        let filled = |with: u8| {
            let digit = |at: usize| {
                let byte = self.0.as_bytes().get(at).copied();
                byte.map_or(with, |byte| (byte as char).to_digit(16).unwrap_or_default() as u8)
            };
            std::array::from_fn(|at| digit(2 * at) << 4 | digit(2 * at + 1))
        };
        (filled(0), filled(0xf))
    }
}

impl FromStr for IdPrefix {
    type Err = NotAReceiptId;

    fn from_str(text: &str) -> Result<Self, NotAReceiptId> {
        let hex = text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
        let ok = hex && (1..=2 * ReceiptId::BYTES).contains(&text.len());
        if ok { Ok(Self(text.to_owned())) } else { Err(NotAReceiptId) }
    }
}

impl From<ReceiptId> for IdPrefix {
    fn from(id: ReceiptId) -> Self {
        Self(id.to_string())
    }
}

/// A bundle that is to be delivered. It is stored with the bundle's bytes until its destination has
/// acknowledged it, or its owner drops it. Times are in milliseconds since 1970-01-01 UTC.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt {
    pub id: ReceiptId,
    pub bundle: Blob,
    pub sender: Sender,
    /// Name of the peer; `None` for the node's default destination at the time of the attempt.
    pub destination: Option<KeyName>,
    /// Number of nodes that carried the bundle before this one.
    pub hops: u8,
    pub created_ms: u64,
    /// Time after which the bundle is not forwarded.
    pub expires_ms: u64,
    pub state: ReceiptState,
    pub attempts: u32,
    /// Time of the last attempt; 0 if there was none.
    pub attempted_ms: u64,
    /// Time of the next attempt.
    pub due_ms: u64,
    /// Error of the last attempt.
    pub last_error: Option<String>,
    /// Name of the bundle's file. Records of version 1 end before it.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "default_at_end")]
    pub name: Option<BundleName>,
    /// Only a bundle with a name has a version. Records of version 2 end before it.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "default_at_end")]
    pub version: Option<SentVersion>,
    /// Set if that version is an increment of a folder. Records of version 3 end before it.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "default_at_end")]
    pub increment: Option<IncrementSpan>,
}

impl Receipt {
    /// Maximum number of hops. A longer path is a loop.
    pub const HOPS_MAX: u8 = 32;

    /// Maximum length of a stored error, in bytes.
    pub const ERROR_BYTES_MAX: usize = 512;

    /// Longest wait for the next attempt: the day that a destination may request, plus an hour.
    pub(crate) const WAIT_MS_MAX: u64 = 25 * 60 * 60 * 1_000;

    /// Returns the key that the destination had at the time of sending, if it is recorded.
    pub(crate) fn key(&self) -> Option<PublicKey> {
        self.version?.key
    }

    /// Returns the id that the same bundle and sender have with this destination, without a name.
    pub(crate) fn id_for(&self, destination: Option<&KeyName>) -> ReceiptId {
        ReceiptId::of(&self.bundle, &self.sender, destination)
    }

    /// Returns a corrected receipt if its times come from another clock than `now_ms`: one that was
    /// ahead and was set back, or one that had never been set. The corrected times count from
    /// `now_ms`. Returns `None` if the times need no correction.
    ///
    /// A corrected receipt is due at once, whether or not it was attempted.
    pub(crate) fn with_corrected_times(&self, now_ms: u64) -> Option<Self> {
        let was_never_set = self.created_ms < CLOCK_SET_MS && now_ms >= CLOCK_SET_MS;
        let is_from_future = self.created_ms > now_ms;
        let mut receipt = self.clone();
        if was_never_set || is_from_future {
            receipt.created_ms = now_ms;
            receipt.expires_ms =
                now_ms.saturating_add(self.expires_ms.saturating_sub(self.created_ms));
        }
        let is_due_too_late = self.due_ms > now_ms.saturating_add(Self::WAIT_MS_MAX);
        if is_from_future || self.attempted_ms > now_ms || is_due_too_late {
            // Before now, so that a flush that begins now does not count the receipt as attempted.
            receipt.attempted_ms = self.attempted_ms.min(now_ms.saturating_sub(1));
            receipt.due_ms = self.due_ms.min(now_ms);
        }
        (receipt != *self).then_some(receipt)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReceiptState {
    /// Attempted when it is due.
    Pending,
    /// Dead letter: not attempted again unless the owner retries it. `last_error` has the reason.
    Dead,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn blob(bytes: &[u8]) -> Blob {
        Blob { blake3: Digest::of(bytes), bytes: bytes.len() as u64 }
    }

    #[test]
    fn an_id_depends_on_bundle_sender_and_destination() {
        let (alice, bob): (Sender, KeyName) = ("alice".parse().unwrap(), "bob".parse().unwrap());
        let id = ReceiptId::of(&blob(b"bundle"), &alice, Some(&bob));
        assert_eq!(id, ReceiptId::of(&blob(b"bundle"), &alice, Some(&bob)));
        assert_ne!(id, ReceiptId::of(&blob(b"bundlf"), &alice, Some(&bob)));
        assert_ne!(id, ReceiptId::of(&blob(b"bundle"), &"alicf".parse().unwrap(), Some(&bob)));
        assert_ne!(id, ReceiptId::of(&blob(b"bundle"), &alice, Some(&"boc".parse().unwrap())));
        assert_ne!(id, ReceiptId::of(&blob(b"bundle"), &alice, None));
        assert_eq!(id.to_string().parse(), Ok(id));
    }

    #[test]
    fn a_sender_is_one_word() {
        for name in ["alice", "Alice_2+bundles@example.org", &"x".repeat(128)] {
            assert_eq!(
                name.parse::<Sender>().map(|sender| sender.to_string()).as_deref(),
                Ok(name)
            );
        }
        for name in ["", "al ice", "älice", "a\nb", "a\u{1b}[2J", &"x".repeat(129)] {
            assert_eq!(name.parse::<Sender>(), Err(NotASender), "{name}");
        }
    }

    #[test]
    fn corrected_times_count_from_now() {
        const NOW_MS: u64 = CLOCK_SET_MS + 1_000_000_000_000;
        const WEEK_MS: u64 = 604_800_000;
        let receipt = |created_ms: u64, attempted_ms: u64, due_ms: u64| Receipt {
            id: [7; 16].into(),
            bundle: blob(b"bundle"),
            sender: "alice".parse().unwrap(),
            destination: None,
            hops: 0,
            created_ms,
            expires_ms: created_ms + WEEK_MS,
            state: ReceiptState::Pending,
            attempts: u32::from(attempted_ms > 0),
            attempted_ms,
            due_ms,
            last_error: None,
            name: None,
            version: None,
            increment: None,
        };
        let times = |receipt: &Receipt| {
            (receipt.created_ms, receipt.expires_ms, receipt.attempted_ms, receipt.due_ms)
        };
        let valid = [
            receipt(NOW_MS, 0, NOW_MS),
            receipt(NOW_MS - 9, NOW_MS, NOW_MS + 3_600_000),
            receipt(CLOCK_SET_MS, CLOCK_SET_MS, CLOCK_SET_MS),
        ];
        for receipt in valid {
            assert_eq!(receipt.with_corrected_times(NOW_MS), None, "{receipt:?}");
        }
        for ahead_ms in [1, 3_600_000, 365 * 86_400_000] {
            let then_ms = NOW_MS + ahead_ms;
            for (attempted_ms, due_ms) in [(0, then_ms), (then_ms, then_ms + 5)] {
                let corrected =
                    receipt(then_ms, attempted_ms, due_ms).with_corrected_times(NOW_MS).unwrap();
                assert_eq!(
                    times(&corrected),
                    (NOW_MS, NOW_MS + WEEK_MS, attempted_ms.min(NOW_MS - 1), NOW_MS)
                );
            }
            let tried =
                receipt(NOW_MS - 5, then_ms, then_ms + 5).with_corrected_times(NOW_MS).unwrap();
            assert_eq!(times(&tried), (NOW_MS - 5, NOW_MS - 5 + WEEK_MS, NOW_MS - 1, NOW_MS));
        }
        // Sent and attempted before the clock was set.
        let corrected = receipt(600_000, 601_000, 602_000).with_corrected_times(NOW_MS).unwrap();
        assert_eq!(times(&corrected), (NOW_MS, NOW_MS + WEEK_MS, 601_000, 602_000));
        assert_eq!(
            receipt(600_000, 0, 600_000).with_corrected_times(700_000),
            None,
            "a clock that was never set corrects nothing"
        );
        let waits = |wait_ms| {
            receipt(NOW_MS - 5, NOW_MS - 4, NOW_MS + wait_ms)
                .with_corrected_times(NOW_MS)
                .map(|new| new.due_ms)
        };
        assert_eq!(
            (waits(Receipt::WAIT_MS_MAX), waits(Receipt::WAIT_MS_MAX + 1)),
            (None, Some(NOW_MS))
        );
        // A corrected receipt needs no further correction.
        assert_eq!(corrected.with_corrected_times(NOW_MS), None);
    }

    #[test]
    fn the_bounds_of_a_prefix_contain_all_its_ids() {
        let (low, high) = "abc".parse::<IdPrefix>().unwrap().bounds();
        assert_eq!(
            (low[..3].to_vec(), high[..3].to_vec()),
            (vec![0xab, 0xc0, 0], vec![0xab, 0xcf, 0xff])
        );
        for wrong in ["", "g", "AB", " a", &"a".repeat(33)] {
            assert_eq!(wrong.parse::<IdPrefix>(), Err(NotAReceiptId), "{wrong}");
            assert_eq!(wrong.parse::<ReceiptId>(), Err(NotAReceiptId), "{wrong}");
        }
        assert_eq!("ab".parse::<ReceiptId>(), Err(NotAReceiptId));
    }
}
