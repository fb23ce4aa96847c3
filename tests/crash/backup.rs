//! A backup of a node under load has all that was acknowledged before it began.

use std::process::Command;

use parking_lot::Mutex;

use crate::support::seller::Seller;
use crate::support::{Ran, TestNode, Workplace, blake3, noise, size, wait_until};

#[derive(Clone, Default)]
struct Acknowledged {
    /// The path of each task, and the digest of its slice.
    tasks: Vec<(String, String)>,
    proofs: Vec<String>,
    receipts: Vec<String>,
}

fn work(seller: &Seller, number: u64, acknowledged: &Mutex<Acknowledged>) {
    let Seller { node, bearer, .. } = seller;
    // Every other slice is a file, which the node removes when its task has ended.
    let slice = noise(number, [100, 30_000][number as usize % 2]);
    let task = node.submit(&[("authorization", bearer)], "workload=transcode", &slice);
    acknowledged.lock().tasks.push((task, blake3(&slice)));
    let proof = seller.proof_for(bearer, "workload=transcode", &number.to_string());
    acknowledged.lock().proofs.push(proof.slice_id().to_string());
    if number.is_multiple_of(8) {
        node.here.file(number.to_string(), slice);
        let receipt = node.here.run(&format!("courier send {number} alice")).output();
        acknowledged.lock().receipts.push(receipt.trim_end().to_owned());
    }
}

#[test]
fn a_backup_under_load_starts_with_all_that_was_acknowledged() {
    let seller = Seller::started_by(TestNode::start_in);
    seller.deposit("1000", "first");
    let acknowledged = Mutex::<Acknowledged>::default();
    let back_up = |_| {
        let count = acknowledged.lock().tasks.len();
        wait_until("more work", || acknowledged.lock().tasks.len() > count + 10);
        let (before, copy) = (acknowledged.lock().clone(), Workplace::new());
        seller.node.here.run(&format!("backup {}", copy.path("node-data").display())).output();
        seller.node.here.run("fsck").output();
        (before, copy)
    };
    let backups = std::thread::scope(|scope| {
        let backups = scope.spawn(|| (0..size(2, 8)).map(back_up).collect::<Vec<_>>());
        let load = |first: u64| {
            let numbers = (first << 32..).take_while(|_| !backups.is_finished());
            numbers.for_each(|number| work(&seller, number, &acknowledged));
        };
        std::thread::scope(|scope| (0..4).for_each(|it| drop(scope.spawn(move || load(it)))));
        backups.join().unwrap()
    });

    for (Acknowledged { tasks, proofs, receipts }, here) in backups {
        let mut open_to_others = Command::new("find");
        open_to_others.arg(here.path("node-data")).args(["-perm", "/077"]);
        Ran::of(open_to_others).is(0, "", "");
        assert_eq!(here.public_key(), seller.node.here.public_key());
        let (bearer, staff) = (seller.bearer.clone(), seller.staff.clone());
        let copy = Seller { node: TestNode::start_in(&here), bearer, staff };
        assert_eq!(copy.node.get("/v1/runs").status(), 401);
        let proof = |id: &str| copy.send(&format!("GET /v1/proofs/{id}"), &[], "");
        for (task, digest) in &tasks {
            let ended = copy.node.finished_task(&[("authorization", &copy.bearer)], task);
            assert_eq!(proof(ended["slice_id"].as_str().unwrap()).json()["proof"], *digest);
        }
        assert!(proofs.iter().all(|id| proof(id).status() == 200));
        let entries = copy.send("GET /v1/account", &[], "").json()["entries"].as_u64().unwrap();
        assert!(entries as usize > tasks.len() + proofs.len());
        let listed = here.run("courier list --json").output();
        assert!(receipts.iter().all(|id| listed.contains(id)));
    }
}
