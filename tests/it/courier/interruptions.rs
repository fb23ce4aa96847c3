//! Long bundles over lines that break, and through proxies: what has arrived is not sent again.

use super::Side;
use super::link::Line;
use super::proxy::{Fault, Proxy};
use crate::support::{TestNode, noise};

const BUNDLE_BYTES: usize = 5_000_000;

/// The requests of some parts have less than this in all their heads.
const HEADS_BYTES: u64 = 50_000;

/// Returns a carrier, and a serving destination behind a link that breaks after `bytes`.
fn connected(bytes: u64) -> (Side, Side, TestNode, Line) {
    let (carrier, destination) = Side::pair("");
    let node = destination.serve();
    let line = Line::to(node.address, bytes);
    carrier.add_peer("bob", &destination.key(), &format!("http://{}", line.address));
    (carrier, destination, node, line)
}

/// Checks that the destination has exactly this bundle.
#[track_caller]
fn has_received(destination: &Side, bundle: &[u8]) {
    let received = destination.received();
    assert_eq!(received.len(), 1);
    assert!(std::fs::read(&received[0]).unwrap() == bundle, "other bytes have arrived");
    assert_eq!(std::fs::read_dir(destination.store().join("partial")).unwrap().count(), 0);
}

#[test]
fn a_bundle_arrives_over_a_line_that_breaks_before_its_end() {
    let (carrier, destination, _node, line) = connected(3_000_000);
    let bundle = noise(1, BUNDLE_BYTES);
    let id = carrier.send(&bundle, "alice");
    let ran = carrier.run("flush --retry-for 60s");
    assert_eq!((ran.code, carrier.ids("--acked")), (0, vec![id]), "{ran:?}");
    has_received(&destination, &bundle);
    let (connections, bytes) = line.carried();
    assert!(connections <= 3, "{connections} connections");
    assert!(bytes < BUNDLE_BYTES as u64 + HEADS_BYTES, "{bytes} bytes were sent");
}

#[test]
fn a_bundle_goes_on_after_both_nodes_have_restarted() {
    let (carrier, destination, node, line) = connected(u64::MAX);
    let bundle = noise(2, BUNDLE_BYTES);
    let id = carrier.send(&bundle, "alice");
    line.limit(node.address, 2_000_000);
    // Each flush is a process of its own.
    let ran = carrier.run("flush --retry-for 0s");
    assert_eq!(ran.code, 1, "{ran:?}");
    assert!(ran.stderr.contains("a part of the bundle has arrived"), "{ran:?}");
    assert!(carrier.received().is_empty());

    let node = node.kill_and_restart();
    line.limit(node.address, u64::MAX);
    let ran = carrier.run("flush --retry-for 60s");
    assert_eq!((ran.code, carrier.ids("--acked")), (0, vec![id]), "{ran:?}");
    has_received(&destination, &bundle);
    let (_, bytes) = line.carried();
    assert!(bytes < BUNDLE_BYTES as u64 + HEADS_BYTES, "{bytes} bytes were sent");
}

#[test]
fn a_line_that_moves_little_at_a_time_is_tried_again_soon() {
    let (carrier, destination, node, line) = connected(u64::MAX);
    let bundle = noise(3, 1_000_000);
    let id = carrier.send(&bundle, "alice");
    for _ in 0..8 {
        line.limit(node.address, 100_000);
        assert_eq!(carrier.run("flush --retry-for 0s").code, 1);
        let receipt = carrier.json(&format!("show {id}")).remove(0);
        let wait = receipt["due_ms"].as_u64().unwrap() - receipt["attempted_ms"].as_u64().unwrap();
        assert!(receipt["attempts"].as_u64().unwrap() <= 2 && wait <= 2_000, "{receipt}");
    }
    line.limit(node.address, u64::MAX);
    assert_eq!(carrier.run("flush --retry-for 60s").code, 0);
    has_received(&destination, &bundle);
    assert!(line.carried().1 < 1_000_000 + HEADS_BYTES, "{:?}", line.carried());
}

#[test]
fn a_long_bundle_passes_a_proxy_with_the_limit_of_nginx() {
    let (carrier, destination) = Side::pair("");
    let node = destination.serve();
    let proxy = Proxy::between(&carrier, &destination, &node);
    proxy.set(Fault::BodyLimit(1 << 20));
    let bundle = noise(4, BUNDLE_BYTES);
    carrier.send(&bundle, "alice");
    let ran = carrier.run("flush --retry-for 0s");
    assert_eq!(ran.code, 0, "{ran:?}");
    has_received(&destination, &bundle);

    proxy.set(Fault::BodyLimit(10_000));
    carrier.send(&noise(5, BUNDLE_BYTES), "alice");
    let ran = carrier.run("flush --retry-for 0s");
    assert!(ran.code == 1 && ran.stderr.contains("`client_max_body_size`"), "{ran:?}");
}

#[test]
fn a_long_bundle_is_sent_whole_where_parts_are_unknown() {
    let (carrier, destination) = Side::pair("");
    let node = destination.serve();
    let proxy = Proxy::between(&carrier, &destination, &node);
    // A node of the first version, and a proxy that passes only the common methods.
    let without: [&[&str]; 2] = [&["HEAD", "PATCH"], &["PATCH"]];
    for (seed, methods) in (6..).zip(without) {
        proxy.set(Fault::Without(methods));
        let bundle = noise(seed, BUNDLE_BYTES);
        carrier.send(&bundle, "alice");
        let ran = carrier.run("flush --retry-for 0s");
        assert_eq!(ran.code, 0, "{methods:?}: {ran:?}");
        let mut received = destination.received().into_iter();
        assert!(received.any(|path| std::fs::read(path).unwrap() == bundle), "{methods:?}");
    }
}
