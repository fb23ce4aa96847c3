//! A new module runs before the optimising compiler has compiled it.

use serde_json::Value;

use crate::support::fixtures::{COPY, long};
use crate::support::{TestNode, Workplace, wait_for};

const BASELINE: &str = "wasmtime 48 winch";
const OPTIMISED: &str = "wasmtime 48 cranelift";

/// Returns a guest that outputs its slice.
fn long_copy() -> Vec<u8> {
    long(COPY)
}

/// Runs the module `copy` under this id.
fn run(node: &TestNode, id: usize) -> Value {
    node.post(&format!("/v1/slices?module=copy&id={id}"), b"a slice").json()
}

#[test]
fn a_new_module_runs_on_two_compilers_with_one_result() {
    let node = TestNode::start();
    node.add_module("copy", long_copy());
    let first = run(&node, 0);
    assert_eq!(first["observed"]["engine"], BASELINE, "{first}");
    let mut ids = 1..;
    let later = wait_for("code of the optimising compiler", || {
        let answer = run(&node, ids.next()?);
        (answer["observed"]["engine"] == OPTIMISED).then_some(answer)
    });
    for part in ["job", "outcome", "proof", "output", "gas"] {
        assert_eq!(first[part], later[part], "{part}");
    }
    // The next start finds the optimised code.
    let node = node.restart();
    assert_eq!(run(&node, 1_000_000)["observed"]["engine"], OPTIMISED);
}

#[test]
fn a_long_text_first_runs_on_baseline_code() {
    let here = Workplace::new();
    here.file("data", "a slice");
    let (fields, data) = (COPY.trim_end().strip_suffix(')').unwrap(), "x".repeat(40_000));
    here.file("long.wat", format!("{fields} (data \"{data}\"))"));
    let first = here.run("compute run --json --module long.wat data").json().remove(0);
    assert_eq!(first["observed"]["engine"], BASELINE, "{first}");
}

#[test]
fn without_tiers_the_first_run_has_optimised_code() {
    let node = TestNode::with_config("[modules]\ntiering = false");
    node.add_module("copy", long_copy());
    assert_eq!(run(&node, 0)["observed"]["engine"], OPTIMISED);
}

#[test]
fn commands_get_better_code_when_the_first_has_cost_as_much() {
    let spinning = r#"(module (memory (export "memory") 1)
        (func (export "run") (result i32) (local $i i32)
            (loop (br_if 0 (i32.lt_u (local.tee $i (i32.add (local.get $i) (i32.const 1)))
                (i32.const 4_000_000))))
            (i32.const 0)))"#;
    let here = Workplace::new();
    here.file("data", "a slice");
    here.file("spinning.wasm", long(spinning));
    let run = || {
        let command = "compute run --no-cache --json --module spinning.wasm data";
        here.run(command).json().remove(0)
    };
    let first = run();
    assert_eq!(first["observed"]["engine"], BASELINE, "{first}");
    assert_eq!(run()["observed"]["engine"], BASELINE, "two short runs have cost less");
    let later = wait_for("code that another process has compiled", || {
        let answer = run();
        (answer["observed"]["engine"] == OPTIMISED).then_some(answer)
    });
    assert_eq!(first["gas"], later["gas"]);
}
