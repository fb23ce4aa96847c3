//! `node mcp --on`, which goes on after the errors that end another command.

use std::io::{BufRead as _, BufReader, Lines, Write as _};
use std::process::{Child, ChildStdout, Stdio};

use serde_json::{Value, json};

use super::caps::understated;
use super::relay::response;
use super::{Trade, charging};
use crate::support::wait_until;

const TOOLS: &str = r#"(component
  (core module $m
    (func (export "answer") (result i32) (i32.const 42))
    (func (export "endless") (loop (br 0))))
  (core instance $i (instantiate $m))
  (func (export "answer") (result u32) (canon lift (core func $i "answer")))
  (func (export "endless") (canon lift (core func $i "endless"))))"#;

struct McpClient {
    server: Child,
    responses: Lines<BufReader<ChildStdout>>,
    last_id: u64,
}

impl McpClient {
    fn of(trade: &Trade) -> Self {
        trade.buyer.file("tools.wat", TOOLS);
        trade.buyer.run("module add tools.wat --name tools").output();
        let mut command =
            trade.buyer.command("mcp --tool tools --on studio --cost-max 9".split(' '));
        let mut server = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let responses = BufReader::new(server.stdout.take().unwrap()).lines();
        let mut client = Self { server, responses, last_id: 0 };
        let hello = json!({
            "protocolVersion": "2025-06-18", "capabilities": {},
            "clientInfo": { "name": "test", "version": "1" },
        });
        client.send(json!({ "id": 0, "method": "initialize", "params": hello }));
        client.result();
        client.send(json!({ "method": "notifications/initialized" }));
        client
    }

    fn send(&mut self, mut message: Value) {
        message["jsonrpc"] = "2.0".into();
        writeln!(self.server.stdin.as_mut().unwrap(), "{message}").unwrap();
    }

    fn begin(&mut self, tool: &str) {
        self.last_id += 1;
        self.send(
            json!({ "id": self.last_id, "method": "tools/call", "params": { "name": tool } }),
        );
    }

    fn result(&mut self) -> Value {
        let mut all = self.responses.by_ref().map(|line| line.unwrap().parse::<Value>().unwrap());
        all.find(|response| response["id"] == self.last_id).unwrap()["result"].take()
    }

    fn answer(&mut self) -> String {
        self.begin("answer");
        self.result()["content"][0]["text"].as_str().unwrap().trim().to_owned()
    }
}

impl Drop for McpClient {
    fn drop(&mut self) {
        self.server.kill().unwrap();
        self.server.wait().unwrap();
    }
}

#[test]
fn calls_go_on_after_a_deposit() {
    let trade = Trade::new(&charging("1"));
    let mut client = McpClient::of(&trade);
    assert!(client.answer().contains("deposit"));
    trade.deposit();
    assert_eq!(client.answer(), "42");
}

#[test]
fn calls_with_understated_costs_end_at_the_cap() {
    let trade = Trade::new(&charging("5"));
    trade.deposit();
    trade.relay(|line, honest| understated(line, honest).replace("cost: 5.00", "cost: 0.00"));
    let mut client = McpClient::of(&trade);
    assert_eq!(client.answer(), "42");
    client.begin("endless");
    assert!(client.result().to_string().contains("is not enough"));
    assert_eq!(trade.used().to_string(), "5.00");
}

#[test]
fn no_call_is_sent_after_a_false_response() {
    let trade = Trade::new("");
    let relay = trade.relay(|line, honest| match line.starts_with("POST /v1/slices") {
        true => response("{}"),
        false => honest,
    });
    let mut client = McpClient::of(&trade);
    assert!(client.answer().contains("is rejected"));
    assert!(client.answer().contains("restarted"));
    assert_eq!(relay.bodies("POST /v1/slices").len(), 1);
}

#[test]
fn a_cancelled_call_stops_on_the_remote() {
    let trade = Trade::new(&format!("{}[limits]\ngas = '9e18'", charging("1")));
    trade.deposit();
    let mut client = McpClient::of(&trade);
    client.begin("endless");
    wait_until("the run", || trade.held() == "1.00");
    client.send(json!({ "method": "notifications/cancelled", "params": { "requestId": 1 } }));
    trade.wait_for_cancellation();
    assert_eq!(client.answer(), "42");
}
