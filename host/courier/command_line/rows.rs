//! The courier's lists as tables, for a terminal.

use compute_interface::table::Heading::{self, Number, Status, Text};
use indicatif::HumanBytes;

use super::count;
use super::show::from_now;
use crate::base::time::timestamp;
use crate::events::{Acknowledged, CourierEvent, PeerLine, ReceivedBundle, Rewards};
use crate::wire::{Receipt, ReceiptState};

type Headings = &'static [Heading<'static>];

const RECEIPTS: Headings = &[
    Text("id"),
    Text("name"),
    Number("size"),
    Text("sender"),
    Text("to"),
    Number("tries"),
    Status("state"),
    Text("error"),
];
const ACKNOWLEDGED: Headings =
    &[Text("id"), Number("size"), Text("sender"), Text("to"), Text("stored"), Number("credit")];
const RECEIVED: Headings = &[
    Text("id"),
    Text("name"),
    Number("size"),
    Text("sender"),
    Text("carrier"),
    Text("stored"),
    Text("path"),
];
const REWARDS: Headings =
    &[Text("destination"), Number("bundles"), Number("size"), Number("credit")];
const PEERS: Headings = &[Text("name"), Text("key"), Text("address"), Text("default")];

/// Returns the headings and the rows of an event that belongs to a list.
pub fn of(event: &CourierEvent) -> Option<(Headings, Vec<Vec<String>>)> {
    Some(match event {
        CourierEvent::Receipt(it) => (RECEIPTS, vec![receipt(it)]),
        CourierEvent::Acknowledged(it) => (ACKNOWLEDGED, vec![acknowledged(it)]),
        CourierEvent::Received(it) => (RECEIVED, vec![received(it)]),
        CourierEvent::Rewards(it) if it.receipts > 0 => (REWARDS, rewards(it)),
        CourierEvent::Peer(it) => (PEERS, vec![peer(it)]),
        _ => return None,
    })
}

fn receipt(receipt: &Receipt) -> Vec<String> {
    vec![
        receipt.id.to_string(),
        receipt.name.as_ref().map_or("", |name| name.as_str()).to_owned(),
        HumanBytes(receipt.bundle.bytes).to_string(),
        receipt.sender.to_string(),
        receipt.destination.as_ref().map_or("(default)", |name| name.as_str()).to_owned(),
        receipt.attempts.to_string(),
        match receipt.state {
            ReceiptState::Pending => format!("due {}", from_now(receipt.due_ms)),
            ReceiptState::Dead => "dead".to_owned(),
        },
        receipt.last_error.clone().unwrap_or_default(),
    ]
}

fn acknowledged(acknowledged: &Acknowledged) -> Vec<String> {
    let Acknowledged { id, bundle, sender, destination, stored_ms, credit, .. } = acknowledged;
    vec![
        id.to_string(),
        HumanBytes(bundle.bytes).to_string(),
        sender.to_string(),
        destination.clone(),
        timestamp(*stored_ms),
        count(*credit),
    ]
}

fn received(received: &ReceivedBundle) -> Vec<String> {
    let ReceivedBundle { carrier, carrier_name, path, .. } = received;
    let mut place =
        if received.is_stored { path.display().to_string() } else { "dropped".to_owned() };
    place.extend(received.mark().map(|mark| format!(" ({mark})")));
    place.extend(received.inbox_notes().map(|note| format!(" ({note})")));
    vec![
        received.id.to_string(),
        received.name.as_ref().map_or("", |name| name.as_str()).to_owned(),
        HumanBytes(received.bundle.bytes).to_string(),
        received.sender.to_string(),
        carrier_name.as_ref().map_or(carrier.as_str(), |name| name.as_str()).to_owned(),
        timestamp(received.stored_ms),
        place,
    ]
}

fn rewards(rewards: &Rewards) -> Vec<Vec<String>> {
    let row = |name: &str, receipts, bytes, credit| {
        vec![name.to_owned(), count(receipts), HumanBytes(bytes).to_string(), count(credit)]
    };
    let rows = rewards.destinations.iter().map(|of| {
        let name = of.name.as_ref().map_or(of.destination.as_str(), |name| name.as_str());
        row(name, of.receipts, of.bytes, of.credit)
    });
    rows.chain([row("in all", rewards.receipts, rewards.bytes, rewards.credit)]).collect()
}

fn peer(peer: &PeerLine) -> Vec<String> {
    vec![
        peer.name.to_string(),
        peer.public_key.clone(),
        peer.address.as_deref().unwrap_or("by directory").to_owned(),
        if peer.is_default { "yes" } else { "no" }.to_owned(),
    ]
}
