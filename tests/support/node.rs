//! `TestNode`: a node that serves, in a process of its own.

use std::io::{BufRead as _, BufReader};
use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use super::{Message, Workplace, http, wait_for};

/// Arguments that start a node on a free port.
pub const SERVE: [&str; 3] = ["serve", "--listen", "127.0.0.1:0"];

/// A running node. It is killed on drop.
pub struct TestNode {
    pub here: Workplace,
    pub address: SocketAddr,
    pub child: Child,
    log: Arc<Mutex<Vec<String>>>,
}

impl TestNode {
    /// Starts a node with the default config in a new directory.
    #[track_caller]
    pub fn start() -> Self {
        Self::with_config("")
    }

    /// Starts a node with this `config.toml` in a new directory.
    #[track_caller]
    pub fn with_config(config: &str) -> Self {
        let here = Workplace::new();
        here.config(config);
        Self::start_in(&here)
    }

    /// Starts a node on the files in `here`.
    #[track_caller]
    pub fn start_in(here: &Workplace) -> Self {
        Self::spawn(here, here.command(SERVE))
    }

    /// Runs a command that starts a node on the files in `here`. Returns when the node listens.
    #[track_caller]
    pub fn spawn(here: &Workplace, mut command: Command) -> Self {
        let mut child = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(child.stderr.take().unwrap());
        let mut before = String::new();
        let address = loop {
            let start = before.len();
            assert_ne!(lines.read_line(&mut before).unwrap(), 0, "the node ended:\n{before}");
            if let Some(address) = listening(&before[start..]) {
                break address;
            }
        };
        // If nobody read the pipe, the node would block.
        let log = Arc::<Mutex<Vec<String>>>::default();
        let logged = log.clone();
        std::thread::spawn(move || {
            lines.lines().map_while(Result::ok).for_each(|line| logged.lock().unwrap().push(line));
        });
        Self { here: here.clone(), address, child, log }
    }

    /// Stops the node as its owner would, and starts it again on the same files.
    #[track_caller]
    pub fn restart(self) -> Self {
        let here = self.here.clone();
        assert_eq!(self.stop(), 0, "exit code of the stopped node");
        Self::start_in(&here)
    }

    /// Kills the node, and starts it again on the same files.
    #[track_caller]
    pub fn kill_and_restart(self) -> Self {
        let here = self.here.clone();
        drop(self);
        Self::start_in(&here)
    }

    /// Stops the node as its owner would, and returns its exit code.
    #[track_caller]
    pub fn stop(mut self) -> i32 {
        self.signal(Signal::TERM);
        self.exit_code()
    }

    pub fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).unwrap();
    }

    /// Waits for the node to end, and returns its exit code; -1 if a signal ended it.
    #[track_caller]
    pub fn exit_code(&mut self) -> i32 {
        let status = wait_for("the node to end", || self.child.try_wait().unwrap());
        status.code().unwrap_or(-1)
    }

    /// Returns the lines that the node has logged since it began to listen.
    pub fn log(&self) -> Vec<String> {
        self.log.lock().unwrap().clone()
    }

    /// Returns true if a line of the log contains `text`.
    pub fn has_logged(&self, text: &str) -> bool {
        self.log.lock().unwrap().iter().any(|line| line.contains(text))
    }

    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Sends a valid request. `line` is a method and a path.
    #[track_caller]
    pub fn request(&self, line: &str, headers: &[(&str, &str)], body: &[u8]) -> Message {
        http::request(self.address, line, headers, body)
    }

    #[track_caller]
    pub fn get(&self, path: &str) -> Message {
        self.request(&format!("GET {path}"), &[], b"")
    }

    #[track_caller]
    pub fn post(&self, path: &str, body: &[u8]) -> Message {
        self.request(&format!("POST {path}"), &[], body)
    }

    /// Runs a slice with `transcode`, and returns the JSON response.
    #[track_caller]
    pub fn transcode(&self, slice: &[u8]) -> Value {
        let response = self.post("/v1/slices?workload=transcode", slice);
        assert_eq!(response.status(), 200, "{}", response.text());
        response.json()
    }

    /// Submits a task, and returns the path of its status.
    #[track_caller]
    pub fn submit(&self, headers: &[(&str, &str)], query: &str, slice: &[u8]) -> String {
        let headers = [headers, &[("prefer", "respond-async")]].concat();
        let response = self.request(&format!("POST /v1/slices?{query}"), &headers, slice);
        assert_eq!(response.status(), 202, "{}", response.text());
        response.task_path()
    }

    /// Waits for a task to end, and returns its status.
    #[track_caller]
    pub fn finished_task(&self, headers: &[(&str, &str)], path: &str) -> Value {
        wait_for("the task to end", || {
            let status = self.request(&format!("GET {path}"), headers, b"").json();
            matches!(status["state"].as_str(), Some("done" | "failed")).then_some(status)
        })
    }

    /// Stores a module under a name. `module` is in text or binary form.
    #[track_caller]
    pub fn add_module(&self, name: &str, module: impl AsRef<[u8]>) {
        let response = self.post(&format!("/v1/modules?name={name}"), module.as_ref());
        assert_eq!(response.status(), 201, "{}", response.text());
    }

    /// Returns the text of all metrics.
    #[track_caller]
    pub fn metrics(&self) -> String {
        let response = self.get("/metrics");
        assert_eq!(response.status(), 200, "{}", response.text());
        response.text()
    }

    /// Returns the value of a metric without labels.
    #[track_caller]
    pub fn metric(&self, name: &str) -> f64 {
        self.series(&[], name).unwrap_or_else(|| panic!("no {name} in {}", self.metrics()))
    }

    /// Returns the value of a time series: a metric with its labels. A node with tokens needs the
    /// header of one.
    #[track_caller]
    pub fn series(&self, headers: &[(&str, &str)], series: &str) -> Option<f64> {
        let text = self.request("GET /metrics", headers, b"").text();
        let value = text.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
        value.map(|value| value.parse().unwrap())
    }

    #[track_caller]
    pub fn count(&self, name: &str) -> u64 {
        self.metric(name) as u64
    }

    /// Returns the node's resident memory.
    pub fn resident_bytes(&self) -> u64 {
        resident_bytes_of(&self.child.id().to_string()).unwrap()
    }

    /// Returns the number of entries of a folder of the node in `/proc`: `fd` for its open files,
    /// `task` for its threads.
    pub fn count_in_proc(&self, folder: &str) -> usize {
        std::fs::read_dir(format!("/proc/{}/{folder}", self.child.id())).unwrap().count()
    }

    /// Returns the process ids of the node's children.
    pub fn children(&self) -> Vec<String> {
        let tasks = std::fs::read_dir(format!("/proc/{}/task", self.child.id())).unwrap();
        let children = tasks
            .flatten()
            .filter_map(|task| std::fs::read_to_string(task.path().join("children")).ok());
        children
            .flat_map(|ids| ids.split_whitespace().map(str::to_owned).collect::<Vec<_>>())
            .collect()
    }
}

impl Drop for TestNode {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns the resident memory of a process, or `None` if it has ended.
pub fn resident_bytes_of(process: &str) -> Option<u64> {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).ok()?;
    let resident = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    Some(resident.split_whitespace().next()?.parse::<u64>().ok()? << 10)
}

/// Returns the address in a log line about listening.
pub fn listening(line: &str) -> Option<SocketAddr> {
    let (_, url) = line.split_once("listening on ")?;
    let address = url.split_once("://")?.1.split('"').next()?;
    address.trim().parse().ok()
}

/// Returns the path of a run's file, for the path of the status of its task or video.
pub fn file_of_run(status: &str, file: &str) -> String {
    format!("/v1/runs/{}/{file}", status.rsplit('/').next().unwrap())
}
