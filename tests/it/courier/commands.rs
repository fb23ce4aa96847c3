//! Courier commands, and their output.

use super::{Side, pair};

#[test]
fn a_bundle_that_is_sent_twice_has_one_receipt() {
    let (carrier, _destination, _node) = pair();
    let id = carrier.send(b"bundle", "alice");
    assert_eq!(carrier.run("send bundle.bin alice").stdout, format!("{id}\n"));
    assert_eq!(carrier.run("send bundle.bin alice --to bob").stdout, format!("{id}\n"));
    assert_ne!(carrier.send(b"bundle", "carol"), id);
    assert_eq!(carrier.ids("").len(), 2);
    carrier.run("flush").output();
    assert_eq!(carrier.run("send bundle.bin alice --json").json()[0]["was"], "acknowledged");
    carrier.run("flush").output();
    assert_eq!((carrier.ids("").len(), carrier.credit().0), (0, 2));
}

#[test]
fn a_failed_command_leaves_no_receipt() {
    let (carrier, _destination, _node) = pair();
    carrier.here.file("bundle.bin", "bundle");
    for line in [
        "send missing.bin alice",
        "send . alice",
        "send bundle.bin alice --to nobody",
        "send bundle.bin al\u{e4}ce",
        "send bundle.bin alice --expires never",
        "show 00",
        "show nothex",
        "retry 00",
        "drop 00",
        "ack export 00 file.ack",
        "peer remove nobody",
        "peer add carol nokey",
        "import missing",
    ] {
        let ran = carrier.run(line);
        assert!(
            ran.code == 2 && ran.stdout.is_empty() && ran.stderr.starts_with("error: "),
            "{line}: {ran:?}"
        );
    }
    let own = format!("peer add me {}", carrier.key());
    assert_eq!(carrier.run(&own).code, 2);
    assert_eq!((carrier.ids("").len(), carrier.files("bundles", "").len()), (0, 0));
}

#[test]
fn a_receipt_id_may_be_shortened_while_it_is_unique() {
    let (carrier, _destination, _node) = pair();
    let mut ids: Vec<String> = (0..17_u8).map(|bundle| carrier.send(&[bundle], "alice")).collect();
    ids.sort();
    let two = ids.windows(2).find(|two| two[0][..1] == two[1][..1]).unwrap();
    let ran = carrier.run(&format!("show {}", &two[0][..1]));
    ran.is_error("several ids begin with");
    let ran = carrier.run(&format!("drop {}", &two[0][..1]));
    assert!(ran.code == 2 && carrier.ids("").len() == 17, "{ran:?}");
    assert_eq!(carrier.json(&format!("show {}", &two[0][..12]))[0]["id"], *two[0]);
    carrier.run(&format!("drop {}", &two[0][..12])).output();
    assert_eq!(carrier.ids("").len(), 16);
}

#[test]
fn a_flush_without_a_destination_names_the_remedy() {
    let side = Side::new();
    let id = side.send(b"bundle", "alice");
    let ran = side.run("flush --retry-for 0s");
    assert!(ran.code == 1 && ran.stderr.contains("destination"), "{ran:?}");
    assert_eq!(side.ids(""), [&*id]);
    let bob = Side::new();
    bob.add_peer("alice", &side.key(), "");
    let node = bob.serve();
    side.configure("destination = \"bob\"");
    side.add_peer("bob", &bob.key(), &node.url());
    side.run("flush").output();
    assert_eq!(side.ids("--acked"), [id]);
}

#[test]
fn anyone_can_verify_an_acknowledgement() {
    let (carrier, destination, _node) = pair();
    let id = carrier.send(b"bundle", "alice");
    assert_eq!(
        carrier.run(&format!("ack export {id} one.ack")).code,
        2,
        "the receipt is not acknowledged yet"
    );
    carrier.run("flush").output();
    carrier.run(&format!("ack export {id} one.ack")).output();
    let bytes = std::fs::read(carrier.here.path("one.ack")).unwrap();
    let stranger = Side::new();
    stranger.here.file("one.ack", &bytes);
    let ran = stranger.run("ack verify one.ack --json");
    let verified = &ran.json()[0];
    assert_eq!(
        (ran.code, &verified["sound"], &verified["id"]),
        (0, &true.into(), &id.as_str().into())
    );
    assert_eq!(
        (verified["destination"].as_str().unwrap(), verified["carrier"].as_str().unwrap()),
        (&*destination.key(), &*carrier.key())
    );
    for at in 0..bytes.len() {
        let mut changed = bytes.clone();
        changed[at] ^= 1;
        stranger.here.file(format!("{at}.ack"), &changed);
    }
    stranger.here.file("empty.ack", "");
    stranger.here.file("long.ack", vec![0; 1 << 20]);
    let names: Vec<String> = (0..bytes.len()).map(|at| format!("{at}.ack")).collect();
    let ran = stranger
        .run(&format!("ack verify {} empty.ack long.ack missing.ack --json", names.join(" ")));
    assert_eq!((ran.code, ran.json().len()), (1, bytes.len() + 3));
    assert!(ran.json().iter().all(|line| line["sound"] == false));
}

#[test]
fn removable_media_carry_bundles_and_acknowledgements() {
    let (carrier, destination) = Side::pair("");
    carrier.add_peer("bob", &destination.key(), "");
    let ids = [b"one", b"two"].map(|bundle| carrier.send(bundle, "alice"));
    let stick = carrier.here.path("stick");
    let stick = stick.to_str().unwrap();
    assert_eq!(
        carrier.run(&format!("export {stick}")).code,
        2,
        "the directory must exist, as that of a mounted stick does"
    );
    std::fs::create_dir(stick).unwrap();
    carrier.run(&format!("export {stick}"));
    assert_eq!(
        (carrier.ids("").len(), carrier.credit()),
        (2, (0, 0)),
        "exported bundles stay pending"
    );
    // Hostile or damaged files in the directory are reported, and do not stop the import.
    for name in ["note.txt", "0000000000000000-00000000000000000000000000000000.delivery", "zz.ack"]
    {
        carrier.here.file(format!("stick/{name}"), [7; 500]);
    }
    std::os::unix::fs::symlink(
        "/etc/passwd",
        carrier.here.path(format!("stick/{}-{}.ack", "0".repeat(16), ids[0])),
    )
    .unwrap();
    let ran = destination.run(&format!("import {stick}"));
    assert!(ran.code == 1 && ran.stderr.contains("0000000000000000"), "{ran:?}");
    let mut received: Vec<Vec<u8>> =
        destination.received().iter().map(|path| std::fs::read(path).unwrap()).collect();
    received.sort();
    assert_eq!(received, [b"one", b"two"]);
    let again = destination.run(&format!("import {stick}"));
    assert!(again.stdout.contains("was here already"), "{again:?}");
    let ran = carrier.run(&format!("import {stick}"));
    assert!(ran.stdout.contains("credited"), "{ran:?}");
    assert_eq!(
        (carrier.ids("").len(), carrier.credit(), carrier.ids("--acked").len()),
        (0, (2, 2), 2)
    );
    carrier.run(&format!("import {stick}"));
    assert_eq!(carrier.credit(), (2, 2));
}

#[test]
fn rewards_says_when_there_are_none() {
    let side = Side::new();
    side.key();
    assert!(side.run("rewards").output().starts_with("no rewards yet"));
    assert_eq!(side.credit(), (0, 0));
}
