//! A client of `node mcp`.

use std::io::{BufRead as _, BufReader, Lines, Write as _};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, ChildStdout, Stdio};

use serde_json::{Value, json};

use crate::support::Workplace;

pub const TOOLS: &str = r#"(component
  (core module $m
    (func (export "answer") (result i32) (i32.const 42))
    (func (export "endless") (loop (br 0))))
  (core instance $i (instantiate $m))
  (func (export "answer") (result u32) (canon lift (core func $i "answer")))
  (func (export "endless") (canon lift (core func $i "endless"))))"#;

pub struct McpClient {
    pub server: Child,
    responses: Lines<BufReader<ChildStdout>>,
    pub last_id: u64,
}

impl McpClient {
    /// Starts `node mcp` with [`TOOLS`], in a process group of its own.
    pub fn start(here: &Workplace, options: &str) -> Self {
        here.file("tools.wat", TOOLS);
        here.run("module add tools.wat --name tools").output();
        let mut command = here.command(format!("mcp --tool tools {options}").split_whitespace());
        command.process_group(0);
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

    pub fn send(&mut self, mut message: Value) {
        message["jsonrpc"] = "2.0".into();
        writeln!(self.server.stdin.as_mut().unwrap(), "{message}").unwrap();
    }

    pub fn request(&mut self, method: &str, params: &Value) {
        self.last_id += 1;
        self.send(json!({ "id": self.last_id, "method": method, "params": params }));
    }

    pub fn begin(&mut self, tool: &str) {
        self.request("tools/call", &json!({ "name": tool }));
    }

    pub fn result(&mut self) -> Value {
        let mut all = self.responses.by_ref().map(|line| line.unwrap().parse::<Value>().unwrap());
        all.find(|response| response["id"] == self.last_id).unwrap()["result"].take()
    }

    pub fn answer(&mut self) -> String {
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
