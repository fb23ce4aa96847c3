//! `node cache`, and the disk space that the removal of a module frees.

use std::fs::{self, File};
use std::path::PathBuf;

use serde_json::Value;

use crate::support::fixtures::{long, returning};
use crate::support::{TestNode, Workplace, blake3};

const VERIFY: &str = "verify out/data.proof data";

/// Returns the code of runs, and then that of verifiers.
fn code_files(here: &Workplace) -> Vec<PathBuf> {
    let directories = ["node-data/cache", "node-data/cache/verifier"].map(|it| here.path(it));
    let entries = directories.iter().flat_map(fs::read_dir).flatten();
    let paths = entries.map(|entry| entry.unwrap().path());
    paths.filter(|path| path.extension().is_some_and(|it| it == "code")).collect()
}

fn code_bytes(here: &Workplace) -> u64 {
    code_files(here).iter().map(|path| path.metadata().unwrap().len()).sum()
}

fn cache(here: &Workplace, command: &str) -> Value {
    let ran = here.run(&format!("cache {command} --json"));
    assert_eq!(ran.code, 0, "{ran:?}");
    ran.json().remove(0)
}

/// Stores, runs and verifies `tool`, which then has baseline code and the code of a verifier.
fn with_tool() -> Workplace {
    let here = Workplace::new();
    here.file("tool.wasm", long(&returning(0)));
    here.file("data", "a slice");
    here.run("module add tool.wasm --name tool").output();
    here.run("run --module tool data --arg kept --out out").output();
    assert_eq!(here.run(&format!("{VERIFY} --engines cranelift")).code, 0);
    assert_eq!(code_files(&here).len(), 2);
    here
}

#[test]
fn the_code_of_a_module_is_removed_with_its_last_name() {
    let here = with_tool();
    here.run("module add tool.wasm --name other").output();
    here.run("module remove tool").output();
    assert_eq!(code_files(&here).len(), 2);
    here.file("root/file", "");
    here.run("runtime add mine --module other --root root").output();
    assert!(here.run("runtime remove mine").stderr.contains("compiled code stay"));
    here.run("module remove other").output();
    assert_eq!(code_bytes(&here), 0);
}

#[test]
fn prune_removes_unused_code_and_code_above_the_budget() {
    let here = with_tool();
    let of_tool = code_files(&here);
    let tool_bytes = code_bytes(&here);
    here.file("once.wat", returning(0));
    here.run("run --module once.wat data").output();
    here.file(format!("node-data/cache/{}.code", blake3("another version")), "code");
    let unused_bytes = code_bytes(&here) - tool_bytes;
    let size = cache(&here, "size");
    assert_eq!(size["unused_bytes"], unused_bytes);
    assert_eq!(size["modules"][0]["name"], "tool");
    assert_eq!(size["modules"][0]["bytes"], tool_bytes);

    assert_eq!(cache(&here, "prune")["freed_bytes"], unused_bytes);
    assert_eq!(code_files(&here), of_tool);
    here.config(format!("[modules]\ncode_bytes_max = {}", tool_bytes - 1));
    cache(&here, "prune");
    assert_eq!(code_files(&here), of_tool[..1], "the verifier's code is evicted first");

    here.config("[modules]\ntiering = false");
    here.run("run --module tool data").output();
    cache(&here, "prune");
    assert!(code_files(&here).len() == 1 && !of_tool[0].exists(), "optimised code replaces it");
}

#[test]
fn clean_spares_code_in_use_and_all_that_a_proof_needs() {
    let here = with_tool();
    let mapped = File::open(&code_files(&here)[0]).unwrap();
    mapped.lock_shared().unwrap();
    assert_eq!(cache(&here, "clean")["in_use_bytes"], mapped.metadata().unwrap().len());
    assert_eq!(code_files(&here).len(), 1);
    mapped.unlock().unwrap();
    cache(&here, "clean");
    assert_eq!(code_bytes(&here), 0);
    assert!(here.run(&format!("{VERIFY} --engines winch")).stdout.starts_with("agree"));
}

#[test]
fn a_running_node_reports_its_cache_and_survives_a_clean() {
    let node = TestNode::start();
    let here = &node.here;
    node.add_module("one", returning(0));
    let bytes_of_one = code_bytes(here);
    node.add_module("two", returning(2));
    node.add_module("three", returning(3));
    assert_eq!(node.request("DELETE /v1/modules/two", &[], b"").status(), 200);
    here.run("cache clean one two").is_error("no module `two`");
    cache(here, "clean three");
    assert!(bytes_of_one > 0 && code_bytes(here) == bytes_of_one);
    assert_eq!(node.count("node_cache_bytes"), bytes_of_one);
    cache(here, "clean");
    assert_eq!(node.count("node_cache_bytes"), 0);
    assert_eq!(node.post("/v1/slices?module=one", b"").status(), 200);
}

#[test]
fn cache_commands_create_no_data_directory() {
    let here = Workplace::new();
    assert_eq!(cache(&here, "size")["bytes"], 0);
    here.run("cache prune").is(0, "freed 0 B\n", "");
    assert!(here.run("cache dir").output().ends_with("/node-data/cache\n"));
    assert!(!here.path("node-data").exists());
}
