//! Clients that do not read the response.

use std::io::Read as _;
use std::net::TcpStream;

use crate::support::fixtures::{ECHO, writing};
use crate::support::raw_http::{read_status, send_head};
use crate::support::{Message, TestNode, wait_until};

/// Bytes of a long output: more than the socket buffers of both sides hold.
const LONG_BYTES: usize = 16 << 20;

const RUN: &str = "POST /v1/slices?module=long";
const OUTPUT: [(&str, &str); 1] = [("accept", "application/octet-stream")];

/// Starts a node with this much memory for bodies, and a module with a long output.
fn node_with_memory(bytes: usize) -> TestNode {
    let node = TestNode::with_config(&format!("[serve]\nbody_memory_bytes_max = {bytes}\n"));
    node.add_module("long", writing(LONG_BYTES));
    node
}

fn run(node: &TestNode) -> Message {
    node.request(RUN, &OUTPUT, b"")
}

/// Sends a request, and reads only the status of the response.
fn run_unread(node: &TestNode) -> TcpStream {
    let mut stream = send_head(node.address, RUN, &OUTPUT, 0);
    assert_eq!(read_status(&mut stream), 200);
    stream
}

#[test]
fn unread_responses_use_memory_until_a_timeout() {
    let node = node_with_memory(2 * LONG_BYTES + (LONG_BYTES >> 1));
    let whole = run(&node);
    assert_eq!((whole.status(), whole.body.len()), (200, LONG_BYTES));

    let [first, second] = [run_unread(&node), run_unread(&node)];
    let response = run(&node);
    response.is_error(429, "busy");
    assert_eq!(response.headers["retry-after"], "1");
    assert_eq!(node.get("/v1/modules").status(), 200, "a short response still has memory");
    drop(first);
    wait_until("memory to be free", || run(&node).status() == 200);

    let third = run_unread(&node);
    assert_eq!(run(&node).status(), 429);
    // Neither client closes its connection, and the node does not wait for ever.
    wait_until("the timeout of the older response", || run(&node).status() == 200);
    let mut rest = Vec::new();
    let ended = { second }.read_to_end(&mut rest);
    assert!(ended.is_err() || rest.len() < LONG_BYTES, "the older response is incomplete");
    drop(third);
}

#[test]
fn an_output_longer_than_the_memory_limit_is_sent() {
    let node = node_with_memory(1 << 20);
    let response = node.request(RUN, &OUTPUT, &[0; 500_000]);
    assert_eq!((response.status(), response.body.len()), (200, LONG_BYTES));
}

#[test]
fn a_downloaded_module_counts_against_the_memory_limit() {
    let node = node_with_memory(2 * LONG_BYTES + (1 << 20));
    let wasm = ECHO.replace(
        "(memory (export \"memory\") 1)",
        "(memory (export \"memory\") 32) (data (i32.const 0) \"DATA\")",
    );
    let wasm = wasm.replace("DATA", &"a".repeat(2 << 20));
    node.add_module("large", wasm);
    let download =
        || node.request("GET /v1/modules/large", &[("accept", "application/wasm")], b"").status();
    assert_eq!(download(), 200);
    let unread = [run_unread(&node), run_unread(&node)];
    assert_eq!(download(), 429);
    drop(unread);
    wait_until("memory to be free", || download() == 200);
}
