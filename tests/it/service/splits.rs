//! Split jobs as tasks: the node accepts them, runs them later, and goes on after a kill.

use std::io::Write as _;

use flate2::write::GzEncoder;
use serde_json::{Value, json};

use super::access::{bearer, token};
use crate::support::fixtures::{COPY, FAILING, writing};
use crate::support::seller::{Seller, money};
use crate::support::wasi::cat;
use crate::support::{Message, TestNode, wait_until};

const JOB: &str = "module=copy&split_bytes=4";
const TEXT: &[u8] = b"one\ntwo\nxyz\n";
const FORM: (&str, &str) = ("content-type", "multipart/form-data; boundary=b");

/// A guest that logs a line, and never ends if its slice begins with `x`.
const STUCK: &str = r#"(module
    (import "compute" "input_read" (func $read (param i32 i64 i32) (result i32)))
    (import "compute" "output_write" (func $write (param i32 i32)))
    (import "compute" "log" (func $log (param i32 i32)))
    (memory (export "memory") 1)
    (func (export "run") (result i32)
        (call $write (i32.const 0) (call $read (i32.const 0) (i64.const 0) (i32.const 4)))
        (call $log (i32.const 0) (i32.const 3))
        (loop (br_if 0 (i32.eq (i32.load8_u (i32.const 0)) (i32.const 120))))
        (i32.const 0)))"#;

fn node_with(config: &str) -> TestNode {
    let node = TestNode::with_config(config);
    node.here.file("copy.wat", COPY);
    assert_eq!(node.here.run("module add copy.wat --name copy").code, 0);
    node
}

fn send(node: &TestNode, headers: &[(&str, &str)], query: &str, body: &[u8]) -> Message {
    let headers = [headers, &[("prefer", "respond-async")]].concat();
    node.request(&format!("PUT /v1/splits?{query}"), &headers, body)
}

/// Queues a job, and returns the path of its status.
#[track_caller]
fn submit(node: &TestNode, headers: &[(&str, &str)], query: &str, body: &[u8]) -> String {
    let response = send(node, headers, query, body);
    assert_eq!(response.status(), 202, "{}", response.text());
    response.headers["location"].clone()
}

fn finished(node: &TestNode, query: &str, body: &[u8]) -> Value {
    node.finished_task(&[], &submit(node, &[], query, body))
}

fn text<'a>(status: &'a Value, key: &str) -> &'a str {
    status[key].as_str().unwrap_or_else(|| panic!("no `{key}` in {status}"))
}

fn form(parts: &[(&str, &[u8])]) -> Vec<u8> {
    let head = |name| format!("--b\r\ncontent-disposition: form-data; name=\"{name}\"\r\n\r\n");
    let parts = parts.iter().flat_map(|(name, it)| [head(name).as_bytes(), it, b"\r\n"].concat());
    parts.chain(*b"--b--\r\n").collect()
}

fn gzip(content: &[u8]) -> Vec<u8> {
    let mut file = GzEncoder::new(Vec::new(), flate2::Compression::fast());
    file.write_all(content).unwrap();
    file.finish().unwrap()
}

#[test]
fn a_stranger_verifies_the_files_of_a_queued_split_job() {
    let node = node_with("");
    let status = finished(&node, &format!("{JOB}&arg=a&reduce=copy&reduce_arg=b"), TEXT);
    assert_eq!([&status["parts"], &status["warnings"]], [&json!(3), &json!([])], "{status}");
    for (key, suffix) in [("output", "output"), ("part_outputs", "parts"), ("proof", "proof")] {
        node.here.file(format!("out/t.{suffix}"), node.get(text(&status, key)).body);
    }
    node.here.file("t", TEXT);
    let line = format!("POST /runs/{}/pack", text(&status, "task"));
    node.here.file("t.zip", node.request(&line, &[FORM], &form(&[("file", TEXT)])).body);
    for files in ["out/t.proof t --module copy.wat", "t.zip"] {
        let ran = node.here.run(&format!("--data-dir other verify {files}"));
        assert!(ran.code == 0 && ran.stdout.contains("agree"), "{ran:?}");
    }

    let path = text(&status, "status");
    assert_eq!(node.request(&format!("DELETE {path}"), &[], b"").status(), 204);
    node.get(path).is_error(404, "no_such_task");
    let left = node.here.path("node-data/state/split-tasks").read_dir().unwrap();
    assert_eq!(left.count(), 1, "only `staged`");
}

#[test]
fn a_killed_node_resumes_a_split_job_with_its_parts() {
    let node =
        TestNode::with_config("[compute]\njobs = 2\ntimeout_ms = '1h'\n[limits]\ngas = '9e18'");
    node.add_module("stuck", STUCK);
    let path = submit(&node, &[], "module=stuck&split_bytes=4&no_cache=true", TEXT);
    let gas_of_two_parts = |node: &TestNode| {
        wait_until("two parts", || node.get(&path).json()["parts_done"] == 2);
        node.series(&[], "node_token_gas_total{token=\"owner\"}").unwrap_or(0.0)
    };
    assert!(gas_of_two_parts(&node) > 0.0);
    let node = node.kill_and_restart();
    assert_eq!(gas_of_two_parts(&node), 0.0);
    assert_eq!(node.series(&[], "node_splits{state=\"running\"}"), Some(1.0));

    let id = &path["/v1/splits/".len()..][..12];
    let list = node.here.run("list").output();
    assert!(list.contains(&format!("{id}  stuck         running")), "{list}");
    assert!(node.here.run(&format!("cancel {id}")).output().contains("cancelled"));
    wait_until("its guest to stop", || node.metric("node_guests_running") == 0.0);
}

#[test]
fn a_split_job_is_retried_with_its_assets_and_more_gas() {
    let node = node_with("");
    node.add_module("cat", cat("assets/word"));
    let body = form(&[("asset", b"a\n"), ("slice", TEXT)]);
    let query = "module=cat&split_bytes=4&asset_name=word&reduce=copy&gas=1";
    let failed = node.finished_task(&[], &submit(&node, &[FORM], query, &body));
    assert_eq!(failed["error"]["code"], "guest_failed");

    // Without a running node, the commands open the queue themselves.
    let here = node.here.clone();
    drop(node);
    for _ in 0..3 {
        here.run(&format!("retry {} --gas 100M", text(&failed, "task"))).output();
    }
    let waiting = here.run("list --kind split --state waiting --json").json();
    let [whole, damaged @ ..] = [0, 1, 2].map(|index| text(&waiting[index], "task"));
    for (id, file) in damaged.iter().zip(["source", "job/map"]) {
        let path = here.path(format!("node-data/state/split-tasks/{id}/{file}"));
        std::fs::write(&path, std::fs::read(&path).unwrap().to_ascii_uppercase()).unwrap();
    }
    let node = TestNode::start_in(&here);
    let status = |id: &str| node.finished_task(&[], &format!("/v1/splits/{id}"));
    assert_eq!(node.get(text(&status(whole), "output")).text(), "a\na\na\n");
    damaged.iter().for_each(|id| assert_eq!(status(id)["error"]["code"], "task_damaged"));
}

#[test]
fn the_log_of_a_split_job_has_its_warnings_and_steps() {
    let node = node_with("");
    node.add_module("stuck", STUCK);
    node.add_module("failing", FAILING);
    let log = |status: &Value| node.here.run(&format!("logs {}", text(status, "task"))).output();
    let done = log(&finished(&node, "module=stuck&split_bytes=4", b"one\ntwo\n"));
    assert!(done.contains("is cut as") && done.contains("the input, part 2: two\n"), "{done}");
    assert!(done.contains("not tested on a sample"), "{done}");
    let failed = finished(&node, "module=failing&split_bytes=8", TEXT);
    assert_eq!(failed["error"]["message"], "the input, part 1: no such column (lines 1 to 2)");
    assert_eq!(log(&failed), "no such column\n");

    node.here.file("t", "one\ntwo\n");
    node.here.run("run --module stuck --split 4 --reduce stuck t --out out");
    let of_command = node.here.run("logs out/t.proof").output();
    assert_eq!(of_command, "part 1: one\npart 2: two\nthe reduce step: one\n");

    let table = format!("city,count\n{}", "Oslo,12\nRome,7\n".repeat(9));
    let warned = finished(&node, "module=copy&split_bytes=64", table.as_bytes());
    assert!(log(&warned).starts_with("warning: "), "{warned}");
    let at_once = node.post("/v1/splits?module=copy&split_bytes=64", table.as_bytes()).json();
    assert_eq!(at_once["warnings"], warned["warnings"]);
    assert!(warned["notes"][0].is_string() && at_once["notes"] == warned["notes"], "{warned}");
}

#[test]
fn a_request_is_cut_by_the_guess_of_a_command() {
    let node = node_with("");
    let rows = |row: &str| (0..30).map(|it| row.replace('@', &it.to_string())).collect::<String>();
    let post = |options: &str, table: &str| {
        let line = format!("POST /v1/splits?module=copy&split_bytes=64{options}");
        node.request(&line, &[("accept", "application/octet-stream")], table.as_bytes())
    };
    let table = format!("id,note\n{}", rows("@,\"two\nlines\"\n"));
    let parts = post("", &table);
    assert!(parts.text().matches("id,note\n").count() > 1, "{}", parts.text());
    assert_eq!(parts.text(), post("&records=csv", &table).text());

    let unclear = format!("a,b\nkg,m\n{}", rows("@,@\n"));
    let refused = post("", &unclear);
    refused.is_error(422, "malformed");
    assert!(refused.text().contains("header_lines"), "{}", refused.text());
    // The Python client states the format of each file whose name ends in `.csv`.
    post("&records=csv", &unclear).is_error(422, "malformed");
    assert_eq!(post("&header_lines=2", &unclear).status(), 200);
}

#[test]
fn an_output_above_the_share_of_memory_is_streamed() {
    let node =
        node_with("[serve]\nbody_memory_bytes_max = '8MiB'\n[splits]\nfinished_bytes_max = '4MiB'");
    node.add_module("long", writing(1 << 20));
    let query = "module=long&split_bytes=4";
    let line = format!("POST /v1/splits?{query}");
    node.request(&line, &[], TEXT).is_error(413, "too_large");
    let accept = [("accept", "application/octet-stream")];
    let streamed = node.request(&line, &accept, TEXT);
    assert_eq!((streamed.status(), streamed.body.len()), (200, 3 << 20));
    node.request(&line, &accept, &TEXT.repeat(2)).is_error(413, "too_large");
    assert_eq!(finished(&node, query, &TEXT.repeat(2))["error"]["code"], "too_large");

    let node = node.kill_and_restart();
    let status = node.get(&streamed.headers["location"]).json();
    assert!(streamed.headers["link"].contains(text(&status, "proof")));
    let end =
        node.request(&format!("GET {}", text(&status, "output")), &[("range", "bytes=-9")], b"");
    assert_eq!((end.status(), end.body.len()), (206, 9));
    node.get(&format!("{}/parts", text(&status, "status"))).is_error(409, "not_done");
}

#[test]
fn a_compressed_input_is_cut_within_a_limit() {
    let node = node_with("[serve]\nslice_bytes_max = 1000");
    let whole = gzip(TEXT);
    assert_eq!(node.get(text(&finished(&node, JOB, &whole), "output")).body, TEXT);
    let long = TEXT.repeat(100);
    for (body, status, code) in [
        (&whole[..whole.len() - 3], 422, "malformed"),
        (b"\0", 422, "malformed"),
        (&gzip(&long), 413, "too_large"),
    ] {
        node.post(&format!("/v1/splits?{JOB}"), body).is_error(status, code);
        assert_eq!(finished(&node, JOB, body)["error"]["code"], code);
    }
    assert_eq!(finished(&node, "module=copy&split_bytes=600", &long)["parts"], 2);
}

#[test]
fn each_token_has_its_own_split_jobs_and_a_share() {
    let [alice, bob, carol] =
        [("alice", "run"), ("bob", "run"), ("carol", "price")].map(|(name, it)| token(name, it));
    let limits = "[splits]\nbytes_max = 1000\nfinished_max = 2\n";
    let node = node_with(&format!("{limits}{}\n{}\n{}", alice.1, bob.1, carol.1));
    let [alice, bob, carol] = [alice, bob, carol].map(|(secret, _)| bearer(&secret));
    let [alice, bob, carol] = [&alice, &bob, &carol].map(|it| [("authorization", &**it)]);
    let query = format!("{JOB}&reduce=copy");
    let [_, evicted, kept] =
        [bob, alice, alice].map(|it| node.finished_task(&it, &submit(&node, &it, &query, TEXT)));
    node.request(&format!("GET {}", text(&evicted, "status")), &alice, b"")
        .is_error(404, "no_such_task");
    let reads = ["status", "output", "part_outputs", "proof"].map(|key| ("GET", key));
    for (method, key) in reads.into_iter().chain([("DELETE", "status")]) {
        let line = format!("{method} {}", text(&kept, key));
        node.request(&line, &bob, b"").is_error(404, "no_such_task");
        node.request(&line, &carol, b"").is_error(403, "forbidden");
        assert!(node.request(&line, &alice, b"").status() < 300, "{line}");
    }
    assert_eq!(node.here.run("list").output(), "", "the parts are runs of the tokens");
    send(&node, &alice, JOB, &[b'a'; 901]).is_error(413, "too_large");
    let with_asset = form(&[("asset", &[0; 901]), ("slice", TEXT)]);
    send(&node, &[alice[0], FORM], JOB, &with_asset).is_error(429, "queue_full");
}

#[test]
fn a_buyer_pays_once_for_each_step_of_a_split_job() {
    let seller = Seller::new();
    let bearer = seller.bearer.clone();
    let headers = [("authorization", &*bearer), ("idempotency-key", "one")];
    let query = format!("{JOB}&reduce=copy");
    send(&seller.node, &headers[..1], &query, TEXT).is_error(402, "no_funds");
    seller.deposit("0.0039", "for-the-parts");
    let path = submit(&seller.node, &headers, &query, TEXT);
    assert_eq!(submit(&seller.node, &headers, &query, TEXT), path);
    let reason = || seller.send(&format!("GET {path}"), &[], "").json()["reason"].to_string();
    wait_until("the reason", || reason().contains("waits for a deposit"));
    assert!(seller.kinds().len() > 1, "a part is paid");
    let seller = Seller { node: seller.node.kill_and_restart(), ..seller };
    seller.deposit("1", "for-the-rest");
    let status = seller.node.finished_task(&headers[..1], &path);
    assert_eq!(money(text(&status, "cost")), seller.figure("used"));
    let mut kinds = seller.kinds();
    kinds.retain(|kind| kind != "deposit");
    assert_eq!(kinds, ["charge"; 4]);
}
