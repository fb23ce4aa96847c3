//! The author of a guest that fails learns where.

use std::fs::{self, File};

use crate::support::{Ran, TestNode, Workplace, root};

/// Returns a module whose `run` calls `$first`, and `functions`.
fn module(first: &str, functions: &str) -> String {
    format!(
        r#"(module (import "compute" "log" (func $log (param i32 i32)))
        (memory (export "memory") 1) (data (i32.const 0) "so far") {functions}
        (func (export "run") (result i32) (call {first}) (i32.const 0)))"#
    )
}

fn with_guest(guest: impl AsRef<[u8]>) -> Workplace {
    let here = Workplace::new();
    here.file("guest.wasm", guest);
    here.file("empty", "");
    here
}

fn compiled(name: &str) -> Vec<u8> {
    fs::read(root().join("tests/guests/traps").join(name)).unwrap()
}

/// Returns the lines of all backtraces, without offsets.
#[track_caller]
fn frames(ran: &Ran) -> Vec<&str> {
    assert_eq!(ran.code, 1, "{ran:?}");
    let lines = ran.stderr.lines().filter(|line| line.starts_with(' '));
    lines.map(|line| line.split(" (offset 0x").next().unwrap().trim()).collect()
}

#[test]
fn a_trap_in_c_has_lines_wherever_its_result_comes_from() {
    let here = with_guest(compiled("mean.wasm"));
    let expected = [
        "0: divide (inlined)",
        "at ./mean.c:6:16",
        "0: mean",
        "at ./mean.c:10:12",
        "1: run",
        "at ./mean.c:14:12",
    ];
    for options in ["", "", " --out -", " --json --backtrace"] {
        assert_eq!(frames(&here.run(&format!("run guest.wasm empty{options}"))), expected);
    }
    assert!(frames(&here.run("run guest.wasm empty --json")).is_empty());
    let _node = TestNode::start_in(&here);
    let mut piped = here.command(["run", "guest.wasm", "-"]);
    piped.stdin(File::open(here.path("empty")).unwrap());
    assert_eq!(frames(&Ran::of(piped)), expected);
}

#[test]
fn a_trap_in_rust_has_demangled_names() {
    let ran = with_guest(compiled("rows.wasm")).run("run guest.wasm empty");
    // rustc attributes the load to the function's last line.
    let expected =
        ["0: rows::Table::last_row", "at ./rows.rs:16:6", "1: run", "at ./rows.rs:21:33"];
    assert_eq!(frames(&ran), expected);
}

#[test]
fn damaged_dwarf_leaves_the_names() {
    let mut wasm = compiled("mean.wasm");
    let name = b".debug_info";
    let start = wasm.windows(name.len()).position(|bytes| bytes == name).unwrap() + name.len();
    wasm[start..][..40].fill(0xff);
    assert_eq!(frames(&with_guest(wasm).run("run guest.wasm empty")), ["0: mean", "1: run"]);
}

#[test]
fn a_backtrace_of_a_component_omits_the_adapter() {
    let lift = r#"(func $run (result (result)) (canon lift (core func $main "run")))"#;
    let command = r#"(instance $run (export "run" (func $run)))
        (export "wasi:cli/run@0.2.0" (instance $run))"#;
    let library = r#"(export "check" (func $run))"#;
    for (export, options) in [(command, ""), (library, " --invoke check")] {
        let here = with_guest(format!(
            r#"(component (core module $main (memory 1) (func $parse unreachable)
              (func $main (export "run") (result i32) (call $parse) (i32.const 0)))
            (core instance $main (instantiate $main)) {lift} {export})"#
        ));
        here.file("arguments", "[]");
        let ran = here.run(&format!("run guest.wasm arguments{options}"));
        assert_eq!(frames(&ran), ["0: parse", "1: main"], "{ran:?}");
    }
}

#[test]
fn a_backtrace_has_only_the_authors_functions() {
    let hint = "(for names, build the module with debug information, and do not strip it)";
    for (functions, expected) in [
        // A helper of the meter fills the memory.
        (
            "(func $f (memory.fill (i32.const 0) (i32.const 0) (i32.const 99999)))",
            &["0: f", "1: run"][..],
        ),
        // A trampoline of the lowering makes the call.
        ("(func $f (return_call $g)) (func $g unreachable)", &["0: g", "1: f", "2: run"]),
        ("(func $f (call $log (i32.const -1) (i32.const 9)))", &["0: f", "1: run"]),
        (r#"(func (@name "a\1b[2J") unreachable)"#, &["0: a\\u{1b}[2J", "1: run"]),
        ("(func unreachable)", &["0: function 1", "1: run", hint]),
    ] {
        let ran = with_guest(module("1", functions)).run("run guest.wasm empty");
        assert_eq!(frames(&ran), expected, "{ran:?}");
    }
}

#[test]
fn a_deep_stack_is_shortened_and_demangled() {
    let functions = "(func $_ZN4tree4walkEv (call $other)) (func $other (call 1))";
    let ran = with_guest(module("1", functions)).run("run guest.wasm empty --backtrace");
    assert!(ran.stderr.contains("`tree::walk()`"), "{ran:?}");
    assert!(ran.stderr.contains("frames omitted") && ran.stderr.ends_with(")\n"), "{ran:?}");
    assert!(ran.stderr.contains(": run (offset") && ran.stderr.lines().count() < 50, "{ran:?}");
}

#[test]
fn only_the_first_trap_of_a_command_runs_again_unasked() {
    let here = with_guest(module("$f", "(func $f unreachable)"));
    here.file("lines", "one\ntwo\n");
    let ran = here.run("run guest.wasm empty lines");
    assert!(frames(&ran).len() == 2 && ran.stderr.contains("--backtrace"), "{ran:?}");
    assert_eq!(frames(&here.run("run guest.wasm empty lines --backtrace")).len(), 4);
    assert_eq!(frames(&here.run("run guest.wasm lines --split 4 --out parts")), ["0: f", "1: run"]);
    // The asset of this name marks an interpreter.
    let ran = here.run("run guest.wasm empty --asset __main__=lines");
    assert!(frames(&ran).is_empty() && ran.stderr.contains("--backtrace does that"), "{ran:?}");
    assert_eq!(
        frames(&here.run("run guest.wasm empty --asset __main__=lines --backtrace")).len(),
        2
    );
}

#[test]
fn out_of_gas_leads_to_a_profile_with_demangled_names() {
    let here = with_guest(module("1", "(func $_ZN4rows4spin17h0123456789abcdefE (loop (br 0)))"));
    let ran = here.run("run guest.wasm empty --gas 1M");
    assert!(ran.stderr.contains("module profile"), "{ran:?}");
    let ran = here.run("module profile guest.wasm empty --gas 1M");
    assert!(ran.stdout.contains(" rows::spin (function 1)"), "{ran:?}");
}

#[test]
fn a_timeout_keeps_the_log() {
    let here =
        with_guest(module("1", "(func (call $log (i32.const 0) (i32.const 6)) (loop (br 0)))"));
    here.file("lines", "one\n");
    for has_node in [false, true] {
        let _node = has_node.then(|| TestNode::start_in(&here));
        let line = "run guest.wasm lines --timeout 100ms";
        for options in ["", " --split 4 --out parts"] {
            let ran = here.run(&format!("{line}{options}"));
            assert!(ran.code == 2 && ran.stderr.contains("`: so far\n"), "{ran:?}");
        }
        assert_eq!(here.run(&format!("{line} --json")).json()[0]["log"], "so far\n");
    }
}

#[test]
fn no_variable_of_a_library_changes_the_engine() {
    let here = with_guest(module("1", "(func)"));
    let mut command = here.command(["run", "guest.wasm", "empty"]);
    command.env("WASMTIME_BACKTRACE_DETAILS", "1").env("RAYON_NUM_THREADS", "100000");
    assert!(Ran::of(command).output().ends_with("  empty\n"));
}
