//! Names of files, which travel with their bundles.

use compute_base::key::NodeKey;
use compute_courier::wire::{BundleVersion, Delivery, FileAttributes};
use data_encoding::BASE64;

use super::Side;
use super::wire::{delivery, head, headers};
use crate::support::raw_http::exchange;
use crate::support::{Message, TestNode, noise, wait_until};

/// Returns the names that a list shows; an empty one for a bundle without a name.
#[track_caller]
fn names(side: &Side, which: &str) -> Vec<String> {
    let lines = side.json(&format!("list {which}"));
    let name = |line: &serde_json::Value| line["name"].as_str().unwrap_or_default().to_owned();
    lines.iter().map(name).collect()
}

/// Sends a file whose name may contain spaces.
#[track_caller]
fn send(side: &Side, file: &str, options: &[&str]) -> crate::support::Ran {
    let words = ["compute", "courier", "send", file, "alice"];
    side.here.node(words.iter().chain(options))
}

#[test]
fn a_file_keeps_its_name_on_each_node() {
    let (first, second) = Side::pair("");
    let third = Side::new();
    let (last, node) = (third.serve(), second.serve());
    third.add_peer("second", &second.key(), "");
    second.add_peer("carol", &third.key(), &last.url());
    first.add_peer("bob", &second.key(), &node.url());
    // The second file arrives in parts.
    for (name, bytes) in [("Foto \u{e4}.jpg", 1_000), ("clip.mkv", 300_000)] {
        first.here.file(name, noise(1, bytes));
        send(&first, name, &[]).output();
    }
    let expected = ["Foto \u{e4}.jpg", "clip.mkv"];
    assert_eq!(names(&first, "--pending"), expected);
    first.run("flush").output();
    assert_eq!(names(&second, "--received"), expected);
    let listed = second.run("list --received").output();
    assert!(listed.contains("\"Foto \u{e4}.jpg\""), "{listed}");
    let id = &second.json("list --received")[1]["id"];
    second.run(&format!("onward {} --to carol", id.as_str().unwrap())).output();
    wait_until("the bundle to arrive", || !third.received().is_empty());
    assert_eq!(names(&third, "--received"), ["clip.mkv"]);
}

#[test]
fn a_name_that_is_no_file_name_is_refused() {
    let side = Side::new();
    side.here.file("a\nb", "one");
    send(&side, "a\nb", &[]).is_error("add `--name NAME`");
    send(&side, "a\nb", &["--name", "ab"]).output();
    side.here.file("c", "two");
    for name in ["../c", "a/b", "..", "", "a\nb"] {
        let ran = send(&side, "c", &["--name", name]);
        ran.is_error("the name of a bundle's file");
    }
    send(&side, "c", &["--name", "d e.txt"]).output();
    assert_eq!(names(&side, ""), ["ab", "d e.txt"]);
    send(&side, "c", &[]).output();
    assert_eq!(names(&side, ""), ["ab", "d e.txt", "c"]);
}

/// Starts a node that knows one carrier, and returns the carrier's key.
pub fn receiver() -> (Side, TestNode, NodeKey) {
    let (side, key) = (Side::new(), NodeKey::from_secret([5; NodeKey::BYTES]));
    side.add_peer("alice", &key.public().to_string(), "");
    let node = side.serve();
    (side, node, key)
}

/// Delivers a bundle as the first version of the file `name`.
pub fn deliver_named(
    node: &TestNode,
    bundle: &[u8],
    sent: &Delivery,
    key: &NodeKey,
    name: &str,
) -> Message {
    let (name, attributes) = (name.parse().unwrap(), FileAttributes::default());
    let version = BundleVersion { name, order: 1, newest: 1, attributes, increment: None };
    let mut headers = headers(sent, key);
    headers.push(("courier-version", BASE64.encode(&version.sign(sent, key))));
    exchange(node.address, &[head(&headers), bundle.to_vec()].concat()).unwrap()
}

#[test]
fn a_name_without_a_version_is_refused() {
    let (side, node, key) = receiver();
    let sent = delivery(b"one", &key, side.key().parse().unwrap());
    let mut headers = headers(&sent, &key);
    headers.push(("courier-name", "AAAA".to_owned()));
    let refusal = exchange(node.address, &[head(&headers), b"one".to_vec()].concat()).unwrap();
    refusal.is_error(422, "malformed");
    // Only a signed refusal would end the receipt.
    assert!(refusal.text().contains("upgrade the carrier") && refusal.json()["refusal"].is_null());
    assert!(side.received().is_empty());
}

#[test]
fn names_travel_on_removable_media() {
    let (carrier, destination) = Side::pair("");
    carrier.add_peer("bob", &destination.key(), "");
    let ids = ["one.txt", "two.txt"].map(|name| {
        carrier.here.file(name, name);
        send(&carrier, name, &[]).output()
    });
    let stick = carrier.here.path("stick");
    std::fs::create_dir(&stick).unwrap();
    carrier.run("export stick");
    let mut files = std::fs::read_dir(&stick).unwrap().map(|entry| entry.unwrap().path());
    let end = format!("{}.version", ids[0].trim());
    let damaged = files.find(|path| path.to_string_lossy().ends_with(&end));
    std::fs::write(damaged.unwrap(), "damaged").unwrap();
    let import = format!("import {}", stick.display());
    let ran = destination.run(&import);
    assert!(ran.code == 1 && ran.stderr.contains("export it again"), "{ran:?}");
    assert_eq!(names(&destination, "--received"), ["two.txt"]);
    carrier.run("export stick");
    destination.run(&import).output();
    assert_eq!(names(&destination, "--received"), ["two.txt", "one.txt"]);
    carrier.run("import stick").output();
    assert_eq!(std::fs::read_dir(&stick).unwrap().count(), 0, "nothing stays on the stick");
}

#[test]
fn a_rebuilt_database_has_the_names() {
    let (carrier, destination) = Side::pair("");
    let node = destination.serve();
    carrier.add_peer("bob", &destination.key(), &node.url());
    carrier.here.file("photo.jpg", "photo");
    send(&carrier, "photo.jpg", &[]).output();
    carrier.run("flush").output();
    carrier.here.file("text.txt", "text");
    send(&carrier, "text.txt", &[]).output();
    assert_eq!(node.stop(), 0);
    for (side, which, name) in
        [(&carrier, "--pending", "text.txt"), (&destination, "--received", "photo.jpg")]
    {
        side.run("fsck").output();
        std::fs::remove_dir_all(side.store().join("queue")).unwrap();
        assert_eq!(side.run("fsck").code, 0);
        assert_eq!(names(side, which), [name]);
    }
}
