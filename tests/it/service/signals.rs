//! Effects of signals on a node.

use std::os::unix::net::UnixDatagram;
use std::process::Command;

use rustix::process::Signal;

use super::access::{bearer, token};
use crate::support::node::SERVE;
use crate::support::{TIMEOUT, TestNode, Workplace, noise, wait_until};

/// Signals that start a graceful shutdown.
const TERMINATING: [u32; 5] = [2, 3, 15, 24, 30];

/// Signals that no process can catch, that report a fault in the process, that suspend it, or that
/// the C library reserves.
const OTHERS: [u32; 14] = [4, 5, 6, 7, 8, 9, 11, 19, 20, 21, 22, 31, 32, 33];

fn send(node: &TestNode, signal: u32) {
    let sent = Command::new("sh")
        .args(["-c", &format!("kill -{signal} {}", node.child.id())])
        .status()
        .unwrap();
    assert!(sent.success(), "{signal}");
}

#[test]
fn each_signal_stops_the_node_in_order_or_is_ignored() {
    let node = TestNode::start();
    for signal in
        (1..=64).filter(|signal| !TERMINATING.contains(signal) && !OTHERS.contains(signal))
    {
        send(&node, signal);
    }
    assert_eq!(node.get("/healthz").status(), 200);
    for signal in TERMINATING {
        let mut node = TestNode::start();
        send(&node, signal);
        assert_eq!(node.exit_code(), 0, "{signal}");
        assert!(node.has_logged("\"stopped\""), "{signal}");
    }
}

#[test]
fn the_node_notifies_its_service_manager() {
    let here = Workplace::new();
    let manager = UnixDatagram::bind(here.path("notify")).unwrap();
    manager.set_read_timeout(Some(TIMEOUT)).unwrap();
    let notification = || {
        let mut text = [0; 256];
        let bytes = manager.recv(&mut text).unwrap();
        String::from_utf8_lossy(&text[..bytes]).trim().to_owned()
    };
    let mut command = here.command(SERVE);
    command.env("NOTIFY_SOCKET", here.path("notify"));
    let mut node = TestNode::spawn(&here, command);
    assert_eq!(notification(), "READY=1");
    assert_eq!(node.get("/readyz").status(), 200);
    send(&node, 15);
    assert_eq!(notification(), "STOPPING=1");
    assert_eq!(node.exit_code(), 0);
}

#[test]
fn a_file_size_limit_fails_one_request_and_not_the_node() {
    let here = Workplace::new();
    let node = TestNode::spawn(&here, here.command_after("ulimit -f 8192", SERVE));
    let slice = noise(1, 12 << 20);
    let response =
        node.request("POST /v1/slices?workload=transcode", &[("prefer", "respond-async")], &slice);
    assert!(response.status() >= 500, "{response:?}");
    assert_eq!(node.get("/healthz").status(), 200);
    assert_eq!(node.transcode(b"a small one")["outcome"]["code"], "done");
    assert_eq!(node.stop(), 0);
}

#[test]
fn a_reload_reads_tokens_and_ignores_an_invalid_config() {
    let ((alice, first), (bob, second)) = (token("alice", "run"), token("bob", "run"));
    let node = TestNode::with_config(&first);
    let status = |secret: &str| {
        node.request("GET /v1/modules", &[("authorization", &bearer(secret))], b"").status()
    };
    let refusals =
        || node.log().iter().filter(|line| line.contains("the former ones stay in use")).count();
    assert_eq!((status(&alice), status(&bob)), (200, 401));
    node.here.config(&second);
    node.signal(Signal::HUP);
    wait_until("the new tokens", || status(&bob) == 200);
    assert_eq!(status(&alice), 401);
    for wrong in [
        "[tokens",
        "[tokens.carol]\nhash = 1\n",
        "[serve]\ntls_certificate = \"none.pem\"\ntls_key = \"none.pem\"\n",
    ] {
        let before = refusals();
        node.here.config(format!("{wrong}\n{first}\n{second}"));
        node.signal(Signal::HUP);
        wait_until("the refusal", || refusals() > before);
        assert_eq!((status(&alice), status(&bob)), (401, 200), "{wrong}");
    }
}
