//! Bundles that are sealed for one node.

use std::fs;
use std::path::Path;
use std::time::SystemTime;

use compute_base::key::Keyring;
use compute_base::private_file::replace;
use compute_courier::sealed::SealedHeader;

use super::names::receiver;
use super::proxy::{Fault, Proxy};
use super::wire::{deliver, delivery};
use super::{Side, pair};
use crate::support::{noise, wait_until};

const SECRET: &[u8] = b"the plan of the house";

/// Content of a piece, as in `host/courier/sealed.rs`.
const PIECE_BYTES: usize = 64 << 10;

/// Returns whether a file below `directory`, or its name, tells what was sealed.
fn tells(directory: &Path) -> bool {
    let entries: Vec<_> = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap()).collect();
    entries.iter().any(|entry| {
        let has = |bytes: &[u8], what: &[u8]| bytes.windows(what.len()).any(|part| part == what);
        let is_directory = entry.file_type().unwrap().is_dir();
        let bytes = if is_directory { vec![] } else { fs::read(entry.path()).unwrap_or_default() };
        let mut texts = [bytes, entry.file_name().into_encoded_bytes()].into_iter();
        texts.any(|text| has(&text, SECRET) || has(&text, b"house.txt"))
            || (is_directory && tells(&entry.path()))
    })
}

#[test]
fn a_sealed_file_reaches_its_reader_whole() {
    let (carrier, destination, _node) = pair();
    // Before the file are its name and the length of that.
    let full = PIECE_BYTES - 1 - "0.bin".len();
    for (number, bytes) in [0, 1, full - 1, full, full + 1, 5 * PIECE_BYTES].into_iter().enumerate()
    {
        let (name, content) = (format!("{number}.bin"), noise(number as u64, bytes));
        carrier.here.file(&name, &content);
        let id = carrier.run(&format!("send {name} alice --seal")).output();
        assert_eq!(carrier.run("flush").code, 0);
        let saved = destination.run(&format!("save {}", id.trim_end())).output();
        assert_eq!(saved, format!("{name}\n"));
        assert!(fs::read(destination.here.path(&name)).unwrap() == content, "{bytes} bytes");
    }
    carrier.here.file("plans/house.txt", SECRET);
    let sent = carrier.run("send plans alice --seal=bob --name houses");
    assert_eq!(carrier.run("flush").code, 0);
    assert!(!tells(&carrier.state()) && !tells(&destination.state()));
    let saved = destination.run(&format!("save {}", sent.stdout.trim_end())).output();
    assert_eq!(saved, "houses\n");
    assert_eq!(fs::read(destination.here.path("houses/house.txt")).unwrap(), SECRET);
}

/// The first node knows the key of the last one, and reaches it by stick and over a third node.
#[test]
fn no_carrier_can_read_a_sealed_bundle() {
    let (first, second) = Side::pair("");
    let third = Side::new();
    let last = third.serve();
    first.add_peer("bob", &second.key(), "");
    first.add_peer("carol", &third.key(), "");
    second.add_peer("carol", &third.key(), &last.url());
    third.add_peer("bob", &second.key(), "");
    first.here.file("house.txt", SECRET);
    assert!(tells(&first.here.path("")), "the file itself tells");
    let ran = first.run("send house.txt alice --to bob --seal=carol");
    assert_eq!(ran.code, 0, "{ran:?}");
    let stick = first.here.path("stick");
    fs::create_dir(&stick).unwrap();
    first.run("export stick").output();
    assert!(fs::read_dir(&stick).unwrap().count() > 1 && !tells(&stick));
    second.run(&format!("import {}", stick.display())).output();
    let id = second.ids("--received").remove(0);
    let ran = second.run(&format!("save {id}"));
    ran.is_error("sealed for the peer `carol`");
    second.run(&format!("onward {id} --to carol")).output();
    assert_eq!(second.run("flush").code, 0);
    wait_until("the bundle to arrive", || !third.received().is_empty());
    assert!(!tells(&second.state()) && !tells(&third.state()));
    third.run(&format!("save {}", third.ids("--received")[0])).output();
    assert_eq!(fs::read(third.here.path("house.txt")).unwrap(), SECRET);
}

#[test]
fn a_damaged_sealed_bundle_is_not_saved() {
    let (side, node, key) = receiver();
    let (sender, to) = (Side::new(), side.key());
    sender.add_peer("bob", &to, "");
    let content = noise(1, 3 * PIECE_BYTES);
    sender.here.file("house.txt", &content);
    assert_eq!(sender.run("send house.txt alice --to bob --seal").code, 0);
    let sealed = fs::read(&sender.files("bundles", "bundle")[0]).unwrap();
    let arrive = |bundle: &[u8]| {
        let sent = delivery(bundle, &key, to.parse().unwrap());
        assert_eq!(deliver(node.address, bundle, &sent, &key).status(), 201);
        sent.receipt.to_string()
    };
    let (head, piece) = (SealedHeader::BYTES, PIECE_BYTES + 16);
    let flipped = |at: usize| {
        let mut sealed = sealed.clone();
        sealed[at] ^= 1;
        sealed
    };
    let pieces = |order: [usize; 4]| {
        let piece = |number: usize| {
            let from = head + number * piece;
            &sealed[from..(from + piece).min(sealed.len())]
        };
        [&sealed[..head], &order.map(piece).concat()].concat()
    };
    assert!(pieces([0, 1, 2, 3]) == sealed);
    for (what, bundle) in [
        ("the encapsulated key", flipped(head - 1)),
        ("the first piece", flipped(head)),
        ("the last byte", flipped(sealed.len() - 1)),
        ("no last piece", sealed[..head + 3 * piece].to_vec()),
        ("a part of a piece", sealed[..head + piece + 100].to_vec()),
        ("the header alone", sealed[..head].to_vec()),
        ("a part of the header", sealed[..head - 1].to_vec()),
        ("the magic alone", sealed[..8].to_vec()),
        ("another order", pieces([0, 2, 1, 3])),
        ("more bytes", [&sealed[..], b"x"].concat()),
    ] {
        let ran = side.run(&format!("save {}", arrive(&bundle)));
        assert!(ran.code == 2 && ran.stderr.contains("ask its sender"), "{what}: {ran:?}");
    }
    let ran = side.run(&format!("save {}", arrive(&flipped(8))));
    ran.is_error("sealed in version 0");
    let id = arrive(&sealed);
    let mut stored = side.files("received", "bundle").into_iter();
    let stored = stored.find(|path| fs::read(path).unwrap() == sealed).unwrap();
    fs::write(&stored, flipped(head)).unwrap();
    let ran = side.run(&format!("save {id}"));
    ran.is_error("fsck");
    assert!(!side.here.path("house.txt").exists());
    fs::write(&stored, &sealed).unwrap();
    side.run(&format!("save {id}")).output();
    assert!(fs::read(side.here.path("house.txt")).unwrap() == content);
}

#[test]
fn sealed_bundles_stay_readable_after_a_rotation() {
    for is_serving in [true, false] {
        let (carrier, destination, node) = pair();
        carrier.here.file("house.txt", SECRET);
        carrier.here.file("plans/roof.txt", SECRET);
        let ids = carrier.run("send --files house.txt plans --seal").stdout;
        carrier.run("flush").output();
        let node = is_serving.then_some(node);
        let sealed = ["bundle", "receipts"].map(|it| destination.files("received", it)).concat();
        let sealed: Vec<_> = sealed.into_iter().map(|it| (fs::read(&it).unwrap(), it)).collect();
        destination.here.run("key rotate").output();
        let check = |directory: &str| {
            for id in ids.lines() {
                destination.run(&format!("save {id} {directory}")).output();
            }
            for file in ["house.txt", "plans/roof.txt"] {
                let saved = destination.here.path(directory).join(file);
                assert_eq!(fs::read(saved).unwrap(), SECRET);
            }
            destination.here.run("fsck").output();
        };
        check("rotated");
        assert!(sealed.iter().all(|(_, path)| !path.exists()));

        // A crash can leave the sealed files, from which a rebuild must not take the records.
        drop(node);
        sealed.iter().for_each(|(bytes, path)| replace(path, bytes).unwrap());
        fs::remove_dir_all(destination.store().join("queue")).unwrap();
        destination.run("fsck").output();
        check("rebuilt");
    }
}

#[test]
fn a_relay_learns_that_a_bundle_is_sealed_for_a_former_key() {
    let (relay, destination, node) = pair();
    let (origin, former) = (Side::new(), destination.key());
    origin.add_peer("relay", &relay.key(), "");
    origin.add_peer("bob", &former, "");
    relay.add_peer("origin", &origin.key(), "");
    origin.here.file("house.txt", SECRET);
    let send = || origin.run("send house.txt --to relay --seal=bob").stdout;
    let (early, late) = (send(), send());
    let stick = origin.here.path("stick");
    fs::create_dir(&stick).unwrap();
    origin.run("export stick").output();
    relay.run(&format!("import {}", stick.display())).output();
    // The first one arrives before the rotation, and its reply is lost.
    let proxy = Proxy::between(&relay, &destination, &node);
    proxy.set(Fault::DropReply);
    let early = relay.run(&format!("onward {early} --to bob")).stdout;
    assert_eq!(relay.run("flush --retry-for 0s").code, 1);
    proxy.set(Fault::None);

    destination.here.run("key rotate").output();
    let statement = destination.state().join(format!("keys/retired/{former}.rotation"));
    relay.run(&format!("peer follow {}", statement.display())).output();
    relay.run("flush").output();
    destination.run(&format!("save {early}")).output();
    relay.run(&format!("onward {late} --to bob")).output();
    let ran = relay.run("flush");
    assert!(ran.code == 1 && ran.stderr.contains("sealed for a former key"), "{ran:?}");
    assert!(relay.ids("--dead").len() == 1 && !tells(&relay.state()));
}

#[test]
fn an_import_names_the_bundles_for_a_former_key() {
    let (carrier, destination) = Side::pair("");
    carrier.add_peer("bob", &destination.key(), "");
    let stick = carrier.here.path("stick");
    fs::create_dir(&stick).unwrap();
    let import = || destination.run(&format!("import {}", stick.display()));
    let [early, late] = ["early", "late"].map(|name| {
        let id = carrier.send(SECRET, &format!("--name {name}"));
        carrier.run("export stick").output();
        if name == "early" {
            import().output();
        }
        id
    });
    destination.here.run("key rotate").output();
    let ran = import();
    assert!(ran.code == 1 && ran.stderr.contains(&late) && !ran.stderr.contains(&early), "{ran:?}");
}

#[test]
fn a_backup_opens_what_an_earlier_rotation_has_left_sealed() {
    let (carrier, destination, node) = pair();
    carrier.here.file("house.txt", SECRET);
    let id = carrier.run("send house.txt alice --seal").output().trim_end().to_owned();
    assert_eq!(carrier.run("flush").code, 0);
    let waiting = carrier.run("send house.txt alice --seal").output().trim_end().to_owned();
    let former = destination.key();
    destination.here.run("key export backup.key").output();
    assert_eq!(node.stop(), 0);
    Keyring::new(destination.state()).rotate(SystemTime::now()).unwrap();
    let ran = destination.run(&format!("save {id}"));
    ran.is_error("--key-file");
    destination.run(&format!("save {id} --key-file backup.key")).output();
    assert_eq!(fs::read(destination.here.path("house.txt")).unwrap(), SECRET);

    let statement = destination.state().join(format!("keys/retired/{former}.rotation"));
    carrier.run(&format!("peer follow {}", statement.display())).output();
    let ran = carrier.run("flush --retry-for 0s");
    assert!(ran.code == 1 && ran.stderr.contains("send the file again"), "{ran:?}");
    assert_eq!((carrier.ids("--dead"), destination.received().len()), (vec![waiting], 1));
}

#[test]
fn a_bundle_is_sealed_only_for_a_known_peer() {
    let (carrier, _destination) = Side::pair("");
    carrier.here.file("house.txt", SECRET);
    for (options, reason) in [("--seal=dora", "no peer has the name `dora`"), ("--seal=..", "..")] {
        let ran = carrier.run(&format!("send house.txt alice {options}"));
        ran.is_error(reason);
    }
    let ran = Side::new().run("send house.txt alice --seal");
    assert!(ran.code == 2, "{ran:?}");
}
