//! Soak test: all attacks at once against a well-behaved token, for a given time, and a minute's
//! rest.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use super::attacks::{ATTACKS, Attacker};
use super::support::TestNode;
use super::{Latencies, client_of, node_for_two, run_slices};

/// Time for the node to release its resources.
const REST: Duration = Duration::from_secs(60);
/// Slices between two lines.
const BATCH: u64 = 1_000;
/// Connections of each attack.
const WIDTH: usize = 4;

pub async fn soak(time: Duration) {
    let (node, good, bad) = node_for_two();
    let mut client = client_of(&node, &good).await;
    run_slices(&mut client, BATCH / 10).await;
    println!(
        "| after | requests by the other | refused | median, p99 | resident | threads | files | \
        children |"
    );
    println!("|---|---|---|---|---|---|---|---|");
    let began = Instant::now();
    let requests = Arc::new(AtomicU64::new(0));
    let row = |latencies: Option<Latencies>| {
        let (requests, seconds) = (requests.load(Ordering::Relaxed), began.elapsed().as_secs());
        let latencies = latencies.map_or_else(
            || "| |".to_owned(),
            |found| {
                format!("{} | {:.2} ms, {:.2} ms |", found.refused, found.at(0.5), found.at(0.99))
            },
        );
        println!("| {seconds} s | {requests} | {latencies} {}", resources(&node));
    };
    row(None);
    let mut attacks = tokio::task::JoinSet::new();
    for (_, attack) in ATTACKS {
        let attacker = Attacker {
            address: node.address,
            secret: bad.as_str().into(),
            requests: requests.clone(),
        };
        attacks.spawn(attack(attacker, WIDTH));
    }
    while began.elapsed() < time {
        row(Some(run_slices(&mut client, BATCH).await));
    }
    attacks.shutdown().await;
    row(None);
    tokio::time::sleep(REST).await;
    row(None);
}

/// Returns memory, threads, open files and children of the node.
fn resources(node: &TestNode) -> String {
    let (mib, children) = (node.resident_bytes() >> 20, node.children().len());
    let (threads, files) = (node.count_in_proc("task"), node.count_in_proc("fd"));
    format!("{mib} MiB | {threads} | {files} | {children} |")
}
