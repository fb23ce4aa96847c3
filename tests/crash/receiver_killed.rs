//! A destination that is killed again and again while a carrier delivers bundles.

use std::io::{BufRead as _, BufReader};
use std::net::SocketAddr;
use std::process::Child;
use std::time::Duration;

use crate::ledger::Ledger;
use crate::nodes::{self, Destination};
use crate::random::Random;
use crate::role::{self, Role};
use crate::support::size;

/// Bundles to deliver in a round, if the destination lives that long.
const BUNDLES: u64 = 8;

#[test]
fn a_killed_destination_has_each_acknowledged_bundle() {
    let directory = tempfile::tempdir().unwrap();
    let (here, there) = (directory.path().join("carrier"), directory.path().join("destination"));
    nodes::add_carrier(&nodes::open(&there, nodes::DESTINATION));
    let (carrier, runtime, http) =
        (nodes::open(&here, nodes::CARRIER), nodes::runtime(), nodes::http());
    let (mut ledger, mut random) = (Ledger::default(), Random(3));
    let (mut interrupted, mut span_us, mut failures) = (0, 20_000, 0);
    let rounds = size(20, 200);
    let mut round = 0;
    while round < rounds || interrupted < rounds / 4 {
        assert!(round < 10 * rounds, "only {interrupted} of {round} kills interrupted a delivery");
        for number in round * BUNDLES..(round + 1) * BUNDLES {
            ledger.add_bundle(number);
            let mut sending = carrier.begin_send(nodes::sender(), None, None).unwrap();
            sending.write(&nodes::bundle(number)).unwrap();
            ledger.add_receipt(sending.finish().unwrap().id);
        }
        let (mut child, address) = start(&Role::Destination { state: there.clone() });
        let after = Duration::from_micros(random.below(span_us));
        let killer = std::thread::spawn(move || {
            std::thread::sleep(after);
            child.kill().unwrap();
            child.wait().unwrap();
        });
        let summary =
            nodes::flush(&runtime, &carrier, http.clone(), &nodes::destination(address), |_| {});
        killer.join().unwrap();
        failures += summary.failures;
        interrupted += u64::from(summary.failures > 0);
        // A kill after all work is done shows nothing.
        span_us = if summary.failures > 0 { span_us * 21 / 20 } else { span_us * 10 / 11 };
        ledger.check(&carrier, &nodes::open(&there, nodes::DESTINATION));
        round += 1;
    }
    let destination = Destination::start(&there);
    let summary = nodes::flush(&runtime, &carrier, http, &destination.peer, |_| {});
    assert_eq!((summary.pending, summary.failures), (0, 0), "{summary:?}");
    ledger.check(&carrier, &destination.courier);
    ledger.close(&carrier, &destination.courier);
    println!(
        "destination: {round} kills, {interrupted} during a delivery, {failures} failed attempts; {} \
        acknowledged, 0 lost",
        ledger.credited()
    );
}

/// Starts a destination, and returns its address.
fn start(role: &Role) -> (Child, SocketAddr) {
    let mut child = role::start(role);
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let address =
        lines.find_map(|line| line.unwrap().strip_prefix("listens at ").map(str::to_owned));
    (child, address.expect("the destination prints its address").parse().unwrap())
}
