//! Lost and damaged files of a data directory, `fsck`, and the rules of `backup`.

mod copies;
mod false_alarms;

use std::fs;
use std::process::Command;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::support::kernel::intercept;
use crate::support::seller::Seller;
use crate::support::{Ran, TestNode, Workplace, wait_until};

const SERVE: &str = "serve --listen 127.0.0.1:0";

/// Runs a command that must fail. A node that starts by mistake would make the test hang.
fn run_with_deadline(here: &Workplace, line: &str) -> Ran {
    Ran::of(here.command_after(r#"set -- timeout 60 "$@""#, line.split(' ')))
}

/// Returns a stopped node with tokens, a deposit, a proof, a task and a receipt.
fn used() -> Workplace {
    let seller = Seller::started_by(TestNode::start_in);
    seller.deposit("1", "first");
    let headers = [("authorization", &*seller.bearer)];
    let task = seller.node.submit(&headers, "workload=transcode", b"slice");
    seller.node.finished_task(&headers, &task);
    let here = seller.node.here.clone();
    here.file("parcel", "a bundle");
    here.run("courier send parcel alice").output();
    assert_eq!(seller.node.stop(), 0);
    here
}

fn listing(here: &Workplace, format: &str) -> String {
    let mut find = Command::new("find");
    find.arg(here.path("node-data/state")).args(["-printf", format]);
    Ran::of(find).output()
}

fn flip_middle(here: &Workplace, file: &str) {
    let path = format!("node-data/state/{file}");
    let mut bytes = fs::read(here.path(&path)).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    here.file(path, bytes);
}

#[test]
fn a_lost_key_ledger_or_config_stops_the_node() {
    let here = used();
    here.run("key export saved.key").output();
    let files = [("key", "state/node.key"), ("ledger", "state/ledger"), ("config", "config.toml")];
    for (name, file) in files {
        let (path, forget) = (here.path("node-data").join(file), format!("fsck --forget {name}"));
        fs::remove_file(&path).unwrap();
        for line in [SERVE, "backup copy", "token new more --permission run --save", SERVE] {
            run_with_deadline(&here, line).is_error(&forget);
        }
        let checked = here.run("fsck");
        assert!(checked.code == 1 && checked.stderr.contains(&forget), "{checked:?}");
        here.run("key import saved.key").output();
        if name != "key" {
            assert!(!path.exists());
            here.run(&forget).output();
        }
        assert_eq!(TestNode::start_in(&here).stop(), 0);
    }
    let key = here.public_key();
    fs::remove_file(here.path("node-data/state/node.key")).unwrap();
    here.run("key show").is_error("node key import");
    fs::remove_dir_all(here.path("node-data/state/proofs")).unwrap();
    here.run("fsck --forget key").output();
    assert_ne!(TestNode::start_in(&here).here.public_key(), key);
}

#[test]
fn fsck_names_damage_and_repairs_it_only_on_request() {
    let here = used();
    let stores = ["proofs", "accepted/queue", "courier/queue"];
    stores.iter().for_each(|store| flip_middle(&here, &format!("{store}/log-1")));
    let before = listing(&here, "%p %s %C@\n");
    for line in ["fsck", "backup copy"] {
        let ran = here.run(line);
        assert!(ran.code == 1 && stores.iter().all(|it| ran.stderr.contains(it)), "{ran:?}");
    }
    assert_eq!(listing(&here, "%p %s %C@\n"), before);
    let repaired = here.run("fsck --repair");
    assert_eq!((repaired.code, repaired.stderr.matches("in full").count()), (0, 3), "{repaired:?}");

    // The backup has no second copy of the batches. A lost one of the courier may be a credit.
    let refused = run_with_deadline(&here, &format!("--data-dir copy {SERVE}"));
    assert!(refused.code == 2 && refused.stderr.contains("courier fsck"), "{refused:?}");
    let repaired = here.run("--data-dir copy fsck --repair");
    assert!(repaired.stderr.contains("a task that was accepted there is gone"), "{repaired:?}");
    assert_eq!(here.run("--data-dir copy courier list --json").json().len(), 1);

    flip_middle(&here, "ledger");
    for line in ["fsck --repair", "doctor --engines wasmi"] {
        let ran = here.run(line);
        assert!(ran.code == 1 && ran.stderr.contains("state/ledger`"), "{ran:?}");
    }
}

#[test]
fn fsck_names_a_damaged_name_of_a_module() {
    let here = Workplace::new();
    here.file("a.wat", r#"(module (memory (export "memory") 1) (func (export "_start")))"#);
    for _ in 0..2 {
        assert_eq!([here.run("module add a.wat --name a").code, here.run("fsck").code], [0, 0]);
        flip_middle(&here, "modules/names/a");
        let ran = here.run("fsck");
        assert!(ran.code == 1 && ran.stderr.contains("modules/names/a`"), "{ran:?}");
    }
}

#[test]
fn a_backup_replaces_only_an_unfinished_one() {
    let here = used();
    for occupied in [".", "node-data"] {
        here.run(&format!("backup {occupied}")).is_error("not empty");
    }
    here.run("backup node-data/state/a/b").is_error("inside");
    here.run("--data-dir none backup copy").is_error("--data-dir");
    std::os::unix::fs::symlink("unmounted", here.path("node-data/state/models")).unwrap();
    here.run("backup copy").is_error("broken link");
    run_with_deadline(&here, &format!("--data-dir copy {SERVE}")).is_error("unfinished backup");
    fs::remove_file(here.path("node-data/state/models")).unwrap();
    here.run("backup copy").output();
    here.run("backup copy").is_error("not empty");
}

#[test]
fn only_an_unclean_end_causes_a_rebuild() {
    let rebuilds = |node: &TestNode| {
        let series = |store| format!("node_store_rebuilds_total{{store=\"{store}\"}}");
        ["proofs", "queue", "courier"].map(|store| node.series(&[], &series(store)).unwrap())
    };
    let node = TestNode::start();
    node.finished_task(&[], &node.submit(&[], "workload=transcode", b"slice"));
    let node = node.restart();
    assert_eq!(rebuilds(&node), [0.0; 3]);
    let node = node.kill_and_restart();
    assert_eq!(rebuilds(&node), [0.0, 1.0, 1.0], "only sled needs a clean end");
    let here = node.here.clone();
    assert_eq!(node.stop(), 0);
    here.file("transcode.slice", "slice");
    for line in ["list", "run transcode.slice", "courier send transcode.slice alice"] {
        here.run(line).output();
        assert_eq!(listing(&here, "%f\n").matches("closed\n").count(), 2, "{line}");
    }
}

#[test]
fn a_lower_limit_of_proofs_frees_the_disk() {
    let here = Workplace::in_memory();
    (0..1_500).for_each(|it| drop(here.file(format!("in/transcode-{it}.slice"), it.to_string())));
    assert_eq!(here.run("run in").code, 0);
    let [before, after] = [1_500, 500].map(|proofs_max| {
        here.config(format!("store.proofs_max = {proofs_max}"));
        assert_eq!(TestNode::start_in(&here).stop(), 0);
        let files = listing(&here, "%s %P\n");
        let lengths = files.lines().filter_map(|line| line.split_once(" proofs/"));
        lengths.map(|(bytes, _)| bytes.parse::<u64>().unwrap()).sum::<u64>()
    });
    assert!(after < before / 2, "from {before} to {after} bytes");
}

#[test]
fn a_failed_or_stuck_store_fails_both_probes() {
    let disk = Arc::new(Mutex::new(None));
    let answer = disk.clone();
    let node = intercept(&[libc::SYS_fdatasync], move |_| *answer.lock(), TestNode::start).unwrap();
    let wait_for_probes = |status| {
        let has_status = |probe: &&str| node.get(probe).status() == status;
        wait_until("the probes", || ["/healthz", "/readyz"].iter().all(has_status));
    };
    *disk.lock() = Some(-libc::EIO);
    assert_eq!(node.post("/v1/slices?workload=transcode", b"failed").status(), 503);
    wait_for_probes(503);
    *disk.lock() = None;
    wait_for_probes(200);
    std::thread::scope(|scope| {
        let _stuck = disk.lock();
        scope.spawn(|| node.transcode(b"stuck"));
        wait_for_probes(503);
    });
    wait_for_probes(200);
}
