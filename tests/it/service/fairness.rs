//! Fair shares: one token uses as much as it can, and another token is still served.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use super::access::{bearer, token};
use crate::support::fixtures::{ENDLESS, writing};
use crate::support::raw_http::{read_status, send_head};
use crate::support::{Message, TestNode, wait_until};

/// A node with a greedy token and a modest one.
struct TwoTokens {
    node: TestNode,
    greedy: String,
    modest: String,
}

impl TwoTokens {
    fn start(config: &str) -> Self {
        let [greedy, modest] =
            ["greedy", "modest"].map(|name| token(name, "run upload price metrics"));
        let node = TestNode::with_config(&format!("{config}\n{}\n{}", greedy.1, modest.1));
        Self { node, greedy: bearer(&greedy.0), modest: bearer(&modest.0) }
    }

    fn request(&self, token: &str, line: &str, body: &[u8]) -> Message {
        self.node.request(line, &[("authorization", token)], body)
    }

    /// Stores a module of the greedy token.
    #[track_caller]
    fn add_module(&self, name: &str, module: &str) {
        let line = format!("POST /v1/modules?name={name}");
        assert_eq!(self.request(&self.greedy, &line, module.as_bytes()).status(), 201);
    }

    /// Sends the head of a request of the greedy token.
    fn send_head(&self, line: &str, headers: &[(&str, &str)], body_bytes: usize) -> TcpStream {
        let headers = [&[("authorization", &*self.greedy)], headers].concat();
        send_head(self.node.address, line, &headers, body_bytes)
    }

    /// Asserts that the modest token is served. `slice` must be new each time.
    #[track_caller]
    fn serves_the_modest_token(&self, slice: &str) {
        let run = "POST /v1/slices?workload=transcode";
        let response = self.request(&self.modest, run, slice.as_bytes());
        assert_eq!(response.status(), 200, "{response:?}");
        let headers = [("authorization", &*self.modest)];
        let path = self.node.submit(&headers, "workload=transcode", slice.as_bytes());
        assert_eq!(self.node.finished_task(&headers, &path)["state"], "done");
    }
}

/// Request line, headers, and the part of the body that is sent.
type Kind = (&'static str, &'static [(&'static str, &'static str)], &'static [u8]);

/// Every kind of body reserves memory as it arrives, and leaves some free.
#[test]
fn stalled_bodies_leave_memory_for_another_token() {
    let two = TwoTokens::start("[serve]\nbody_memory_bytes_max = 1048576\n");
    const FORM: &[(&str, &str)] = &[("content-type", "multipart/form-data; boundary=x")];
    let part = b"--x\r\ncontent-disposition: form-data; name=\"asset\"\r\n\r\nlong enough to be \
    held in memory";
    let kinds: [Kind; 4] = [
        ("POST /v1/slices?workload=transcode", &[], b"part"),
        ("POST /v1/slices?workload=transcode", &[("prefer", "respond-async")], b"part"),
        ("POST /v1/slices?workload=transcode", FORM, part),
        ("POST /v1/modules", &[], b"(module"),
    ];
    for (number, (line, headers, part)) in kinds.into_iter().enumerate() {
        let mut stalled = Vec::new();
        wait_until("the greedy token to use its share", || {
            let mut stream = two.send_head(line, headers, 60_000);
            stream.write_all(part).unwrap();
            stalled.push(stream);
            two.request(&two.greedy, "POST /v1/slices?workload=transcode", b"x").status_and_code()
                == (429, "busy".to_owned())
        });
        two.serves_the_modest_token(&format!("{number}"));
        drop(stalled);
        wait_until("the memory to be free", || {
            two.request(&two.greedy, "POST /v1/slices?workload=transcode", b"x").status() == 200
        });
    }
}

#[test]
fn unread_responses_leave_memory_for_another_token() {
    let two = TwoTokens::start("[serve]\nbody_memory_bytes_max = 10485760\n");
    // More than the socket buffers of both sides hold.
    two.add_module("long", &writing(4 << 20));
    let run_unread = || {
        let headers = [("accept", "application/octet-stream")];
        let mut stream = two.send_head("POST /v1/slices?module=long", &headers, 0);
        (read_status(&mut stream), stream)
    };
    let unread = [run_unread(), run_unread(), run_unread()];
    assert_eq!(unread.each_ref().map(|(status, _)| *status), [200, 200, 429]);
    two.serves_the_modest_token("x");
    drop(unread);
}

#[test]
fn endless_runs_of_one_token_do_not_block_another() {
    let two = TwoTokens::start("[compute]\njobs = 1\n[limits]\ngas = 1000000000000000\n");
    two.add_module("endless", ENDLESS);
    for id in 0..10 {
        let headers = [("authorization", &*two.greedy)];
        two.node.submit(&headers, &format!("module=endless&id={id}"), b"");
    }
    let waiting_clients: Vec<TcpStream> = (10..20)
        .map(|id| two.send_head(&format!("POST /v1/slices?module=endless&id={id}"), &[], 0))
        .collect();
    let waiting = || {
        let headers = [("authorization", &*two.modest)];
        two.node.series(&headers, "node_guests_waiting").unwrap()
    };
    wait_until("the greedy token to wait", || waiting() >= 11.0);
    two.serves_the_modest_token("x");
    drop(waiting_clients);
    wait_until("the aborted requests to leave the queue", || waiting() <= 1.0);
}

#[test]
fn followers_of_a_task_use_no_thread_and_are_limited() {
    const FOLLOWERS: usize = 300;
    let two = TwoTokens::start(
        "[compute]\njobs = 1\n[serve]\nconnections_max = 400\n[limits]\ngas = 1000000000000000\n",
    );
    two.add_module("endless", ENDLESS);
    let path = two.node.submit(&[("authorization", &*two.greedy)], "module=endless", b"");
    let threads = || two.node.count_in_proc("task");
    let follow = || {
        let mut stream = two.send_head(&format!("GET {path}/events"), &[], 0);
        (read_status(&mut stream), stream)
    };
    let before = threads();
    let followers: Vec<TcpStream> = (0..FOLLOWERS).map(|_| follow().1).collect();
    assert!(threads() < before + FOLLOWERS / 10, "{before} threads became {}", threads());
    // Nine times what stays free is 360 of 400.
    let more: Vec<_> = (FOLLOWERS..400).map(|_| follow()).collect();
    let refused = more.iter().filter(|(status, _)| *status == 429).count();
    assert!((1..=60).contains(&refused), "{refused} of the greedy token's connections are refused");
    drop(more);
    two.serves_the_modest_token("x");
    // All followers receive the outcome.
    two.request(&two.greedy, &format!("POST {path}/cancel"), b"");
    for mut stream in followers {
        let mut events = String::new();
        while !events.contains("\"cancelled\"") {
            let mut piece = [0; 4096];
            let bytes = stream.read(&mut piece).unwrap();
            assert_ne!(bytes, 0, "the stream ended after {events}");
            events += &String::from_utf8_lossy(&piece[..bytes]);
        }
    }
}
