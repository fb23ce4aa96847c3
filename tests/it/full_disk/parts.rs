//! Disks that lack something other than space, or of which only one is full.

use std::fs::{self, File};

use super::{LATER, SmallNode, with_mounts};
use crate::support::{Ran, Workplace, noise, require, wait_until};

impl SmallNode {
    fn becomes_ready(&self) {
        wait_until("the node to be ready", || self.0.get("/readyz").status() == 200);
    }

    /// Asserts that new work is refused, and that the log has the reason.
    fn is_full(&self, reason: &str) {
        let refused = self.post_slice("workload=transcode", &[LATER], &noise(1, 3_000_000));
        refused.is_error(507, "no_space");
        let refused = self.post_slice("workload=transcode", &[], &noise(2, 3_000_000));
        refused.is_error(507, "no_space");
        self.0.get("/readyz").is_error(503, "not_ready");
        let says = |line: &String| line.contains("accepts no writes now") && line.contains(reason);
        wait_until("the reason", || self.0.log().iter().any(says));
    }

    fn accepts_work(&self) {
        self.becomes_ready();
        wait_until("the end to be logged", || self.0.has_logged("`disk` accepts writes again"));
        for (headers, status) in [(&[LATER][..], 202), (&[], 200)] {
            let answer = self.post_slice("workload=transcode", headers, &noise(3, 3_000_000));
            assert_eq!(answer.status(), status, "{}", answer.text());
        }
    }
}

/// The disk has free space, and not enough for this request.
#[test]
fn the_log_says_what_a_refused_request_needs() {
    if !require("user-namespaces") {
        return;
    }
    let node = SmallNode::start();
    node.becomes_ready();
    let slice = noise(1, 30 << 20);
    node.post_slice("workload=transcode", &[], &slice).is_error(507, "no_space");
    let needed = format!("new work needs {}", slice.len());
    let parts = ["the disk of `disk/data/", "bytes are free, and", "are reserved", &needed];
    let has_all = |line: &String| parts.iter().all(|part| line.contains(part));
    wait_until("the reason", || node.0.log().iter().any(has_all));
    assert_eq!(node.0.stop(), 0);
}

/// `df` shows free space on such a disk, so the log names the inodes.
#[test]
fn a_disk_without_inodes_is_full() {
    if !require("user-namespaces") {
        return;
    }
    let node = SmallNode::start_on("size=64m,nr_inodes=400", "true");
    node.becomes_ready();
    fs::create_dir(node.path("many")).unwrap();
    let create = |n: &u32| File::create(node.path("many").join(n.to_string())).is_ok();
    assert!((0..).take_while(create).count() > 100);
    node.is_full("too few inodes for new files");
    fs::remove_dir_all(node.path("many")).unwrap();
    node.accepts_work();
    assert_eq!(node.0.stop(), 0);
}

#[test]
fn a_node_whose_cache_alone_is_full_is_not_ready() {
    if !require("user-namespaces") {
        return;
    }
    let prepare = "mkdir disk/data/cache && mount -t tmpfs -o size=8m tmpfs disk/data/cache";
    let node = SmallNode::start_on("size=64m", prepare);
    node.becomes_ready();
    node.fill_disk_of("data/cache/filler");
    node.is_full("the disk of `disk/data/cache` is full");
    fs::remove_file(node.path("data/cache/filler")).unwrap();
    node.accepts_work();
    assert_eq!(node.0.stop(), 0);
}

/// A database that cannot be opened for lack of inodes is not damaged.
#[test]
fn a_start_without_inodes_moves_no_store_aside() {
    if !require("user-namespaces") {
        return;
    }
    let here = Workplace::new();
    fs::create_dir(here.path("small")).unwrap();
    here.file("transcode.slice", "a slice");
    let script = "set -e
        mount -t tmpfs -o size=24m,nr_inodes=200 tmpfs small
        run() { $NODE compute run --json --data-dir small/data transcode.slice; }
        run > first
        mkdir small/many
        i=0; while true > small/many/$i; do i=$((i + 1)); done 2> last || true
        run > none 2> error || true
        rm -r small/many
        run > again
        ls small/data/state > state";
    let ran = Ran::of(with_mounts(&here, script));
    let read = |name: &str| fs::read_to_string(here.path(name)).unwrap_or_default();
    assert_eq!(ran.code, 0, "a mount namespace is needed: {ran:?} {}", read("error"));
    let error = read("error");
    let is_named = error.contains("inodes") || error.contains("No space left on device");
    assert!(error.is_empty() || is_named, "{error}");
    assert!(read("again").contains(r#""source":"store""#), "{}", read("again"));
    assert!(!read("state").contains("damaged"), "{}", read("state"));
}
