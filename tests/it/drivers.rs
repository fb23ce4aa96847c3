//! Libraries with their drivers, in each command. `tests/programs/libraries.py` has real packages.

use std::fmt::Write as _;

use crate::support::{TestNode, Workplace, noise};

const PLUGIN: &str = include_str!("../vectors/link-library.wat");
const COMMAND: &str = include_str!("../vectors/link-library-command.wat");

/// Copies a slice of up to a page through the library's function `twice`.
const DRIVER: &str = r#"(module (import "library" "memory" (memory 1))
    (import "library" "twice" (func $twice (param i32) (result i32)))
    (import "compute" "input_read" (func $read (param i32 i64 i32) (result i32)))
    (import "compute" "output_write" (func $write (param i32 i32)))
    (func (export "run") (result i32)
      (call $write (i32.const 0) (call $twice (call $read (i32.const 0) (i64.const 0) (i32.const 99))))
      (i32.const 0)))"#;
const LIBRARY: &str = r#"(module (memory 1) (func (export "twice") (param i32) (result i32)
    (memory.copy (local.get 0) (i32.const 0) (local.get 0)) (i32.shl (local.get 0) (i32.const 1))))"#;

fn workplace() -> Workplace {
    let here = Workplace::new();
    here.file("plugin.wat", PLUGIN);
    here.file("command.wat", COMMAND);
    here.file("library.wat", LIBRARY);
    here.file("driver.wat", DRIVER);
    here.file("in/a", "quiet");
    here
}

#[test]
fn a_proof_verifies_from_the_library_or_from_a_pack() {
    for (library, run, verify, output) in [
        ("plugin.wat", "--invoke shout", "", "QUIET"),
        ("plugin.wat", "--driver extism --invoke shout", "--invoke shout", "QUIET"),
        ("command.wat", "--invoke _start", "", "quiet"),
        ("library.wat", "--driver driver.wat", "--driver driver.wat", "quietquiet"),
    ] {
        let (seller, buyer) = (workplace(), workplace());
        assert_eq!(seller.run(&format!("run {library} {run} in/a --out out")).code, 0);
        assert_eq!(std::fs::read(seller.path("out/a.output")).unwrap(), output.as_bytes());
        buyer.file("a.proof", std::fs::read(seller.path("out/a.proof")).unwrap());
        buyer.file("a.output", output);
        let job = format!("a.proof in/a --module {library} {verify}");
        buyer.run(&format!("verify {job} --engines all")).is(0, "agree\n", "");
        buyer.run(&format!("proof pack {job} --out a.proof.zip")).output();
        assert_eq!(Workplace::new().node(["verify".into(), buyer.path("a.proof.zip")]).code, 0);
    }
}

#[test]
fn another_library_or_function_does_not_verify() {
    let here = workplace();
    here.run("run plugin.wat --invoke shout in/a --out out").output();
    here.file("other.wat", PLUGIN.replace("95", "94"));
    for options in ["other.wat", "other.wat --invoke shout", "plugin.wat --invoke fail"] {
        let ran = here.run(&format!("verify out/a.proof in/a --module {options}"));
        assert!(ran.code != 0 && !ran.stdout.starts_with("agree"), "{options}: {ran:?}");
    }
}

#[test]
fn a_stored_plugin_runs_like_any_module() {
    let node = TestNode::start();
    let here = &node.here;
    here.file("plugin.wat", PLUGIN);
    let refused = node.post("/v1/modules", PLUGIN.as_bytes());
    assert!(refused.status() == 422 && refused.text().contains("--invoke"), "{refused:?}");
    here.run("module upload plugin.wat --invoke shout --name shout").output();
    // More than one window of the driver.
    let (text, accept) = ("quiet".repeat(20_000), [("accept", "application/octet-stream")]);
    let response = node.request("POST /v1/slices?module=shout", &accept, text.as_bytes());
    assert!(response.text() == text.to_uppercase());
    here.file("a", "a");
    assert_eq!(here.run("run shout a --out -").stdout, "A");
    for option in ["--invoke fail", "--driver libfuzzer"] {
        here.run(&format!("run shout {option} a")).is_error("has its driver already");
    }
}

#[test]
fn no_call_runs_another_function_than_it_names() {
    let (node, client) = (TestNode::start(), workplace());
    node.here.file("plugin.wat", PLUGIN);
    node.here.file("a", "a");
    node.here.run("module upload plugin.wat --invoke shout --name shout").output();
    node.add_module("other", r#"(module (memory (export "memory") 1) (func (export "_start")))"#);
    assert_eq!(node.post("/v1/slices?module=shout&arg=shout&arg=fail", b"a").status(), 200);
    for (target, headers) in [
        ("slices?module=shout&arg=fail", &[][..]),
        ("slices?module=shout&arg=fail", &[("prefer", "respond-async")]),
        ("splits?split_bytes=4096&module=shout&arg=fail", &[]),
        ("splits?split_bytes=4096&module=other&reduce=shout&reduce_arg=fail", &[]),
    ] {
        node.request(&format!("POST /v1/{target}"), headers, b"a").is_error(422, "other_function");
    }
    for command in [
        "run shout a --arg fail",
        "run shout a --arg fail --split 1KiB --out out",
        "verify --module shout a --invoke fail",
    ] {
        node.here.run(command).is_error("cannot invoke `fail`");
    }
    node.here.run("module export shout linked.wasm").output();
    for program in ["shout", "linked.wasm"] {
        let ran = node.here.run(&format!("exec {program} fail"));
        assert!(ran.code == 125 && ran.stderr.contains("it is a plugin"), "{ran:?}");
    }

    client.file("token", node.here.run("token new client --permission run --save").stdout);
    let remote = format!("{} --key {} --token-file token", node.url(), node.here.public_key());
    client.run(&format!("remote add server {remote}")).output();
    let run = |options: &str| client.run(&format!("run --module {options} in/a --on server"));
    assert_eq!(run("shout --invoke shout --out -").stdout, "QUIET");
    for options in ["shout --invoke fail", "shout --arg fail", "other --invoke fail"] {
        run(options).is_error("cannot invoke `fail`");
    }
}

/// `tests/programs/extism_calls.py` compares outputs and outcomes with Extism.
#[test]
fn a_plugin_has_its_exit_code_and_a_line_for_each_message() {
    let here = workplace();
    here.file("three", "abc");
    let result = &here.run("run command.wat --invoke _start three --json").json()[0];
    assert_eq!(result["log"], "printed\ninfo: abc\n", "{result}");
    assert!(result["outcome"].to_string().contains('3'), "{result}");
    assert_eq!(result["outcome"]["code"], "failed");
}

/// The target traps unless its constructor has run and its input is aligned.
#[test]
fn a_fuzz_target_has_the_findings_of_libfuzzer() {
    let here = workplace();
    let allocator = r#"(func (export "malloc") (param i32) (result i32) (i32.const 1001)) (global"#;
    here.file("allocating.wat", COMMAND.replacen("(global", allocator, 1));
    for bytes in 0..20 {
        here.file(format!("harmless/{bytes}"), "a".repeat(bytes));
    }
    for target in ["command.wat", "allocating.wat"] {
        let run = |input| here.run(&format!("run {target} --driver libfuzzer {input} --json"));
        assert_eq!(run("harmless").code, 0);
        for (input, text) in [("X", "exited"), (&"W".repeat(100), "overwritten")] {
            here.file("finding", input);
            let result = &run("finding").json()[0];
            assert_eq!(result["outcome"]["code"], "trap_unreachable");
            assert!(result["log"].as_str().unwrap().contains(text), "{result}");
        }
    }
    here.file("stripped.wat", COMMAND.replace("$__wasm_call_ctors", "$f"));
    let refused = here.run("compare stripped.wat --driver libfuzzer harmless --search");
    refused.is_error("--export=__wasm_call_ctors");
}

#[test]
fn a_failure_of_a_plugin_has_its_text() {
    let here = workplace();
    for (function, text) in [("fail", "QUIET"), ("ask", "`extism:host/user#lookup`")] {
        let ran = here.run(&format!("run plugin.wat --invoke {function} in/a"));
        assert!(ran.code == 1 && (ran.stdout.clone() + &ran.stderr).contains(text), "{ran:?}");
    }
    let checked = here.run("module check plugin.wat --invoke shout").output();
    assert!(checked.contains("does not provide `extism:host/user#lookup`"), "{checked}");
}

#[test]
fn a_library_without_a_driver_is_told_so() {
    let here = workplace();
    let imports: String = (0..200).map(|it| format!(r#"(import "env" "f{it}" (func))"#)).collect();
    let data = r#"(data (i32.const 9) "x")"#.repeat(83);
    let memory = r#"(import "env" "memory" (memory 1))"#;
    here.file(
        "large.wat",
        format!(r#"(module {imports} {memory} {data} (func (export "decode")))"#),
    );
    for (file, function, option) in [
        ("library.wat", "`twice`", "--driver"),
        ("large.wat", "`decode`", "--driver"),
        ("plugin.wat", "`shout`", "--invoke"),
        ("command.wat", "`_start`", "--invoke"),
    ] {
        for command in ["module check", "module upload", "run in/a --module", "compare in --guest"]
        {
            let ran = here.run(&format!("{command} {file}"));
            let said = ran.stdout.clone() + &ran.stderr;
            assert!(ran.code != 0 && said.contains(function) && said.contains(option), "{ran:?}");
            assert!(said.lines().count() < 30 && !said.contains("segment_range"), "{said}");
        }
    }
}

#[test]
fn compare_links_each_guest_and_searches_a_fuzz_target() {
    let here = workplace();
    here.file("other.wat", LIBRARY.replace("(i32.const 1)", "(i32.const 0)"));
    assert_eq!(here.run("compare library.wat other.wat --driver driver.wat in").code, 1);
    let mut piped = here.command("compare library.wat library.wat --driver - in".split(' '));
    let driver = std::fs::File::open(here.path("driver.wat")).unwrap();
    assert!(piped.stdin(driver).output().unwrap().status.success());
    // Without the imports of Extism, its entry point selects the driver.
    here.file("target.wat", PLUGIN.replace("extism:host", "other"));
    for guest in ["target.wat", "plugin.wat --driver libfuzzer"] {
        let ran = here.run(&format!("compare {guest} in --search=5000"));
        assert!(ran.code == 1 && ran.stdout.contains("unreachable"), "{ran:?}");
    }
    here.file("empty", "");
    assert_eq!(here.run("run target.wat empty").code, 1, "the target rejects it");
}

/// Each block keeps its length and its marks while others come and go, and the memory of freed
/// blocks is used again: all of them together exceed the limit three times. Extism needs 20 MiB.
#[test]
fn the_blocks_of_a_plugin_are_disjoint_and_reused() {
    const SLOTS: usize = 8;
    let mut steps = String::new();
    for (mark, random) in noise(130, 3 * 1500).chunks(3).enumerate() {
        let slot = usize::from(random[0]) % SLOTS;
        let bytes = 1 + (u64::from(random[1]) << (random[2] % 13));
        write!(
            steps,
            "(call $step (i32.const {}) (i64.const {bytes}) (i32.const {mark}))",
            24 * slot
        )
        .unwrap();
    }
    let plugin = format!(
        r#"(module (import "extism:host/env" "alloc" (func $alloc (param i64) (result i64)))
        (import "extism:host/env" "free" (func $free (param i64)))
        (import "extism:host/env" "length" (func $length (param i64) (result i64)))
        (import "extism:host/env" "store_u8" (func $store (param i64 i32)))
        (import "extism:host/env" "load_u8" (func $load (param i64) (result i32)))
        (memory 1)
        ;; A slot has a block, its length and its mark.
        (func $last (param $slot i32) (result i64)
          (i64.add (i64.load (local.get $slot)) (i64.sub (i64.load offset=8 (local.get $slot)) (i64.const 1))))
        (func $step (param $slot i32) (param $bytes i64) (param $mark i32) (local $block i64)
          (if (i64.ne (local.tee $block (i64.load (local.get $slot))) (i64.const 0)) (then
            (if (i64.ne (call $length (local.get $block)) (i64.load offset=8 (local.get $slot))) (then unreachable))
            (if (i32.ne (call $load (local.get $block)) (i32.load8_u offset=16 (local.get $slot))) (then unreachable))
            (if (i32.ne (call $load (call $last (local.get $slot))) (call $load (local.get $block))) (then unreachable))
            (call $free (local.get $block))
            (call $free (local.get $block))))
          (i64.store (local.get $slot) (local.tee $block (call $alloc (local.get $bytes))))
          (i64.store offset=8 (local.get $slot) (local.get $bytes))
          (i32.store8 offset=16 (local.get $slot) (local.get $mark))
          (call $store (local.get $block) (local.get $mark))
          (call $store (call $last (local.get $slot)) (local.get $mark)))
        (func (export "steps") {steps}))"#
    );
    let here = workplace();
    here.file("steps.wat", plugin);
    here.run("run steps.wat --invoke steps --memory 32MiB in/a").output();
}
