//! Slices that members run for a node.

use std::collections::BTreeSet;

use rustix::process::Signal;

use crate::server::{Member, NatsServer, cluster, serve, status, wait_for_members};
use crate::signatures::machine_of;
use crate::support::fixtures::{COPY, ENDLESS, long};
use crate::support::{Workplace, blake3, noise, wait_until};

/// Writes its slice twice.
const TWICE: &str = r#"(module
    (import "compute" "input_len" (func $input_len (result i64)))
    (import "compute" "input_read" (func $input_read (param i32 i64 i32) (result i32)))
    (import "compute" "output_write" (func $output_write (param i32 i32)))
    (memory (export "memory") 200)
    (func (export "run") (result i32)
        (local $len i32)
        (local.set $len (i32.wrap_i64 (call $input_len)))
        (drop (call $input_read (i32.const 0) (i64.const 0) (local.get $len)))
        (call $output_write (i32.const 0) (local.get $len))
        (call $output_write (i32.const 0) (local.get $len))
        (i32.const 0))"#;

#[test]
fn members_run_the_slices_and_the_node_signs_them() {
    let Some(server) = NatsServer::start() else { return };
    let (node, members) = cluster::<2>(&server, "");
    let keys: BTreeSet<String> = members.iter().map(Member::public_key).collect();
    let mut signers = BTreeSet::new();
    for number in 0..40 {
        let slice = noise(number, 100);
        let answer = node.transcode(&slice);
        assert_eq!(answer["proof"], blake3(&slice));
        signers.insert(machine_of(&node, &answer).as_str().unwrap().to_owned());
    }
    assert_eq!(signers, keys, "both members have worked, and nobody else");
    let again = node.transcode(&noise(0, 100));
    assert_eq!(again["source"], "memory", "the node keeps what it got");
}

#[test]
fn a_member_without_tiers_begins_with_optimised_code() {
    let Some(server) = NatsServer::start() else { return };
    let node = serve(&Workplace::new(), &server.url());
    let here = Workplace::new();
    here.config("[modules]\ntiering = false");
    let _member = Member::start_with(here, &server.url(), &[]);
    wait_for_members(&node, 1);
    node.add_module("copy", long(COPY));
    let answer = node.post("/v1/slices?module=copy", b"a slice").json();
    assert_ne!(machine_of(&node, &answer), *node.here.public_key(), "the member has run it");
    assert_eq!(answer["observed"]["engine"], "wasmtime 48 cranelift");
}

#[test]
fn the_metrics_of_a_cluster_are_exported() {
    let Some(server) = NatsServer::start() else { return };
    let (node, [_member]) = cluster(&server, "");
    node.transcode(b"a slice");
    for (series, value) in [
        ("node_cluster_connected", 1.0),
        (r#"node_cluster_members{owner="local"}"#, 1.0),
        ("node_cluster_waiting", 0.0),
        (r#"node_cluster_runs_total{result="proved"}"#, 1.0),
        (r#"node_cluster_audits_total{result="false"}"#, 0.0),
        ("node_cluster_expelled", 0.0),
    ] {
        assert_eq!(node.series(&[], series), Some(value), "{series}");
    }
    let page = node.get("/page/cluster").text();
    assert!(page.contains("connected, version"), "{page}");
}

/// A slice, an output and a module that are too long for one message.
#[test]
fn long_contents_are_fetched_and_sent_in_pieces() {
    let Some(server) = NatsServer::start() else { return };
    let (node, [member]) = cluster(&server, "");
    let data = "x".repeat(1 << 20);
    node.add_module("twice", format!("{TWICE} (data (i32.const 12000000) \"{data}\"))"));
    for bytes in [0, 1, 70_000, 3_000_000] {
        let slice = noise(bytes, bytes as usize);
        let response = node.request(
            "POST /v1/slices?module=twice",
            &[("accept", "application/octet-stream")],
            &slice,
        );
        assert_eq!(response.status(), 200, "{}", response.text());
        assert_eq!(blake3(&response.body), blake3([&*slice, &*slice].concat()), "{bytes} bytes");
        let proof = node.get(&format!("/v1/proofs/{}", response.headers["slice-id"])).json();
        assert_eq!(machine_of(&node, &proof), member.public_key());
    }
}

#[test]
fn without_members_the_node_runs_its_slices_itself() {
    let Some(server) = NatsServer::start() else { return };
    let node = serve(&Workplace::new(), &server.url());
    let own = node.here.public_key();
    assert_eq!(machine_of(&node, &node.transcode(b"before")), own);
    let mut member = Member::join(&server.url());
    wait_for_members(&node, 1);
    assert_eq!(machine_of(&node, &node.transcode(b"with a member")), member.public_key());
    member.signal(Signal::TERM);
    assert_eq!(member.exit_code(), Some(0));
    assert_eq!(machine_of(&node, &node.transcode(b"it has left")), own);
    drop(server);
    wait_until("the end of the connection", || status(&node)["server_version"].is_null());
    assert_eq!(machine_of(&node, &node.transcode(b"without a server")), own);
}

/// Each guest would occupy a thread of the member for minutes.
#[test]
fn cancelled_tasks_end_at_their_member() {
    let Some(server) = NatsServer::start() else { return };
    let (node, [member]) = cluster(&server, "[limits]\ngas = 1000000000000000\n");
    node.add_module("endless", ENDLESS);
    let tasks = [0, 1].map(|number| node.submit(&[], "module=endless", &noise(number, 9)));
    let slices = || status(&node)["members"][0]["slices"].as_u64();
    wait_until("both runs at the member", || slices() == Some(2));
    let id = tasks[0].rsplit('/').next().unwrap();
    let why = node.here.run(&format!("cluster why {id}")).output();
    assert!(why.starts_with("local's member ") && why.contains(" has had it for "), "{why}");
    for task in tasks {
        node.post(&format!("{task}/cancel"), b"");
        assert_eq!(node.finished_task(&[], &task)["error"]["code"], "cancelled");
    }
    assert_eq!(machine_of(&node, &node.transcode(b"next")), member.public_key());
}
