//! The system calls that one small slice costs, and that its proof is durable all the same.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::support::fixtures::COPY;

use crate::support::{Ran, TestNode, Workplace, require};
use crate::syncs::watch;

#[test]
fn a_batch_looks_at_each_file_only_a_few_times() {
    if !(require("strace") && require("ptrace")) {
        return;
    }
    let here = Workplace::in_memory();
    here.file("copy.wat", COPY);
    (0..300).for_each(|it| drop(here.file(format!("inputs/{it}"), format!("line {it}"))));
    let trace = "set -- strace -f -o trace -e trace=%file \"$@\"";
    Ran::of(here.command_after(trace, "run copy.wat inputs --out results".split(' '))).output();
    let trace = std::fs::read_to_string(here.path("trace")).unwrap();
    let calls = |path: &str| trace.lines().filter(|line| line.contains(path)).count();
    let counts = ["inputs", "results", "state/made"].map(|path| calls(path) / 300);
    assert!(counts[0] <= 9 && counts[1] <= 12 && counts[2] == 0, "{counts:?}");
}

#[test]
fn a_call_starts_no_thread_and_reads_no_name() {
    let here = Workplace::in_memory();
    // On a busy machine, a short run can count as a long one, whose worker is replaced.
    here.config("[sandbox]\nisolation = 'none'");
    let calls = Arc::new(AtomicUsize::new(0));
    let counted = calls.clone();
    let count = move |_: &_| _ = counted.fetch_add(1, Ordering::Relaxed);
    let watched = [libc::SYS_clone, libc::SYS_clone3];
    let node = watch(&watched, count, || TestNode::start_in(&here)).expect("seccomp can notify");
    node.add_module("copy", COPY);
    let call = |number: usize| node.post("/v1/slices?module=copy", number.to_string().as_bytes());
    call(999);
    std::fs::remove_file(here.path("node-data/state/modules/names/copy")).unwrap();
    let before = calls.load(Ordering::Relaxed);
    let proofs = Vec::from_iter((0..200).map(|number| call(number).json()));
    let threads = calls.load(Ordering::Relaxed) - before;
    assert!(threads < proofs.len() / 4, "{threads}");

    // The index on disk has none of these proofs.
    drop(node);
    let listed = here.run("list --max 200 --json").json();
    let id = |run: &serde_json::Value| run["slice_id"].as_str().unwrap().to_owned();
    assert_eq!(Vec::from_iter(listed.iter().rev().map(id)), Vec::from_iter(proofs.iter().map(id)));
}
