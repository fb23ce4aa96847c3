//! The default destination, and bundles that are sent before there is one.

use super::Side;
use crate::support::{TestNode, wait_until};

/// Starts a node that is the peer `name` of `carrier`.
fn peer_of(carrier: &Side, name: &str) -> TestNode {
    let peer = Side::new();
    peer.add_peer("anna", &carrier.key(), "");
    let node = peer.serve();
    carrier.add_peer(name, &peer.key(), &node.url());
    node
}

#[test]
fn a_bundle_that_is_sent_again_with_to_is_credited_once() {
    let anna = Side::new();
    let waiting = anna.send(b"bundle", "alice");
    let bob = peer_of(&anna, "bob");
    assert_eq!(anna.json("send bundle.bin alice --to bob")[0]["replaces"], waiting);
    anna.run("flush").output();
    anna.configure("destination = \"bob\"");
    anna.run("flush").output();
    assert_eq!((bob.count("courier_received"), anna.credit()), (1, (1, 1)));
}

#[test]
fn a_flush_merges_two_receipts_for_one_destination() {
    let anna = Side::new();
    let bob = peer_of(&anna, "bob");
    anna.send(b"credited", "--name other alice --to bob");
    anna.run("flush").output();
    anna.send(b"pending", "alice --to bob");
    anna.send(b"credited", "--name other alice");
    anna.send(b"pending", "alice");
    anna.run("peer default bob").output();
    let ran = anna.run("flush");
    let ended = [ran.stderr.matches("is merged into"), ran.stdout.matches("bob still has it")];
    assert_eq!((ran.code, ended.into_iter().flatten().count()), (0, 2), "{ran:?}");
    assert_eq!((bob.count("courier_received"), anna.credit()), (2, (2, 2)));
    assert!(anna.files("bundles", "bundle").is_empty());
    anna.run("fsck").output();
    assert!(anna.ids("").is_empty());
}

#[test]
fn a_new_default_neither_repeats_nor_loses_a_delivery() {
    let anna = Side::new();
    let (bob, carol) = (peer_of(&anna, "bob"), peer_of(&anna, "carol"));
    anna.send(b"bundle", "alice");
    anna.run("peer default bob").output();
    anna.run("flush").output();
    anna.run("peer default carol").output();
    anna.send(b"bundle", "alice --to bob");
    anna.send(b"bundle", "alice");
    anna.run("flush").output();
    assert_eq!((bob.count("courier_received"), carol.count("courier_received")), (1, 1));
}

#[test]
fn a_running_node_applies_a_new_default_at_once() {
    let anna = Side::new();
    let bob = peer_of(&anna, "bob");
    anna.run("peer default nobody").is_error("no peer has the name");
    let _node = anna.serve();
    anna.send(b"bundle", "alice");
    assert_eq!(anna.json("peer default bob")[0]["is_default"], true);
    wait_until("the delivery", || bob.count("courier_received") == 1);
    anna.run("peer remove bob").output();
    assert!(anna.json("send bundle.bin carol")[0]["to"].is_null());
}
