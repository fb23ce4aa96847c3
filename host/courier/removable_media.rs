//! Transport by removable media between nodes without a network. One node exports to a directory,
//! and the other imports it. The directory then returns with the acknowledgements.

use std::io::Read as _;
use std::path::Path;
use std::sync::Arc;

use tokio::task::JoinError;

use super::events::{CourierEvent, report_notices};
use super::forward::{
    DirectoryError, DirectoryForwarder, ExportName, ExportedBundle, acknowledgements, clear,
    deliveries, is_earlier_export, write_acknowledgement,
};
use super::inbox::InboxPass;
use super::replies::ReplyObjection;
use super::wire::{BundleVersion, Delivery, ReceiptId};
use super::{
    Admission, Courier, CourierError, DeliveryRefusal, FileStatement, FlushMode, SignedReply,
};
use crate::base::blocking::blocking;
use crate::key::KeyName;

/// Bytes per copy step.
const CHUNK_BYTES: usize = 256 << 10;

#[derive(Debug, thiserror::Error)]
pub enum MediaError {
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    #[error(transparent)]
    Courier(#[from] CourierError),
}

impl From<JoinError> for MediaError {
    fn from(error: JoinError) -> Self {
        Self::Courier(error.into())
    }
}

/// Exports the pending bundles, for the peer `to` or for all peers, to `directory`. Credits the
/// acknowledgements that came back in it.
pub async fn export(
    courier: &Arc<Courier>,
    directory: &Path,
    to: Option<&KeyName>,
    reply: &mut impl FnMut(CourierEvent),
    interrupted: impl Future<Output = ()>,
) -> Result<(), MediaError> {
    let carrier = courier.clone();
    // A bundle that cannot be examined may have private files.
    let is_public = move |id: &ReceiptId| carrier.is_public(id).unwrap_or(false);
    let forwarder = Arc::new(DirectoryForwarder::new(directory.to_owned(), is_public));
    let route = |destination: Option<&KeyName>| {
        let peer = courier.peer_for(destination)?;
        Ok(to.is_none_or(|to| peer.name == *to).then_some(peer))
    };
    let summary = courier
        .flush(
            forwarder,
            FlushMode::Once,
            route,
            |event| reply(CourierEvent::Flush(event)),
            interrupted,
        )
        .await?;
    report_notices(courier, reply).map_err(CourierError::from)?;
    reply(CourierEvent::Flushed(summary));
    Ok(())
}

/// Imports `directory`: stores and acknowledges bundles for this node, and credits acknowledgements
/// of this node's exports. Files for other nodes are not changed.
pub async fn import(
    courier: &Arc<Courier>,
    directory: &Path,
    reply: &mut impl FnMut(CourierEvent),
) -> Result<(), MediaError> {
    // Acknowledgements come first: a credited delivery need not be examined.
    for found in acknowledgements(directory)? {
        match found {
            Ok((name, signed)) => {
                let (courier, directory) = (courier.clone(), directory.to_owned());
                let credit = move || credit_acknowledgement(&courier, &directory, &name, &signed);
                blocking(credit).await??.into_iter().for_each(&mut *reply);
            }
            Err(error) => reply(problem(&error)),
        }
    }
    report_notices(courier, reply).map_err(CourierError::from)?;
    let publisher = courier.clone();
    blocking(move || publisher.publish_waiting(InboxPass::Temporary, || false)).await?;
    let mut increments = Vec::new();
    for found in deliveries(directory)? {
        match found {
            Ok(exported) if exported.delivery.destination == courier.public_key() => {
                match file_statement(&exported) {
                    Ok(FileStatement::Version(BundleVersion { increment: Some(span), .. })) => {
                        increments.push((span.last, exported));
                    }
                    _ => import_group(courier, directory, vec![exported], reply).await?,
                }
            }
            Ok(other) => {
                check_former_key(courier, &other.delivery)?.into_iter().for_each(&mut *reply)
            }
            Err(error) => reply(problem(&error)),
        }
    }
    increments.sort_by_key(|(id, _)| *id);
    let increments = increments.into_iter().map(|(_, exported)| exported).collect();
    import_group(courier, directory, increments, reply).await
}

/// Reports a bundle that was exported for a former key of this node, and has not arrived.
fn check_former_key(
    courier: &Courier,
    delivery: &Delivery,
) -> Result<Option<CourierEvent>, CourierError> {
    let id = delivery.receipt;
    let is_missed = courier.is_former_key(&delivery.destination)
        && courier.store.received(&delivery.carrier, &id)?.is_none();
    let what = format!(
        "the bundle of the receipt {id} is for a former key of this node; remove the files `{}.*` \
        from the medium; on its carrier, run `node courier peer follow FILE` with the rotation \
        statement, and export it again",
        ExportName::of(delivery)
    );
    Ok(is_missed.then_some(CourierEvent::Problem { what }))
}

/// Stores all these bundles before the first reply, so that each report has all of them.
async fn import_group(
    courier: &Arc<Courier>,
    directory: &Path,
    group: Vec<ExportedBundle>,
    reply: &mut impl FnMut(CourierEvent),
) -> Result<(), MediaError> {
    let (courier, directory) = (courier.clone(), directory.to_owned());
    let import = move || {
        let mut events = Vec::new();
        let stored: Vec<_> = group.iter().map(|it| store(&courier, it)).collect();
        for (exported, stored) in group.iter().zip(stored) {
            events.extend(write_reply(&courier, &directory, exported, stored));
        }
        events
    };
    blocking(import).await?.into_iter().for_each(reply);
    Ok(())
}

fn problem(error: &impl std::fmt::Display) -> CourierEvent {
    CourierEvent::Problem { what: error.to_string() }
}

/// Writes the reply for a stored bundle to the directory.
fn write_reply(
    courier: &Arc<Courier>,
    directory: &Path,
    exported: &ExportedBundle,
    stored: Result<(Vec<u8>, bool), String>,
) -> Vec<CourierEvent> {
    let delivery = &exported.delivery;
    let id = delivery.receipt;
    let mut events = Vec::new();
    let stored = stored.and_then(|(acknowledgement, is_new)| {
        Ok((courier.reply(delivery, acknowledgement).map_err(|it| it.to_string())?, is_new))
    });
    let (signed, is_new) = match stored {
        Ok(stored) => stored,
        Err(reason) => {
            let reason = format!("cannot import the bundle of the receipt {id}: {reason}");
            return vec![problem(&reason)];
        }
    };
    events.push(match write_acknowledgement(directory, &exported.name, &signed) {
        Ok(()) => {
            let (sender, bytes) = (delivery.sender.clone(), delivery.bundle.bytes);
            CourierEvent::Imported { id, sender, bytes, is_new }
        }
        Err(error) => problem(&error),
    });
    if signed.acknowledgement.is_empty() {
        let what = format!(
            "the increment {id} needs content that is not here; import the directory on its \
            carrier, which tells what to send"
        );
        events.push(CourierEvent::Problem { what });
        return events;
    }
    match courier.inbox_problem(&delivery.carrier, &id) {
        Ok(None) => {}
        Ok(Some(reason)) => {
            let what = format!("the bundle {id} is stored, but not in the inbox: {reason}");
            events.push(CourierEvent::Problem { what });
        }
        Err(error) => events.push(problem(&error)),
    }
    events
}

/// Stores a bundle. Returns its acknowledgement, and whether the bundle is new.
fn store(courier: &Arc<Courier>, exported: &ExportedBundle) -> Result<(Vec<u8>, bool), String> {
    let refused = |refusal: DeliveryRefusal| refusal.to_string();
    let mut incoming =
        match courier.admit(exported.delivery.clone(), &exported.signature).map_err(refused)? {
            Admission::Already(acknowledgement) => return Ok((acknowledgement, false)),
            Admission::Open(incoming) => incoming,
        };
    incoming.set_statement(file_statement(exported)?);
    let mut file = exported.open_bundle().map_err(|error| error.to_string())?;
    loop {
        let mut chunk = Vec::with_capacity(CHUNK_BYTES);
        let read = file.by_ref().take(CHUNK_BYTES as u64).read_to_end(&mut chunk);
        read.map_err(|error| format!("its file cannot be read: {error}"))?;
        if chunk.is_empty() {
            return incoming.finish().map_err(refused);
        }
        incoming.write(&chunk).map_err(refused)?;
    }
}

/// Reads what the carrier says about a bundle's file.
fn file_statement(exported: &ExportedBundle) -> Result<FileStatement, String> {
    let Some(signed) = exported.signed_version().map_err(|error| error.to_string())? else {
        let name = exported.earlier_name().map_err(|error| error.to_string())?;
        return Ok(name.map_or(FileStatement::None, FileStatement::Name));
    };
    FileStatement::of_version(&signed, &exported.delivery)
        .map_err(|error| format!("its version is invalid: {error}; export it again on its carrier"))
}

/// Credits an acknowledgement. Returns `None` if it is for another node, or has no effect.
fn credit_acknowledgement(
    courier: &Courier,
    directory: &Path,
    name: &ExportName,
    signed: &SignedReply,
) -> Result<Option<CourierEvent>, MediaError> {
    let delivery = match signed.delivery() {
        Ok(delivery) => delivery,
        Err(error) => {
            return Ok(Some(problem(&format!("the acknowledgement `{name}` is invalid: {error}"))));
        }
    };
    if delivery.carrier != courier.public_key() {
        return Ok(None);
    }
    let Some(receipt) = courier.store().receipt(&delivery.receipt).map_err(CourierError::from)?
    else {
        // The receipt was credited earlier, or dropped.
        clear(directory, name)?;
        return Ok(None);
    };
    let peer = match courier.peer_for(receipt.destination.as_ref()) {
        Ok(peer) => peer,
        Err(reason) => return Ok(Some(problem(&reason))),
    };
    let exported = Delivery::of(&receipt, peer.public_key, courier.public_key());
    if ExportName::of(&delivery) != *name || !delivery.is_same(&exported) {
        let reason = format!(
            "the acknowledgement `{name}` belongs to a different delivery, or was signed with a \
            key that is not pinned"
        );
        return Ok(Some(problem(&reason)));
    }
    let version = match is_earlier_export(directory, name) {
        true => Ok(None),
        false => courier.stated_version(&receipt, exported.destination),
    };
    let judged = version.and_then(|it| courier.judge(&receipt, &exported, it.as_ref(), signed));
    let reply = match judged.map_err(CourierError::from)? {
        Ok(reply) => reply,
        Err(ReplyObjection::Invalid(reason)) => {
            return Ok(Some(problem(&format!(
                "the acknowledgement `{name}` is invalid: {reason}; import the directory again on \
                its destination"
            ))));
        }
        Err(objection) => {
            // The next export must not take this reply for a new one.
            clear(directory, name)?;
            return Ok(Some(problem(&format!("{}: `{}` {objection}", receipt.id, peer.name))));
        }
    };
    let id = receipt.id;
    let credit = courier.settle(&[(receipt, reply)], &peer, None).map_err(CourierError::from)?[0];
    courier.archive_all().map_err(CourierError::from)?;
    clear(directory, name)?;
    Ok(credit.map(|credit| CourierEvent::Credited { id, credit }))
}
