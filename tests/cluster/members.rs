//! A member's cache of modules and assets, its probes, and its stop.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;

use rustix::process::Signal;

use crate::server::{NatsServer, cluster, status};
use crate::store::LAST;
use crate::support::fixtures::ENDLESS;
use crate::support::{TestNode, Workplace, blake3, noise, root, wait_until};

const MIB: usize = 1 << 20;
const FETCHED: &str = "node_member_fetched_bytes_total";
const PROVED: &str = r#"node_member_runs_total{result="proved"}"#;

/// A node with the module `last`, and one member whose metrics count its fetches.
struct WatchedCluster {
    member: TestNode,
    node: TestNode,
    server: NatsServer,
    runs: u64,
}

impl WatchedCluster {
    fn start(member_config: &str) -> Option<Self> {
        let server = NatsServer::start()?;
        let config = "[limits]\ngas = 1000000000000000\n[cluster]\naudit_one_in = 0\n";
        let (node, []) = cluster(&server, config);
        node.add_module("last", LAST);
        let here = Workplace::new();
        here.config(member_config);
        Some(Self { member: join(&here, &server, &node), node, server, runs: 0 })
    }

    fn restart_member(&mut self) {
        self.member.signal(Signal::TERM);
        assert_eq!(self.member.exit_code(), 0);
        wait_until("the member to leave", || !has_member(&self.node));
        self.member = join(&self.member.here, &self.server, &self.node);
    }

    /// Runs four jobs with this asset at once, each in a batch of its own. Returns the whole MiB
    /// that the member has fetched for them.
    fn fetched_mib(&mut self, asset: &[u8]) -> u64 {
        let fetched = self.member.count(FETCHED);
        let proved = self.member.count(PROVED);
        let here = &self.node.here;
        here.file("asset", asset);
        here.file("slice", "input");
        std::thread::scope(|scope| {
            for run in self.runs..self.runs + 4 {
                scope.spawn(move || {
                    let job = "compute run --module last --asset a=asset";
                    here.run(&format!("{job} --gas 100000{run} --out {run} slice")).output();
                    let output = fs::read(here.path(format!("{run}/slice.output"))).unwrap();
                    assert_eq!(output, asset[asset.len() - 4..]);
                });
            }
        });
        self.runs += 4;
        assert_eq!(self.member.count(PROVED), proved + 4, "{:?}", self.member.log());
        (self.member.count(FETCHED) - fetched) >> 20
    }

    fn file_of(&self, content: &[u8]) -> PathBuf {
        self.member.here.path(format!("node-data/cache/contents/{}.code", blake3(content)))
    }

    fn cached_mib(&self) -> u64 {
        self.member.here.run("cache --json").json()[0]["fetched_bytes"].as_u64().unwrap() >> 20
    }
}

fn join(here: &Workplace, server: &NatsServer, node: &TestNode) -> TestNode {
    let work = ["work", "--jobs", "4", "--listen", "127.0.0.1:0", "--join", &server.url()];
    let member = TestNode::spawn(here, here.command(work));
    wait_until("the member", || has_member(node));
    member
}

fn has_member(node: &TestNode) -> bool {
    status(node)["members"].as_array().unwrap().iter().any(|it| it["is_leaving"] == false)
}

#[test]
fn a_member_fetches_an_asset_once_unless_it_is_damaged() {
    let Some(mut cluster) = WatchedCluster::start("") else { return };
    let mapped = noise(1, MIB).repeat(16);
    let copied = noise(2, 2 * MIB);
    assert_eq!([&mapped, &copied, &mapped].map(|it| cluster.fetched_mib(it)), [16, 2, 0]);
    cluster.restart_member();
    cluster.fetched_mib(&mapped);
    assert_eq!(cluster.member.count(FETCHED), 0, "the module is on disk too");
    for asset in [&mapped, &copied] {
        let file = OpenOptions::new().write(true).open(cluster.file_of(asset)).unwrap();
        file.write_all_at(b"torn", asset.len() as u64 - 4).unwrap();
    }
    assert_eq!([&mapped, &copied].map(|it| cluster.fetched_mib(it)), [16, 2]);
    cluster.member.here.run("cache prune").output();
    assert_eq!(cluster.cached_mib(), 18);
    cluster.member.here.run("cache clean").output();
    assert_eq!(cluster.cached_mib(), 0);
}

#[test]
fn a_member_keeps_assets_within_the_budget_of_its_cache() {
    let config = format!("[modules]\ncode_bytes_max = {}", 3 * MIB);
    let Some(mut cluster) = WatchedCluster::start(&config) else { return };
    let assets = [noise(0, MIB), noise(1, MIB), noise(2, MIB), noise(3, 4 * MIB)];
    assert_eq!([0, 1, 0, 2, 3].map(|it| cluster.fetched_mib(&assets[it])), [1, 1, 0, 1, 4]);
    assert_eq!(assets.map(|it| cluster.file_of(&it).exists()), [true, false, true, false]);
}

#[test]
fn a_member_that_cannot_write_runs_its_jobs() {
    let Some(mut cluster) = WatchedCluster::start("") else { return };
    cluster.member.here.file("node-data/cache/contents", "no directory");
    fs::remove_dir(cluster.member.here.path("node-data/cache/fetched")).unwrap();
    assert_eq!(cluster.fetched_mib(&noise(1, MIB)), 1);
    cluster.node.transcode(&noise(2, 2 * MIB));
    assert_eq!(cluster.member.count(PROVED), 5);
    wait_until("the warning", || cluster.member.has_logged("cannot keep the content"));
}

#[test]
fn no_input_stays_on_the_disk_of_a_member() {
    let Some(mut cluster) = WatchedCluster::start("") else { return };
    let left = cluster.member.here.file("node-data/cache/fetched/input", "of a killed member");
    cluster.restart_member();
    for bytes in [MIB, 2 * MIB] {
        cluster.node.transcode(&noise(1, bytes));
    }
    assert_eq!(cluster.member.count(FETCHED), 3 << 20);
    assert_eq!(fs::read_dir(left.parent().unwrap()).unwrap().count(), 0);
    assert_eq!(cluster.cached_mib(), 0);
}

#[test]
fn a_member_fetches_no_built_in_module() {
    let Some(cluster) = WatchedCluster::start("") else { return };
    cluster.node.post("/v1/slices?module=mux", b"no video");
    assert_eq!([PROVED, FETCHED].map(|name| cluster.member.count(name)), [1, 0]);
}

#[test]
fn a_stopping_member_is_not_ready_and_keeps_its_runs() {
    let Some(mut cluster) = WatchedCluster::start("") else { return };
    let WatchedCluster { member, node, .. } = &mut cluster;
    assert_eq!(member.get("/readyz").status(), 200);
    let documented = fs::read_to_string(root().join("docs/metrics.md")).unwrap();
    for help in member.metrics().lines().filter_map(|line| line.strip_prefix("# HELP ")) {
        let (name, meaning) = help.split_once(' ').unwrap();
        assert!(documented.lines().any(|it| it.contains(name) && it.contains(meaning)), "{help}");
    }
    node.add_module("endless", ENDLESS);
    let task = node.submit(&[], "module=endless", b"input");
    wait_until("the run", || member.count("node_member_guests_running") == 1);
    member.signal(Signal::TERM);
    wait_until("the member to leave", || !has_member(node));
    member.get("/readyz").is_error(503, "stopping");
    assert_eq!(member.get("/healthz").status(), 200);
    node.transcode(b"for the node");
    assert_eq!([PROVED, "node_member_guests_running"].map(|name| member.count(name)), [0, 1]);
    node.post(&format!("{task}/cancel"), b"");
    assert_eq!(member.exit_code(), 0);
}
