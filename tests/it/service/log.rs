//! Log of requests, and how to find a request in it.

use std::io::{BufRead as _, BufReader};
use std::net::SocketAddr;
use std::process::{Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use super::access::token;
use crate::support::fixtures::ECHO;
use crate::support::node::{SERVE, listening};
use crate::support::raw_http::{exchange, head};
use crate::support::{Message, TestNode, Workplace, http, wait_for};

/// Builds a command that starts a node with log level `debug` in this format.
fn serve_with_log(here: &Workplace, format: &str) -> Command {
    let mut command = here.command(SERVE);
    command.args(["--log-format", format]).env("NODE_LOG", "debug");
    command
}

/// Waits for an event with this message for which `is_match` returns true.
#[track_caller]
fn event(node: &TestNode, message: &str, is_match: impl Fn(&Value) -> bool) -> Value {
    wait_for(message, || {
        let events = node.log().into_iter().map(|line| serde_json::from_str::<Value>(&line));
        events.map(Result::unwrap).find(|event| event["message"] == message && is_match(event))
    })
}

/// Sends a head that no HTTP library sends, because of its characters.
fn send(node: &TestNode, line: &str, headers: &[(&str, &str)]) -> Message {
    exchange(node.address, &head(line, headers, 0)).expect("the node responds")
}

#[test]
fn the_log_links_a_request_to_its_proof() {
    let (secret, config) = token("alice", "run");
    let here = Workplace::new();
    here.config(config);
    let node = TestNode::spawn(&here, serve_with_log(&here, "json"));
    let bearer = format!("Bearer {secret}");
    let headers = [("authorization", &*bearer), ("x-request-id", "from-a_client.1")];
    let response = node.request("POST /v1/slices?workload=transcode&id=one", &headers, b"a slice");
    assert_eq!(response.headers["x-request-id"], "from-a_client.1");
    let is_match = |event: &Value| event["span"]["id"] == "from-a_client.1";
    let logged = event(&node, "answered a slice", is_match);
    assert_eq!((&logged["slice_id"], &logged["outcome"]), (&"one".into(), &"done".into()));
    assert_eq!(logged["claim"], response.json()["claim"]);
    let logged = event(&node, "answered a request", is_match);
    assert_eq!((&logged["level"], &logged["status"]), (&"DEBUG".into(), &200.into()));
    let span = serde_json::json!({
        "name": "request", "id": "from-a_client.1", "method": "POST", "path": "/v1/slices", "token": "alice",
    });
    assert_eq!(logged["span"], span, "the log has neither the query nor the secret");

    let later =
        [("authorization", &*bearer), ("x-request-id", "later"), ("prefer", "respond-async")];
    let task = node.request("POST /v1/slices?workload=transcode&id=two", &later, b"a slice").json()
        ["task"]
        .clone();
    event(&node, "accepted a task", |event| {
        event["span"]["id"] == "later" && event["task"] == task
    });
    let ended = event(&node, "task ended", |event| event["task"] == task);
    let proof = node.request("GET /v1/proofs/two", &headers, b"").json();
    assert_eq!((&ended["slice_id"], &ended["claim"]), (&"two".into(), &proof["claim"]));
}

/// Returns the events with this message.
fn events(node: &TestNode, message: &str) -> Vec<Value> {
    let events = node.log().into_iter().map(|line| serde_json::from_str::<Value>(&line).unwrap());
    events.filter(|event| event["message"] == message).collect()
}

#[test]
fn each_failed_guest_has_one_line() {
    let (secret, config) = token("alice", "run upload");
    let node = TestNode::with_config(&config);
    let bearer = format!("Bearer {secret}");
    let request = |line: &str, prefer: &str, body: &[u8]| {
        let headers = [("authorization", &*bearer), ("prefer", prefer)];
        assert!(node.request(line, &headers, body).status() < 300, "{line}");
    };
    request("POST /v1/modules?name=echo", "", ECHO.as_bytes());
    request("POST /v1/slices?module=echo&arg=works&id=works", "", b"");
    // The second answer is stored.
    request("POST /v1/slices?module=echo&id=fails", "", b"");
    request("POST /v1/slices?module=echo&id=fails", "", b"");
    request("POST /v1/slices?module=echo&id=later", "respond-async", b"");
    event(&node, "a guest failed", |event| event["slice_id"] == "later");
    let lines = events(&node, "a guest failed");
    let ids: Vec<&str> = lines.iter().map(|line| line["slice_id"].as_str().unwrap()).collect();
    assert_eq!(ids, ["fails", "later"]);
    for line in lines {
        let field = |name: &str| line[name].as_str().unwrap_or_default().to_owned();
        let fields = ["level", "module", "outcome", "token"].map(field);
        assert_eq!(fields, ["INFO", "echo", "failed", "alice"], "{line}");
        assert!(field("reason").contains('7'), "{line}");
    }
}

#[test]
fn a_flood_of_refused_logins_is_cut_in_the_log() {
    const LINES_A_MINUTE: usize = 60;
    let (secret, config) = token("alice", "run upload");
    let node = TestNode::with_config(&config);
    let status = |authorization: &str| {
        node.request("GET /v1/modules", &[("authorization", authorization)], b"").status()
    };
    // Browsers send their first request without a token.
    assert_eq!((node.get("/v1/modules").status(), status(&format!("Bearer {secret}"))), (401, 200));
    for _ in 0..LINES_A_MINUTE + 20 {
        assert_eq!(status("Bearer guessed-secret"), 401);
    }
    let bearer = format!("Bearer {secret}");
    let headers = [("authorization", &*bearer)];
    node.request("POST /v1/modules?name=echo", &headers, ECHO.as_bytes());
    node.request("POST /v1/slices?module=echo&id=last", &headers, b"");
    event(&node, "a guest failed", |event| event["slice_id"] == "last");
    let lines = events(&node, "refused a login with an unknown token");
    assert_eq!(lines.len(), LINES_A_MINUTE);
    assert_eq!((&lines[0]["client"], &lines[0]["level"]), (&"127.0.0.1".into(), &"INFO".into()));
    assert!(!node.has_logged("guessed-secret"));
}

#[test]
fn a_request_without_an_id_gets_one() {
    let node = TestNode::start();
    let id = |headers: &[(&str, &str)]| {
        node.request("GET /healthz", headers, b"").headers["x-request-id"].clone()
    };
    let (one, other) = (id(&[]), id(&[]));
    assert_ne!(one, other);
    let long = "x".repeat(65);
    for wrong in ["", "a b", "a\tb", "\u{9b}31m", "a\"b", &long] {
        let response = send(&node, "GET /healthz", &[("x-request-id", wrong)]);
        let id = &response.headers["x-request-id"];
        let is_generated = id.len() == 16 && id.bytes().all(|byte| byte.is_ascii_hexdigit());
        assert!(is_generated, "{wrong:?}: {id}");
    }
    let two = id(&[("x-request-id", "a"), ("x-request-id", "b")]);
    assert_eq!(two.len(), 16);
    // Responses without a route have the id, too.
    assert_eq!(
        node.request("GET /nothing", &[("x-request-id", "a")], b"").headers["x-request-id"],
        "a"
    );
    let (_, config) = token("alice", "run");
    let refused =
        TestNode::with_config(&config).request("GET /v1/modules", &[("x-request-id", "a")], b"");
    assert_eq!((refused.status(), &*refused.headers["x-request-id"]), (401, "a"));
}

/// Details of a host failure are in the log, under the id in the response.
#[test]
fn the_log_has_the_details_of_a_host_failure() {
    let node = TestNode::start();
    node.post("/v1/modules?name=echo", ECHO.as_bytes());
    let modules = node.here.path("node-data/state/modules");
    std::fs::remove_dir_all(&modules).unwrap();
    std::fs::write(&modules, b"").unwrap();
    // The first fails in the async task, the second on a blocking thread.
    for line in ["GET /v1/modules", "DELETE /v1/modules/echo"] {
        let response = node.request(line, &[], b"");
        assert_eq!(response.status_and_code(), (503, "module_store".to_owned()), "{line}");
        let id = &response.headers["x-request-id"];
        let logged = event(&node, "answered a request", |event| event["span"]["id"] == **id);
        assert_eq!((&logged["level"], &logged["status"]), (&"WARN".into(), &503.into()));
        let lines = node.log();
        let why =
            lines.iter().find(|line| line.contains("\"ERROR\"") && line.contains(id)).expect(line);
        assert!(why.contains("state/modules"), "{why}");
    }
}

/// A request can contain text that would begin a new line or control a terminal.
#[test]
fn no_request_can_forge_a_log_line() {
    let long = format!("GET /{}", "x".repeat(5_000));
    let lines = [
        "GET /\u{9b}31m\u{85}\u{2028}{\"level\":\"ERROR\"}",
        "GET /%0a%0d%1b[31m{\"level\":\"ERROR\"}",
        "GET /v1/proofs/%0a%0d%1b",
        "GET /v1/modules/%0a{\"message\":\"forged\"}",
        "POST /v1/slices?workload=transcode&id=%0aforged",
        "POST /v1/slices?workload=%0aforged",
        "POST /v1/modules?name=%0aforged",
        &long,
    ];
    for format in ["json", "human"] {
        let here = Workplace::new();
        let node = TestNode::spawn(&here, serve_with_log(&here, format));
        for line in lines {
            let headers = [("x-request-id", "a\u{9b}b\tc"), ("user-agent", "\u{9b}2J")];
            let response = send(&node, line, &headers);
            assert!((400..500).contains(&response.status()), "{line:?}: {response:?}");
        }
        node.request("GET /last", &[], b"");
        let logged = wait_for("the last request in the log", || {
            let logged = node.log();
            logged.iter().any(|line| line.contains("/last")).then_some(logged)
        });
        assert!(logged.len() > 4, "{logged:?}");
        for line in logged {
            assert!(!line.chars().any(|c| c.is_control() || c == '\u{2028}'), "{format}: {line:?}");
            assert!(line.len() < 2_000, "{format}: {} bytes", line.len());
            if format == "json" {
                let event: Value = serde_json::from_str(&line).unwrap();
                assert!(event["level"] != "ERROR" && event["message"] != "forged", "{line}");
            } else {
                let time = line.split_whitespace().next().unwrap();
                assert!(humantime::parse_rfc3339(time).is_ok(), "{line}");
            }
        }
    }
}

/// The reader of the log's pipe does not read, like a paused terminal.
#[test]
fn an_unread_log_blocks_no_response_and_no_shutdown() {
    for format in ["json", "human"] {
        let here = Workplace::new();
        let mut child = serve_with_log(&here, format).stderr(Stdio::piped()).spawn().unwrap();
        let mut log = BufReader::new(child.stderr.take().unwrap());
        let address: SocketAddr = loop {
            let mut line = String::new();
            log.read_line(&mut line).unwrap();
            if let Some(address) = listening(&line) {
                break address;
            }
        };
        // More than a pipe holds.
        for _ in 0..1_000 {
            assert_eq!(http::request(address, "GET /healthz", &[], b"").status(), 200);
        }
        kill_process(Pid::from_child(&child), Signal::TERM).unwrap();
        let status = wait_for("the node to end", || child.try_wait().unwrap());
        assert_eq!(status.code(), Some(0), "{format}");
        drop(log);
    }
}
