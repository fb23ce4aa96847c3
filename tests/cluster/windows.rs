//! How much members and nodes have on their way at once.

use std::time::Duration;

use async_nats::{ConnectOptions, Message};
use compute_jobs::job::Workload;
use compute_sandbox::EncodedWorld;
use compute_sandbox::digest::Digest;
use compute_sandbox::limits::Limits;
use futures_util::StreamExt as _;
use serde_json::json;

use crate::fake::{message, parts};
use crate::server::{Member, NatsServer, cluster};
use crate::signatures::machine_of;
use crate::support::noise;

/// Longest pause between messages that a member sends one after another.
const PAUSE: Duration = Duration::from_millis(200);

const SLICES: usize = 256;
const SLICE_BYTES: usize = 100_000;

/// Logs a megabyte.
const LOG: &str = r#"(module
    (import "compute" "log" (func $log (param i32 i32)))
    (memory (export "memory") 20)
    (func (export "run") (result i32)
        (memory.fill (i32.const 0) (i32.const 120) (i32.const 1000000))
        (call $log (i32.const 0) (i32.const 1000000))
        (i32.const 0)))"#;

/// The server cuts off a client for which more than 64 MiB wait. The test is the node: it answers
/// only when the member asks for nothing more.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_asks_for_few_contents_at_once() {
    let Some(server) = NatsServer::start() else { return };
    let options = ConnectOptions::new().subscription_capacity(10 * SLICES);
    let client = options.connect(server.url()).await.unwrap();
    let mut beats = client.subscribe("cluster.beat.*.*").await.unwrap();
    let mut reports = client.subscribe("cluster.node.fake.*.*").await.unwrap();
    client.flush().await.unwrap();
    let _member = Member::join(&server.url());
    let beat = beats.next().await.unwrap();

    let slices: Vec<Vec<u8>> =
        (0..SLICES).map(|number| noise(number as u64, SLICE_BYTES)).collect();
    let digests: Vec<Digest> = slices.iter().map(|slice| Digest::of(slice)).collect();
    let slice = |(number, input): (usize, &Digest)| json!({ "id": format!("s{number}"), "input": input, "input_name": "", "is_run_again": false });
    let empty = Digest::of(b"");
    let batch = json!({
        "batch": 0, "from": "fake", "tenant": "anna", "workload": "transcode",
        "module": Workload::Transcode.digest(), "args": empty, "environment": empty, "assets": [],
        "world": EncodedWorld::default(), "limits": Limits::DEFAULT, "timeout_ms": null,
        "slices": digests.iter().enumerate().map(slice).collect::<Vec<_>>(),
        "contents": [{ "blake3": empty, "bytes": 0 }],
    });
    let subject = beat.subject.replace("cluster.beat.", "cluster.member.");
    let run = message(&json!({ "run": batch }), b"");
    let accepted = client.request(subject, run.into()).await.unwrap();
    assert_eq!(parts(&accepted.payload).0, "done");

    let (mut asked, mut most, mut ended) = (Vec::<(Message, usize)>::new(), 0, 0);
    while ended < SLICES {
        if let Ok(report) = tokio::time::timeout(PAUSE, reports.next()).await {
            let report = report.unwrap();
            let (head, _) = parts(&report.payload);
            if let Some(results) = head["results"]["results"].as_array() {
                ended += results.len();
                let done = message(&json!("done"), b"");
                client.publish(report.reply.unwrap(), done.into()).await.unwrap();
            } else {
                let content = &head["content"]["content"];
                let slice = digests.iter().position(|digest| json!(digest) == *content).unwrap();
                asked.push((report, slice));
            }
            continue;
        }
        most = most.max(asked.len());
        for (report, slice) in asked.drain(..) {
            let piece = message(&json!({ "piece": { "bytes": SLICE_BYTES } }), &slices[slice]);
            client.publish(report.reply.unwrap(), piece.into()).await.unwrap();
        }
    }
    assert!((8..=32).contains(&most), "{most} contents at once");
}

/// A message of NATS has a mebibyte at most.
#[test]
fn a_member_sends_all_of_a_long_log() {
    let Some(server) = NatsServer::start() else { return };
    let (node, [member]) = cluster(&server, "[limits]\nlog_bytes = 2000000\n");
    node.add_module("log", LOG);
    for number in 0..3 {
        let answer = node.post("/v1/slices?module=log", &noise(number, 9)).json();
        assert_eq!(machine_of(&node, &answer), member.public_key());
        let log = answer["log"].as_str().unwrap().trim_end();
        assert_eq!((log.len(), log.trim_matches('x')), (1_000_000, ""));
    }
}
