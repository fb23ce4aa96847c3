//! Records of bundles that are stored both in the database and in files beside it.

use compute_folders::IncrementSpan;
use serde::{Deserialize, Serialize};

use crate::digest::Digest;
use crate::proof::Blob;
use crate::sealed::SEALED_NAME;
use crate::storage::{self, default_at_end};
use crate::wire::{
    Acknowledgement, BundleName, CourierFileId, Delivery, FileAttributes, Receipt, ReceiptId,
    Sender,
};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Received {
    /// The stored bytes. Those of a sealed bundle are decrypted if it is an increment, or after a
    /// rotation of the key.
    pub bundle: Blob,
    pub sender: Sender,
    pub hops: u8,
    pub expires_ms: u64,
    pub stored_ms: u64,
    /// The acknowledgement's bytes. A carrier that delivers the bundle again gets exactly these.
    pub acknowledgement: Vec<u8>,
    /// False if the owner has dropped the bundle.
    pub is_stored: bool,
    /// Name of the bundle's file. Records of version 1 end before it.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "default_at_end")]
    pub name: Option<BundleName>,
    /// Only a bundle with a name has a version. Records of version 2 end before it.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "default_at_end")]
    pub version: Option<ReceivedVersion>,
    /// Set if that version is an increment of a folder. Records of version 3 end before it.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "default_at_end")]
    pub increment: Option<IncrementSpan>,
}

impl Received {
    /// Returns the file of which the bundle is a version, if that is known.
    pub(crate) fn file(&self) -> Option<CourierFileId> {
        match (&self.name, self.version) {
            (_, Some(version)) => Some(version.file),
            (Some(name), None) if name.as_str() != SEALED_NAME => {
                Some(CourierFileId::of_name(name))
            }
            _ => None,
        }
    }

    /// Returns whether `delivery` repeats the one that brought this bundle.
    pub(crate) fn is_of(&self, delivery: &Delivery) -> bool {
        Acknowledgement::from_stored_bytes(&self.acknowledgement).is_ok_and(|first| {
            first.delivery().bundle == delivery.bundle && self.sender == delivery.sender
        })
    }

    /// A file whose mode has not travelled may have been private.
    pub fn attributes(&self) -> FileAttributes {
        let unknown = FileAttributes { is_private: true, ..FileAttributes::default() };
        self.version.map_or(unknown, |version| version.attributes)
    }
}

/// The fields of [`Received`] that its carrier states beside the delivery.
#[derive(Default)]
pub struct StatedFile {
    pub name: Option<BundleName>,
    pub version: Option<ReceivedVersion>,
    pub increment: Option<IncrementSpan>,
}

/// The stored fields of a [`BundleVersion`](crate::wire::BundleVersion).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReceivedVersion {
    pub file: CourierFileId,
    pub order: u64,
    pub newest: u64,
    pub attributes: FileAttributes,
}

/// A reply that matches what was sent, and that the destination has signed.
pub struct VerifiedReply {
    pub acknowledgement: Acknowledgement,
    /// Order of the file's newest version there, if the destination has confirmed it.
    pub newest: Option<u64>,
    /// True if that is the order which the carrier has stated.
    pub is_as_stated: bool,
    /// True if the destination has an inbox, and the bundle is not there.
    pub is_unpublished: bool,
}

impl From<Acknowledgement> for VerifiedReply {
    fn from(acknowledgement: Acknowledgement) -> Self {
        Self { acknowledgement, newest: None, is_as_stated: false, is_unpublished: false }
    }
}

/// A carrier's record beside an acknowledgement. Earlier releases have only the default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AckDetails {
    /// True if these bytes were credited before, for this sender and destination.
    pub is_repeat: bool,
    pub version: Option<AcknowledgedVersion>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcknowledgedVersion {
    pub file: CourierFileId,
    pub order: u64,
    pub content: Digest,
    pub credits_content: bool,
    /// Order of the newest version, as the destination has confirmed it.
    pub newest: Option<u64>,
}

/// Record of a bundle's sidecar. A later record of a receipt overrides an earlier one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SidecarRecord {
    /// A receipt that is to be forwarded.
    Submitted(Receipt),
    /// A receipt that its owner dropped while others needed the bundle.
    ReceiptDropped(ReceiptId),
    Received(Received),
    /// A received bundle that was dropped, by the carrier's key and the receipt's id.
    ReceivedDropped([u8; 32], ReceiptId),
}

/// A record that may end with the name of a bundle's file, its version and its span.
pub trait NamedRecord: Serialize + Sized {
    /// Returns how many of these fields it has.
    fn added_fields(&self) -> u8;

    /// Encodes the record, in the first format that has its fields.
    fn to_record(&self) -> Vec<u8> {
        storage::encode_as(1 + self.added_fields(), self)
    }
}

impl NamedRecord for Receipt {
    fn added_fields(&self) -> u8 {
        u8::from(self.name.is_some())
            + u8::from(self.version.is_some())
            + u8::from(self.increment.is_some())
    }
}

impl NamedRecord for Received {
    fn added_fields(&self) -> u8 {
        u8::from(self.name.is_some())
            + u8::from(self.version.is_some())
            + u8::from(self.increment.is_some())
    }
}

impl NamedRecord for SidecarRecord {
    fn added_fields(&self) -> u8 {
        match self {
            Self::Submitted(receipt) => receipt.added_fields(),
            Self::Received(received) => received.added_fields(),
            Self::ReceiptDropped(_) | Self::ReceivedDropped(..) => 0,
        }
    }
}
