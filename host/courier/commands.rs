//! Commands of a node's owner to its courier. A command is one value, and its replies are a stream
//! of values. So the command line gets the same replies, whether it executes the command itself or
//! sends it to the running node.

mod accept;
mod list;
mod peers;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use compute_folders::InboxComparison;
use tokio::io::AsyncRead;
use tokio::task::block_in_place;

use self::accept::{accept, accept_one};
use self::list::{LIST_PAGE, ListFilter, list};
use super::args::{AckCommand, CourierCommand};
use super::events::{CourierEvent, acknowledged, received_bundle, report_notices, rewards};
use super::find::{FindError, MatchedItem, find, find_if};
use super::increments::HeldFolder;
use super::prune::prune;
use super::store::{FsckReport, ReceivedFolder, StoredIncrement};
use super::wire::{IdPrefix, Receipt, ReceiptId, ReceiptState};
use super::{Courier, FlushMode, Summary, removable_media};
use crate::base::binary::Binary;
use crate::base::blocking::blocking;
use crate::base::time::millis;
use crate::key::KeyName;

/// Problem of a command that was interrupted.
pub const INTERRUPTED: &str = "interrupted";

/// Executes `request`, and passes each reply to `reply`. `bundle` has the bytes that follow the
/// request, if any. Ends early when `interrupted` completes.
pub async fn execute(
    courier: &Arc<Courier>,
    request: CourierCommand,
    bundle: impl AsyncRead + Unpin,
    mut reply: impl FnMut(CourierEvent),
    interrupted: impl Future<Output = ()>,
) -> anyhow::Result<()> {
    match request {
        CourierCommand::Invite { name, url, expires } => {
            reply(peers::invite(courier, name, &url.unwrap_or_default(), expires)?);
        }
        CourierCommand::Send(_) => bail!("`send` reads its files in its own process"),
        CourierCommand::Accept(request) => accept(courier, request, bundle, reply).await?,
        CourierCommand::Onward { id, to } => relay(courier, id, to, reply).await?,
        CourierCommand::BeginFolder { name, to, expires } => {
            let key = courier.peer_for(Some(&to)).map_err(anyhow::Error::msg)?.public_key;
            let folder = block_in_place(|| courier.begin_folder(&name, key, expires.map(millis)))?;
            reply(CourierEvent::FolderBegun { folder });
        }
        CourierCommand::Save { id, .. } => find_received(courier, id, reply)?,
        CourierCommand::Prune(arguments) => {
            let pruned = block_in_place(|| prune(courier, arguments, reply));
            pruned.map_err(|error| anyhow!("{error:#}"))?;
        }
        CourierCommand::Flush { retry_for } => {
            flush(courier, retry_for, reply, interrupted).await?;
        }
        CourierCommand::List { pending, dead, acked, received } => {
            let which = match (dead, acked, received) {
                (true, ..) => ListFilter::Dead,
                (_, true, _) => ListFilter::Acknowledged,
                (.., true) => ListFilter::Received,
                _ if pending => ListFilter::Pending,
                _ => ListFilter::Undelivered,
            };
            tokio::select! {
                listed = list(courier, which, &mut reply) => listed?,
                () = interrupted => reply(CourierEvent::Problem { what: INTERRUPTED.to_owned() }),
            }
        }
        CourierCommand::Show { id } => reply(show(courier, &id)?),
        CourierCommand::Retry { ids, dead } => retry(courier, &ids, dead, &mut reply)?,
        CourierCommand::Drop { ids } => {
            for id in ids {
                reply(CourierEvent::Dropped { id: remove(courier, id)? });
            }
        }
        CourierCommand::Export { directory, to } => {
            removable_media::export(courier, &directory, to.as_ref(), &mut reply, interrupted)
                .await?;
        }
        CourierCommand::Import { directory } => {
            removable_media::import(courier, &directory, &mut reply).await?
        }
        CourierCommand::Ack(AckCommand::Export { id, .. }) => match find(courier, &id)? {
            MatchedItem::Acknowledged(entry) => {
                let bytes = Binary(entry.acknowledgement.to_bytes());
                reply(CourierEvent::AcknowledgementBytes { bytes });
            }
            other => bail!("the receipt {} has no acknowledgement yet", other.id()),
        },
        CourierCommand::Ack(AckCommand::Verify { .. }) => bail!("`ack verify` needs no node"),
        CourierCommand::Fsck => reply(CourierEvent::Checked(check(courier, interrupted).await?)),
        CourierCommand::Rewards => reply(CourierEvent::Rewards(rewards(courier)?)),
        CourierCommand::Peer(command) => peers::execute(courier, command, reply).await?,
    }
    Ok(())
}

/// Sends a received bundle on to another peer.
async fn relay(
    courier: &Arc<Courier>,
    id: IdPrefix,
    to: KeyName,
    mut reply: impl FnMut(CourierEvent),
) -> anyhow::Result<()> {
    let Some(MatchedItem::Received(carrier, id, received)) =
        find_if(courier, &id, MatchedItem::is_received)?
    else {
        return Err(not_received(&id));
    };
    let upload = courier.begin_relay(&received, to)?;
    let bundle = courier.store.received_bundle(&received.bundle)?;
    let bundle = bundle.with_context(|| {
        format!("the file of the received bundle {id} is missing; `node courier fsck` checks all")
    })?;
    reply(accept_one(upload, tokio::fs::File::from_std(bundle)).await?);
    if !courier.store.is_newest(&carrier, &id, &received)? {
        let what = format!("{id} is superseded here, and becomes the newest version there");
        reply(CourierEvent::Warning { what });
    }
    Ok(())
}

/// Replies with a stored bundle, and before an increment with the others of its folder.
fn find_received(
    courier: &Courier,
    id: IdPrefix,
    mut reply: impl FnMut(CourierEvent),
) -> anyhow::Result<()> {
    let is_stored = |item: &MatchedItem| match item {
        MatchedItem::Received(.., received) => received.is_stored,
        MatchedItem::Receipt(_) | MatchedItem::Acknowledged(_) => false,
    };
    match find_if(courier, &id, is_stored)? {
        Some(MatchedItem::Received(carrier, id, received)) => {
            if let Some(folder) = ReceivedFolder::of(&carrier, &received) {
                let peers = courier.peers();
                if let Some((inbox, peer)) = courier.inbox_path().zip(peers.of_key(&carrier)) {
                    let path = std::path::absolute(inbox.join(peer.name.as_str()))?;
                    reply(CourierEvent::InboxOfPeer { path: path.into() });
                }
                let increments = block_in_place(|| {
                    courier.with_folder(folder, None, |held| held.reload().map(|()| listed(held)))
                })?;
                increments.into_iter().for_each(&mut reply);
            }
            reply(CourierEvent::Received(received_bundle(courier, carrier, id, received)?));
            Ok(())
        }
        _ => Err(not_received(&id)),
    }
}

fn listed(held: &HeldFolder<'_>) -> Vec<CourierEvent> {
    let event = |(&id, increment): (&u64, &StoredIncrement)| CourierEvent::Increment {
        id,
        bundle: increment.bundle,
        is_pruned: increment.is_pruned,
        merged: held.records.history.merged(id).cloned(),
    };
    held.records.increments.iter().map(event).collect()
}

fn not_received(id: &IdPrefix) -> anyhow::Error {
    anyhow!(
        "no received bundle has an id that begins with `{id}`; `node courier list --received` \
        shows the ids"
    )
}

async fn flush(
    courier: &Arc<Courier>,
    retry_for: Duration,
    mut reply: impl FnMut(CourierEvent),
    interrupted: impl Future<Output = ()>,
) -> anyhow::Result<()> {
    let forwarder = courier.http()?;
    let mode = FlushMode::All { retry_for };
    let route = |destination: Option<&KeyName>| courier.peer_over_http(destination).map(Some);
    let on_event = |event| reply(CourierEvent::Flush(event));
    let summary = courier.flush(forwarder, mode, route, on_event, interrupted).await?;
    report_notices(courier, &mut reply)?;
    reply(CourierEvent::Flushed(Summary { superseded: courier.count_superseded()?, ..summary }));
    Ok(())
}

fn show(courier: &Courier, id: &IdPrefix) -> anyhow::Result<CourierEvent> {
    Ok(match find(courier, id)? {
        MatchedItem::Receipt(receipt) => CourierEvent::Receipt(receipt),
        MatchedItem::Acknowledged(entry) => CourierEvent::Acknowledged(acknowledged(&entry)),
        MatchedItem::Received(carrier, id, received) => {
            CourierEvent::Received(received_bundle(courier, carrier, id, received)?)
        }
    })
}

/// Removes a receipt or a received bundle. Credit is never removed.
fn remove(courier: &Courier, id: IdPrefix) -> anyhow::Result<ReceiptId> {
    let is_removable = |item: &MatchedItem| !matches!(item, MatchedItem::Acknowledged(_));
    let item = find_if(courier, &id, is_removable)?.ok_or(FindError::NoSuchReceipt(id))?;
    let id = item.id();
    match item {
        MatchedItem::Received(carrier, ..) => {
            courier.quotas.drop_received(&courier.store, &carrier, &id)?
        }
        MatchedItem::Receipt(receipt) => courier.abandon(&receipt)?,
        MatchedItem::Acknowledged(_) => {}
    }
    Ok(id)
}

/// Checks the store until the check is complete or interrupted.
async fn check(
    courier: &Arc<Courier>,
    interrupted: impl Future<Output = ()>,
) -> anyhow::Result<FsckReport> {
    let (courier, is_cancelled) = (courier.clone(), Arc::new(AtomicBool::new(false)));
    let check = {
        let is_cancelled = is_cancelled.clone();
        move || {
            let is_cancelled = || is_cancelled.load(Ordering::Relaxed);
            let mut report = courier.store.check(is_cancelled)?;
            let (inbox, comparison) = (courier.inbox_path(), InboxComparison::Content);
            courier
                .store
                .check_inbox(inbox, comparison, &is_cancelled, &mut report)
                .map(|()| report)
        }
    };
    tokio::select! {
        checked = blocking(check) => Ok(checked??),
        () = interrupted => {
            is_cancelled.store(true, Ordering::Relaxed);
            bail!(INTERRUPTED)
        }
    }
}

pub fn retry(
    courier: &Courier,
    ids: &[IdPrefix],
    all_dead: bool,
    reply: &mut impl FnMut(CourierEvent),
) -> anyhow::Result<()> {
    let now_ms = courier.now_ms();
    let mut revive = |receipt: &Receipt| -> anyhow::Result<()> {
        let (id, settings) = (&receipt.id, courier.settings());
        // Only its lifetime tells the owner's receipt from a token's.
        let expires_ms = now_ms.saturating_add(
            (receipt.expires_ms.saturating_sub(receipt.created_ms))
                .clamp(settings.token_expires_ms(), settings.owner_expires_ms()),
        );
        if let Some(receipt) = courier.store.revive(id, now_ms, expires_ms)? {
            reply(CourierEvent::Revived { id: *id, expires_ms: receipt.expires_ms });
        }
        Ok(())
    };
    for prefix in ids {
        match find_if(courier, prefix, |found| matches!(found, MatchedItem::Receipt(_)))? {
            Some(MatchedItem::Receipt(receipt)) => revive(&receipt)?,
            _ => return Err(FindError::NoSuchReceipt(prefix.clone()).into()),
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
            dead.iter().try_for_each(&mut revive)?;
        }
    }
    courier.new_work.send_replace(());
    Ok(())
}

#[cfg(test)]
mod tests;
