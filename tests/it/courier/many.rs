//! Thousands of receipts for a node that does not respond, and a hundred for a node that does.

use std::cell::Cell;
use std::io::{BufRead as _, BufReader};
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use compute_base::key::{NodeKey, Signer};
use compute_base::time::system_clock;
use compute_courier::wire::Acknowledgement;
use compute_courier::{
    Courier, FlushEvent, FlushMode, ForwardError, ForwardOutcome, Forwarder, OutboundBundle, Peer,
    Settings,
};
use rustix::process::{Pid, Signal, kill_process};
use tokio::sync::Notify;

use super::Side;
use crate::support::{Workplace, reserve_port, size, wait_until};

const LIVE: usize = 100;

fn dead() -> usize {
    size(1_000, 10_000)
}

/// Stores the receipts, many at once.
fn fill(carrier: &Side) {
    let courier = Courier::open(
        &carrier.state(),
        Arc::new(Signer::new(carrier.node_key())),
        Settings::default(),
        system_clock,
    )
    .unwrap();
    let courier = Arc::new(courier);
    let send = |to: &str, number: usize| {
        let to = Some(to.parse().unwrap());
        let mut sending = courier.begin_send("alice".parse().unwrap(), to, None).unwrap();
        sending.write(&number.to_le_bytes()).unwrap();
        sending.finish().unwrap();
    };
    std::thread::scope(|scope| {
        for thread in 0..32 {
            let send = &send;
            scope.spawn(move || {
                (thread..dead()).step_by(32).for_each(|number| send("dead", number));
                (thread..LIVE).step_by(32).for_each(|number| send("live", number));
            });
        }
    });
    assert_eq!(courier.tally().pending, (dead() + LIVE) as u64);
}

fn sides() -> (Side, Side) {
    let (carrier, live) =
        (Side { here: Workplace::in_memory() }, Side { here: Workplace::in_memory() });
    live.add_peer("alice", &carrier.key(), "");
    (carrier, live)
}

/// Flushes until all receipts of the live node are forwarded and `failures_min` attempts have
/// failed. The flush must still be at work for the dead node then. Returns the number of failures.
#[track_caller]
fn flush_live(carrier: &Side, failures_min: usize) -> usize {
    let mut command =
        carrier.here.command(["compute", "courier", "flush", "--retry-for", "3m", "--json"]);
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines().map_while(Result::ok);
    let mut forwarded = 0;
    let mut failures = 0;
    while forwarded < LIVE || failures < failures_min {
        let line = lines.next().unwrap_or_else(|| panic!("{forwarded} of {LIVE} were forwarded"));
        let line: serde_json::Value = serde_json::from_str(&line).unwrap();
        if line["event"] == "forwarded" {
            assert_eq!(line["to"], "live");
            forwarded += 1;
        }
        failures += usize::from(line["event"] == "failed");
    }
    kill_process(Pid::from_child(&child), Signal::INT).unwrap();
    lines.for_each(drop);
    assert_eq!(child.wait().unwrap().code(), Some(130));
    failures
}

#[test]
fn a_refusing_node_delays_no_delivery_to_another() {
    let (carrier, live) = sides();
    let node = live.serve();
    carrier.add_peer("live", &live.key(), &node.url());
    carrier.add_peer("dead", &Side::new().key(), &format!("http://127.0.0.1:{}", reserve_port()));
    fill(&carrier);
    flush_live(&carrier, 1);
    assert_eq!(
        (node.count("courier_received"), carrier.credit()),
        (LIVE as u64, (LIVE as u64, LIVE as u64))
    );
    let tried = carrier.json("list").iter().filter(|receipt| receipt["attempts"] != 0).count();
    assert_eq!(carrier.ids("--pending").len(), dead());
    assert!((1..100).contains(&tried), "the dead node is probed, not flooded: {tried}");
}

/// Accepts connections and never answers.
fn silent() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        let _held: Vec<TcpStream> = listener.incoming().map_while(Result::ok).collect();
    });
    address
}

#[test]
fn a_silent_node_delays_no_delivery_to_another() {
    let (carrier, live) = sides();
    let node = live.serve();
    carrier.add_peer("live", &live.key(), &node.url());
    carrier.add_peer("dead", &Side::new().key(), &silent());
    fill(&carrier);
    assert_eq!(flush_live(&carrier, 0), 0, "no attempt at the silent node has ended");
    assert_eq!(
        (node.count("courier_received"), carrier.ids("--pending").len()),
        (LIVE as u64, dead())
    );
}

#[test]
fn a_silent_node_delays_no_forwarding_by_a_running_node() {
    let (carrier, live) = (Side::new(), Side::new());
    live.add_peer("alice", &carrier.key(), "");
    let node = live.serve();
    carrier.add_peer("live", &live.key(), &node.url());
    carrier.add_peer("dead", &Side::new().key(), &silent());
    let carrying = carrier.serve();
    carrier.send(b"for the dead", "alice --to dead");
    // An attempt to the silent node takes half a minute.
    wait_until("the attempt to begin", || carrier.json("list").len() == 1);
    carrier.send(b"for the living", "alice --to live");
    wait_until("the delivery to the live node", || node.count("courier_received") == 1);
    carrier.send(b"and another", "alice --to live");
    wait_until("the delivery to the live node", || node.count("courier_received") == 2);
    assert_eq!(carrying.count("courier_flush_failure_total"), 0, "that attempt has not ended");
    assert_eq!(carrying.stop(), 0);
}

/// A destination in the same process.
struct LocalDestination(NodeKey);

impl Forwarder for LocalDestination {
    async fn forward(&self, parcel: OutboundBundle) -> Result<ForwardOutcome, ForwardError> {
        Ok(ForwardOutcome::Acknowledged(
            Acknowledgement::sign(parcel.delivery, 1, &self.0).to_bytes().into(),
        ))
    }
}

/// Delivered bundles are archived when nothing is left to forward; an interrupted flush does not
/// wait for that.
#[test]
fn only_a_complete_flush_archives_acknowledgements() {
    let carrier = Side::new();
    let signer = Arc::new(Signer::new(carrier.node_key()));
    let courier = Arc::new(
        Courier::open(&carrier.state(), signer, Settings::default(), system_clock).unwrap(),
    );
    for number in 0..100_u8 {
        let mut sending = courier.begin_send("alice".parse().unwrap(), None, None).unwrap();
        sending.write(&[number]).unwrap();
        sending.finish().unwrap();
    }
    let key = || NodeKey::from_secret([2; 32]);
    let peer = Peer { name: "bob".parse().unwrap(), public_key: key().public(), address: None };
    let flush = |stop_after: u64| {
        let (stop, forwarded) = (Notify::new(), Cell::new(0));
        let on_event = |event| {
            forwarded
                .set(forwarded.get() + u64::from(matches!(event, FlushEvent::Forwarded { .. })));
            if forwarded.get() >= stop_after {
                stop.notify_one();
            }
        };
        let mode = FlushMode::All { retry_for: Duration::ZERO };
        let flush = courier.flush(
            Arc::new(LocalDestination(key())),
            mode,
            |_| Ok(Some(peer.clone())),
            on_event,
            stop.notified(),
        );
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        (runtime.block_on(flush).unwrap(), courier.tally())
    };
    let (summary, tally) = flush(10);
    assert!(summary.interrupted && summary.forwarded >= 10 && summary.pending > 0, "{summary:?}");
    assert_eq!(tally.unarchived, tally.credited, "an interrupted flush archives nothing");
    assert_eq!(carrier.files("bundles", "bundle").len(), 100);
    let (summary, tally) = flush(u64::MAX);
    assert!(!summary.interrupted && summary.pending == 0, "{summary:?}");
    assert_eq!((tally.credited, tally.unarchived), (100, 0));
    assert_eq!(carrier.files("bundles", ""), Vec::<PathBuf>::new());
    drop(courier);
    assert_eq!(carrier.ids("--acked").len(), 100);
}
