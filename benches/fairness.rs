//! Effect of one token's load on another: the latency of a well-behaved token's slices, alone and
//! concurrently with an attacking token. The attacker misbehaves as badly as it can, in one of
//! thirteen ways. Both send their requests from this process, over loopback.
//!
//! Aim: the 99th percentile is at most three times the latency alone, and no refusal occurs that
//! the well-behaved token did not cause.
//!
//! `cargo bench -p compute-benches --bench fairness -- NAME` measures the attacks whose name
//! contains NAME.
//! `FAIRNESS_SOAK_SECONDS=600` runs all attacks at once for that long instead, and prints the
//! node's resources during the attack and after a minute's rest.

#[path = "fairness/attacks.rs"]
mod attacks;
#[allow(dead_code, reason = "another bench uses the rest")]
#[path = "common/bombs.rs"]
mod bombs;
#[path = "fairness/soak.rs"]
mod soak;
#[allow(dead_code, reason = "another bench uses the rest")]
#[path = "service/client.rs"]
mod client;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use self::attacks::{ATTACKS, Attack, Attacker};
use self::client::Client;
use self::support::{TestNode, Workplace};
use compute_benches::Options;
use compute_test_support as support;

/// Size of the well-behaved token's slices.
const SLICE_BYTES: usize = 16 << 10;
/// Pause between two of them.
const PAUSE: Duration = Duration::from_millis(5);
/// Time for which the attack runs before the measurement.
const RAMP: Duration = Duration::from_secs(2);
/// Aim for the ratio.
const AIM: f64 = 3.0;

fn main() {
    let options = Options::parse();
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap();
    if let Ok(seconds) = std::env::var("FAIRNESS_SOAK_SECONDS") {
        let seconds = seconds.parse().expect("FAIRNESS_SOAK_SECONDS is a number");
        return runtime.block_on(soak::soak(Duration::from_secs(seconds)));
    }
    println!(
        "| attack | alone: median, p99 | attacked: median, p99 | ratio at p99 | refused | requests \
        of the other |"
    );
    println!("|---|---|---|---|---|---|");
    for (name, attack) in ATTACKS.iter().filter(|(name, _)| options.selects(name)) {
        runtime.block_on(measure_attack(name, *attack, options.is_test));
    }
}

/// Returns a token's secret, and its lines for the config.
fn token(name: &str) -> (String, String) {
    let permissions = "--permission run --permission upload --permission price";
    let created = Workplace::new().run(&format!("token new {name} {permissions}")).output();
    let (secret, lines) = created.split_once("\n\n").unwrap();
    (secret.to_owned(), lines.to_owned())
}

/// Starts a node with two tokens, and returns it with their secrets.
fn node_for_two() -> (TestNode, String, String) {
    let [(good, good_lines), (bad, bad_lines)] = ["good", "bad"].map(token);
    let node = TestNode::with_config(&format!(
        "{good_lines}\n{bad_lines}\n[compute]\ntimeout_ms = 5000\n"
    ));
    (node, good, bad)
}

async fn measure_attack(name: &str, attack: Attack, is_test: bool) {
    let (node, good, bad) = node_for_two();
    let count = if is_test { 20 } else { 1_000 };
    let mut client = client_of(&node, &good).await;
    run_slices(&mut client, count / 10).await;
    let alone = run_slices(&mut client, count).await;
    let requests = Arc::new(AtomicU64::new(0));
    let attacker =
        Attacker { address: node.address, secret: bad.into(), requests: requests.clone() };
    let attacking = tokio::spawn(attack(attacker, if is_test { 4 } else { 64 }));
    while requests.load(Ordering::Relaxed) == 0 {
        tokio::time::sleep(PAUSE).await;
    }
    tokio::time::sleep(if is_test { RAMP / 10 } else { RAMP }).await;
    let attacked = run_slices(&mut client, count).await;
    attacking.abort();
    let ratio = attacked.at(0.99) / alone.at(0.99);
    let mark = if ratio > AIM || attacked.refused > 0 { "**" } else { "" };
    println!(
        "| {name} | {:.2} ms, {:.2} ms | {:.2} ms, {:.2} ms | {mark}{ratio:.1}{mark} | {} | {} |",
        alone.at(0.5),
        alone.at(0.99),
        attacked.at(0.5),
        attacked.at(0.99),
        attacked.refused,
        requests.load(Ordering::Relaxed)
    );
}

async fn client_of(node: &TestNode, secret: &str) -> Client {
    Client::connect(node.address).await.with(&format!("authorization: Bearer {secret}"))
}

struct Latencies {
    sorted_ms: Vec<f64>,
    refused: u64,
}

impl Latencies {
    fn at(&self, part: f64) -> f64 {
        self.sorted_ms[((self.sorted_ms.len() - 1) as f64 * part) as usize]
    }
}

/// Runs `count` new slices, one after another.
async fn run_slices(client: &mut Client, count: u64) -> Latencies {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    let (mut sorted_ms, mut refused) = (Vec::new(), 0);
    for _ in 0..count {
        let mut slice = vec![0; SLICE_BYTES];
        slice[..8].copy_from_slice(&NEXT.fetch_add(1, Ordering::Relaxed).to_le_bytes());
        let began = Instant::now();
        let status = client.request("POST /v1/slices?workload=transcode", &slice).await;
        sorted_ms.push(began.elapsed().as_secs_f64() * 1000.0);
        refused += u64::from(status != 200);
        tokio::time::sleep(PAUSE).await;
    }
    sorted_ms.sort_by(f64::total_cmp);
    Latencies { sorted_ms, refused }
}
