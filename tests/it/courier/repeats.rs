//! A repeated `send`: the bundle travels again only if the receiver no longer has it.

use std::fs;

use super::proxy::{Fault, Proxy};
use super::{Side, pair};
use crate::support::{Message, TestNode, noise};

const SEND: &str = "send --files small large site";
const FILES: [&str; 3] = ["small", "large", "site/page"];

/// Creates a carrier that has delivered two files and a folder to an inbox.
fn delivered() -> (Side, Side, TestNode) {
    let (carrier, destination) = Side::pair("");
    destination.configure("inbox = '../in'");
    let node = destination.serve();
    carrier.add_peer("bob", &destination.key(), &node.url());
    for (name, bytes) in FILES.into_iter().zip([10, 300_000, 20]) {
        carrier.here.file(name, noise(1, bytes));
    }
    assert_eq!(forwarded(&carrier), 3);
    (carrier, destination, node)
}

/// Sends all files, and returns the number of bundles that have travelled.
#[track_caller]
fn forwarded(carrier: &Side) -> usize {
    assert_eq!(carrier.run(SEND).code, 0);
    carrier.run("flush").output().matches("forwarded to bob").count()
}

fn in_inbox(destination: &Side) -> [bool; 3] {
    FILES.map(|name| destination.here.path("in/alice").join(name).exists())
}

#[test]
fn a_repeat_travels_only_if_the_receiver_has_lost_it() {
    let (carrier, destination, _node) = delivered();
    let (credit, inbox) = (carrier.credit(), destination.here.path("in/alice"));
    fs::rename(&inbox, destination.here.path("moved")).unwrap();
    assert_eq!((forwarded(&carrier), in_inbox(&destination)), (0, [false; 3]), "in the store");
    fs::rename(destination.here.path("moved"), &inbox).unwrap();
    destination.run("prune --older-than 0s").output();
    assert_eq!((forwarded(&carrier), destination.received().len()), (0, 0), "in the inbox");
    assert_eq!((carrier.credit(), carrier.files("bundles", "bundle").len()), (credit, 0));

    fs::remove_file(inbox.join("large")).unwrap();
    fs::remove_file(inbox.join("site/page")).unwrap();
    fs::write(inbox.join("small"), "an edit").unwrap();
    assert_eq!((forwarded(&carrier), in_inbox(&destination)), (3, [true; 3]));
    assert_eq!(fs::read(inbox.join("small")).unwrap(), noise(1, 10));
    assert_eq!((forwarded(&carrier), carrier.credit().0), (0, credit.0));

    fs::remove_dir_all(&inbox).unwrap();
    destination.received().iter().for_each(|path| fs::write(path, "damaged").unwrap());
    assert_eq!((forwarded(&carrier), in_inbox(&destination)), (3, [true; 3]));
    carrier.run("fsck").output();
}

#[test]
fn a_repeat_needs_no_network_until_the_flush() {
    let (carrier, destination, node) = delivered();
    let mut first = carrier.ids("--acked");
    first.sort();
    assert_eq!(node.stop(), 0);
    for _ in 0..2 {
        let mut ids: Vec<_> = carrier.run(SEND).stdout.lines().map(str::to_owned).collect();
        ids.sort();
        assert_eq!((&ids, carrier.ids("--pending").len()), (&first, 3));
    }
    assert_eq!(carrier.run("flush --retry-for 0s").code, 1);

    // A stick cannot ask.
    fs::remove_dir_all(destination.here.path("in/alice")).unwrap();
    let (stick, (credit, _)) = (carrier.here.path("stick"), carrier.credit());
    fs::create_dir(&stick).unwrap();
    carrier.run("export stick").output();
    destination.run(&format!("import {}", stick.display())).output();
    carrier.run("import stick").output();
    assert_eq!((in_inbox(&destination), carrier.credit().0), ([true; 3], credit));
    assert!(carrier.ids("--pending").is_empty());
}

#[test]
fn a_repeat_travels_without_a_valid_answer() {
    let (carrier, destination, node) = delivered();
    let proxy = Proxy::between(&carrier, &destination, &node);
    proxy.set(Fault::Change(|mut reply: Message| {
        reply.headers.insert("courier-held".to_owned(), "AAAA".to_owned());
        reply.to_bytes()
    }));
    assert_eq!(forwarded(&carrier), 3);
}

#[test]
fn a_repeat_without_a_name_is_asked_for_too() {
    let (carrier, destination, _node) = pair();
    let file = carrier.here.file("file", "unnamed");
    let send = |words| carrier.send_input(&file, words);
    let stored = || {
        carrier.run("flush").output();
        destination.received().len()
    };
    let first = send("");
    assert_eq!((stored(), send(""), stored()), (1, first.clone(), 1));
    destination.run(&format!("drop {first}")).output();
    for _ in 0..2 {
        send("");
        assert_eq!(stored(), 1);
    }
    send("");
    send("--again");
    assert_eq!(stored(), 2);
}

#[test]
fn a_restored_carrier_makes_its_repeat_the_newest_version() {
    let (carrier, destination, _node) = delivered();
    carrier.here.run("backup copy").output();
    carrier.send(b"later", "--name small");
    carrier.run("flush").output();
    fs::remove_dir_all(carrier.here.path("node-data")).unwrap();
    fs::rename(carrier.here.path("copy"), carrier.here.path("node-data")).unwrap();
    assert_eq!(forwarded(&carrier), 1);
    assert_eq!(fs::read(destination.here.path("in/alice/small")).unwrap(), noise(1, 10));
}
