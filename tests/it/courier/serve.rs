//! Courier of a serving node: its start, its own work, and its shutdown.

use std::io::Write as _;
use std::net::{TcpListener, TcpStream};
use std::time::Instant;

use compute_base::key::NodeKey;
use rustix::process::Signal;

use super::proxy::{Fault, Proxy};
use super::wire::{delivery, request};
use super::{Counters, Side};
use crate::support::node::SERVE;
use crate::support::raw_http::connect;
use crate::support::{Message, TIMEOUT, TestNode, noise, wait_until};

#[test]
fn a_running_node_forwards_due_receipts() {
    let (carrier, destination) = Side::pair("");
    let node = destination.serve();
    carrier.add_peer("bob", &destination.key(), &node.url());
    let before = carrier.send(b"before it started", "alice");
    let carrying = carrier.serve();
    wait_until("the pending receipt to be forwarded", || node.count("courier_received") == 1);
    let after = carrier.send(b"while it runs", "alice");
    wait_until("the new receipt to be forwarded", || node.count("courier_received") == 2);
    wait_until("both credits", || carrying.count("courier_credited_total") == 2);
    assert_eq!(carrier.ids("--acked"), [before, after]);
    assert_eq!(carrying.count("courier_attempt_duration_seconds_count"), 2);
}

#[test]
fn a_running_node_forwards_to_a_newly_added_peer() {
    let (carrier, destination) = Side::pair("");
    let (node, carrying) = (destination.serve(), carrier.serve());
    carrier.send(b"bundle", "alice");
    let flushed = carrier.run("flush --retry-for 0s");
    assert!(flushed.code == 1 && flushed.stderr.contains("peer add bob"), "{flushed:?}");
    assert_eq!(carrying.count("courier_flush_attempt_total"), 0, "no attempt without a peer");
    carrier.add_peer("bob", &destination.key(), &node.url());
    wait_until("the receipt to be forwarded", || node.count("courier_received") == 1);
}

/// Returns a carrier with its node, which sends a bundle; the destination's node; and a proxy
/// between them that drops the replies.
fn sending_without_replies() -> (Side, Side, TestNode, TestNode, Proxy) {
    let (carrier, destination) = Side::pair("");
    let node = destination.serve();
    let proxy = Proxy::between(&carrier, &destination, &node);
    proxy.set(Fault::DropReply);
    let carrying = carrier.serve();
    carrier.send(b"bundle", "alice");
    (carrier, destination, carrying, node, proxy)
}

#[test]
fn the_log_has_the_first_failure_and_the_recovery() {
    let (_carrier, _destination, carrying, _node, proxy) = sending_without_replies();
    wait_until("three attempts", || carrying.count("courier_flush_failure_total") >= 3);
    assert_eq!(carrying.count("courier_failing_destinations"), 1);
    proxy.set(Fault::None);
    wait_until("the recovery", || carrying.has_logged("a destination accepts bundles again"));
    assert_eq!(carrying.count("courier_failing_destinations"), 0);
    let lines = carrying.log();
    let lines: Vec<&String> =
        lines.iter().filter(|line| line.contains("\"destination\":\"bob\"")).collect();
    assert!(lines.len() == 2 && lines[0].contains("does not accept bundles"), "{lines:?}");
    assert!(lines.iter().all(|line| line.contains("\"INFO\"")), "{lines:?}");
}

#[test]
fn a_running_node_retries_a_failed_delivery() {
    let (carrier, destination, carrying, _node, proxy) = sending_without_replies();
    wait_until("two attempts", || carrying.count("courier_flush_failure_total") >= 2);
    proxy.set(Fault::None);
    wait_until("the credit", || carrying.count("courier_credited_total") == 1);
    let counters = Counters::of(&carrying);
    assert_eq!((counters.attempts, counters.invalid), (counters.failures + 1, 0));
    assert_eq!(carrying.stop(), 0);
    assert_eq!((carrier.counters(), carrier.credit()), (counters, (1, 1)));
    assert_eq!(destination.received().len(), 1);
}

#[test]
fn a_second_node_waits_for_the_data_directory() {
    let side = Side::new();
    let first = side.serve();
    std::thread::scope(|scope| {
        let second = scope.spawn(|| side.serve());
        assert_eq!(first.stop(), 0);
        assert_eq!(second.join().unwrap().stop(), 0);
    });
}

#[test]
fn a_port_in_use_is_an_error() {
    let node = TestNode::start();
    let refused = Side::new().here.run(&format!("serve --listen {}", node.address));
    assert_eq!((refused.code, &*refused.stdout), (2, ""));
    assert!(refused.stderr.contains(&format!("cannot listen on {}", node.address)), "{refused:?}");
}

#[test]
fn a_killed_nodes_socket_does_not_block_the_next_node() {
    let side = Side::new();
    let mut node = side.serve();
    let id = side.send(b"bundle", "alice");
    node.child.kill().unwrap();
    node.child.wait().unwrap();
    assert!(side.state().join("node.sock").exists());
    assert_eq!(side.ids("--pending"), [&*id], "without a node, the command reads the store itself");
    let node = side.serve();
    assert_eq!(side.ids("--pending"), [&*id]);
    assert_eq!(node.stop(), 0);
}

#[test]
fn a_data_directory_may_have_a_very_long_path() {
    let side = Side::new();
    let deep = format!("{}/{}/data", "d".repeat(200), "e".repeat(200));
    let data = side.here.path(deep);
    let data = data.to_str().unwrap();
    let mut command = side.here.command(SERVE);
    command.args(["--data-dir", data]);
    let node = TestNode::spawn(&side.here, command);
    side.here.file("bundle.bin", "bundle");
    side.here.run(&format!("--data-dir {data} compute courier send bundle.bin alice")).output();
    assert_eq!(node.count("courier_pending"), 1, "the node has executed the command");
    assert_eq!(node.stop(), 0);
}

#[test]
fn a_stopping_node_completes_a_delivery() {
    let (destination, key) = (Side::new(), NodeKey::from_secret([5; NodeKey::BYTES]));
    destination.add_peer("alice", &key.public().to_string(), "");
    let mut node = destination.serve();
    let bundle = noise(2, 100_000);
    let bytes =
        request(&bundle, &delivery(&bundle, &key, destination.key().parse().unwrap()), &key);
    let mut stream = connect(node.address);
    stream.write_all(&bytes[..50_000]).unwrap();
    wait_until("the delivery to begin", || !destination.staged().is_empty());
    node.signal(Signal::TERM);
    wait_until("the node to refuse connections", || TcpStream::connect(node.address).is_err());
    stream.write_all(&bytes[50_000..]).unwrap();
    assert_eq!(Message::read(&mut stream).unwrap().status(), 201);
    assert_eq!(node.exit_code(), 0);
    assert!(std::fs::read(&destination.received()[0]).unwrap() == bundle);
}

#[test]
fn a_second_signal_stops_the_node_at_once() {
    let (destination, key) = (Side::new(), NodeKey::from_secret([5; NodeKey::BYTES]));
    destination.add_peer("alice", &key.public().to_string(), "");
    let mut node = destination.serve();
    let bytes =
        request(b"bundle", &delivery(b"bundle", &key, destination.key().parse().unwrap()), &key);
    let mut stream = connect(node.address);
    stream.write_all(&bytes[..bytes.len() - 1]).unwrap();
    wait_until("the delivery to begin", || !destination.staged().is_empty());
    node.signal(Signal::INT);
    wait_until("the node to refuse connections", || TcpStream::connect(node.address).is_err());
    assert!(node.child.try_wait().unwrap().is_none(), "the node waits for the active delivery");
    node.signal(Signal::TERM);
    assert_eq!(node.exit_code(), 130);
    assert_eq!(destination.ids("--received"), Vec::<String>::new());
    assert!(destination.staged().is_empty());
}

#[test]
fn a_stopping_node_does_not_wait_for_a_silent_peer() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = format!("http://{}", silent.local_addr().unwrap());
    for through_the_node in [false, true] {
        let (carrier, destination) = Side::pair("timeout_ms = 600000");
        carrier.add_peer("bob", &destination.key(), &address);
        let mut carrying = carrier.serve();
        let id = carrier.send(b"bundle", "alice");
        let (held, _) = silent.accept().unwrap();
        let began = Instant::now();
        if through_the_node {
            // A flush that starts after the node has ended would run in its own process, for up to
            // the whole hour.
            let mut flush = carrier.start_by_node("flush --retry-for 1h");
            // Later bundles must not delay the shutdown either.
            carrier.send(b"another", "alice");
            carrying.signal(Signal::TERM);
            assert_eq!(carrying.exit_code(), 0);
            assert_ne!(flush.wait().unwrap().code(), Some(0));
        } else {
            carrying.signal(Signal::TERM);
            assert_eq!(carrying.exit_code(), 0);
        }
        assert!(began.elapsed() < TIMEOUT);
        drop(held);
        assert!(carrier.ids("--pending").contains(&id));
        assert_eq!(carrier.credit(), (0, 0));
    }
}

#[test]
fn an_interrupted_flush_ends_and_keeps_the_receipt() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let (carrier, destination) = Side::pair("timeout_ms = 600000");
    carrier.add_peer(
        "bob",
        &destination.key(),
        &format!("http://{}", silent.local_addr().unwrap()),
    );
    let id = carrier.send(b"bundle", "alice");
    for with_node in [false, true] {
        let carrying = with_node.then(|| carrier.serve());
        let _held = with_node.then(|| silent.accept().unwrap());
        let mut flush = carrier.here.command(["compute", "courier", "flush"]).spawn().unwrap();
        if !with_node {
            drop(silent.accept().unwrap());
        }
        let _ = carrying.as_ref().map(|node| node.count("courier_pending"));
        // A signal before the process handles signals is lost if the parent ignores them.
        let code = loop {
            let process = rustix::process::Pid::from_child(&flush);
            rustix::process::kill_process(process, Signal::INT).unwrap();
            if let Some(ended) = flush.try_wait().unwrap() {
                break ended.code();
            }
            std::thread::yield_now();
        };
        assert!(matches!(code, Some(130 | 1) | None), "{code:?}");
        assert_eq!(carrier.ids("--pending"), [&*id]);
    }
}
