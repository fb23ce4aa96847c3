//! Inputs with different names share a snapshot, unless `_initialize` could have seen one.

use compute_sandbox::isolation::Isolation;
use compute_sandbox::{JobInput, WorldSettings};

use super::Lab;
use super::snapshots::{numbered_run, observe, reactor};
use crate::support::plain_node;

/// Opens `/in`, which tells nothing yet.
const OPEN: &str = "(drop (call $path_open (i32.const 3) (i32.const 0) (i32.const 1024)
    (i32.const 2) (i32.const 2) (i64.const 2) (i64.const 0) (i32.const 0) (i32.const 0)))";
const LIST: &str = "(drop (call $fd_readdir
    (i32.const 4) (i32.const 3000) (i32.const 200) (i64.const 0) (i32.const 8)))";
/// Stores whether `/in/s` exists.
const LOOK_UP: &str = "(i32.store (i32.const 16) (call $path_open (i32.const 3) (i32.const 0)
    (i32.const 1024) (i32.const 4) (i32.const 0) (i64.const 2) (i64.const 0) (i32.const 0)
    (i32.const 0)))";

/// Compares runs in workers with those of the host. Returns how many began from a snapshot.
fn restored(initialize: &str, run: &str) -> u64 {
    let lab = Lab::new(plain_node(), Isolation::Tenant);
    let [host, worker] = lab.programs(&reactor(&format!("{OPEN} {initialize}"), run));
    for (slice, name) in (0..).zip(["s", "a longer name", "s", "slice"]) {
        let input = JobInput::with_alias(name);
        let settings = WorldSettings { input, ..WorldSettings::default() };
        let observed = |program| observe(&lab, program, numbered_run(slice, &settings));
        assert_eq!(observed(&worker), observed(&host), "{name}");
    }
    lab.pool.counts().restored
}

#[test]
fn a_run_from_a_snapshot_sees_its_own_name() {
    assert_eq!(restored("", &format!("{LIST} {LOOK_UP}")), 2);
}

#[test]
fn a_start_that_looks_at_the_name_gives_no_snapshot() {
    assert_eq!([restored(LIST, ""), restored(LOOK_UP, "")], [0, 0]);
}
