//! Late placement: waiting jobs go to the members that have a free core.

use std::process::{Child, Stdio};

use crate::fake::FakeMember;
use crate::server::{Member, NatsServer, cluster, status, wait_for_members};
use crate::signatures::machine_of;
use crate::support::fixtures::{COPY, ENDLESS};
use crate::support::{Ran, TestNode, blake3, noise, wait_until};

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

/// The fake member has the first revision of the ABI, and never answers.
#[tokio::test(flavor = "multi_thread")]
async fn only_a_recent_member_gets_a_job_with_changes() {
    let Some(server) = NatsServer::start() else { return };
    let (node, [recent]) = tokio::task::block_in_place(|| cluster(&server, ""));
    assert!(!node.has_logged("too old"));
    // A client that is dropped may lose the message that it has just published.
    let old = FakeMember::join(&server, "mallory").await;
    old.beat().await;
    tokio::task::block_in_place(|| {
        wait_until("the warning", || node.has_logged("a member is too old"));
        node.add_module("copy", COPY);
        let answer = node.post("/v1/slices?module=copy&output=changes", b"text").json();
        assert_eq!(machine_of(&node, &answer), recent.public_key());
        let refused = node.post("/v1/slices?module=copy&output=changes&quorum=2", b"more").json();
        assert!(refused["detail"].as_str().unwrap().contains("too old"), "{refused}");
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

#[test]
fn a_member_gets_no_job_whose_host_function_it_lacks() {
    let Some(server) = NatsServer::start() else { return };
    let (node, []) = cluster(&server, "");
    node.add_module("doubles", include_str!("../../examples/verifier/doubles.wat"));
    node.add_module("copy", COPY);
    let machine = |slice: &[u8]| {
        let answer = node.post("/v1/slices?module=doubles", slice).json();
        machine_of(&node, &answer)
    };
    // The heartbeat of this member is that of version 0.4.0.
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let old = runtime.block_on(FakeMember::join(&server, "old"));
    wait_until("the old member", || {
        runtime.block_on(old.beat());
        status(&node)["members"][0].is_object()
    });
    assert_eq!(machine(b"first"), *node.here.public_key());

    let new = Member::join(&server.url());
    runtime.block_on(old.beat());
    wait_for_members(&node, 2);
    assert_eq!(machine(b"second"), *new.public_key());

    runtime.block_on(old.beat());
    node.submit(&[], "module=copy&owners=old", b"third");
    assert_eq!(runtime.block_on(old.next()).head["slices"][0]["input"], blake3(b"third"));
    assert_eq!(node.metric("node_cluster_expelled") as u64, 0);
}
