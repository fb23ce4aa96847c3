//! Versions of a file: with renamed and replaced peers, on media, and after a restore.
//! `host/courier/identity/tests.rs` has the model of the promise.

use std::process::Command;

use super::proxy::{Fault, Proxy};
use super::{Side, pair};
use crate::support::Message;

/// Returns the content of the newest version of each file.
#[track_caller]
fn newest(side: &Side) -> Vec<String> {
    let mut lines = side.json("list --received");
    lines.retain(|line| line["is_newest"] == true);
    let paths = lines.iter().map(|line| side.here.path(line["path"].as_str().unwrap()));
    paths.map(|path| std::fs::read_to_string(path).unwrap()).collect()
}

#[track_caller]
fn deliver(carrier: &Side, content: &str) -> String {
    let id = carrier.send(content.as_bytes(), "");
    carrier.run("flush").output();
    id
}

fn rebuild(side: &Side) {
    std::fs::remove_dir_all(side.store().join("queue")).unwrap();
    assert_eq!(side.run("fsck").code, 0);
}

/// Exports all pending bundles to a new directory, and returns its path.
fn export(carrier: &Side, name: &str) -> String {
    let stick = carrier.here.path(name);
    std::fs::create_dir(&stick).unwrap();
    assert_eq!(carrier.run(&format!("export {name}")).code, 0);
    stick.display().to_string()
}

/// Removes the files of a medium whose names contain `part`.
fn remove(stick: &str, part: &str) {
    for entry in std::fs::read_dir(stick).unwrap().map(Result::unwrap) {
        if entry.file_name().to_str().unwrap().contains(part) {
            std::fs::remove_file(entry.path()).unwrap();
        }
    }
}

#[test]
fn equal_bytes_arrive_under_each_name_and_are_credited_once() {
    let (carrier, destination, _node) = pair();
    let ids = ["A", "A", "B", "A"].map(|content| deliver(&carrier, content));
    assert!(ids[0] == ids[1] && ids[0] != ids[3], "{ids:?}");
    assert_eq!(newest(&destination), ["A"]);
    carrier.send(b"A", "--name tuesday.txt");
    carrier.run("flush").output();
    assert_eq!(newest(&destination), ["A", "A"]);
    assert_eq!((carrier.credit(), &carrier.json("rewards")[0]["bytes"]), ((2, 4), &2.into()));
    assert_eq!(destination.run("list --received").output().matches("(superseded)").count(), 2);
}

#[test]
fn a_peer_is_known_by_its_key() {
    let (carrier, destination, node) = pair();
    let without_name = |to: &str| {
        let input = carrier.here.file("input", "unnamed");
        let line = carrier.send_input(&input, &format!("--json --to {to}"));
        serde_json::from_str::<serde_json::Value>(&line).unwrap()["was"].clone()
    };
    assert_eq!(without_name("bob"), "new");
    let delivered = deliver(&carrier, "A");
    carrier.send(b"waits", "--name other");
    assert!(carrier.run("peer remove bob").stderr.contains("bundles wait for `bob`"));
    carrier.add_peer("robert", &destination.key(), &node.url());
    assert_eq!(carrier.send(b"A", "--to robert"), delivered);
    assert_eq!(without_name("robert"), "acknowledged");

    let successor = Side::new();
    successor.add_peer("alice", &carrier.key(), "");
    let other = successor.serve();
    carrier.add_peer("bob", &successor.key(), &other.url());
    assert_eq!(without_name("bob"), "new");
    deliver(&carrier, "A");
    assert_eq!(newest(&destination), ["unnamed", "A", "waits"]);
    assert_eq!(newest(&successor), ["unnamed", "A"]);
}

#[test]
fn media_that_arrive_out_of_order_are_sorted() {
    let (carrier, destination) = Side::pair("");
    carrier.add_peer("bob", &destination.key(), "");
    let first = carrier.send(b"A", "");
    let early = export(&carrier, "early");
    carrier.send(b"B", "");
    let late = export(&carrier, "late");
    remove(&late, &first);
    for stick in [&late, &early] {
        destination.run(&format!("import {stick}")).output();
    }
    assert_eq!(newest(&destination), ["B"]);
    carrier.run("import early").output();
    carrier.run("import late").output();
    assert_eq!(carrier.json("send bundle.bin")[0]["was"], "acknowledged");
}

#[test]
fn a_file_that_has_arrived_without_its_version_is_sent_again() {
    let (carrier, destination, _node) = pair();
    let id = carrier.send(b"A", "");
    let stick = export(&carrier, "stick");
    remove(&stick, ".version");
    destination.run(&format!("import {stick}")).output();
    for command in ["import stick", "flush --retry-for 0s"] {
        let ran = carrier.run(command);
        assert!(ran.code == 1 && ran.stderr.contains("drop the receipt"), "{ran:?}");
        assert_eq!(carrier.ids("--pending"), [&*id]);
    }
    carrier.run(&format!("drop {id}")).output();
    deliver(&carrier, "A");
    assert_eq!(destination.json("list --received")[1]["name"], "bundle.bin");
}

#[test]
fn a_missing_or_false_confirmation_keeps_the_receipt() {
    let (carrier, destination, node) = pair();
    let proxy = Proxy::between(&carrier, &destination, &node);
    proxy.set(Fault::Change(|mut reply: Message| {
        reply.headers.insert("courier-confirmation".to_owned(), "AAAA".to_owned());
        reply.to_bytes()
    }));
    carrier.send(b"A", "");
    let ran = carrier.run("flush --retry-for 0s");
    assert!(ran.code == 1 && ran.stderr.contains("in its confirmation"), "{ran:?}");

    proxy.set(Fault::Change(|mut reply: Message| {
        reply.headers.remove("courier-confirmation");
        reply.to_bytes()
    }));
    carrier.send(b"B", "--name other");
    let ran = carrier.run("flush --retry-for 0s");
    assert_eq!((ran.code, ran.stderr.matches("does not confirm").count()), (1, 1), "{ran:?}");
    assert_eq!((carrier.ids("--pending").len(), carrier.credit()), (2, (0, 0)));

    proxy.set(Fault::None);
    carrier.run("flush").output();
    assert_eq!(carrier.credit(), (2, 2));
}

#[test]
fn a_dropped_version_may_have_arrived() {
    let (carrier, destination, node) = pair();
    let proxy = Proxy::between(&carrier, &destination, &node);
    deliver(&carrier, "A");
    proxy.set(Fault::DropReply);
    let lost = carrier.send(b"B", "");
    assert_eq!(carrier.run("flush --retry-for 0s").code, 1);
    carrier.run(&format!("drop {lost}")).output();
    rebuild(&carrier);
    proxy.set(Fault::None);
    deliver(&carrier, "A");
    assert_eq!(newest(&destination), ["A"]);
}

#[test]
fn a_restored_carrier_learns_of_a_later_version() {
    let (carrier, destination, _node) = pair();
    carrier.send(b"A", "");
    let backup = carrier.here.path("backup");
    let copied = Command::new("cp").arg("-a").arg(carrier.store()).arg(&backup).status();
    assert!(copied.unwrap().success());
    deliver(&carrier, "B");
    std::fs::remove_dir_all(carrier.store()).unwrap();
    std::fs::rename(backup, carrier.store()).unwrap();
    let ran = carrier.run("flush");
    assert!(ran.code == 1 && ran.stderr.contains("`bundle.bin` on `bob`"), "{ran:?}");
    deliver(&carrier, "A");
    assert_eq!(newest(&destination), ["A"]);
}

#[test]
fn a_flush_reports_each_cause_once() {
    let (carrier, destination, _node) = pair();
    for name in ["one", "two", "three"] {
        carrier.send(name.as_bytes(), &format!("--name {name} --expires 1s"));
    }
    carrier.send(b"waits", "");
    destination.run("peer remove alice").output();
    std::thread::sleep(std::time::Duration::from_secs(1));
    let ran = carrier.run("flush --retry-for 2s");
    let counts = ["has expired", "not a peer"].map(|cause| ran.stderr.matches(cause).count());
    assert_eq!((ran.code, counts), (1, [1, 1]), "{ran:?}");
    assert!(ran.stdout.contains("3 now dead") && !ran.stdout.contains("1 of 1 tries"), "{ran:?}");
}

#[test]
fn a_relayed_sealed_bundle_may_replace_any_file() {
    let (relay, destination, _node) = pair();
    let origin = Side::new();
    origin.add_peer("relay", &relay.key(), "");
    origin.add_peer("bob", &destination.key(), "");
    relay.add_peer("origin", &origin.key(), "");
    let first = deliver(&relay, "A");
    origin.here.file("bundle.bin", "secret");
    let sealed = origin.run("send bundle.bin --to relay --seal=bob").stdout;
    relay.run(&format!("import {}", export(&origin, "stick"))).output();
    relay.run(&format!("onward {sealed} --to bob")).output();
    let second = deliver(&relay, "A");
    assert!(second != first && deliver(&relay, "A") == second);
    assert_eq!(newest(&destination), ["A"]);
}

#[test]
fn a_folder_is_credited_once_under_any_name() {
    let (carrier, _destination, _node) = pair();
    std::fs::create_dir(carrier.here.path("folder")).unwrap();
    carrier.here.file("folder/file", "content");
    let [(first, _), second] = ["monday", "tuesday"].map(|name| {
        assert_eq!(carrier.run(&format!("send folder --name {name}")).code, 0);
        carrier.run("flush").output();
        rebuild(&carrier);
        carrier.credit()
    });
    assert_eq!(second, (first, 2));
}
