//! `verify` uses the code that the node has compiled for runs, or was shipped with.

use std::fs;
use std::path::{Path, PathBuf};

use compute_app::node::DataDir;
use compute_compare::{Matrix, RunCount};
use compute_rerun::{GuestError, GuestReader, NamedGuest, Verifier};
use compute_sandbox::mapped::MAPPED_BYTES_MIN;
use compute_sandbox::{EngineKind, GateLimits, Outcome};
use serde_json::json;

use super::case;
use crate::support::{Workplace, plain_node, root};

const VERIFY: &str = "verify out/data.proof data --module long.wasm --json";

/// Runs a module with this much data, which gives it baseline code unless `config` forbids that.
fn after_a_run(data_bytes: usize, config: &str) -> Workplace {
    let here = Workplace::new();
    let text = format!(
        r#"(module (memory (export "memory") 300) (data (i32.const 0) "{}")
             (func (export "run") (result i32)
               (i32.ne (i32.load8_u (i32.const 9)) (i32.const 97))))"#,
        "a".repeat(data_bytes)
    );
    here.file("long.wasm", wat::parse_str(text).unwrap());
    here.file("data", "a slice");
    here.file("node-data/config.toml", config);
    here.run("run data --module long.wasm --out out").output();
    here
}

fn code_in(here: &Workplace, cache: &str) -> Vec<PathBuf> {
    let entries = here.path("node-data").join(cache).read_dir().into_iter().flatten();
    let paths = entries.map(|entry| entry.unwrap().path());
    paths.filter(|path| path.extension().is_some_and(|it| it == "code")).collect()
}

/// Changes the byte of data in a file of code on which the outcome depends.
fn damage(path: &Path) {
    let mut code = fs::read(path).unwrap();
    let data = code.windows(64).position(|bytes| bytes == [b'a'; 64]).unwrap();
    code[data + 9] = b'b';
    fs::write(path, code).unwrap();
}

/// Asserts that a command agrees on `engine`. Returns how much code the verifier has compiled.
fn compiled_after(here: &Workplace, command: &str, engine: &str) -> usize {
    let told = here.run(command).json().remove(0);
    assert_eq!((&told["verdict"], &told["engines"]), (&json!("agree"), &json!([engine])), "{told}");
    code_in(here, "cache/verifier").len()
}

#[test]
fn verify_compiles_only_for_an_engine_that_has_no_code() {
    let optimised = "[modules]\ntiering = false";
    for (config, of_run, other) in [("", "winch", "cranelift"), (optimised, "cranelift", "winch")] {
        let here = after_a_run(100_000, config);
        assert_eq!(compiled_after(&here, VERIFY, of_run), 0);
        assert_eq!(compiled_after(&here, &format!("{VERIFY} --engines {other}"), other), 1);
        assert_eq!(compiled_after(&here, VERIFY, "cranelift"), 1, "the faster of the two");
    }
}

#[test]
fn verify_uses_the_code_that_the_program_was_shipped_with() {
    let here = Workplace::new();
    fs::copy(root().join("examples/images/lake.jpg"), here.path("lake.jpg")).unwrap();
    here.run("convert lake.jpg --to jpg --out out --proof").output();
    let compiled = compiled_after(&here, "verify out/lake.jpg.proof lake.jpg --json", "cranelift");
    assert_eq!(compiled, 0);
}

#[test]
fn verify_ignores_code_of_runs_with_a_wrong_mac() {
    let here = after_a_run(100_000, "");
    let [path] = &code_in(&here, "cache")[..] else { panic!("the run has stored its code") };
    damage(path);
    assert_eq!(compiled_after(&here, VERIFY, "cranelift"), 1);
}

fn data_dir(here: &Workplace) -> DataDir {
    DataDir::new(here.path("node-data"))
}

/// Reads the module with a reader whose child process cannot meter.
fn unmetered(here: &Workplace, gate: GateLimits) -> Result<NamedGuest, GuestError> {
    let directory = data_dir(here);
    let stored = directory.modules(&directory.config().unwrap());
    let reader = GuestReader::new(Path::new("/bin/false"), stored, gate).unwrap();
    let wasm = fs::read(here.path("long.wasm")).unwrap();
    reader.with_caches(directory.code_caches()).guest("long", wasm)
}

#[test]
fn a_module_with_code_is_metered_only_for_another_gate() {
    let here = after_a_run(100_000, "");
    assert!(unmetered(&here, GateLimits::DEFAULT).is_ok());
    assert!(unmetered(&here, GateLimits { data_bytes: 9, ..GateLimits::DEFAULT }).is_err());
}

#[test]
fn a_result_of_mapped_code_that_has_changed_is_discarded() {
    let here = after_a_run(MAPPED_BYTES_MIN as usize, "");
    let guests = [unmetered(&here, GateLimits::DEFAULT).unwrap()];
    let [path] = &code_in(&here, "cache")[..] else { panic!("the run has stored its code") };
    // The open file changes, and then another process stores the right code again.
    let code = fs::read(path).unwrap();
    damage(path);
    fs::remove_file(path).unwrap();
    fs::write(path, code).unwrap();

    let verifier = Verifier::with_caches(plain_node(), data_dir(&here).code_caches());
    let count = RunCount { runs: 1, jobs: 1 };
    let mut inputs = case(b"");
    inputs.settings.limits.memory_bytes = 2 * MAPPED_BYTES_MIN;
    let matrix = Matrix::of(&verifier, &guests, &[EngineKind::Winch], &inputs, count, &|| ());
    let outcome = matrix.cells[0].first().and_then(|found| found.outcome());
    assert_eq!(outcome, Some(Outcome::Done), "{:?}", matrix.failures);
}
