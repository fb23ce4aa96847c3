//! Keys of the courier's database. Numbers in keys are big-endian, so that key order is numeric
//! order.
//!
//! | key                      | value                                                          |
//! |--------------------------|----------------------------------------------------------------|
//! | `r` id                   | `Receipt`: pending or dead                                     |
//! | `R` id                   | the acknowledged receipt that this one repeats                 |
//! | `q` tag, due, id         | pending, for each destination in order of due time             |
//! | `o` created, id          | pending, oldest first                                          |
//! | `x` created, id          | dead, oldest first                                             |
//! | `e` expires, id          | dead because it expired, by this node's clock                  |
//! | `b` digest, id           | receipts that need a bundle                                    |
//! | `n` tag                  | `BreakerRecord`: the circuit breaker of a destination          |
//! | `l` id                   | `Credit`: the ledger, except entries in an archive index       |
//! | `a` id                   | an acknowledgement that is not in the archive yet              |
//! | `m` public key           | `CreditTotals`: credit earned with a destination               |
//! | `i` carrier, id          | `Received`: a bundle that this carrier delivered               |
//! | `I` carrier, id          | `ContentSum`: of a folder that was received whole, and pruned  |
//! | `j` stored, carrier, id  | received, oldest first                                         |
//! | `c` digest, carrier, id  | carriers that delivered a bundle which is still stored         |
//! | `k` expires, carrier, id | received and dropped: the record is not needed after that time |
//! | `p` carrier, id          | `UnpublishedBundle`: not in the inbox directory yet            |
//! | `f` file, order, id      | pending and dead versions of a file                            |
//! | `g` hash                 | the receipt that credited a bundle, sender and destination     |
//! | `h` hash                 | `DeliveredFile`: newest version of a file on a destination     |
//! | `w` hash                 | `VersionRank`: newest version of a file from a carrier         |
//! | `y` hash                 | `DeliveryNotice`: about a destination, or a file on it         |
//! | `s` hash                 | `SentFolder`: the increments of a folder on a destination      |
//! | `u` hash, increment      | `StoredIncrement`: of a folder from a carrier                  |
//! | `U` hash, increment      | a pruned increment whose content the inbox does not hold       |
//! | `v` carrier, file        | `InboxFolder`: a folder of increments in the inbox             |
//! | `V`                      | `InboxMark`                                                    |
//! | `W` carrier              | arrival of the newest whole bundle that only the inbox has     |
//! | `d` carrier, id          | `InboxConflicts`: of a stored bundle                           |
//! | `D`                      | the number of all conflicts                                    |
//! | `z`                      | present if `g`, `h` and `w` are complete                       |
//! | `t`                      | `CourierTally`                                                 |
//!
//! A tag is a [`DestinationTag`].

use crate::digest::Digest;
use crate::key::{KeyName, PublicKey};
use crate::wire::{CourierFileId, Receipt, ReceiptId, Sender};

pub const RECEIPT: u8 = b'r';
pub const REPEATED: u8 = b'R';
pub const QUEUE: u8 = b'q';
pub const PENDING: u8 = b'o';
pub const DEAD: u8 = b'x';
pub const EXPIRED: u8 = b'e';
pub const NEEDS: u8 = b'b';
pub const BREAKER: u8 = b'n';
pub const LEDGER: u8 = b'l';
pub const UNARCHIVED: u8 = b'a';
pub const TOTALS: u8 = b'm';
pub const RECEIVED: u8 = b'i';
pub const PRUNED_CONTENT: u8 = b'I';
pub const STORED: u8 = b'j';
pub const DELIVERED: u8 = b'c';
pub const DROPPED: u8 = b'k';
pub const UNPUBLISHED: u8 = b'p';
pub const VERSIONS: u8 = b'f';
pub const CREDITED: u8 = b'g';
pub const DELIVERED_FILE: u8 = b'h';
pub const RECEIVED_FILE: u8 = b'w';
pub const NOTICE: u8 = b'y';
pub const SENT_FOLDER: u8 = b's';
pub const INCREMENT: u8 = b'u';
pub const REMOVED: u8 = b'U';
pub const INBOX_FOLDER: u8 = b'v';
pub const INBOX_MARK: &[u8] = b"V";
pub const PRUNED_WHOLE: u8 = b'W';
pub const CONFLICTS: u8 = b'd';
pub const CONFLICT_COUNT: &[u8] = b"D";
pub const INDEXED: &[u8] = b"z";
pub const TALLY: &[u8] = b"t";

/// Returns the first key after those that begin with `prefix`.
pub fn after(prefix: u8) -> Vec<u8> {
    vec![prefix + 1]
}

const TAG_DOMAIN: &str = "compute-host courier lane v1";
const HASH_DOMAIN: &str = "compute-host courier key v1";

/// Fixed-length tag for a destination's name in keys, or for the default destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DestinationTag([u8; 8]);

impl DestinationTag {
    pub fn of(destination: Option<&KeyName>) -> Self {
        let name = destination.map(KeyName::as_str).unwrap_or_default();
        let digest = Digest::in_domain(TAG_DOMAIN, name.as_bytes());
        Self(*digest.as_bytes().first_chunk().expect("a digest has 32 bytes"))
    }

    /// Returns the tag in a key that consists of a prefix, a tag and more.
    pub fn in_key(key: &[u8]) -> Option<Self> {
        key.get(1..)?.first_chunk().copied().map(Self)
    }

    /// Returns the next tag in key order; `None` after the last.
    pub fn next(self) -> Option<Self> {
        u64::from_be_bytes(self.0).checked_add(1).map(|next| Self(next.to_be_bytes()))
    }
}

fn key(prefix: u8, parts: &[&[u8]]) -> Vec<u8> {
    let mut key = vec![prefix];
    parts.iter().for_each(|part| key.extend_from_slice(part));
    key
}

pub fn receipt(id: &ReceiptId) -> Vec<u8> {
    key(RECEIPT, &[id.as_bytes()])
}

pub fn repeated(id: &ReceiptId) -> Vec<u8> {
    key(REPEATED, &[id.as_bytes()])
}

pub fn queue(tag: DestinationTag, due_ms: u64, id: &[u8; ReceiptId::BYTES]) -> Vec<u8> {
    key(QUEUE, &[&tag.0, &due_ms.to_be_bytes(), id])
}

/// Returns the start of a destination's keys in the queue.
pub fn queue_start(tag: DestinationTag) -> Vec<u8> {
    key(QUEUE, &[&tag.0])
}

/// Returns a key in the order of `created`, among pending or dead receipts.
pub fn created(prefix: u8, receipt: &Receipt) -> Vec<u8> {
    key(prefix, &[&receipt.created_ms.to_be_bytes(), receipt.id.as_bytes()])
}

pub fn expired(receipt: &Receipt) -> Vec<u8> {
    key(EXPIRED, &[&receipt.expires_ms.to_be_bytes(), receipt.id.as_bytes()])
}

/// Returns the start of the keys of receipts that expire after `now_ms`.
pub fn expired_after(now_ms: u64) -> Vec<u8> {
    key(EXPIRED, &[&now_ms.saturating_add(1).to_be_bytes()])
}

pub fn needs(digest: &Digest, id: &ReceiptId) -> Vec<u8> {
    key(NEEDS, &[digest.as_bytes(), id.as_bytes()])
}

/// Returns the start of the keys of all receipts that need a bundle.
pub fn needs_of(digest: &Digest) -> Vec<u8> {
    key(NEEDS, &[digest.as_bytes()])
}

pub fn breaker(tag: DestinationTag) -> Vec<u8> {
    key(BREAKER, &[&tag.0])
}

pub fn ledger(id: &ReceiptId) -> Vec<u8> {
    key(LEDGER, &[id.as_bytes()])
}

pub fn unarchived(id: &ReceiptId) -> Vec<u8> {
    key(UNARCHIVED, &[id.as_bytes()])
}

pub fn totals(destination: &PublicKey) -> Vec<u8> {
    key(TOTALS, &[destination.as_bytes()])
}

pub fn received(carrier: &PublicKey, id: &ReceiptId) -> Vec<u8> {
    key(RECEIVED, &[carrier.as_bytes(), id.as_bytes()])
}

pub fn pruned_content(carrier: &PublicKey, id: &ReceiptId) -> Vec<u8> {
    key(PRUNED_CONTENT, &[carrier.as_bytes(), id.as_bytes()])
}

pub fn unpublished(carrier: &PublicKey, id: &ReceiptId) -> Vec<u8> {
    key(UNPUBLISHED, &[carrier.as_bytes(), id.as_bytes()])
}

pub fn stored(stored_ms: u64, carrier: &PublicKey, id: &ReceiptId) -> Vec<u8> {
    key(STORED, &[&stored_ms.to_be_bytes(), carrier.as_bytes(), id.as_bytes()])
}

pub fn delivered(digest: &Digest, carrier: &PublicKey, id: &ReceiptId) -> Vec<u8> {
    key(DELIVERED, &[digest.as_bytes(), carrier.as_bytes(), id.as_bytes()])
}

/// Returns the start of the keys of all deliveries of a bundle.
pub fn deliveries_of(digest: &Digest) -> Vec<u8> {
    key(DELIVERED, &[digest.as_bytes()])
}

pub fn dropped(expires_ms: u64, carrier: &PublicKey, id: &ReceiptId) -> Vec<u8> {
    key(DROPPED, &[&expires_ms.to_be_bytes(), carrier.as_bytes(), id.as_bytes()])
}

/// Returns the key of a receipt among the versions of its file, if it has a version.
pub fn version(receipt: &Receipt) -> Option<Vec<u8>> {
    let version = receipt.version?;
    let order = version.order.to_be_bytes();
    Some(key(VERSIONS, &[version.file.as_bytes(), &order, receipt.id.as_bytes()]))
}

pub fn versions_of(file: &CourierFileId) -> Vec<u8> {
    key(VERSIONS, &[file.as_bytes()])
}

/// Returns a key behind the versions of a file up to this order.
pub fn versions_end(file: &CourierFileId, order: u64) -> Vec<u8> {
    key(VERSIONS, &[file.as_bytes(), &order.to_be_bytes(), &[0xff; ReceiptId::BYTES + 1]])
}

pub fn credited(destination: &PublicKey, content: &Digest, sender: &Sender) -> Vec<u8> {
    hashed(CREDITED, &[destination.as_bytes(), content.as_bytes(), sender.as_str().as_bytes()])
}

pub fn delivered_file(destination: &PublicKey, file: &CourierFileId) -> Vec<u8> {
    hashed(DELIVERED_FILE, &[destination.as_bytes(), file.as_bytes()])
}

pub fn received_file(carrier: &PublicKey, file: &CourierFileId) -> Vec<u8> {
    hashed(RECEIVED_FILE, &[carrier.as_bytes(), file.as_bytes()])
}

pub fn notice(destination: &PublicKey, file: Option<&CourierFileId>) -> Vec<u8> {
    hashed(NOTICE, &[destination.as_bytes(), file.map_or(&[], |file| file.as_bytes())])
}

pub fn inbox_notice(destination: &PublicKey, file: &CourierFileId) -> Vec<u8> {
    hashed(NOTICE, &[destination.as_bytes(), file.as_bytes(), &[UNPUBLISHED]])
}

pub fn sent_folder(destination: &PublicKey, folder: &CourierFileId) -> Vec<u8> {
    hashed(SENT_FOLDER, &[destination.as_bytes(), folder.as_bytes()])
}

/// Returns the start of the keys of a folder's increments.
pub fn increments_of(carrier: &PublicKey, folder: &CourierFileId) -> Vec<u8> {
    hashed(INCREMENT, &[carrier.as_bytes(), folder.as_bytes()])
}

/// Returns the key that marks the increment with the key `increment` as removed.
pub fn removed(increment: &[u8]) -> Vec<u8> {
    key(REMOVED, &[&increment[1..]])
}

pub fn inbox_folder(carrier: &PublicKey, folder: &CourierFileId) -> Vec<u8> {
    key(INBOX_FOLDER, &[carrier.as_bytes(), folder.as_bytes()])
}

pub fn pruned_whole(carrier: &PublicKey) -> Vec<u8> {
    key(PRUNED_WHOLE, &[carrier.as_bytes()])
}

pub fn conflicts(carrier: &PublicKey, id: &ReceiptId) -> Vec<u8> {
    key(CONFLICTS, &[carrier.as_bytes(), id.as_bytes()])
}

/// Returns a short key for records that outlive their receipts. Only the last part may vary in
/// length.
fn hashed(prefix: u8, parts: &[&[u8]]) -> Vec<u8> {
    key(prefix, &[&Digest::in_domain(HASH_DOMAIN, &parts.concat()).as_bytes()[..20]])
}

/// Returns the id at the end of a key.
pub fn id_in(key: &[u8]) -> Option<ReceiptId> {
    key.last_chunk::<{ ReceiptId::BYTES }>().map(|id| ReceiptId::from(*id))
}

/// Returns the carrier and the file at the end of a key.
pub fn carrier_and_file_in(key: &[u8]) -> Option<(PublicKey, CourierFileId)> {
    let (rest, file) = key.split_last_chunk()?;
    Some((PublicKey::from_stored_bytes(*rest.last_chunk()?), CourierFileId::from_bytes(*file)))
}

/// Returns the carrier and the id at the end of a key.
pub fn carrier_and_id_in(key: &[u8]) -> Option<(PublicKey, ReceiptId)> {
    let (rest, id) = key.split_last_chunk::<{ ReceiptId::BYTES }>()?;
    let carrier = rest.last_chunk::<{ PublicKey::BYTES }>()?;
    Some((PublicKey::from_stored_bytes(*carrier), ReceiptId::from(*id)))
}
