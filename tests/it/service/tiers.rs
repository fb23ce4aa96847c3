//! A new module runs before the optimising compiler has compiled it.

use std::fs;
use std::path::Path;
use std::process::Stdio;

use compute_jobs::job::{BUILT_IN, MUX};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::support::fixtures::{COPY, long, returning};
use crate::support::{Ran, TestNode, Workplace, size, wait_for, wait_until};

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
fn a_node_finds_cached_baseline_code() {
    const COMPILED: &str = r#"node_compilations_total{result="compiled"}"#;
    let here = Workplace::new();
    here.file("copy.wasm", long_copy());
    here.run("module add copy.wasm").output();
    // Only a run starts the optimising compiler.
    let compilations = |node: &TestNode| {
        for (name, module) in [("copy", long_copy()), ("other", long(&returning(1)))] {
            let added = node.post(&format!("/v1/modules?name={name}"), &module);
            assert!(added.status() < 300, "{}", added.text());
        }
        node.series(&[], COMPILED).unwrap_or_default()
    };
    let node = TestNode::start_in(&here);
    assert_eq!(compilations(&node), 1.0);
    let node = node.restart();
    assert_eq!(compilations(&node), 0.0);
    assert_eq!(run(&node, 0)["observed"]["engine"], BASELINE);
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

#[test]
fn built_in_workloads_run_without_precompiled_code() {
    for workload in size(vec![&MUX], BUILT_IN.to_vec()) {
        let here = Workplace::new();
        here.file("data", "of no known format");
        let line = format!("run --no-cache --json --workload {} data", workload.name);
        let plain = Ran::of(here.plain_command(line.split(' '))).json().remove(0);
        let precompiled = here.run(&line).json().remove(0);
        assert_eq!(plain["observed"]["engine"], BASELINE, "{line}");
        assert_eq!(precompiled["observed"]["engine"], OPTIMISED, "{line}");
        assert_eq!(plain["gas"].as_u64().unwrap(), precompiled["gas"], "{line}");
        assert_eq!(plain["outcome"], precompiled["outcome"], "{line}");
    }
}

/// Runs the smallest built-in module as a user does, and returns the engine.
fn run_built_in(here: &Workplace) -> Value {
    here.file("data", "no audio");
    let line = "run --no-cache --json --workload audio --arg wav data";
    let mut command = here.plain_command(line.split(' '));
    command.env_remove("NODE_NO_EAGER_COMPILE");
    Ran::of(command).json()[0]["observed"]["engine"].clone()
}

/// Returns the processes that compile for later commands with this data directory.
fn background_compilers(data_dir: &Path) -> Vec<Pid> {
    let arguments = format!("{}\0compile-for-later\0", data_dir.display());
    let compiler = |process: fs::DirEntry| {
        let line = fs::read_to_string(process.path().join("cmdline")).ok()?;
        let id = process.file_name().to_str()?.parse().ok()?;
        Pid::from_raw(id).filter(|_| line.ends_with(&arguments))
    };
    fs::read_dir("/proc").unwrap().flatten().filter_map(compiler).collect()
}

#[test]
fn a_built_in_module_is_optimised_from_its_first_use() {
    let here = Workplace::new();
    let data_dir = here.path("").canonicalize().unwrap().join("node-data");
    assert_eq!(run_built_in(&here), BASELINE);
    wait_until("the compiler's end", || background_compilers(&data_dir).is_empty());
    assert_eq!(run_built_in(&here), OPTIMISED);
}

#[test]
fn only_the_first_command_starts_a_compiler() {
    let here = Workplace::new();
    let data_dir = here.path("").canonicalize().unwrap().join("node-data");
    run_built_in(&here);
    wait_until("the compiler's end", || {
        let compilers = background_compilers(&data_dir);
        // A compiler may end by itself meanwhile.
        for compiler in &compilers {
            let _ = kill_process(*compiler, Signal::KILL);
        }
        compilers.is_empty()
    });
    run_built_in(&here);
    assert_eq!(background_compilers(&data_dir), []);
}

#[test]
fn a_background_compiler_ends_with_its_data_directory() {
    let here = Workplace::new();
    here.file("node-data/cache/file", "");
    // The process waits for its module as long as the pipe is open.
    let mut compiler = here.command(["compile-for-later"]).stdin(Stdio::piped()).spawn().unwrap();
    fs::remove_dir_all(here.path("node-data")).unwrap();
    wait_for("the compiler's end", || compiler.try_wait().unwrap());
}
