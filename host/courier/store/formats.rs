//! Tests of the record formats in data directories: each kind of record keeps the bytes of its
//! versions.

use compute_folders::{IncrementSpan, SentFolder};
use data_encoding::HEXLOWER;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::records::{
    AckDetails, AcknowledgedVersion, NamedRecord, ReceivedVersion, SidecarRecord,
};
use super::tally::CourierTally;
use super::{
    BreakerRecord, ContentSum, Credit, CreditTotals, InboxConflicts, InboxDoubt, InboxFolder,
    InboxMark, Received, storage,
};
use crate::digest::Digest;
use crate::key::NodeKey;
use crate::proof::Blob;
use crate::wire::{
    Acknowledgement, BundleName, BundleStatus, BundleVersion, CourierFileId, Delivery,
    FileAttributes, HeldBundle, Receipt, ReceiptState, STATUS_BYTES_MAX, SentVersion,
};

const VECTORS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/vectors/courier-records-");

fn receipt(state: ReceiptState) -> Receipt {
    Receipt {
        id: [7; 16].into(),
        bundle: Blob { blake3: Digest::of(b"bundle"), bytes: 6 },
        sender: "alice".parse().unwrap(),
        destination: (state == ReceiptState::Dead).then(|| "bob".parse().unwrap()),
        hops: 2,
        created_ms: 3,
        expires_ms: 4,
        state,
        attempts: 5,
        attempted_ms: 6,
        due_ms: 7,
        last_error: (state == ReceiptState::Dead).then(|| "no".to_owned()),
        name: None,
        version: None,
        increment: None,
    }
}

fn received() -> Received {
    let destination = NodeKey::from_secret([2; 32]);
    let delivery = Delivery::of(
        &receipt(ReceiptState::Pending),
        destination.public(),
        NodeKey::from_secret([1; 32]).public(),
    );
    let acknowledgement = Acknowledgement::sign(delivery.clone(), 9, &destination).to_bytes();
    let Delivery { bundle, sender, hops, expires_ms, .. } = delivery;
    Received {
        bundle,
        sender,
        hops,
        expires_ms,
        stored_ms: 9,
        acknowledgement,
        is_stored: true,
        name: None,
        version: None,
        increment: None,
    }
}

/// Returns one line of the golden file, after a check that it decodes to this value.
fn line<T: Serialize + DeserializeOwned + PartialEq + std::fmt::Debug>(
    name: &str,
    value: &T,
) -> String {
    line_of(name, value, &storage::encode(value))
}

/// Does the same for a record that may have the name of a file.
fn named_line<T: NamedRecord + DeserializeOwned + PartialEq + std::fmt::Debug>(
    name: &str,
    value: &T,
) -> String {
    line_of(name, value, &value.to_record())
}

fn line_of<T: DeserializeOwned + PartialEq + std::fmt::Debug>(
    name: &str,
    value: &T,
    bytes: &[u8],
) -> String {
    assert_eq!(storage::decode::<T>(bytes).as_ref(), Ok(value), "{name}");
    format!("{name} {}\n", HEXLOWER.encode(bytes))
}

/// `BLESS=1` rewrites the golden file.
fn compare(version: &str, written: &str) {
    let golden = format!("{VECTORS}{version}.txt");
    if std::env::var_os("BLESS").is_some() {
        std::fs::write(&golden, written).unwrap();
    }
    assert!(
        std::fs::read_to_string(&golden).unwrap() == written,
        "the records differ from {golden}"
    );
}

/// The golden file has older names for some records. If it changes, existing data directories need
/// a migration.
#[test]
fn records_keep_the_bytes_of_the_first_version() {
    let breaker =
        BreakerRecord { destination: Some("bob".parse().unwrap()), failures: 3, not_before_ms: 4 };
    let written = [
        named_line("receipt-pending", &receipt(ReceiptState::Pending)),
        named_line("receipt-dead", &receipt(ReceiptState::Dead)),
        named_line("received", &received()),
        line("lane", &breaker),
        line("credit", &Credit { credit: 1, credited_ms: 2, position: None }),
        line("totals", &CreditTotals { credit: 1, receipts: 2, bytes: 3 }),
        line(
            "tally",
            &CourierTally {
                changes: 1,
                live: 2,
                checksum: 3,
                pending: 4,
                ..CourierTally::default()
            },
        ),
        named_line("note-submitted", &SidecarRecord::Submitted(receipt(ReceiptState::Pending))),
        named_line("note-forgotten", &SidecarRecord::ReceiptDropped([7; 16].into())),
        named_line("note-received", &SidecarRecord::Received(received())),
        named_line("note-dropped", &SidecarRecord::ReceivedDropped([8; 32], [7; 16].into())),
    ]
    .concat();
    compare("v1", &written);
}

#[test]
fn records_with_a_name_have_version_2() {
    let name: Option<BundleName> = Some("photo.jpg".parse().unwrap());
    let receipt = Receipt { name: name.clone(), ..receipt(ReceiptState::Pending) };
    let received = Received { name, ..received() };
    let written = [
        named_line("receipt", &receipt),
        named_line("received", &received),
        named_line("note-submitted", &SidecarRecord::Submitted(receipt)),
        named_line("note-received", &SidecarRecord::Received(received)),
    ]
    .concat();
    compare("v2", &written);
}

#[test]
fn versions_of_files_keep_their_bytes() {
    let (carrier, destination) = (NodeKey::from_secret([1; 32]), NodeKey::from_secret([2; 32]));
    let name: BundleName = "photo.jpg".parse().unwrap();
    let (file, order, newest) = (CourierFileId::of_name(&name), 3, 4);
    let attributes =
        FileAttributes { modified_ns: Some(5), is_executable: true, is_private: false };
    let content = attributes.content_of(&Digest::of(b"bundle"));
    let receipt = Receipt {
        name: Some(name.clone()),
        version: Some(SentVersion {
            file,
            order,
            content,
            credits_content: true,
            attributes,
            key: Some(destination.public()),
        }),
        ..receipt(ReceiptState::Pending)
    };
    let version = Some(ReceivedVersion { file, order, newest, attributes });
    let received = Received { name: Some(name.clone()), version, ..received() };
    let version = Some(AcknowledgedVersion {
        file,
        order,
        content,
        credits_content: true,
        newest: Some(newest),
    });
    let delivery = Delivery::of(&receipt, destination.public(), carrier.public());
    let stated = BundleVersion { name, order, newest, attributes, increment: None };
    let written = [
        named_line("receipt", &receipt),
        named_line("received", &received),
        line("details", &AckDetails { is_repeat: true, version }),
        format!("statement {}\n", HEXLOWER.encode(&stated.sign(&delivery, &carrier))),
        format!(
            "confirmation {}\n",
            HEXLOWER.encode(&stated.clone().confirm(delivery.clone(), 9, &destination))
        ),
    ];
    compare("v3", &written.concat());

    let (span, mut sent) = (IncrementSpan { first: 6, last: 8 }, SentFolder::default());
    sent.expect(span);
    sent.report.add(span);
    sent.report.add_removed(span);
    sent.report.add_incomplete(span, 2);
    let increment = Some(span);
    let stated = BundleVersion { increment, ..stated };
    let status = BundleStatus { is_unpublished: true, report: Some(sent.report.clone()) };
    let written = [
        named_line("receipt", &Receipt { increment, ..receipt }),
        named_line("received", &Received { increment, ..received }),
        line("folder", &sent),
        format!("statement {}\n", HEXLOWER.encode(&stated.sign(&delivery, &carrier))),
        format!("status {}\n", HEXLOWER.encode(&status.sign(&delivery, 9, &destination).unwrap())),
    ];
    compare("v4", &written.concat());
}

#[test]
fn the_records_of_the_inbox_keep_their_bytes() {
    let mut mark = InboxMark::new(5);
    mark.counter = 6;
    mark.set_path("/inbox".as_ref());
    let folder = InboxFolder::new("alice".parse().unwrap(), "field".into());
    let lost =
        InboxFolder { doubt: Some(InboxDoubt::Lost(7)), lost_up_to: 8, lost_files: 9, ..folder };
    let written = [
        line("mark", &mark),
        line("folder", &lost),
        line("doubt", &InboxDoubt::Adopted(7)),
        line("conflicts", &InboxConflicts { count: 2, first: "a".into() }),
    ];
    compare("inbox-v1", &written.concat());
    let doubts =
        [line("outdated", &InboxDoubt::Outdated(7)), line("copied", &InboxDoubt::Copied(7))];
    compare("inbox-v2", &doubts.concat());
}

#[test]
fn the_records_of_repeats_keep_their_bytes() {
    let key = NodeKey::from_secret([2; 32]);
    let carrier = NodeKey::from_secret([1; 32]).public();
    let repeat = Delivery::of(&receipt(ReceiptState::Pending), key.public(), carrier);
    let held = HeldBundle([8; 16].into());
    let signed = held.sign(&repeat, 9, &key);
    assert!(held.is_stated(&signed, &repeat));
    assert!(!HeldBundle([9; 16].into()).is_stated(&signed, &repeat));
    assert!(!held.is_stated(&signed, &Delivery { expires_ms: 5, ..repeat.clone() }));
    assert!(!held.is_stated(&held.sign(&repeat, 9, &NodeKey::from_secret([3; 32])), &repeat));
    let mut content = ContentSum::default();
    content.add(&Digest::of(b"a"));
    content.add(&Digest::of(b"b"));
    let written = [
        line("repeated", &held.0),
        line("content", &content),
        format!("held {}\n", HEXLOWER.encode(&signed)),
    ];
    compare("repeats-v1", &written.concat());
}

#[test]
fn the_longest_report_fits_a_status_and_a_record() {
    let (key, mut sent) = (NodeKey::from_secret([2; 32]), SentFolder::default());
    for first in (1 << 62..).step_by(3).take(500) {
        let span = IncrementSpan { first, last: first + 1 };
        sent.expect(span);
        sent.report.add(span);
        sent.report.add_removed(span);
        sent.report.add_incomplete(span, 1);
    }
    sent.report.limit();
    assert_eq!(storage::decode(&storage::encode(&sent)), Ok(sent.clone()));
    let receipt =
        Receipt { sender: "x".repeat(128).parse().unwrap(), ..receipt(ReceiptState::Pending) };
    let delivery = Delivery::of(&receipt, key.public(), key.public());
    let status = BundleStatus { is_unpublished: false, report: Some(sent.report) };
    let signed = status.clone().sign(&delivery, 9, &key).unwrap();
    assert!(signed.len() <= STATUS_BYTES_MAX);
    assert_eq!(BundleStatus::read_signed(&signed, &delivery), Ok(status));
}
