//! Job inputs and outputs of a command line: arguments and assets in, output and log out.

mod failures;

use std::fs;
use std::sync::mpsc;
use std::sync::{Arc, Mutex};

use compute_jobs::job::WorkloadGuest;
use compute_jobs::modules::{CompiledCode, ModuleKey, ModuleRecord, Modules, Quota, StoredModules};
use compute_sandbox::digest::{Digest, MacKey};
use compute_sandbox::limits::Limits;
use compute_sandbox::{Admitted, Input, InputError, Invocation, Outcome, Sandbox};

use crate::support::fixtures::ENDLESS;
use crate::support::{Workplace, blake3};

/// A guest that outputs its arguments, then its first and second asset, and logs the slice.
const ECHO: &str = r#"(module
    (import "compute" "args_len" (func $args_len (result i64)))
    (import "compute" "args_read" (func $args_read (param i32 i64 i32) (result i32)))
    (import "compute" "asset_len" (func $asset_len (param i32) (result i64)))
    (import "compute" "asset_read" (func $asset_read (param i32 i32 i64 i32) (result i32)))
    (import "compute" "input_read" (func $input_read (param i32 i64 i32) (result i32)))
    (import "compute" "output_write" (func $output_write (param i32 i32)))
    (import "compute" "log" (func $log (param i32 i32)))
    (memory (export "memory") 1)
    (func $put_asset (param $index i32)
        (if (i64.ge_s (call $asset_len (local.get $index)) (i64.const 0)) (then
            (call $output_write (i32.const 0)
                (call $asset_read (local.get $index) (i32.const 0) (i64.const 0) (i32.const 1000))))))
    (func (export "run") (result i32) (local $len i32)
        (call $output_write (i32.const 0) (call $args_read (i32.const 0) (i64.const 0) (i32.wrap_i64 (call $args_len))))
        (call $put_asset (i32.const 0))
        (call $put_asset (i32.const 1))
        (local.set $len (call $input_read (i32.const 0) (i64.const 0) (i32.const 1000)))
        (if (local.get $len) (then (call $log (i32.const 0) (local.get $len))))
        (i32.const 0)))"#;

fn echo() -> Workplace {
    let here = Workplace::new();
    here.file("echo.wat", ECHO);
    here.file("data", "");
    here
}

#[test]
fn arguments_and_assets_reach_the_guest_in_order() {
    let here = echo();
    here.file("model.bin", "weights;");
    here.file("words.txt", "words;");
    let run = |line: &str| {
        here.run(&format!("compute run --module ./echo.wat --out out {line} data")).output()
    };
    let output = || fs::read(here.path("out/data.output")).unwrap_or_default();

    run("");
    assert!(!here.path("out/data.output").exists(), "no output, no file");
    run("--arg one");
    assert_eq!(output(), b"one");
    run("--arg one --arg --two --arg 3");
    assert_eq!(output(), b"one\0--two\x003");
    let printed = run("--arg a --asset model=model.bin --asset words=words.txt");
    assert_eq!(output(), b"aweights;words;");
    assert_eq!(printed, format!("{}  data\n", blake3("aweights;words;")));
    run("--asset words=words.txt --asset model=model.bin");
    assert_eq!(output(), b"words;weights;", "the guest reads assets by their order");
    run("");
    assert!(!here.path("out/data.output").exists(), "the output of an earlier run is removed");
}

#[test]
fn a_run_with_only_a_stored_proof_runs_again_for_its_output() {
    let here = echo();
    here.run("compute run --module ./echo.wat --arg one data").output();
    here.run("compute run --module ./echo.wat --arg one --out out data").output();
    assert_eq!(fs::read(here.path("out/data.output")).unwrap(), b"one");
}

#[test]
fn invalid_assets_are_named() {
    let here = echo();
    here.run("compute run --module ./echo.wat --asset model=missing.bin data").is(
        2,
        "",
        "error: cannot read asset `model`, `missing.bin`: No such file or directory (os error 2)\n",
    );
    let ran = here.run("compute run --module ./echo.wat --asset model data");
    assert!(ran.code == 2 && ran.stderr.contains("NAME=FILE is expected"), "{}", ran.stderr);
    here.sparse("large.bin", (64 << 30) + 1);
    here.run("compute run --module ./echo.wat --asset model=large.bin data").is(
        2,
        "",
        "error: cannot read asset `model`, `large.bin`: it has more than 68719476736 bytes\n",
    );
    let ran = here.run("compute run --module ./echo.wat --workload transcode data");
    assert!(ran.code == 2 && ran.stderr.contains("cannot be used with"), "{}", ran.stderr);
}

#[test]
fn gas_and_memory_limits_are_enforced() {
    let here = Workplace::new();
    here.file("data", "");
    here.file("loop.wat", ENDLESS);
    here.file(
        "two.wat",
        r#"(module (memory (export "memory") 2) (func (export "run") (result i32) (i32.const 0)))"#,
    );
    let ends = |options: &str, outcome: &str, limit: &str, failed: &str| {
        let ran = here.run(&format!("compute run {options} data"));
        assert_eq!((ran.code, ran.stdout), (1, format!("{outcome}  data\n")));
        let remark = ran.stderr.strip_suffix(&format!("failed: `data`: {failed}\n"));
        let remark = remark.expect(&ran.stderr);
        assert!(
            remark.starts_with("log: `data`: the node: ") && remark.contains(limit),
            "{remark}"
        );
    };
    ends("--module ./loop.wat --gas 1000", "out_of_gas", "1000 gas", "the guest ran out of gas");
    let failed = "the module declares more memory than the job may use";
    ends("--module ./two.wat --memory 64KiB", "memory_limit", "65536 bytes", failed);
    here.run("compute run --module ./two.wat --memory 128KiB data").is(
        0,
        &format!("{}  data\n", blake3("")),
        "",
    );
    ends("--module ./two.wat --memory 131071", "memory_limit", "131071 bytes", failed);
    for (flag, reason) in [
        ("--gas 0", "it must be from 1 to "),
        ("--memory 5GiB", "it must be from 1 to 4294967296"),
        ("--memory 1TB", "it must be from 1 to 4294967296"),
        ("--memory 1PB", "a size is expected"),
    ] {
        let ran = here.run(&format!("compute run --module ./two.wat {flag} data"));
        assert!(ran.code == 2 && ran.stderr.contains(reason), "{flag}: {}", ran.stderr);
    }
}

#[test]
fn a_guests_log_cannot_control_the_terminal() {
    let here = echo();
    here.file("data", "one\ntwo\x1b[2J");
    let log = "log: `data`: one\nlog: `data`: two\\u{1b}[2J\n";
    let line = format!("{}  data\n", blake3(""));
    here.run("compute run --module ./echo.wat data").is(0, &line, log);
    let json = here.run("compute run --no-cache --json --module ./echo.wat data").json();
    assert_eq!(json[0]["log"], "one\ntwo\x1b[2J\n");
}

/// Input that becomes available only when the test allows it.
struct Held(Mutex<mpsc::Receiver<()>>);

impl Input for Held {
    fn len(&self) -> u64 {
        1
    }

    fn digest(&self) -> Digest {
        Digest::of(b"x")
    }

    fn read(&mut self, _: u64, buffer: &mut [u8]) -> Result<(), InputError> {
        self.0.lock().unwrap().recv().unwrap();
        buffer.fill(b'x');
        Ok(())
    }
}

#[test]
fn a_run_beyond_its_timeout_is_an_error() {
    let here = Workplace::new();
    here.file("data", "");
    here.file("loop.wat", ENDLESS);
    let late = "error: `data`: the run reached its time limit; `--timeout` raises it, or \
                `timeout_ms` in a request, or `compute.timeout_ms` in config.toml\n";
    let line = format!("compute run --module ./loop.wat --out . --gas {} data", i64::MAX);
    here.run(&format!("{line} --timeout 20ms")).is(2, "", late);
    assert!(!here.path("data.proof").exists());
    here.config("[compute]\ntimeout_ms = 20\n");
    let printed = here.run(&format!("{line} --json")).json().remove(0);
    assert_eq!(printed["error"]["code"], "deadline", "{printed}");
    let ran = here.run(&format!("{line} --timeout soon"));
    ran.is_error("invalid value 'soon' for '--timeout <TIME>'");
}

#[test]
fn a_module_can_be_removed_while_it_runs() {
    let here = Workplace::new();
    let wasm = wat::parse_str(ECHO).unwrap();
    let admitted = Admitted::new(wasm.as_slice()).unwrap();
    let sandbox = Arc::new(Sandbox::new(1).unwrap());
    let code = here.path("code");
    fs::create_dir(&code).unwrap();
    let quota = Quota { modules_max: 10, bytes_max: 1 << 20 };
    let modules = Modules::in_process(sandbox.clone())
        .unwrap()
        .with_store(StoredModules::new(here.path("modules"), quota))
        .with_code(CompiledCode::new(code.clone(), MacKey::new([1; 32]), 1 << 20));
    modules.add(&admitted, None, &ModuleRecord::new(wasm.len() as u64, 0, String::new())).unwrap();
    let digest = admitted.digest();
    let program = modules.program(WorkloadGuest::Stored(digest)).unwrap();

    let (go_on, held) = mpsc::channel();
    let input = Box::new(Held(Mutex::new(held)));
    let work = Invocation::new(input, Limits::DEFAULT);
    let running = std::thread::spawn(move || sandbox.run(&program, work).unwrap());
    assert!(modules.store().unwrap().remove(&ModuleKey::Digest(digest), None).unwrap());
    assert!(
        modules.program(WorkloadGuest::Stored(digest)).is_err(),
        "a removed module cannot run, even if its code is in memory"
    );
    fs::remove_dir_all(code).unwrap();
    drop(modules);
    go_on.send(()).unwrap();
    let execution = running.join().unwrap();
    assert_eq!((execution.outcome, execution.log.as_slice()), (Outcome::Done, &b"x\n"[..]));
}
