//! Uploads that wait for a compiler.

use std::io::Write as _;
use std::net::TcpStream;

use compute_sandbox::COMPILE_COMMAND;
use rustix::process::{Pid, Signal, kill_process};

use super::access::{bearer, token};
use crate::support::raw_http::send_head;
use crate::support::{TestNode, wait_for, wait_until};

/// Of a queue of 256, one token gets nine times as many places as it leaves free.
const WAITING_MAX: usize = 230;

/// Starts an upload, and returns without the response.
fn upload(node: &TestNode, token: &str, wasm: &[u8]) -> TcpStream {
    let headers = [("authorization", token)];
    let mut stream = send_head(node.address, "POST /v1/modules", &headers, wasm.len());
    stream.write_all(wasm).unwrap();
    stream
}

/// Returns a module, a different one for each number. Many `functions` take the compiler a long
/// time.
fn module(number: usize, functions: usize) -> Vec<u8> {
    let work =
        "(local.set 0 (i32.mul (local.get 0) (i32.add (local.get 0) (i32.const 77))))".repeat(100);
    let functions =
        format!("(func (param i32) (result i32) {work} (local.get 0))").repeat(functions);
    let text = format!(
        r#"(module (memory (export "memory") 1)
            (func (export "run") (result i32) (i32.const {number})) {functions})"#
    );
    let mut wasm = wat::parse_str(text).unwrap();
    // Larger modules get more time: a custom section of 3 MiB, its length as LEB128, with a name of
    // no bytes.
    if !functions.is_empty() {
        wasm.extend([0, 0x81, 0x80, 0xc0, 0x01, 0]);
        wasm.extend(vec![0; 3 << 20]);
    }
    wasm
}

/// A suspended compiler, which is killed on drop. It might outlive its node otherwise.
struct Suspended(String);

/// Returns `None` if the process has ended.
fn signal(process: &str, signal: Signal) -> Option<()> {
    kill_process(Pid::from_raw(process.parse().unwrap())?, signal).ok()
}

impl Drop for Suspended {
    fn drop(&mut self) {
        signal(&self.0, Signal::KILL);
    }
}

/// Suspends the next compiler that this node starts, if it is still alive by then.
fn suspend_a_compiler(node: &TestNode) -> Option<Suspended> {
    let is_compiler = |pid: &String| {
        std::fs::read_to_string(format!("/proc/{pid}/cmdline"))
            .is_ok_and(|line| line.contains(COMPILE_COMMAND))
    };
    let compiler = node.children().into_iter().find(is_compiler)?;
    signal(&compiler, Signal::STOP)?;
    // A compiler that has already exited cannot be suspended.
    let state = || {
        let stat = std::fs::read_to_string(format!("/proc/{compiler}/stat")).unwrap_or_default();
        stat.rsplit(") ").next().and_then(|rest| rest.chars().next())
    };
    wait_for("the signal to arrive", || match state() {
        Some('T') => Some(Some(Suspended(compiler.clone()))),
        Some('R' | 'S' | 'D') => None,
        _ => Some(None),
    })
}

#[test]
fn one_token_cannot_fill_the_queue_for_compilers() {
    let [greedy, modest] = ["greedy", "modest"].map(|name| token(name, "run upload metrics"));
    let node = TestNode::with_config(&format!("[compute]\njobs = 1\n{}\n{}", greedy.1, modest.1));
    let (greedy, modest) = (bearer(&greedy.0), bearer(&modest.0));
    // The only compiler works for the greedy token, and does not finish.
    let mut uploads = Vec::new();
    let mut number = 0;
    let suspended = wait_for("a suspended compiler", || {
        number += 1;
        let large = upload(&node, &greedy, &module(number, 600));
        let has_response = || {
            large.set_nonblocking(true).unwrap();
            large.peek(&mut [0]).is_ok()
        };
        let suspended = wait_for("a compiler, or its response", || {
            suspend_a_compiler(&node).map(Some).or_else(|| has_response().then_some(None))
        });
        uploads.push(large);
        suspended
    });

    let waiting = || {
        let headers = [("authorization", &*modest)];
        node.series(&headers, "node_compiles_waiting").unwrap() as usize
    };
    uploads.extend((0..WAITING_MAX).map(|at| upload(&node, &greedy, &module(1_000 + at, 0))));
    wait_until("each upload to wait", || waiting() == WAITING_MAX);
    let refused =
        node.request("POST /v1/modules", &[("authorization", &*greedy)], &module(5_000, 0));
    refused.is_error(429, "busy");
    assert!(refused.headers.contains_key("retry-after"), "{refused:?}");
    let added = node.request("POST /v1/modules", &[("authorization", &*modest)], &module(6_000, 0));
    assert_eq!(added.status(), 201, "{added:?}");
    assert_eq!(waiting(), WAITING_MAX, "the uploads that still wait");
    // A client that disconnects frees its place in the queue.
    drop(uploads);
    wait_until("the queue to be empty", || waiting() == 0);
    drop(suspended);
}
