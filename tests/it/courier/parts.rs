//! Parts of a bundle as requests: who may continue it, and what happens to parts that are wrong,
//! stalled or abandoned.

use std::fs::File;
use std::io::Write as _;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use compute_base::key::NodeKey;
use compute_courier::wire::{Acknowledgement, Delivery};

use super::Side;
use super::wire::{deliver, delivery, part_request};
use crate::support::raw_http::{connect, exchange};
use crate::support::{Message, TestNode, noise, wait_until};

/// A node with two peers, whose keys have the secrets 5 and 6.
fn setup(settings: &str) -> (Side, TestNode, [NodeKey; 2]) {
    let side = Side::with(settings);
    let keys = [5, 6].map(|secret| NodeKey::from_secret([secret; NodeKey::BYTES]));
    for (name, key) in ["alice", "carol"].iter().zip(&keys) {
        side.add_peer(name, &key.public().to_string(), "");
    }
    let node = side.serve();
    (side, node, keys)
}

/// Returns the number of bytes that the node says it has.
#[track_caller]
fn arrived(address: SocketAddr, delivery: &Delivery, key: &NodeKey) -> u64 {
    let response = exchange(address, &part_request("HEAD", delivery, key, (0, b""))).unwrap();
    assert_eq!(response.status(), 204);
    response.headers["upload-offset"].parse().unwrap()
}

fn send_part(
    address: SocketAddr,
    delivery: &Delivery,
    key: &NodeKey,
    part: (u64, &[u8]),
) -> Message {
    exchange(address, &part_request("PATCH", delivery, key, part)).expect("the node responds")
}

/// Returns the files of partial bundles.
fn partial(side: &Side) -> Vec<PathBuf> {
    let files = std::fs::read_dir(side.store().join("partial")).into_iter().flatten();
    files.map(|file| file.unwrap().path()).collect()
}

/// Makes a partial bundle look as if its last byte had arrived earlier.
fn age(side: &Side, by: Duration) {
    let file = File::options().append(true).open(&partial(side)[0]).unwrap();
    file.set_modified(SystemTime::now() - by).unwrap();
}

#[test]
fn a_carrier_continues_its_own_bundle_only() {
    let (side, node, [alice, carol]) = setup("");
    let (bundle, to) = (noise(1, 300_000), side.key().parse().unwrap());
    let (own, of_carol) = (delivery(&bundle, &alice, to), delivery(&bundle, &carol, to));
    let first = send_part(node.address, &own, &alice, (0, &bundle[..100_000]));
    assert_eq!((first.status(), &*first.headers["upload-offset"]), (204, "100000"));
    assert_eq!(arrived(node.address, &of_carol, &carol), 0);

    let rest = (100_000, &bundle[100_000..]);
    send_part(node.address, &of_carol, &carol, rest).is_error(409, "wrong_offset");
    send_part(node.address, &own, &carol, rest).is_error(403, "wrong_signature");
    send_part(node.address, &own, &alice, (99_999, b"x")).is_error(409, "wrong_offset");
    let stranger = NodeKey::from_secret([7; NodeKey::BYTES]);
    let of_stranger = delivery(&bundle, &stranger, to);
    send_part(node.address, &of_stranger, &stranger, rest).is_error(403, "unknown_carrier");

    assert_eq!(arrived(node.address, &own, &alice), 100_000);
    let last = send_part(node.address, &own, &alice, rest);
    assert_eq!(last.status(), 201);
    assert!(Acknowledgement::from_bytes(&last.body).unwrap().answers(&own));
    assert_eq!(arrived(node.address, &own, &alice), 300_000);
    let again = send_part(node.address, &own, &alice, (300_000, b""));
    assert_eq!((again.status(), again.body), (200, last.body));
    assert!(std::fs::read(&side.received()[0]).unwrap() == bundle && partial(&side).is_empty());
}

#[test]
fn a_bundle_with_wrong_bytes_begins_again() {
    let (side, node, [alice, _]) = setup("");
    let bundle = noise(2, 300_000);
    let delivery = delivery(&bundle, &alice, side.key().parse().unwrap());
    let send = |offset, part: &[u8]| send_part(node.address, &delivery, &alice, (offset, part));
    assert_eq!(send(0, &[7; 100_000]).status(), 204);
    send(100_000, &bundle[100_000..]).is_error(422, "wrong_digest");
    assert_eq!(arrived(node.address, &delivery, &alice), 0);
    send(0, &[&bundle[..], b"more"].concat()).is_error(422, "wrong_length");
    let offset = arrived(node.address, &delivery, &alice);
    assert_eq!(send(offset, &bundle[offset as usize..]).status(), 201);
    assert!(std::fs::read(&side.received()[0]).unwrap() == bundle);
}

#[test]
fn a_new_connection_takes_over_from_a_silent_one() {
    let (side, node, [alice, _]) = setup("");
    let bundle = noise(3, 1_000_000);
    let delivery = delivery(&bundle, &alice, side.key().parse().unwrap());
    let request = part_request("PATCH", &delivery, &alice, (0, &bundle));
    let mut silent = connect(node.address);
    silent.write_all(&request[..600_000]).unwrap();
    let bytes = || partial(&side).first().map_or(0, |file| file.metadata().unwrap().len());
    wait_until("the first bytes to be written", || bytes() > 0);
    let offset = arrived(node.address, &delivery, &alice);
    assert!((1..600_000).contains(&offset), "{offset}");
    // The rest of the former request does not count any more.
    let _ = silent.write_all(&request[600_000..]);
    let rest = (offset, &bundle[offset as usize..]);
    assert_eq!(send_part(node.address, &delivery, &alice, rest).status(), 201);
    assert!(std::fs::read(&side.received()[0]).unwrap() == bundle);
}

#[test]
fn partial_bundles_use_their_carriers_quota_until_they_expire() {
    let (side, mut node, [alice, carol]) = setup("received_bytes_max = 1000000");
    let to = side.key().parse().unwrap();
    let (long, other) = (noise(4, 800_000), noise(5, 700_000));
    let (first, second) = (delivery(&long, &alice, to), delivery(&other, &alice, to));
    let begin = |node: &TestNode| {
        let part = (0, &long[..400_000]);
        assert_eq!(send_part(node.address, &first, &alice, part).status(), 204);
    };
    begin(&node);
    for _ in 0..2 {
        deliver(node.address, &other, &second, &alice).is_error(503, "quota_full");
        let small = noise(6, 100_000);
        let of_carol = delivery(&small, &carol, to);
        assert!(deliver(node.address, &small, &of_carol, &carol).status() < 300);
        node = node.restart();
        assert_eq!(arrived(node.address, &first, &alice), 400_000);
    }
    age(&side, Duration::from_secs(11 * 60));
    assert_eq!(deliver(node.address, &other, &second, &alice).status(), 201);
    assert!(partial(&side).is_empty(), "an abandoned bundle makes way for others of its carrier");

    side.run(&format!("drop {}", second.receipt)).output();
    begin(&node);
    age(&side, Duration::from_secs(8 * 24 * 60 * 60));
    let node = node.restart();
    wait_until("the partial bundle to expire", || partial(&side).is_empty());
    assert_eq!(arrived(node.address, &first, &alice), 0);
}

/// The signature of a carrier takes the place of a token, for each of its requests.
#[test]
fn a_carrier_needs_no_token() {
    let created = Side::new().here.run("token new alice --permission run").output();
    let (side, node, [alice, _]) = setup(&created[created.find("[tokens").unwrap()..]);
    let bundle = noise(7, 1_000);
    let sent = delivery(&bundle, &alice, side.key().parse().unwrap());
    assert_eq!(arrived(node.address, &sent, &alice), 0);
    assert_eq!(send_part(node.address, &sent, &alice, (0, &bundle)).status(), 201);
}
