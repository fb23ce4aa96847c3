//! Commands of a node's owner to its courier. A command is one value, and its replies are a stream
//! of values. So the command line gets the same replies, whether it executes the command itself or
//! sends it to the running node.

mod list;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::task::JoinError;

use self::list::{LIST_PAGE, list};
use super::events::{
    CourierEvent, PeerLine, SendStatus, acknowledged, peer_line, received_bundle, rewards,
};
use super::find::{FindError, MatchedItem, find, find_if};
use super::send::{BundleUpload, SendError, SentBundle};
use super::store::{CourierStoreError, FsckReport, SubmitResult};
use super::wire::{BundleName, IdPrefix, ReceiptId, ReceiptState, Sender};
use super::{AddedPeer, Address, Courier, CourierError, FlushMode, Peer, removable_media};
use crate::base::binary::Binary;
use crate::base::blocking::blocking;
use crate::key::{KeyName, NotARotation, PublicKey, Rotation};

/// Bytes of a bundle per write.
const CHUNK_BYTES: usize = 256 << 10;

/// Problem of a command that was interrupted.
pub const INTERRUPTED: &str = "interrupted";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "command")]
pub enum CourierRequest {
    /// Accept the bundle that follows.
    Send {
        /// `None` for this node, by the short form of its key.
        sender: Option<Sender>,
        to: Option<KeyName>,
        expires_in_ms: Option<u64>,
        /// Name of the bundle's file.
        name: Option<BundleName>,
    },
    /// Relay a received bundle to another peer.
    Onward {
        id: IdPrefix,
        to: KeyName,
    },
    /// Show a received bundle that is still stored.
    FindReceived {
        id: IdPrefix,
    },
    Flush {
        retry_for_ms: u64,
    },
    List {
        which: ListFilter,
    },
    Show {
        id: IdPrefix,
    },
    /// Retry receipts that are dead or not due: these, and all dead ones if `all_dead`.
    Retry {
        ids: Vec<IdPrefix>,
        all_dead: bool,
    },
    /// Remove receipts and received bundles.
    Drop {
        ids: Vec<IdPrefix>,
    },
    Export {
        directory: PathBuf,
        to: Option<KeyName>,
    },
    Import {
        directory: PathBuf,
    },
    /// Check the store while it is in use.
    Fsck,
    /// Return the acknowledgement of one receipt.
    ExportAcknowledgement {
        id: IdPrefix,
    },
    Rewards,
    AddPeer {
        name: KeyName,
        public_key: String,
        address: Option<String>,
    },
    /// Pin a peer's successor key, by a statement that both keys have signed.
    FollowPeer {
        statement: String,
    },
    ListPeers,
    RemovePeer {
        name: KeyName,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ListFilter {
    /// The pending receipts, and then the dead ones.
    Undelivered,
    Pending,
    Dead,
    Acknowledged,
    Received,
}

#[derive(Debug, thiserror::Error)]
pub enum CourierRequestError {
    #[error(transparent)]
    Courier(#[from] CourierError),
    #[error(transparent)]
    Store(#[from] CourierStoreError),
    #[error(transparent)]
    Send(#[from] SendError),
    #[error("cannot read the bundle: {0}")]
    Body(std::io::Error),
    #[error(transparent)]
    Find(#[from] FindError),
    #[error(
        "no received bundle has an id that begins with `{0}`; `node courier list \
        --received` shows the ids"
    )]
    NotReceived(IdPrefix),
    #[error("the file of the received bundle {0} is missing; `node courier fsck` checks all")]
    BundleMissing(ReceiptId),
    #[error("the receipt {0} has no acknowledgement yet")]
    NotAcknowledged(ReceiptId),
    #[error(transparent)]
    NotAPublicKey(#[from] crate::key::NotAPublicKey),
    #[error("the file is not a valid statement of a key rotation: {0}")]
    NotARotation(#[from] NotARotation),
    #[error(transparent)]
    NotAnAddress(#[from] super::NotAnAddress),
    #[error("the key {0} is this node's own; use the key of another node")]
    OwnKey(PublicKey),
    #[error("{INTERRUPTED}")]
    Interrupted,
    #[error(transparent)]
    Media(#[from] removable_media::MediaError),
}

impl From<JoinError> for CourierRequestError {
    fn from(error: JoinError) -> Self {
        Self::Courier(error.into())
    }
}

/// Executes `request`, and passes each reply to `reply`. `bundle` is the bundle that follows the
/// request, if any. Ends early when `interrupted` completes.
pub async fn execute(
    courier: &Arc<Courier>,
    request: CourierRequest,
    bundle: impl AsyncRead + Unpin,
    mut reply: impl FnMut(CourierEvent),
    interrupted: impl Future<Output = ()>,
) -> Result<(), CourierRequestError> {
    match request {
        CourierRequest::Send { sender, to, expires_in_ms, name } => {
            let sender = sender.unwrap_or_else(|| Sender::of_node(&courier.public_key()));
            let upload = courier.begin_send(sender, to, expires_in_ms)?.with_name(name);
            reply(receive_bundle(upload, bundle).await?);
        }
        CourierRequest::Onward { id, to } => reply(relay(courier, id, to).await?),
        CourierRequest::FindReceived { id } => reply(find_received(courier, id)?),
        CourierRequest::Flush { retry_for_ms } => {
            flush(courier, retry_for_ms, reply, interrupted).await?;
        }
        CourierRequest::List { which } => tokio::select! {
            listed = list(courier, which, &mut reply) => listed?,
            () = interrupted => {
                let what = CourierRequestError::Interrupted.to_string();
                reply(CourierEvent::Problem { what });
            }
        },
        CourierRequest::Show { id } => reply(show(courier, &id)?),
        CourierRequest::Retry { ids, all_dead } => retry(courier, &ids, all_dead, &mut reply)?,
        CourierRequest::Drop { ids } => {
            for id in ids {
                reply(CourierEvent::Dropped { id: remove(courier, id)? });
            }
        }
        CourierRequest::Export { directory, to } => {
            removable_media::export(courier, &directory, to.as_ref(), &mut reply, interrupted)
                .await?;
        }
        CourierRequest::Import { directory } => {
            removable_media::import(courier, &directory, &mut reply).await?
        }
        CourierRequest::ExportAcknowledgement { id } => match find(courier, &id)? {
            MatchedItem::Acknowledged(entry) => {
                let bytes = Binary(entry.acknowledgement.to_bytes());
                reply(CourierEvent::AcknowledgementBytes { bytes });
            }
            other => return Err(CourierRequestError::NotAcknowledged(other.id())),
        },
        CourierRequest::Fsck => reply(CourierEvent::Checked(check(courier, interrupted).await?)),
        CourierRequest::Rewards => reply(CourierEvent::Rewards(rewards(courier)?)),
        CourierRequest::AddPeer { name, public_key, address } => {
            let peer = add_peer(courier, name, &public_key, address)?;
            reply(CourierEvent::Peer(line_of(courier, &peer)));
        }
        CourierRequest::FollowPeer { statement } => {
            reply(CourierEvent::Peer(line_of(courier, &follow_peer(courier, &statement)?)));
        }
        CourierRequest::ListPeers => {
            let peers = courier.peers();
            peers.list().iter().for_each(|peer| reply(CourierEvent::Peer(line_of(courier, peer))));
        }
        CourierRequest::RemovePeer { name } => {
            let removed = courier.change_peers(|peers| peers.remove(&name))?;
            reply(CourierEvent::PeerRemoved(line_of(courier, &removed)));
        }
    }
    Ok(())
}

/// Sends a received bundle on to another peer.
async fn relay(
    courier: &Arc<Courier>,
    id: IdPrefix,
    to: KeyName,
) -> Result<CourierEvent, CourierRequestError> {
    let Some(MatchedItem::Received(_, id, received)) =
        find_if(courier, &id, MatchedItem::is_received)?
    else {
        return Err(CourierRequestError::NotReceived(id));
    };
    let upload = courier.begin_relay(&received, to)?;
    let bundle = courier.store.received_bundle(&received.bundle)?;
    let bundle = bundle.ok_or(CourierRequestError::BundleMissing(id))?;
    receive_bundle(upload, tokio::fs::File::from_std(bundle)).await
}

fn find_received(courier: &Courier, id: IdPrefix) -> Result<CourierEvent, CourierRequestError> {
    let is_stored = |item: &MatchedItem| match item {
        MatchedItem::Received(.., received) => received.is_stored,
        MatchedItem::Receipt(_) | MatchedItem::Acknowledged(_) => false,
    };
    match find_if(courier, &id, is_stored)? {
        Some(MatchedItem::Received(carrier, id, received)) => {
            Ok(CourierEvent::Received(received_bundle(courier, carrier, id, received)))
        }
        _ => Err(CourierRequestError::NotReceived(id)),
    }
}

async fn flush(
    courier: &Arc<Courier>,
    retry_for_ms: u64,
    mut reply: impl FnMut(CourierEvent),
    interrupted: impl Future<Output = ()>,
) -> Result<(), CourierRequestError> {
    let forwarder = courier.http()?;
    let mode = FlushMode::All { retry_for: Duration::from_millis(retry_for_ms) };
    let route = |destination: Option<&KeyName>| courier.peer_over_http(destination).map(Some);
    let on_event = |event| reply(CourierEvent::Flush(event));
    let summary = courier.flush(forwarder, mode, route, on_event, interrupted).await?;
    reply(CourierEvent::Flushed(summary));
    Ok(())
}

fn show(courier: &Courier, id: &IdPrefix) -> Result<CourierEvent, CourierRequestError> {
    Ok(match find(courier, id)? {
        MatchedItem::Receipt(receipt) => CourierEvent::Receipt(receipt),
        MatchedItem::Acknowledged(entry) => CourierEvent::Acknowledged(acknowledged(&entry)),
        MatchedItem::Received(carrier, id, received) => {
            CourierEvent::Received(received_bundle(courier, carrier, id, received))
        }
    })
}

/// Removes a receipt or a received bundle. Credit is never removed.
fn remove(courier: &Courier, id: IdPrefix) -> Result<ReceiptId, CourierRequestError> {
    let is_removable = |item: &MatchedItem| !matches!(item, MatchedItem::Acknowledged(_));
    let item = find_if(courier, &id, is_removable)?.ok_or(FindError::NoSuchReceipt(id))?;
    let id = item.id();
    match item {
        MatchedItem::Received(carrier, ..) => courier.quotas.release(&carrier, || {
            let removed = courier.store.drop_received(&carrier, &id)?;
            Ok(removed.map(|received| received.bundle.bytes))
        })?,
        _ => drop(courier.store.drop_receipt(&id)?),
    }
    Ok(id)
}

fn add_peer(
    courier: &Courier,
    name: KeyName,
    public_key: &str,
    address: Option<String>,
) -> Result<Peer, CourierRequestError> {
    let public_key: PublicKey = public_key.parse()?;
    if public_key == courier.public_key() {
        return Err(CourierRequestError::OwnKey(public_key));
    }
    let address = address.map(|address| address.parse::<Address>()).transpose()?;
    let peer = Peer { name, public_key, address };
    let _: AddedPeer = courier.change_peers(|peers| peers.add(peer.clone()))?;
    Ok(peer)
}

/// Pins a peer's successor key.
fn follow_peer(courier: &Courier, statement: &str) -> Result<Peer, CourierRequestError> {
    let rotation = Rotation::read(statement.as_bytes())?;
    if rotation.successor() == courier.public_key() {
        return Err(CourierRequestError::OwnKey(rotation.successor()));
    }
    Ok(courier.change_peers(|peers| peers.follow(&rotation))?)
}

fn line_of(courier: &Courier, peer: &Peer) -> PeerLine {
    peer_line(peer, courier.settings().destination.as_ref())
}

/// Checks the store until the check is complete or interrupted.
async fn check(
    courier: &Arc<Courier>,
    interrupted: impl Future<Output = ()>,
) -> Result<FsckReport, CourierRequestError> {
    let (courier, is_cancelled) = (courier.clone(), Arc::new(AtomicBool::new(false)));
    let check = {
        let is_cancelled = is_cancelled.clone();
        move || courier.store.check(|| is_cancelled.load(Ordering::Relaxed))
    };
    tokio::select! {
        checked = blocking(check) => Ok(checked??),
        () = interrupted => {
            is_cancelled.store(true, Ordering::Relaxed);
            Err(CourierRequestError::Interrupted)
        }
    }
}

/// Accepts a bundle from a stream.
async fn receive_bundle(
    mut upload: BundleUpload,
    mut bytes: impl AsyncRead + Unpin,
) -> Result<CourierEvent, CourierRequestError> {
    loop {
        let mut chunk = Vec::with_capacity(CHUNK_BYTES);
        let mut part = (&mut bytes).take(CHUNK_BYTES as u64);
        part.read_to_end(&mut chunk).await.map_err(CourierRequestError::Body)?;
        let is_last = chunk.len() < CHUNK_BYTES;
        upload = blocking(move || upload.write(&chunk).map(|()| upload)).await??;
        if is_last {
            break;
        }
    }
    Ok(blocking(move || upload.finish()).await??.into())
}

impl From<SentBundle> for CourierEvent {
    fn from(SentBundle { id, bytes, sender, to, submitted, former_name }: SentBundle) -> Self {
        let was = match submitted {
            SubmitResult::New => SendStatus::New,
            SubmitResult::Known(receipt) if receipt.state == ReceiptState::Dead => SendStatus::Dead,
            SubmitResult::Known(_) => SendStatus::Pending,
            SubmitResult::Credited(_) => SendStatus::Acknowledged,
        };
        Self::Sent { id, bytes, was, sender, to, former_name }
    }
}

fn retry(
    courier: &Courier,
    ids: &[IdPrefix],
    all_dead: bool,
    reply: &mut impl FnMut(CourierEvent),
) -> Result<(), CourierRequestError> {
    let now_ms = courier.now_ms();
    let expires_ms = now_ms.saturating_add(courier.settings().expires_ms);
    let mut revive = |id: &ReceiptId| -> Result<(), CourierRequestError> {
        if let Some(receipt) = courier.store.revive(id, now_ms, expires_ms)? {
            reply(CourierEvent::Revived { id: *id, expires_ms: receipt.expires_ms });
        }
        Ok(())
    };
    for prefix in ids {
        match find_if(courier, prefix, |found| matches!(found, MatchedItem::Receipt(_)))? {
            Some(found) => revive(&found.id())?,
            None => return Err(FindError::NoSuchReceipt(prefix.clone()).into()),
        }
    }
    if all_dead {
        loop {
            // Each page starts with the first dead receipt, because revived ones are no longer
            // dead.
            let dead = courier.store.receipts_in(ReceiptState::Dead, None, LIST_PAGE)?;
            if dead.is_empty() {
                break;
            }
            dead.iter().try_for_each(|receipt| revive(&receipt.id))?;
        }
    }
    courier.new_work.send_replace(());
    Ok(())
}

#[cfg(test)]
mod tests;
