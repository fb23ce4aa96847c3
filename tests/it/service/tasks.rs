//! Tasks over HTTP: slices that the node accepts to run later.

use std::io::{BufRead as _, BufReader};

use serde_json::Value;

use super::access::{bearer, token};
use crate::support::fixtures::{COPY, ENDLESS};
use crate::support::raw_http::{read_status, send_head};
use crate::support::{TestNode, blake3, file_of_run, noise, wait_until};

/// Header of a request for a task.
const LATER: (&str, &str) = ("prefer", "respond-async");

#[test]
fn a_finished_task_has_a_proof_and_an_output() {
    let node = TestNode::start();
    let bytes = noise(1, 2_000_000);
    let accepted = node.request("POST /v1/slices?workload=transcode&id=a/b", &[LATER], &bytes);
    let path = accepted.task_path();
    assert_eq!((accepted.status(), &accepted.headers["location"]), (202, &path));
    let status = node.finished_task(&[], &path);
    assert_eq!((&status["state"], &status["outcome"]), (&"done".into(), &"done".into()));
    let proof = node.get(status["proof"].as_str().unwrap()).json();
    assert_eq!((&proof["slice_id"], &proof["proof"]), (&"a/b".into(), &blake3(&bytes).into()));
    assert_eq!(node.get(status["output"].as_str().unwrap()).body, b"");
    // Errors are reported before anything is stored, or when the task's turn comes.
    let unknown = node.request("POST /v1/slices?module=none", &[LATER], b"");
    unknown.is_error(404, "no_such_module");
    let conflict =
        node.finished_task(&[], &node.submit(&[], "workload=transcode&id=a/b", b"other"));
    assert_eq!(conflict["error"]["code"], "slice_id_conflict");
    let none = node.get(&format!("/v1/slices/{}", "0".repeat(32)));
    none.is_error(404, "no_such_task");
}

#[test]
fn accepted_tasks_run_after_a_kill() {
    const COUNT: usize = 50;
    let node = TestNode::start();
    let paths: Vec<String> = (0..COUNT)
        .map(|i| node.submit(&[], &format!("workload=transcode&id={i}"), &i.to_le_bytes()))
        .collect();
    let node = node.kill_and_restart();
    for (i, path) in paths.iter().enumerate() {
        let status = node.finished_task(&[], path);
        assert_eq!(
            (&status["state"], &status["slice_id"]),
            (&"done".into(), &i.to_string().into())
        );
        let proof = node.get(status["proof"].as_str().unwrap()).json();
        assert_eq!(proof["proof"], blake3(i.to_le_bytes()));
    }
}

#[test]
fn an_output_is_available_after_a_restart_to_its_token() {
    let [alice, bob] = ["alice", "bob"].map(|name| token(name, "run upload"));
    let node = TestNode::with_config(&format!("{}\n{}", alice.1, bob.1));
    let [alice, bob] = [alice, bob].map(|(secret, _)| bearer(&secret));
    let [alice, bob] = [&alice, &bob].map(|token| [("authorization", token.as_str())]);
    let added = node.request("POST /v1/modules?name=copy", &alice, COPY.as_bytes());
    assert_eq!(added.status(), 201);
    let slices = [0, 1_000, 16 << 10, 500_000].map(|bytes| noise(1, bytes));
    let accepted = slices.each_ref().map(|slice| {
        let path = node.submit(&alice, "module=copy", slice);
        let status = node.finished_task(&alice, &path);
        (path, status)
    });
    let node = node.restart();
    for ((path, status), slice) in accepted.iter().zip(&slices) {
        let line = format!("GET {}", status["output"].as_str().unwrap());
        let response = node.request(&line, &alice, b"");
        assert!(response.status() == 200 && response.body == *slice, "{} bytes", slice.len());
        assert_eq!(response.headers["content-type"], "application/octet-stream");
        assert_eq!(
            (status["output_bytes"].as_u64(), slice.len()),
            (Some(slice.len() as u64), response.body.len())
        );
        node.request(&line, &bob, b"").is_error(404, "no_such_task");
        let after = node.request(&format!("GET {path}"), &alice, b"").json();
        assert_eq!(after, *status, "status of the task after the restart");
    }
}

#[test]
fn a_damaged_output_is_unavailable_and_logged() {
    let node = TestNode::start();
    node.add_module("copy", COPY);
    let path = node.submit(&[], "module=copy", &noise(1, 500_000));
    let line = node.finished_task(&[], &path)["output"].as_str().unwrap().to_owned();
    assert_eq!(node.count("node_queue_output_bytes"), 500_000);
    let here = node.here.clone();
    assert_eq!(node.stop(), 0);
    let name = format!("{}.output", path.rsplit_once('/').unwrap().1);
    let file = here.path(format!("node-data/state/accepted/files/{name}"));
    assert!(std::fs::read(&file).unwrap() == noise(1, 500_000));
    std::fs::write(&file, noise(2, 500_000)).unwrap();
    let node = TestNode::start_in(&here);
    let damaged = node.get(&line);
    damaged.is_error(410, "output_gone");
    assert!(damaged.json()["detail"].as_str().unwrap().contains("damaged"), "{damaged:?}");
    wait_until("the name of the file in the log", || node.has_logged(&name));
    std::fs::write(&file, noise(1, 500_000)).unwrap();
    assert!(node.get(&line).body == noise(1, 500_000));
}

/// When a proof has been evicted, another slice may have its id.
#[test]
fn a_task_keeps_its_output_when_its_id_is_reused() {
    let node = TestNode::with_config("[store]\nproofs_max = 1\n");
    node.add_module("copy", COPY);
    let path = node.submit(&[], "module=copy&id=x", b"first");
    node.finished_task(&[], &path);
    node.transcode(b"its proof evicts the first");
    let node = node.restart();
    let second = node.request(
        "POST /v1/slices?module=copy&id=x",
        &[("accept", "application/octet-stream")],
        b"second",
    );
    assert_eq!((second.status(), &*second.body), (200, &b"second"[..]));
    assert_eq!(node.get(&file_of_run(&path, "output")).body, b"first");
}

#[test]
fn the_events_of_a_task_end_with_its_outcome() {
    let node = TestNode::with_config("[limits]\ngas = 1000000000000000\n");
    node.add_module("endless", ENDLESS);
    let path = node.submit(&[], "module=endless", b"");
    let line = format!("GET {path}/events");
    let stream = send_head(node.address, &line, &[("connection", "close")], 0);
    let mut states = BufReader::new(stream).lines().map_while(Result::ok).filter_map(|line| {
        let data: Value = serde_json::from_str(line.strip_prefix("data: ")?).unwrap();
        Some(data)
    });
    let running =
        states.find(|data| data["state"] == "running" && data["gas"].as_u64() > Some(0)).unwrap();
    assert_eq!(running["gas_max"], 1_000_000_000_000_000_u64);
    let cancelled = node.request(&format!("POST {path}/cancel"), &[], b"").json();
    assert_eq!(
        (&cancelled["state"], &cancelled["error"]["code"]),
        (&"failed".into(), &"cancelled".into())
    );
    assert_eq!(states.last().unwrap(), cancelled, "the last event is the outcome");
}

/// Logs a line, and traps.
const PANIC: &str = r#"(module
    (import "compute" "log" (func $log (param i32 i32)))
    (memory (export "memory") 1)
    (data (i32.const 0) "no such column: price")
    (func (export "run") (result i32) (call $log (i32.const 0) (i32.const 21)) (unreachable)))"#;

#[test]
fn a_failed_guest_says_why_after_a_restart() {
    const WHY: &str = "no such column: price\n";
    let node = TestNode::with_config("[limits]\ngas = 1000000000000000\n");
    node.add_module("panic", PANIC);
    let path = node.submit(&[], "module=panic", b"a slice");
    let check = |node: &TestNode| {
        assert_eq!(node.finished_task(&[], &path)["log"], WHY);
        let log = node.get(&file_of_run(&path, "log"));
        assert_eq!(
            (log.text(), &*log.headers["content-type"]),
            (WHY.to_owned(), "text/plain; charset=utf-8")
        );
        assert!(node.get(&format!("{path}/events")).text().contains("no such column"));
    };
    check(&node);
    let node = node.restart();
    check(&node);
    let again = node.post("/v1/slices?module=panic", b"a slice").json();
    assert_eq!((&again["source"], &again["log"]), (&"store".into(), &WHY.into()));

    let done = node.submit(&[], "workload=transcode", b"a slice");
    assert_eq!(node.finished_task(&[], &done).get("log"), None);
    assert_eq!(node.get(&file_of_run(&done, "log")).status(), 204);
    node.add_module("endless", ENDLESS);
    let endless = node.submit(&[], "module=endless", b"");
    node.get(&file_of_run(&endless, "log")).is_error(409, "not_done");
}

/// A proxy that collects an answer would hold back the events until the task ends.
#[test]
fn a_stream_of_events_asks_proxies_not_to_collect_it() {
    let node = TestNode::start();
    let path = node.submit(&[], "workload=transcode", b"a slice");
    let events = node.get(&format!("{path}/events"));
    assert_eq!(events.headers["x-accel-buffering"], "no");
    assert_eq!(events.headers["cache-control"], "no-cache, no-transform");
}

/// A browser connects again whenever a stream ends, until the answer is 204.
#[test]
fn a_browser_stops_to_follow_an_ended_task() {
    let node = TestNode::with_config("[limits]\ngas = 1000000000000000\n");
    node.add_module("endless", ENDLESS);
    let done = node.submit(&[], "workload=transcode", b"a slice");
    let events = node.get(&format!("{done}/events")).text();
    assert_eq!(events.matches("id: ended").count(), 1, "{events}");
    let follow = |path: &str, last: &str| {
        let line = format!("GET {path}/events");
        let headers = [("last-event-id", last), ("connection", "close")];
        read_status(&mut send_head(node.address, &line, &headers, 0))
    };
    assert_eq!([follow(&done, "ended"), follow(&done, "")], [204, 200]);
    let endless = node.submit(&[], "module=endless", b"");
    assert_eq!(follow(&endless, "ended"), 200, "the id of another task's event");
    assert_eq!(follow("/v1/slices/0", "ended"), 404);
}

#[test]
fn a_full_queue_refuses_with_retry_after() {
    let node =
        TestNode::with_config("[queue]\nentries_max = 3\n[limits]\ngas = 1000000000000000\n");
    node.add_module("endless", ENDLESS);
    let paths: Vec<String> =
        (0..3).map(|i| node.submit(&[], &format!("module=endless&id={i}"), b"")).collect();
    let full = node.request("POST /v1/slices?module=endless&id=more", &[LATER], b"");
    full.is_error(429, "queue_full");
    assert!(full.headers.contains_key("retry-after"));
    node.request(&format!("POST {}/cancel", paths[0]), &[], b"");
    node.submit(&[], "module=endless&id=more", b"");
}

#[test]
fn a_stopping_node_does_not_wait_for_an_endless_task() {
    let node = TestNode::with_config("[limits]\ngas = 1000000000000000\n");
    node.add_module("endless", ENDLESS);
    let path = node.submit(&[], "module=endless", b"");
    wait_until("the task to run", || node.get(&path).json()["state"] == "running");
    let node = node.restart();
    let status = node.get(&path).json();
    assert!(matches!(status["state"].as_str(), Some("waiting" | "running")), "{status}");
}
