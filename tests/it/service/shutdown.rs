//! Shutdown of a node while clients send and receive slowly.

use std::io::{Read as _, Write as _};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use rustix::process::Signal;

use crate::support::fixtures::{ENDLESS, writing};
use crate::support::raw_http::send_head;
use crate::support::{Message, TestNode, wait_until};

/// Bytes of a long output: more than the sockets of both sides buffer.
const LONG_BYTES: usize = 16 << 20;

/// Bytes that are sent or received at a time, and the pause after each: some 200 KB a second. The
/// rate is high enough that the node does not give up the connection. No body here ends within
/// minutes.
const PIECE_BYTES: usize = 4 << 10;
const PAUSE: Duration = Duration::from_millis(20);

/// Thread that sends or receives piece by piece. It returns the number of bytes.
type Slow = JoinHandle<usize>;

/// Starts a slow upload after the node has requested the body.
fn slow_upload(node: &TestNode, line: &str, headers: &[(&str, &str)], body_bytes: usize) -> Slow {
    let headers = [headers, &[("expect", "100-continue")]].concat();
    let mut stream = send_head(node.address, line, &headers, body_bytes);
    let head = Message::read_head(&mut stream).unwrap();
    assert_eq!(head.status(), 100, "{line}: {head:?}");
    thread::spawn(move || {
        let mut sent = 0;
        while sent < body_bytes && stream.write_all(&[0; PIECE_BYTES]).is_ok() {
            sent += PIECE_BYTES;
            thread::sleep(PAUSE);
        }
        sent
    })
}

/// Starts to read a response slowly, after its head.
fn slow_reader(node: &TestNode, line: &str) -> Slow {
    let mut stream = send_head(node.address, line, &[("accept", "application/octet-stream")], 0);
    let head = Message::read_head(&mut stream).unwrap();
    assert_eq!((head.status(), &*head.headers["content-length"]), (200, &*LONG_BYTES.to_string()));
    thread::spawn(move || {
        let (mut received, mut piece) = (0, [0; PIECE_BYTES]);
        while let Ok(bytes @ 1..) = stream.read(&mut piece) {
            received += bytes;
            thread::sleep(PAUSE);
        }
        received
    })
}

#[test]
fn a_stopping_node_waits_for_no_slow_client_or_long_run() {
    let mut node = TestNode::with_config("[compute]\njobs = 2\n[limits]\ngas = 1000000000000000\n");
    node.add_module("long", writing(LONG_BYTES));
    node.add_module("endless", ENDLESS);
    const GIB: usize = 1 << 30;
    let later = [("prefer", "respond-async")];
    let uploads = [
        (slow_upload(&node, "POST /v1/slices?workload=transcode", &[], GIB), GIB),
        (slow_upload(&node, "POST /v1/slices?workload=transcode", &later, GIB), GIB),
        (slow_upload(&node, "POST /v1/modules", &[], 16 << 20), 16 << 20),
    ];
    let readers: Vec<Slow> =
        (0..2).map(|_| slow_reader(&node, "POST /v1/slices?module=long")).collect();
    let accepted = node.request("POST /v1/slices?module=endless", &later, b"x");
    let path = accepted.task_path();
    wait_until("the task to run", || node.get(&path).json()["state"] == "running");
    let mut follower = send_head(node.address, &format!("GET {path}/events"), &[], 0);
    assert_eq!(Message::read_head(&mut follower).unwrap().status(), 200);
    let mut waiting_client = send_head(node.address, "POST /v1/slices?module=endless", &[], 1);
    waiting_client.write_all(b"y").unwrap();
    wait_until("the slice to run", || node.metric("node_guests_running") == 2.0);

    node.signal(Signal::TERM);
    assert_eq!(node.exit_code(), 0);
    assert!(node.has_logged("\"stopped\""));
    // Each client would have continued.
    for (upload, bytes) in uploads {
        let sent = upload.join().unwrap();
        assert!(sent < bytes, "{sent} of {bytes} were sent");
    }
    for reader in readers {
        let received = reader.join().unwrap();
        assert!(received < LONG_BYTES, "{received} of {LONG_BYTES} were received");
    }
    Message::read(&mut waiting_client).unwrap().is_error(503, "stopping");
}
