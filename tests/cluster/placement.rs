//! Late placement: waiting jobs go to the members that have a free core.

use std::process::{Child, Stdio};

use crate::fake::FakeMember;
use crate::server::{Member, NatsServer, cluster, status};
use crate::signatures::machine_of;
use crate::support::fixtures::{COPY, ENDLESS};
use crate::support::{Ran, TestNode, noise, wait_until};

const ONE_JOB: &str =
    "[compute]\njobs = 1\n[cluster]\naudit_one_in = 0\n[limits]\ngas = 1000000000000000\n";

/// Starts a command, which ends with its node at the latest.
fn start(node: &TestNode, line: &str) -> Child {
    let mut command = node.here.command(line.split(' '));
    command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap()
}

fn wait_for(node: &TestNode, metric: &str, value: u64) {
    wait_until(&format!("{metric} {value}"), || node.metric(metric) as u64 == value);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_lacks_a_feature_is_told_and_gets_no_work() {
    let Some(server) = NatsServer::start() else { return };
    let (node, [recent]) = tokio::task::block_in_place(|| cluster(&server, ""));
    let old = FakeMember::join(&server, "mallory").await;
    let reply = old.beat_with_revision(2).await.to_string();
    assert!(reply.contains("use its version"), "{reply}");
    tokio::task::block_in_place(|| {
        node.add_module("copy", COPY);
        let answer = node.post("/v1/slices?module=copy&output=changes", b"text").json();
        assert_eq!(machine_of(&node, &answer), recent.public_key());
        node.post("/v1/slices?module=copy&quorum=2", b"more").is_error(503, "too_few_owners");
        node.here.file("a", "piped");
        let mut command = node.here.command(["exec", "copy"]);
        command.stdin(std::fs::File::open(node.here.path("a")).unwrap());
        Ran::of(command).is(0, "piped", "");
    });
}

#[test]
fn a_late_member_gets_all_that_waits_for_a_busy_node() {
    let Some(server) = NatsServer::start() else { return };
    let (node, []) = cluster(&server, ONE_JOB);
    node.add_module("endless", ENDLESS);
    node.add_module("copy", COPY);
    node.submit(&[], "module=endless", b"long");
    wait_for(&node, "node_guests_running", 1);
    let task = node.submit(&[], "module=copy", b"task");
    node.submit(&[], "module=copy&here=true", b"stays");
    for number in 0..260 {
        node.here.file(format!("slices/{number}"), noise(number, 9));
    }
    let mut batch = start(&node, "run --module copy slices");
    wait_for(&node, "node_waiting_jobs", 262);
    let _member = Member::join(&server.url());
    assert!(batch.wait().unwrap().success());
    assert_eq!(node.finished_task(&[], &task)["state"], "done");
    wait_for(&node, "node_waiting_jobs", 1);
}

#[test]
fn the_parts_in_flight_follow_the_size_of_the_cluster() {
    let Some(server) = NatsServer::start() else { return };
    let (node, []) = cluster(&server, ONE_JOB);
    node.add_module("endless", ENDLESS);
    for number in 0..100 {
        node.here.file(format!("parts/{number}"), noise(number, 9));
    }
    let mut split = start(&node, "run --module endless --reduce endless --jobs 1 parts --out out");
    wait_for(&node, "node_guests_waiting", 63);
    wait_for(&node, "node_waiting_jobs", 99);
    let _member = Member::join(&server.url());
    // Two cores add four parts, and run two.
    wait_for(&node, "node_cluster_waiting", 65);
    wait_for(&node, "node_waiting_jobs", 97);
    assert_eq!(status(&node)["members"][0]["slices"], 2);
    split.kill().unwrap();
    split.wait().unwrap();
    wait_for(&node, "node_waiting_jobs", 0);
}

#[test]
fn a_lost_member_is_logged() {
    let Some(server) = NatsServer::start() else { return };
    let (node, [member]) = cluster(&server, "");
    drop(member);
    node.transcode(b"a slice");
    wait_until("the log line", || node.has_logged("lost a member"));
}
