//! The ledger of the market: a kill at each of its writes and syncs, and shared syncs.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use compute_market::Money;
use compute_proof::SliceProof;
use parking_lot::Mutex;
use rustix::process::{Pid, Signal, kill_process};

use crate::support::seller::Seller;
use crate::support::{TestNode, Workplace, wait_until};
use crate::syncs::{PendingCall, SYNCS, watch};

const TRANSCODE: &str = "workload=transcode";

/// The entry of the buyer that each step of [`trade`] adds.
const STEPS: [&str; 6] = ["deposit", "charge", "charge", "dispute", "refund", "payout"];

fn ledger(here: &Workplace) -> PathBuf {
    here.path("node-data/state/ledger").canonicalize().unwrap()
}

/// Does the steps from `done` on, and counts those that are acknowledged. A client that got no
/// response repeats its request.
fn trade(seller: &Seller, false_proof: &SliceProof, done: &mut usize) {
    let headers = [("authorization", &*seller.bearer)];
    let dispute =
        |proof: &SliceProof, slice| assert_eq!(seller.dispute(proof, slice).status(), 200);
    while *done < STEPS.len() {
        match *done {
            0 => seller.deposit("5", "second"),
            1 => drop(seller.proof_for(&seller.bearer, TRANSCODE, "")),
            2 => {
                let task = seller.node.submit(&headers, "workload=transcode&seed=1", b"");
                assert_eq!(seller.node.finished_task(&headers, &task)["state"], "done");
            }
            3 => dispute(&seller.proof_for(&seller.staff, TRANSCODE, ""), ""),
            4 => dispute(false_proof, "false"),
            _ => seller.transfer("payout", "2", "rest"),
        }
        *done += 1;
    }
}

/// Starts a node that is killed before call number `fatal` on its ledger. Before a write, the
/// ledger also loses all that was not synced, as in a power failure.
fn start_doomed(here: &Workplace, fatal: usize) -> TestNode {
    let (path, process) = (ledger(here), Arc::new(OnceLock::new()));
    let (victim, mut calls) = (process.clone(), 0..);
    let file = std::fs::OpenOptions::new().write(true).open(&path).unwrap();
    let mut synced = file.metadata().unwrap().len();
    let before = move |call: &PendingCall| {
        let Some(victim) = victim.get().filter(|_| call.is_on(&path)) else { return };
        if calls.next() == Some(fatal) {
            if !call.is_sync {
                file.set_len(synced).unwrap();
            }
            kill_process(*victim, Signal::KILL).unwrap();
        } else if call.is_sync {
            synced = file.metadata().unwrap().len();
        }
    };
    let calls = [SYNCS[0], SYNCS[1], libc::SYS_pwrite64];
    let node = watch(&calls, before, || TestNode::start_in(here)).expect("seccomp can notify");
    process.set(Pid::from_child(&node.child)).unwrap();
    node
}

/// Returns the buyer's entries after the sale of the false proof. An empty slice is repeated for
/// free.
fn new_kinds(seller: &Seller) -> Vec<String> {
    seller.kinds().into_iter().skip(2).filter(|kind| kind != "repeat").collect()
}

#[test]
fn a_kill_at_any_write_loses_and_doubles_no_entry() {
    let mut ends = Vec::new();
    for fatal in 0.. {
        let seller = Seller::started_by(TestNode::start_in);
        seller.deposit("1", "first");
        let false_proof = seller.forge("false", |run| run.usage.gas += 1);
        let seller =
            seller.sell(std::slice::from_ref(&false_proof), |here| start_doomed(here, fatal));
        let mut done = 0;
        let survived = catch_unwind(AssertUnwindSafe(|| trade(&seller, &false_proof, &mut done)));

        let seller = Seller { node: seller.node.kill_and_restart(), ..seller };
        assert!(new_kinds(&seller).len() >= done, "call {fatal}: an acknowledged entry is lost");
        trade(&seller, &false_proof, &mut done);
        assert_eq!(new_kinds(&seller), STEPS, "call {fatal}");
        let balances = seller.balances();
        assert_eq!(balances.values().copied().sum::<Money>(), Money::ZERO);
        assert_eq!(balances["owner:mallory"], Money::ZERO, "call {fatal}");
        ends.push(balances);
        if survived.is_ok() {
            break;
        }
    }
    assert!(ends.len() > 2 * STEPS.len(), "only {} calls were found", ends.len());
    ends.dedup();
    assert_eq!(ends.len(), 1, "{ends:?}");
}

#[test]
fn charges_that_wait_for_the_disk_share_a_sync() {
    const REQUESTS: usize = 32;
    let (syncs, disk) = (Arc::new(AtomicUsize::new(0)), Arc::new(Mutex::new(())));
    let (counted, slow_disk) = (syncs.clone(), disk.clone());
    let before = move |_: &PendingCall| {
        drop(slow_disk.lock());
        counted.fetch_add(1, Ordering::Relaxed);
    };
    let seller =
        Seller::started_by(|here| watch(&SYNCS, before, || TestNode::start_in(here)).unwrap());
    seller.deposit("1", "first");
    let run = || seller.proof_for(&seller.bearer, TRANSCODE, "data");
    run();
    std::thread::scope(|scope| {
        let _busy = disk.lock();
        syncs.store(0, Ordering::Relaxed);
        let runs: Vec<_> = (0..REQUESTS).map(|_| scope.spawn(run)).collect();
        let entries = || seller.send("GET /v1/account", &[], "").json()["entries"].clone();
        wait_until("all entries", || entries() == 2 + REQUESTS);
        assert!(!runs.iter().any(|run| run.is_finished()), "no response precedes its sync");
    });
    assert!(syncs.load(Ordering::Relaxed) < REQUESTS / 4, "{syncs:?} syncs");
}
