//! Role of the process that is killed: this program, started again.

use std::io::Write as _;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use compute_courier::carrier_routes;
use compute_courier::wire::ReceiptId;
use compute_courier::{
    Courier, FlushEvent, ForwardError, ForwardOutcome, Forwarder, HttpForwarder, OutboundBundle,
};
use rustix::process::{Signal, getpid, kill_process};
use serde::{Deserialize, Serialize};
use tokio::net::TcpListener;

use crate::nodes;
use crate::queue_killed::{self, QueueRole};

const VARIABLE: &str = "COMPUTE_HOST_CRASH_ROLE";

#[derive(Serialize, Deserialize)]
pub enum Role {
    /// Stores these bundles, and forwards all pending ones.
    Carrier { state: PathBuf, bundles: Vec<u64>, destination: SocketAddr, kill: Kill },
    /// Receives bundles until it is killed.
    Destination { state: PathBuf },
    /// Submits slices, and runs the accepted ones.
    Queue(QueueRole),
}

/// Moment at which the process kills itself.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum Kill {
    /// This many microseconds after it began to store the last of its bundles.
    Inserting { after_us: u64 },
    /// Before request number `after` + 1.
    BeforeRequest { after: u64 },
    /// On receiving reply number `after` + 1, before reading it.
    AtReply { after: u64 },
    /// This many microseconds after the first reply.
    AfterReply { after_us: u64 },
    /// When credit number `after` + 1 is reported.
    AfterCommit { after: u64 },
    /// Never: another process kills it.
    Never,
}

/// Starts this program again.
pub fn start(role: &Role) -> Child {
    let mut command = Command::new(program());
    prepare(&mut command, role)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::inherit());
    command.spawn().expect("this program can be started")
}

pub fn program() -> PathBuf {
    std::env::current_exe().expect("this program has a name")
}

/// Sets the arguments and the environment that give this program its role.
pub fn prepare<'a>(command: &'a mut Command, role: &Role) -> &'a mut Command {
    let role = serde_json::to_string(role).expect("a role can be written as JSON");
    command
        .args(["--ignored", "--exact", "role::run_role", "--nocapture", "--test-threads=1"])
        .env(VARIABLE, role)
}

/// Returns the ids in a carrier's output; each was printed after `finish` had returned.
pub fn printed_ids(stdout: &str) -> impl Iterator<Item = ReceiptId> {
    stdout.lines().filter_map(|line| line.strip_prefix("receipt ")?.parse().ok())
}

/// Prints a line in one write, so that it is complete or missing.
pub fn print(line: &str) {
    std::io::stdout()
        .write_all(format!("\n{line}\n").as_bytes())
        .expect("the test reads the output");
}

#[test]
#[ignore = "entry point of a child process"]
fn run_role() {
    let role = std::env::var(VARIABLE).expect("the parent test sets the role");
    match serde_json::from_str(&role).expect("the role is valid JSON") {
        Role::Carrier { state, bundles, destination, kill } => {
            let courier = nodes::open(&state, nodes::CARRIER);
            send(&courier, &bundles, kill);
            forward(&courier, destination, kill);
        }
        Role::Queue(role) => queue_killed::run(&role),
        Role::Destination { state } => receive(&nodes::open(&state, nodes::DESTINATION)),
    }
}

fn send(courier: &Arc<Courier>, bundles: &[u64], kill: Kill) {
    for (at, number) in bundles.iter().enumerate() {
        let mut sending =
            courier.begin_send(nodes::sender(), None, None).expect("the quota has space");
        sending.write(&nodes::bundle(*number)).expect("the quota has space");
        if let (Kill::Inserting { after_us }, true) = (kill, at + 1 == bundles.len()) {
            die_in(after_us);
        }
        let sent = sending.finish().expect("the bundle can be stored");
        print(&format!("receipt {}", sent.id));
    }
}

fn forward(courier: &Arc<Courier>, destination: SocketAddr, kill: Kill) {
    let runtime = nodes::runtime();
    let seen = AtomicU64::new(0);
    let forwarder = KillingForwarder { http: nodes::http(), kill, seen: AtomicU64::new(0) };
    let on_event = |event| {
        if let (FlushEvent::Forwarded { .. }, Kill::AfterCommit { after }) = (event, kill) {
            die_at(&seen, after);
        }
    };
    nodes::flush(&runtime, courier, forwarder, &nodes::destination(destination), on_event);
}

/// An HTTP forwarder that may kill its own process.
struct KillingForwarder {
    http: HttpForwarder,
    kill: Kill,
    /// Number of requests or replies.
    seen: AtomicU64,
}

impl Forwarder for KillingForwarder {
    async fn forward(&self, parcel: OutboundBundle) -> Result<ForwardOutcome, ForwardError> {
        if let Kill::BeforeRequest { after } = self.kill {
            die_at(&self.seen, after);
        }
        let outcome = self.http.forward(parcel).await;
        match self.kill {
            Kill::AtReply { after } => die_at(&self.seen, after),
            Kill::AfterReply { after_us } if self.seen.fetch_add(1, Ordering::Relaxed) == 0 => {
                die_in(after_us)
            }
            _ => {}
        }
        outcome
    }
}

fn receive(courier: &Arc<Courier>) {
    nodes::runtime().block_on(async {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("a free port");
        print(&format!(
            "listens at {}",
            listener.local_addr().expect("the listener has an address")
        ));
        nodes::serve(listener, carrier_routes(courier.clone())).await;
    });
}

fn die_at(seen: &AtomicU64, after: u64) {
    if seen.fetch_add(1, Ordering::Relaxed) == after {
        die();
    }
}

/// Kills the process after a delay, at whatever point its other threads are then.
pub fn die_in(after_us: u64) {
    std::thread::spawn(move || {
        std::thread::sleep(Duration::from_micros(after_us));
        die();
    });
}

fn die() {
    kill_process(getpid(), Signal::KILL).expect("a process can kill itself");
}
