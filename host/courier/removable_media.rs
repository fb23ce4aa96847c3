//! Transport by removable media between nodes without a network. One node exports to a directory,
//! and the other imports it. The directory then returns with the acknowledgements.

use std::io::Read as _;
use std::path::Path;
use std::sync::Arc;

use tokio::task::JoinError;

use super::events::CourierEvent;
use super::forward::{
    DirectoryError, DirectoryForwarder, ExportName, ExportedBundle, acknowledgements, clear,
    deliveries, write_acknowledgement,
};
use super::wire::{Acknowledgement, Delivery};
use super::{Admission, Courier, CourierError, DeliveryRefusal, FlushMode};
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
    let forwarder = Arc::new(DirectoryForwarder::new(directory.to_owned()));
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
            Ok((name, bytes)) => {
                let (courier, directory) = (courier.clone(), directory.to_owned());
                let credit = move || credit_acknowledgement(&courier, &directory, &name, &bytes);
                blocking(credit).await??.into_iter().for_each(&mut *reply);
            }
            Err(error) => reply(problem(&error)),
        }
    }
    for found in deliveries(directory)? {
        match found {
            Ok(exported) if exported.delivery.destination == courier.public_key() => {
                let (courier, directory) = (courier.clone(), directory.to_owned());
                let import = move || import_one(&courier, &directory, &exported);
                blocking(import).await?.into_iter().for_each(&mut *reply);
            }
            Ok(_) => {}
            Err(error) => reply(problem(&error)),
        }
    }
    Ok(())
}

fn problem(error: &impl std::fmt::Display) -> CourierEvent {
    CourierEvent::Problem { what: error.to_string() }
}

/// Stores a bundle, and writes its acknowledgement to the directory. Reports an invalid name too.
fn import_one(
    courier: &Arc<Courier>,
    directory: &Path,
    exported: &ExportedBundle,
) -> Vec<CourierEvent> {
    let delivery = &exported.delivery;
    let id = delivery.receipt;
    let mut events = Vec::new();
    let (acknowledgement, is_new) = match store(courier, exported, &mut events) {
        Ok(stored) => stored,
        Err(reason) => {
            let reason = format!("cannot import the bundle of the receipt {id}: {reason}");
            return vec![problem(&reason)];
        }
    };
    events.push(match write_acknowledgement(directory, &exported.name, &acknowledgement) {
        Ok(()) => {
            let (sender, bytes) = (delivery.sender.clone(), delivery.bundle.bytes);
            CourierEvent::Imported { id, sender, bytes, is_new }
        }
        Err(error) => problem(&error),
    });
    events
}

/// Stores a bundle, without an invalid name. Returns its acknowledgement, and whether the bundle is
/// new.
fn store(
    courier: &Arc<Courier>,
    exported: &ExportedBundle,
    events: &mut Vec<CourierEvent>,
) -> Result<(Vec<u8>, bool), String> {
    let refused = |refusal: DeliveryRefusal| refusal.to_string();
    let mut incoming =
        match courier.admit(exported.delivery.clone(), &exported.signature).map_err(refused)? {
            Admission::Already(acknowledgement) => return Ok((acknowledgement, false)),
            Admission::Open(incoming) => incoming,
        };
    let named = exported.signed_name().map_err(|error| error.to_string()).and_then(|signed| {
        let set_name = |signed: Vec<u8>| incoming.set_name(&signed);
        signed.map_or(Ok(()), set_name).map_err(|error| error.to_string())
    });
    if let Err(reason) = named {
        let id = exported.delivery.receipt;
        let text = format!("the bundle of the receipt {id} is imported without a name: {reason}");
        events.push(problem(&text));
    }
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

/// Credits an acknowledgement. Returns `None` if it is for another node, or has no effect.
fn credit_acknowledgement(
    courier: &Courier,
    directory: &Path,
    name: &ExportName,
    bytes: &[u8],
) -> Result<Option<CourierEvent>, MediaError> {
    let acknowledgement = match Acknowledgement::from_bytes(bytes) {
        Ok(acknowledgement) => acknowledgement,
        Err(error) => {
            return Ok(Some(problem(&format!("the acknowledgement `{name}` is invalid: {error}"))));
        }
    };
    let delivery = acknowledgement.delivery();
    if delivery.carrier != courier.public_key() {
        return Ok(None);
    }
    let Some(receipt) = courier.store().receipt(&delivery.receipt).map_err(CourierError::from)?
    else {
        // The receipt was credited earlier, or dropped.
        clear(directory, name)?;
        return Ok(None);
    };
    let exported = match courier.peer_for(receipt.destination.as_ref()) {
        Ok(peer) => Delivery::of(&receipt, peer.public_key, courier.public_key()),
        Err(reason) => return Ok(Some(problem(&reason))),
    };
    if ExportName::of(delivery) != *name || !acknowledgement.answers(&exported) {
        let reason = format!(
            "the acknowledgement `{name}` belongs to a different delivery, or was signed with a \
            key that is not pinned"
        );
        return Ok(Some(problem(&reason)));
    }
    let credit = courier.settings().credit(&receipt.bundle, delivery.hops);
    let credited = courier.store().acknowledge(&acknowledgement, credit, courier.now_ms(), None);
    let is_credited = credited.map_err(CourierError::from)?;
    while courier.archive().map_err(CourierError::from)? > 0 {}
    clear(directory, name)?;
    Ok(is_credited.then_some(CourierEvent::Credited { id: receipt.id, credit }))
}
