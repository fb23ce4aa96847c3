//! Successful deliveries from one node to another.

use std::io::Write as _;
use std::path::PathBuf;
use std::process::Stdio;

use super::{Counters, Side};
use crate::support::workplace::BY_THE_NODE;
use crate::support::{Ran, noise, wait_until};

#[test]
fn send_and_flush_deliver_a_bundle() {
    let (carrier, destination) = Side::pair("");
    let node = destination.serve();
    carrier.add_peer("bob", &destination.key(), &node.url());
    carrier.here.file("bundle.bin", b"a bundle of alice");
    let id =
        carrier.here.run("compute courier send bundle.bin alice").output().trim_end().to_owned();
    assert_eq!(carrier.ids("--pending"), [&*id]);
    let flushed = carrier.here.run("compute courier flush").output();
    assert_eq!(
        flushed,
        format!("{id}  forwarded to bob, 1 credited\n1 forwarded (17 B), 1 credited\n"),
        "the hop counts, and 17 bytes hardly"
    );
    assert_eq!((carrier.ids("--pending"), carrier.ids("--acked")), (vec![], vec![id.clone()]));
    assert_eq!(carrier.credit(), (1, 1));
    assert_eq!(carrier.counters(), Counters { attempts: 1, failures: 0, invalid: 0 });
    let received = destination.received();
    assert_eq!(received.len(), 1);
    assert_eq!(std::fs::read(&received[0]).unwrap(), b"a bundle of alice");
    assert_eq!(node.count("courier_received"), 1);
    assert_eq!((destination.staged(), carrier.staged()), (vec![], vec![]));
    assert_eq!(
        carrier.files("bundles", ""),
        Vec::<PathBuf>::new(),
        "acknowledged bundles are removed"
    );
    let again = carrier.run("flush");
    again.is(0, "0 forwarded (0 B), 0 credited\n", "");
    assert_eq!(node.stop(), 0);
    assert_eq!(std::fs::read(&destination.received()[0]).unwrap(), b"a bundle of alice");
}

#[test]
fn bundles_of_any_size_arrive_complete() {
    let (carrier, destination) = Side::pair("");
    let node = destination.serve();
    carrier.add_peer("bob", &destination.key(), &node.url());
    let mut bundles: Vec<Vec<u8>> = [0, 1, 65_536, 65_537, 262_144, 262_145, 5 << 20]
        .iter()
        .enumerate()
        .map(|(seed, bytes)| noise(seed as u64, *bytes))
        .collect();
    bundles.iter().for_each(|bundle| drop(carrier.send(bundle, "alice")));
    carrier.run("flush").output();
    let mut received: Vec<Vec<u8>> =
        destination.received().iter().map(|path| std::fs::read(path).unwrap()).collect();
    bundles.sort();
    received.sort();
    assert!(received == bundles, "{:?}", received.iter().map(Vec::len).collect::<Vec<_>>());
    assert_eq!(carrier.credit().1, 7);
}

#[test]
fn the_running_node_executes_courier_commands() {
    let (carrier, destination) = Side::pair("");
    let node = destination.serve();
    let carrying = carrier.serve();
    carrier.add_peer("bob", &destination.key(), &node.url());
    let bundle = noise(7, 3 << 20);
    let id = carrier.send(&bundle, "alice");
    let ran = carrier.run("flush");
    assert_eq!(ran.code, 0, "{ran:?}");
    assert_eq!(
        carrying.count("courier_attempt_duration_seconds_count"),
        1,
        "the running node has made the attempt"
    );
    assert_eq!(Counters::of(&carrying), Counters { attempts: 1, failures: 0, invalid: 0 });
    assert_eq!(carrier.ids("--acked"), [&*id]);
    assert_eq!(carrier.run(&format!("show {id}")).code, 0);
    assert!(std::fs::read(&destination.received()[0]).unwrap() == bundle);
    assert_eq!(carrier.credit(), (3001, 1));
    // The error is the same as without a running node, after a note that the node executed the
    // command.
    let error = carrier.run("show ffffffff");
    assert_eq!(carrying.stop(), 0);
    let alone = carrier.run("show ffffffff");
    assert_eq!(error.stderr, format!("{BY_THE_NODE}{}", alone.stderr));
    assert_eq!((&error.stdout, error.code), (&alone.stdout, alone.code));
    assert_eq!(error.code, 2);
}

#[test]
fn a_bundle_from_a_pipe_is_accepted() {
    let carrier = Side::new();
    let bundle = noise(8, 1 << 20);
    let send = |sender: &str| {
        let mut command = carrier.here.command(["compute", "courier", "send", "-", sender]);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let mut pipe = child.stdin.take().unwrap();
        bundle.chunks(1000).for_each(|part| pipe.write_all(part).unwrap());
        drop(pipe);
        Ran::from(child.wait_with_output().unwrap()).output().trim_end().to_owned()
    };
    let first = send("alice");
    let node = carrier.serve();
    assert_eq!(send("alice"), first);
    let second = send("carol");
    assert_eq!(carrier.ids("--pending"), [first, second]);
    let files = carrier.files("bundles", "bundle");
    assert_eq!(files.len(), 1, "equal bundles are stored once");
    assert!(std::fs::read(&files[0]).unwrap() == bundle);
    assert_eq!(node.stop(), 0);
    assert_eq!(carrier.staged(), Vec::<PathBuf>::new());
}

#[test]
fn a_received_bundle_can_be_forwarded_to_a_third_node() {
    let (first, second) = Side::pair("");
    let third = Side::new();
    let last = third.serve();
    third.add_peer("second", &second.key(), "");
    second.add_peer("carol", &third.key(), &last.url());
    let node = second.serve();
    first.add_peer("bob", &second.key(), &node.url());
    let id = first.send(b"a bundle for carol", "alice --expires 1h");
    first.run("flush").output();
    // The running node executes the command, and forwards the bundle by itself.
    let onward =
        second.run(&format!("onward {} --to carol", &id[..8])).output().trim_end().to_owned();
    assert_ne!(onward, id, "another destination, another receipt");
    wait_until("the bundle to arrive", || third.received().len() == 1);
    assert_eq!(std::fs::read(&third.received()[0]).unwrap(), b"a bundle for carol");
    let (before, after) = (&second.json("list --received")[0], &third.json("list --received")[0]);
    assert_eq!((before["hops"].as_u64(), after["hops"].as_u64()), (Some(1), Some(2)));
    assert_eq!(
        (&before["sender"], &before["expires_ms"]),
        (&after["sender"], &after["expires_ms"])
    );
    wait_until("the credit", || second.credit() == (2, 1));
    assert_eq!(first.credit(), (1, 1));
    assert_eq!(second.run(&format!("onward {id} --to carol")).stdout.trim_end(), onward);
    let ran = second.run(&format!("onward {onward} --to carol"));
    assert_eq!(ran.code, 2, "only a received bundle can be forwarded: {ran:?}");
    assert!(ran.stderr.contains("no received bundle has an id"), "{ran:?}");
}

#[test]
fn a_receipt_is_dropped_before_a_received_bundle_of_its_id() {
    let (first, second, _node) = super::pair();
    second.add_peer("bob", &Side::new().key(), "");
    // Only a bundle without a name has the same id on each carrier.
    let send = |side: &Side| side.send_input(&side.here.file("file", "a bundle"), "alice --to bob");
    let [id, same] = [&first, &second].map(send);
    assert_eq!(id, same);
    first.run("flush").output();
    for received in [1, 0] {
        second.run(&format!("drop {id}")).output();
        assert_eq!((second.ids("--pending").len(), second.received().len()), (0, received));
    }
}
