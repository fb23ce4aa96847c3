//! Service benchmarks. This process sends requests to the node over loopback, and uses its own part
//! of the cores. Measured are slices a second, uploads, idle connections, and the time until the
//! node is ready. All times are by the client's clock.
//!
//! With `SERVICE_HOLD_SECONDS`, a stored module is under load for that long, and only the memory of
//! the node and of its workers is measured.

#[allow(dead_code, reason = "another bench uses the rest")]
#[path = "service/client.rs"]
mod client;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use self::client::Client;
use self::support::TestNode;
use self::support::fixtures::{COPY, returning_wasm};
use self::support::node::resident_bytes_of;
use compute_benches::Options;
use compute_test_support as support;

const SMALL: usize = 64;
const LARGE: usize = 1 << 20;

fn main() {
    let options = Options::parse();
    let is_test = options.is_test;
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        if let Ok(seconds) = std::env::var("SERVICE_HOLD_SECONDS") {
            return hold(seconds.parse().expect("SERVICE_HOLD_SECONDS is a number")).await;
        }
        if options.selects("slices") {
            slices(is_test).await;
        }
        if options.selects("workers") {
            workers(is_test).await;
        }
        if options.selects("idle") {
            idle(if is_test { 100 } else { 10_000 }).await;
        }
        if options.selects("uploads") {
            uploads(if is_test { 20 } else { 10_000 }).await;
        }
        if options.selects("start") {
            start(if is_test { 10 } else { 1_000 }).await;
        }
    });
}

/// Returns a slice without a pattern, a different one for each number.
fn slice(number: u64, bytes: usize) -> Vec<u8> {
    let mut slice = vec![0; bytes];
    blake3::Hasher::new().update(&number.to_le_bytes()).finalize_xof().fill(&mut slice);
    slice
}

/// Latencies of the responses.
struct Load {
    took: Vec<Duration>,
    seconds: f64,
}

const TRANSCODE: &str = "POST /v1/slices?workload=transcode";
const MODULE: &str = "POST /v1/slices?module=copy";

async fn add_copy(node: &TestNode) {
    let mut client = Client::connect(node.address).await;
    assert_eq!(client.request("POST /v1/modules?name=copy", COPY.as_bytes()).await, 201);
}

/// Sends `count` requests in all over `connections`. `body` makes the body of the next request.
async fn load(
    node: &TestNode,
    request: &'static str,
    connections: u64,
    count: u64,
    body: impl Fn(u64) -> Vec<u8> + Send + Sync + 'static,
) -> Load {
    let (next, body, address) = (Arc::new(AtomicU64::new(0)), Arc::new(body), node.address);
    let start = Instant::now();
    let tasks: Vec<_> = (0..connections)
        .map(|_| {
            let (next, body) = (next.clone(), body.clone());
            tokio::spawn(async move {
                let mut client = Client::connect(address).await;
                let mut took = Vec::new();
                loop {
                    let number = next.fetch_add(1, Ordering::Relaxed);
                    if number >= count {
                        return took;
                    }
                    let bytes = body(number);
                    let began = Instant::now();
                    assert_eq!(client.request(request, &bytes).await, 200);
                    took.push(began.elapsed());
                }
            })
        })
        .collect();
    let mut took = Vec::new();
    for task in tasks {
        took.extend(task.await.unwrap());
    }
    Load { took, seconds: start.elapsed().as_secs_f64() }
}

impl Load {
    fn print(mut self, name: &str, connections: u64) {
        self.took.sort();
        let at = |part: f64| {
            self.took[((self.took.len() - 1) as f64 * part) as usize].as_secs_f64() * 1000.0
        };
        let rate = self.took.len() as f64 / self.seconds;
        println!(
            "| {name} | {connections} | {rate:.0}/s | {:.2} ms | {:.2} ms |",
            at(0.5),
            at(0.99)
        );
    }
}

async fn slices(is_test: bool) {
    println!("\n| slices | connections | | median | p99 |\n|---|---|---|---|---|");
    for (name, bytes, count) in [("64 B", SMALL, 40_000), ("1 MiB", LARGE, 2_000)] {
        for connections in [1, 32, 256] {
            let node = TestNode::start();
            let count = if is_test {
                300
            } else if connections == 1 {
                count / 10
            } else {
                count
            };
            let first =
                load(&node, TRANSCODE, connections, count, move |number| slice(number, bytes))
                    .await;
            first.print(&format!("{name}, all different"), connections);
            let again = load(&node, TRANSCODE, connections, count, move |_| slice(0, bytes)).await;
            again.print(&format!("{name}, all equal"), connections);
        }
    }
}

/// Compares guests in the node's process and in workers, interleaved.
async fn workers(is_test: bool) {
    println!("\n| 64 B, a stored module | connections | | median | p99 |\n|---|---|---|---|---|");
    for round in 0..if is_test { 1 } else { 3 } {
        for isolation in ["none", "tenant"] {
            let node = TestNode::with_config(&format!("[sandbox]\nisolation = \"{isolation}\""));
            add_copy(&node).await;
            let count = if is_test { 300 } else { 40_000 };
            let body = move |number| slice(round << 32 | number, SMALL);
            load(&node, MODULE, 32, count, body).await.print(isolation, 32);
        }
    }
}

/// Measures the memory of idle connections.
async fn idle(connections: usize) {
    let node = TestNode::start();
    let before = node.resident_bytes();
    let mut clients = Vec::new();
    for _ in 0..connections {
        let mut client = Client::connect(node.address).await;
        assert_eq!(client.request("GET /healthz", b"").await, 200);
        clients.push(client);
    }
    let each = (node.resident_bytes() - before) as f64 / 1024.0 / connections as f64;
    println!(
        "\n{connections} idle connections: {} MiB, {each:.1} KiB each",
        node.resident_bytes() >> 20
    );
}

async fn uploads(count: u64) {
    let node = TestNode::start();
    let (next, address) = (Arc::new(AtomicU64::new(0)), node.address);
    let start = Instant::now();
    let tasks: Vec<_> = (0..32)
        .map(|_| {
            let next = next.clone();
            tokio::spawn(async move {
                let mut client = Client::connect(address).await;
                loop {
                    let number = next.fetch_add(1, Ordering::Relaxed);
                    if number >= count {
                        return;
                    }
                    assert_eq!(
                        client.request("POST /v1/modules", &returning_wasm(number)).await,
                        201
                    );
                }
            })
        })
        .collect();
    for task in tasks {
        task.await.unwrap();
    }
    let seconds = start.elapsed().as_secs_f64();
    println!("\n{count} uploads, 32 at a time: {:.0}/s", count as f64 / seconds);
}

/// Measures the time from the start of the process until it accepts work.
async fn start(modules: u64) {
    let mut node = TestNode::start();
    let mut client = Client::connect(node.address).await;
    for number in 0..modules {
        assert_eq!(client.request("POST /v1/modules", &returning_wasm(number)).await, 201);
    }
    let mut took: Vec<Duration> = Vec::new();
    for _ in 0..11 {
        let here = node.here.clone();
        assert_eq!(node.stop(), 0);
        let began = Instant::now();
        node = TestNode::start_in(&here);
        assert_eq!(Client::connect(node.address).await.request("GET /readyz", b"").await, 200);
        took.push(began.elapsed());
    }
    took.sort();
    println!("\nready with {modules} modules stored: {:.1} ms", took[5].as_secs_f64() * 1000.0);
}

async fn hold(seconds: u64) {
    let node = TestNode::start();
    let began = Instant::now();
    add_copy(&node).await;
    println!("\n| time | slices | node | workers |\n|---|---|---|---|");
    let mut all = 0;
    while began.elapsed() < Duration::from_secs(seconds) {
        let from = all;
        let ran = load(&node, MODULE, 32, 50_000, move |number| slice(from + number, SMALL)).await;
        all += ran.took.len() as u64;
        let workers = node.children();
        let bytes: u64 = workers.iter().filter_map(|worker| resident_bytes_of(worker)).sum();
        println!(
            "| {} s | {all} | {} MiB | {}: {} MiB |",
            began.elapsed().as_secs(),
            node.resident_bytes() >> 20,
            workers.len(),
            bytes >> 20
        );
    }
}
