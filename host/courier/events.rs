//! Replies of the courier to a command. They are the same for the command line, as text or JSON,
//! and over the running node's socket.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use compute_folders::{MergedEntries, SentFolder};
use serde::{Deserialize, Serialize};

use super::store::{
    ArchivedAck, CourierStoreError, CreditTotals, DeliveryNotice, FsckReport, InboxConflicts,
    Received,
};
use super::wire::{BundleName, FileAttributes, Receipt, ReceiptId, Sender};
use super::{Courier, FlushEvent, Peer, Summary};
use crate::base::binary::Binary;
use crate::key::{KeyName, PublicKey};
use crate::proof::Blob;
use compute_base::text::short_list;

/// One reply to a command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "answer")]
pub enum CourierEvent {
    Sent {
        id: ReceiptId,
        bytes: u64,
        was: SendStatus,
        sender: Sender,
        /// Peer that gets the bundle. `None` if no destination is set.
        to: Option<KeyName>,
        /// Receipt that delivers an acknowledged bundle again, unless the peer still has it.
        #[serde(skip_serializing_if = "Option::is_none")]
        repeat: Option<ReceiptId>,
        /// Receipt of the same bundle that waited for a destination, and is removed.
        #[serde(skip_serializing_if = "Option::is_none")]
        replaces: Option<ReceiptId>,
        /// True if a folder is sent whole that was sent before.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        repeats_folder: bool,
    },
    FolderBegun {
        folder: SentFolder,
    },
    /// A stored increment of the folder that is being saved.
    Increment {
        id: u64,
        bundle: Blob,
        is_pruned: bool,
        /// The entries that the inbox has, unless it has all.
        merged: Option<MergedEntries>,
    },
    /// The directory in which that folder has copies of pruned content.
    InboxOfPeer {
        path: OsString,
    },
    PrunedBundle {
        id: ReceiptId,
        bytes: u64,
        name: Option<BundleName>,
    },
    /// Files of one directory in `.kept` or `.versions`.
    PrunedFiles {
        path: String,
        files: u64,
        bytes: u64,
    },
    Pruned(PruneTotals),
    Flush(FlushEvent),
    Flushed(Summary),
    Receipt(Receipt),
    Acknowledged(Acknowledged),
    Received(ReceivedBundle),
    Revived {
        id: ReceiptId,
        expires_ms: u64,
    },
    Dropped {
        id: ReceiptId,
    },
    /// A bundle was imported from a directory.
    Imported {
        id: ReceiptId,
        sender: Sender,
        bytes: u64,
        is_new: bool,
    },
    Credited {
        id: ReceiptId,
        credit: u64,
    },
    Problem {
        what: String,
    },
    /// Unlike a problem, it does not change the exit code.
    Warning {
        what: String,
    },
    AcknowledgementBytes {
        bytes: Binary,
    },
    Rewards(Rewards),
    Checked(FsckReport),
    Peer(PeerLine),
    PeerRemoved(PeerLine),
    Invited {
        name: KeyName,
        invitation: String,
        expires_ms: u64,
    },
    InvitationWithdrawn {
        name: KeyName,
    },
}

/// State of a bundle before it was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SendStatus {
    New,
    Pending,
    Dead,
    Acknowledged,
}

/// Fields of an acknowledgement, and the credit for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Acknowledged {
    pub id: ReceiptId,
    pub bundle: Blob,
    pub sender: Sender,
    pub destination: String,
    pub carrier: String,
    pub hops: u8,
    pub stored_ms: u64,
    pub credit: u64,
    pub credited_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReceivedBundle {
    pub id: ReceiptId,
    pub carrier: String,
    /// This node's name for the carrier.
    pub carrier_name: Option<KeyName>,
    pub bundle: Blob,
    pub sender: Sender,
    pub hops: u8,
    pub stored_ms: u64,
    pub expires_ms: u64,
    /// False if the owner has dropped the bundle.
    #[serde(rename = "is_kept")]
    pub is_stored: bool,
    /// Path of the bundle's file.
    pub path: PathBuf,
    /// Name of the file that the bundle was made from.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<BundleName>,
    /// False if a later version of the file has arrived from the same carrier.
    pub is_newest: bool,
    pub is_increment: bool,
    pub attributes: FileAttributes,
    /// Reason why a bundle that is meant for the inbox is not there.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub inbox_problem: Option<String>,
    /// The receiver's edits that the bundle has moved to `.kept`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub conflicts: Option<InboxConflicts>,
}

impl ReceivedBundle {
    /// Returns its mark in lists. Later increments need an earlier one, and do not supersede it.
    pub const fn mark(&self) -> Option<&'static str> {
        match (self.is_increment, self.is_newest) {
            (true, _) => Some("increment"),
            (false, false) => Some("superseded"),
            (false, true) => None,
        }
    }

    /// Returns what lists say about the bundle and the inbox.
    pub fn inbox_notes(&self) -> impl Iterator<Item = String> {
        let problem = self.inbox_problem.iter().map(|it| format!("not in the inbox: {it}"));
        problem.chain(self.conflicts.iter().map(|it| format!("conflict: {it}")))
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PruneTotals {
    pub bundles: u64,
    pub files: u64,
    pub bytes: u64,
    /// The old bundles and files that stay.
    pub only_copy_bytes: u64,
    pub has_inbox: bool,
    pub dry_run: bool,
    pub versions: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rewards {
    pub credit: u64,
    pub receipts: u64,
    pub bytes: u64,
    pub destinations: Vec<DestinationRewards>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DestinationRewards {
    pub destination: String,
    pub name: Option<KeyName>,
    pub credit: u64,
    pub receipts: u64,
    pub bytes: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerLine {
    pub name: KeyName,
    pub public_key: String,
    pub address: Option<String>,
    pub is_default: bool,
}

pub(super) fn rewards(courier: &Courier) -> Result<Rewards, CourierStoreError> {
    let (tally, peers) = (courier.store.tally(), courier.peers());
    let line = |(key, totals): (PublicKey, CreditTotals)| DestinationRewards {
        destination: key.to_string(),
        name: peers.of_key(&key).map(|peer| peer.name.clone()),
        credit: totals.credit,
        receipts: totals.receipts,
        bytes: totals.bytes,
    };
    let destinations = courier.store.totals()?.into_iter().map(line).collect();
    Ok(Rewards {
        credit: tally.credit,
        receipts: tally.credited,
        bytes: tally.credited_bytes,
        destinations,
    })
}

pub(super) fn acknowledged(entry: &ArchivedAck) -> Acknowledged {
    let delivery = entry.acknowledgement.delivery();
    Acknowledged {
        id: delivery.receipt,
        bundle: delivery.bundle,
        sender: delivery.sender.clone(),
        destination: delivery.destination.to_string(),
        carrier: delivery.carrier.to_string(),
        hops: delivery.hops,
        stored_ms: entry.acknowledgement.stored_ms(),
        credit: entry.credit,
        credited_ms: entry.credited_ms,
    }
}

pub(super) fn received_bundle(
    courier: &Courier,
    carrier: PublicKey,
    id: ReceiptId,
    received: Received,
) -> Result<ReceivedBundle, CourierStoreError> {
    let is_newest = courier.store.is_newest(&carrier, &id, &received)?;
    let attributes = received.attributes();
    let Received { bundle, sender, hops, expires_ms, stored_ms, is_stored, name, .. } = received;
    Ok(ReceivedBundle {
        id,
        carrier: carrier.to_string(),
        carrier_name: courier.peers().of_key(&carrier).map(|peer| peer.name.clone()),
        path: courier.store.received_path(&bundle),
        bundle,
        sender,
        hops,
        stored_ms,
        expires_ms,
        is_stored,
        name,
        is_newest,
        is_increment: received.increment.is_some(),
        attributes,
        inbox_problem: courier.inbox_problem(&carrier, &id)?,
        conflicts: courier.store.conflicts(&carrier, &id)?,
    })
}

/// Reports the deliveries since the last report that fall short of the promise.
pub(super) fn report_notices(
    courier: &Courier,
    reply: &mut impl FnMut(CourierEvent),
) -> Result<(), CourierStoreError> {
    let peers = courier.peers();
    let peer = |key| peers.of_key(&key).map_or(key.short(), |peer| peer.name.to_string());
    let mut unpublished: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for notice in courier.take_notices()? {
        reply(match notice {
            DeliveryNotice::Unpublished { destination, name } => {
                unpublished.entry(peer(destination)).or_default().push(name);
                continue;
            }
            DeliveryNotice::Unconfirmed { destination } => CourierEvent::Problem {
                what: format!(
                    "`{}` has the bytes, but has not confirmed names, order, times and modes, so \
                    private files may be readable there; `send --again` repeats a file",
                    peer(destination)
                ),
            },
            DeliveryNotice::Outdated { destination, name, .. } => CourierEvent::Problem {
                what: format!(
                    "the newest version of `{name}` on `{}` is not the one that was sent last; \
                    send it again",
                    peer(destination)
                ),
            },
        });
    }
    for (peer, names) in unpublished {
        let what = format!(
            "`{peer}` has stored {}, but its inbox is not up to date; there, `node courier list \
            --received` has the reason, such as a full disk or an open database",
            listed(&names)
        );
        reply(CourierEvent::Warning { what });
    }
    Ok(())
}

/// Names the first files, and counts the others.
pub fn listed(paths: &[impl AsRef<Path>]) -> String {
    const NAMED_MAX: usize = 5;
    let named = paths.iter().take(NAMED_MAX).map(|path| format!("`{}`", path.as_ref().display()));
    short_list(named, paths.len())
}

pub(super) fn peer_line(courier: &Courier, peer: &Peer) -> PeerLine {
    PeerLine {
        name: peer.name.clone(),
        public_key: peer.public_key.to_string(),
        address: peer.address.as_ref().map(ToString::to_string),
        is_default: courier.default_destination().as_ref() == Some(&peer.name),
    }
}
