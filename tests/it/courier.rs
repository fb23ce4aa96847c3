//! Courier: deliveries between nodes, their failures, and the reports to the owner.

pub mod wire;
mod proxy;
mod link;

mod deliveries;
mod interruptions;
mod parts;
mod faults;
mod duplicates;
mod groups;
mod refusals;
mod many;
mod serve;
mod damage;
mod full_disk;
mod commands;
mod invitations;
mod listener;
mod namespaces;
mod destinations;
mod names;
pub mod sending;
mod versions;
mod repeats;
mod save;
mod inbox;
mod incremental;
mod sealed;
mod privacy;
mod attacks;
mod backoff;
mod rewards;

use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::time::SystemTime;

use compute_base::key::{Keyring, NodeKey};
use serde_json::Value;

use crate::support::workplace::BY_THE_NODE;
use crate::support::{Ran, TestNode, Workplace};

/// One side of a delivery: a node's directory, and the courier commands in it.
struct Side {
    here: Workplace,
}

impl Side {
    fn new() -> Self {
        Self { here: Workplace::new() }
    }

    /// Creates a node whose config has these lines under `[courier]`.
    fn with(settings: &str) -> Self {
        let side = Self::new();
        side.configure(settings);
        side
    }

    fn configure(&self, settings: &str) {
        self.here.config(format!("[courier]\n{settings}\n"));
    }

    /// Creates two nodes: the carrier, and its default destination `bob`. The destination knows the
    /// carrier as `alice`.
    fn pair(settings: &str) -> (Self, Self) {
        let (carrier, destination) =
            (Self::with(&format!("destination = \"bob\"\n{settings}")), Self::new());
        destination.add_peer("alice", &carrier.key(), "");
        (carrier, destination)
    }

    fn state(&self) -> PathBuf {
        self.here.path("node-data/state")
    }

    fn store(&self) -> PathBuf {
        self.state().join("courier")
    }

    /// Returns the node's secret key, for actions that only its owner could do.
    fn node_key(&self) -> NodeKey {
        self.key();
        Keyring::new(self.state()).node_key(SystemTime::now()).unwrap().0
    }

    fn key(&self) -> String {
        self.here.public_key()
    }

    /// Runs `node courier` with arguments that contain no spaces.
    fn run(&self, line: &str) -> Ran {
        self.here.run(&format!("compute courier {line}"))
    }

    /// Starts a command, and returns when the running node executes it. From then on the command
    /// ends with the node, and does nothing by itself.
    #[track_caller]
    fn start_by_node(&self, line: &str) -> Child {
        let words = ["compute", "courier"].into_iter().chain(line.split_whitespace());
        let mut child =
            self.here.command(words).stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
        let mut note = String::new();
        BufReader::new(child.stderr.take().unwrap()).read_line(&mut note).unwrap();
        assert_eq!(note, BY_THE_NODE);
        child
    }

    /// Returns the objects that a command prints with `--json`.
    #[track_caller]
    fn json(&self, line: &str) -> Vec<Value> {
        let ran = self.run(&format!("{line} --json"));
        assert!(ran.code < 2, "{line}: {ran:?}");
        ran.json()
    }

    /// Adds a peer. An empty address means none.
    #[track_caller]
    fn add_peer(&self, name: &str, key: &str, address: &str) {
        self.run(&format!("peer add {name} {key} {address}")).output();
    }

    /// Stores a bundle, and returns the id of its receipt.
    #[track_caller]
    fn send(&self, bundle: &[u8], arguments: &str) -> String {
        self.here.file("bundle.bin", bundle);
        self.run(&format!("send bundle.bin {arguments}")).output().trim_end().to_owned()
    }

    /// Sends a file from standard input, which gives it no name, and returns the id.
    #[track_caller]
    fn send_input(&self, file: &Path, arguments: &str) -> String {
        let words = ["courier", "send", "-"].into_iter().chain(arguments.split_whitespace());
        let mut command = self.here.command(words);
        command.stdin(File::open(file).unwrap());
        Ran::of(command).output().trim_end().to_owned()
    }

    #[track_caller]
    fn ids(&self, which: &str) -> Vec<String> {
        self.json(&format!("list {which}"))
            .iter()
            .map(|line| line["id"].as_str().unwrap().to_owned())
            .collect()
    }

    /// Returns the credit in units, and the number of credited receipts.
    #[track_caller]
    fn credit(&self) -> (u64, u64) {
        let rewards = &self.json("rewards")[0];
        (rewards["credit"].as_u64().unwrap(), rewards["receipts"].as_u64().unwrap())
    }

    /// Returns the files of the bundles that this node has received.
    #[track_caller]
    fn received(&self) -> Vec<PathBuf> {
        self.json("list --received")
            .iter()
            .map(|line| self.here.path(line["path"].as_str().unwrap()))
            .collect()
    }

    /// Returns the files below a directory of the courier's store, filtered by their extension.
    fn files(&self, directory: &str, extension: &str) -> Vec<PathBuf> {
        let shards = std::fs::read_dir(self.store().join(directory)).into_iter().flatten();
        let files = shards.flat_map(|shard| std::fs::read_dir(shard.unwrap().path()).unwrap());
        let mut files: Vec<PathBuf> = files.map(|file| file.unwrap().path()).collect();
        files.retain(|path| {
            extension.is_empty() || path.extension().is_some_and(|found| found == extension)
        });
        files.sort();
        files
    }

    /// Returns the files that are being written.
    fn staged(&self) -> Vec<PathBuf> {
        ["bundles", "received"]
            .iter()
            .flat_map(|of| {
                std::fs::read_dir(self.store().join(of).join("staged")).into_iter().flatten()
            })
            .map(|file| file.unwrap().path())
            .collect()
    }

    #[track_caller]
    fn serve(&self) -> TestNode {
        TestNode::start_in(&self.here)
    }

    /// Returns the courier's counters, from a node that is started on this directory. `bob` is
    /// removed meanwhile, so that the node attempts no delivery.
    #[track_caller]
    fn counters(&self) -> Counters {
        let bob = self.json("peer remove bob").remove(0);
        let node = self.serve();
        let counters = Counters::of(&node);
        assert_eq!(node.stop(), 0);
        self.add_peer(
            "bob",
            bob["public_key"].as_str().unwrap(),
            bob["address"].as_str().unwrap_or_default(),
        );
        counters
    }
}

/// Creates a carrier and its destination `bob`, which runs.
fn pair() -> (Side, Side, TestNode) {
    let (carrier, destination) = Side::pair("");
    let node = destination.serve();
    carrier.add_peer("bob", &destination.key(), &node.url());
    (carrier, destination, node)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Counters {
    attempts: u64,
    failures: u64,
    invalid: u64,
}

impl Counters {
    #[track_caller]
    fn of(node: &TestNode) -> Self {
        Self {
            attempts: node.count("courier_flush_attempt_total"),
            failures: node.count("courier_flush_failure_total"),
            invalid: node.count("courier_invalid_acknowledgement_total"),
        }
    }
}
