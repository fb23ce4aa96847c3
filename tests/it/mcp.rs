//! `node mcp` and `/mcp` with a component's tools. `tests/agents` has the checks with Python.

pub mod client;

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;

use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::{Value, json};

use self::client::{McpClient, TOOLS};
use crate::support::http::Message;
use crate::support::{TestNode, Workplace, raw_http, wait_until};

const HEADERS: [(&str, &str); 3] = [
    ("content-type", "application/json"),
    ("accept", "application/json, text/event-stream"),
    ("mcp-protocol-version", "2025-06-18"),
];

#[test]
fn without_a_runtime_the_model_learns_the_command() {
    let here = Workplace::new();
    let mut client = McpClient::start(&here, "--dir work");
    client.request("tools/list", &json!({}));
    let tools = client.result().to_string();
    assert!(tools.contains("module get python-data") && !tools.contains("additionalProperties"));
    client.request("tools/call", &json!({ "name": "run_python", "arguments": { "code": "1" } }));
    let result = client.result();
    let text = result["content"][0]["text"].as_str().unwrap();
    assert!(result["isError"] == true && text.contains("--data-dir"), "{result}");
    assert!(text.contains("module get python-data"), "{text}");
}

#[test]
fn the_node_lasts_until_its_last_agent_has_ended() {
    let here = Workplace::new();
    let mut first = McpClient::start(&here, "");
    assert_eq!(first.answer(), "42");
    let mut second = McpClient::start(&here, "--gas 1e15 --timeout 2s");
    assert_eq!(second.answer(), "42");
    second.begin("endless");
    kill_process_group(Pid::from_child(&first.server), Signal::KILL).unwrap();
    let result = second.result().to_string();
    assert!(result.contains("time limit"), "{result}");
    assert_eq!(here.run("health").code, 0);
    drop(second);
    wait_until("the end of the node", || here.run("health").code != 0);
}

#[test]
fn each_call_of_a_tool_gets_a_fresh_seed() {
    const DICE: &str = r#"(component
      (import "wasi:random/random@0.2.0" (instance $random
        (export "get-random-u64" (func (result u64)))))
      (core func $draw (canon lower (func $random "get-random-u64")))
      (core module $m
        (import "host" "draw" (func $draw (result i64)))
        (func (export "roll") (result i64) (call $draw)))
      (core instance $i (instantiate $m (with "host" (instance (export "draw" (func $draw))))))
      (func (export "roll") (result u64) (canon lift (core func $i "roll"))))"#;
    let here = Workplace::new();
    here.file("dice.wat", DICE);
    here.run("module add dice.wat --name dice").output();
    let mut client = McpClient::start(&here, "--tool dice");
    let [first, second] = [(); 2].map(|()| {
        client.begin("roll");
        let result = client.result();
        let text = result["content"][0]["text"].as_str().unwrap();
        text.trim().parse::<u64>().expect(text)
    });
    assert_ne!(first, second);
}

fn node_with_tools() -> TestNode {
    let node = TestNode::with_config("[limits]\ngas = 1000000000000000\n");
    node.add_module("tools", TOOLS);
    node
}

fn message(method: &str, params: &Value) -> Value {
    json!({ "jsonrpc": "2.0", "method": method, "params": params })
}

/// Begins an endless call with the id 7, and returns the lines of its event stream.
fn endless_call(node: &TestNode, meta: &Value) -> impl Iterator<Item = String> + use<> {
    endless_call_with(node, meta, &HEADERS)
}

fn endless_call_with(
    node: &TestNode,
    meta: &Value,
    headers: &[(&str, &str)],
) -> impl Iterator<Item = String> + use<> {
    let mut call = message("tools/call", &json!({ "name": "endless", "_meta": meta }));
    call["id"] = 7.into();
    let body = call.to_string();
    let mut stream: TcpStream = raw_http::connect(node.address);
    stream.write_all(&raw_http::head("POST /mcp?tool=tools", headers, body.len())).unwrap();
    stream.write_all(body.as_bytes()).unwrap();
    let head = Message::read_head(&mut stream).unwrap();
    assert_eq!(head.headers["content-type"], "text/event-stream");
    BufReader::new(stream).lines().map(Result::unwrap).filter(|line| line.starts_with("data: {"))
}

fn cancel(node: &TestNode, query: &str, id: u64) {
    let body = message("notifications/cancelled", &json!({ "requestId": id })).to_string();
    let line = format!("POST /mcp?tool=tools{query}");
    assert_eq!(node.request(&line, &HEADERS, body.as_bytes()).status(), 202);
}

#[test]
fn a_slow_call_is_a_stream_that_another_request_cancels() {
    let node = node_with_tools();
    let mut events = endless_call(&node, &json!({}));
    wait_until("the run", || node.count("node_guests_running") == 1);
    cancel(&node, "", 7);
    let result = events.next().unwrap();
    assert!(result.contains("\"id\":7") && result.contains("was cancelled"), "{result}");
    wait_until("the end of the run", || node.count("node_guests_running") == 0);
}

#[test]
fn a_call_reports_progress_and_outlasts_other_cancellations() {
    let node = node_with_tools();
    let mut events = endless_call(&node, &json!({ "progressToken": "mine" }));
    cancel(&node, "", 8);
    cancel(&node, "&session=other", 7);
    for event in events.by_ref().take(2) {
        assert!(event.contains("notifications/progress") && event.contains("mine"), "{event}");
    }
    cancel(&node, "", 7);
    assert!(events.any(|event| event.contains("was cancelled")));
}

#[test]
fn a_cancellation_ends_no_call_of_another_client() {
    let node = node_with_tools();
    let about = json!({ "name": "test", "version": "1" });
    let hello = json!({ "protocolVersion": "2025-06-18", "capabilities": {}, "clientInfo": about });
    let mut hello = message("initialize", &hello);
    hello["id"] = 0.into();
    let post = |headers: &[(&str, &str)], body: &Value| {
        node.request("POST /mcp?tool=tools", headers, body.to_string().as_bytes())
    };
    let ids = [(); 2].map(|()| post(&HEADERS, &hello).headers["mcp-session-id"].clone());
    assert_ne!(ids[0], ids[1]);
    let named = [&HEADERS[..], &[("mcp-session-id", &ids[0])]].concat();
    for line in ["GET /mcp", "DELETE /mcp"] {
        assert_eq!(node.request(line, &named, b"").status(), 405);
    }
    let mut own = endless_call_with(&node, &json!({}), &named);
    let others = [(); 2].map(|()| endless_call(&node, &json!({ "progressToken": 1 })));
    cancel(&node, "", 7);
    post(&named, &message("notifications/cancelled", &json!({ "requestId": 7 })));
    assert!(own.next().unwrap().contains("was cancelled"));
    for event in others.into_iter().flat_map(|events| events.take(2)) {
        assert!(event.contains("notifications/progress"), "{event}");
    }
}
