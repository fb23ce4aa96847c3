//! Components: linked modules on each engine, and the checks of the adapter.
//! `tests/components/` has programs of real toolchains.

use std::process::Command;

use compute_sandbox::{Outcome, WorldSettings, to_binary};

use super::run;
use crate::support::{Ran, Workplace, require, root};

pub fn vector(name: &str) -> Vec<u8> {
    std::fs::read(root().join("tests/vectors").join(name)).unwrap()
}

/// Runs a module on each of the slices. Returns outcome, output and log of each.
pub fn results(module: &[u8], slices: &[&[u8]]) -> Vec<(String, String, String)> {
    let here = Workplace::new();
    here.file("module", module);
    assert_eq!(here.run("compute module add module --name guest").code, 0);
    let result = |slice: &&[u8]| {
        here.file("slice", slice);
        let ran = here.run("compute run --json --module guest --out . slice");
        let output = std::fs::read(here.path("slice.output")).unwrap_or_default();
        let _ = std::fs::remove_file(here.path("slice.output"));
        let outcome = ran.json()[0]["outcome"]["code"].as_str().unwrap().to_owned();
        (outcome, String::from_utf8(output).unwrap(), ran.stdout + &ran.stderr)
    };
    slices.iter().map(result).collect()
}

#[test]
fn instances_keep_their_meaning_on_each_engine() {
    let linked = wasmprinter::print_bytes(to_binary(&vector("link-v1-instances.wat")).unwrap());
    assert_eq!(run(&linked.unwrap(), &WorldSettings::default(), b"").outcome, Outcome::Done);
}

#[test]
fn a_buyer_verifies_with_the_component_alone() {
    let (seller, buyer) = (Workplace::new(), Workplace::new());
    for here in [&seller, &buyer] {
        here.file("words.wasm", vector("link-v1-command.wasm"));
        here.file("slice", "one two three");
    }
    let ran = seller.run("compute run --json --module words.wasm --arg words --out . slice");
    assert_eq!(std::fs::read(seller.path("slice.output")).unwrap(), b"3 words\n");
    let pinned = String::from_utf8(vector("link-v1.txt")).unwrap();
    assert!(pinned.starts_with(ran.json()[0]["job"]["module"].as_str().unwrap()));
    buyer.file("proof", std::fs::read(seller.path("slice.proof")).unwrap());
    buyer.run("compute verify proof slice --module words.wasm --arg words").is(0, "agree\n", "");
    if require("nodejs") {
        assert_browser_agrees(&buyer, "proof words.wasm slice --arg words");
    }
}

pub fn assert_browser_agrees(here: &Workplace, arguments: &str) {
    for entry in std::fs::read_dir(root().join("javascript")).unwrap().map(Result::unwrap) {
        if let Ok(bytes) = std::fs::read(entry.path()) {
            here.file(entry.file_name(), bytes);
        }
    }
    here.file("verify.wasm", include_bytes!("../../../javascript/dist/verify.wasm"));
    let mut browser = Command::new("node");
    browser.arg("cli.js").args(arguments.split(' ')).current_dir(here.path(""));
    let verdict = Ran::of(browser);
    assert!(verdict.stdout.starts_with("agree: "), "{verdict:?}");
}

/// Statements that break a rule, and a part of the result of each.
const MISUSES: [(&str, &str); 14] = [
    ("(call $drop (i32.const 0))", "a handle that it does not hold"),
    ("(call $drop (call $stdout)) (call $drop (i32.const 2))", "a handle that it does not hold"),
    ("(call $drop (call $stdin))", "a handle of another resource type"),
    ("(call $write (call $stdin) (i32.const 0) (i32.const 0) (i32.const 0))", "another resource"),
    ("(loop (drop (call $stdout)) (br 0))", "more than 8192 resources"),
    ("(call $write (call $stdout) (i32.const 0) (i32.const 0) (i32.const 2))", "not aligned"),
    ("(call $write (call $stdout) (i32.const 1) (i32.const 65536) (i32.const 0))", "outside its"),
    ("(call $write (call $stdout) (i32.const -8) (i32.const 16) (i32.const 0))", "outside its"),
    ("(drop (call $has (call $fields) (i32.const 100) (i32.const 1)))", "not UTF-8"),
    // The adapter's memory is where these addresses would wrap around to.
    ("(i32.store (i32.const -4) (i32.const 0))", "trap_memory"),
    ("(drop (i32.load offset=0xfffffff0 (i32.const 0)))", "trap_memory"),
    ("(memory.fill (i32.const -65536) (i32.const 0) (i32.const 1))", "trap_memory"),
    ("(memory.copy (i32.const 0) (i32.const -65536) (i32.const 1))", "trap_memory"),
    ("(call_indirect (i32.const 1))", "trap_table"),
];

/// A command that calls WASI, with `BODY` as a placeholder. `$length` is the slice's.
const CALLER: &str = r#"(component
  (import "wasi:io/streams@0.2.0" (instance $streams
    (export "error" (type $error (sub resource)))
    (export "input-stream" (type $in (sub resource)))
    (export "output-stream" (type $out (sub resource)))
    (type $variant (variant (case "last-operation-failed" (own $error)) (case "closed")))
    (export "stream-error" (type $failure (eq $variant)))
    (export "[method]input-stream.skip"
      (func (param "self" (borrow $in)) (param "len" u64) (result (result u64 (error $failure)))))
    (export "[method]output-stream.write" (func (param "self" (borrow $out))
      (param "contents" (list u8)) (result (result (error $failure)))))))
  (alias export $streams "input-stream" (type $in))
  (alias export $streams "output-stream" (type $out))
  (import "wasi:cli/stdin@0.2.0" (instance $stdin (export "get-stdin" (func (result (own $in))))))
  (import "wasi:cli/stdout@0.2.0" (instance $stdout
    (export "get-stdout" (func (result (own $out))))))
  (import "wasi:http/types@0.2.0" (instance $http
    (export "fields" (type $fields (sub resource)))
    (export "[constructor]fields" (func (result (own $fields))))
    (export "[method]fields.has"
      (func (param "self" (borrow $fields)) (param "name" string) (result bool)))))
  (core module $memory (memory (export "memory") 1) (data (i32.const 100) "\ff"))
  (core instance $memory (instantiate $memory))
  (alias core export $memory "memory" (core memory $memory))
  (core func $skip (canon lower (func $streams "[method]input-stream.skip") (memory $memory)))
  (core func $write (canon lower (func $streams "[method]output-stream.write") (memory $memory)))
  (core func $stdin (canon lower (func $stdin "get-stdin")))
  (core func $stdout (canon lower (func $stdout "get-stdout")))
  (core func $drop (canon resource.drop $out))
  (core func $fields (canon lower (func $http "[constructor]fields")))
  (core func $has (canon lower (func $http "[method]fields.has") (memory $memory)))
  (core module $main
    (import "" "memory" (memory 1))
    (import "" "skip" (func $skip (param i32 i64 i32)))
    (import "" "write" (func $write (param i32 i32 i32 i32)))
    (import "" "stdin" (func $stdin (result i32)))
    (import "" "stdout" (func $stdout (result i32)))
    (import "" "drop" (func $drop (param i32)))
    (import "" "fields" (func $fields (result i32)))
    (import "" "has" (func $has (param i32 i32 i32) (result i32)))
    (table 1 funcref)
    (func (export "run") (result i32) (local $length i32)
      (call $skip (call $stdin) (i64.const 99) (i32.const 0))
      (local.set $length (i32.load (i32.const 8)))
      BODY
      (i32.const 0)))
  (core instance $main (instantiate $main (with "" (instance
    (export "memory" (memory $memory)) (export "skip" (func $skip)) (export "write" (func $write))
    (export "stdin" (func $stdin)) (export "stdout" (func $stdout)) (export "drop" (func $drop))
    (export "fields" (func $fields)) (export "has" (func $has))))))
  (func $run (result (result)) (canon lift (core func $main "run")))
  (instance $run (export "run" (func $run)))
  (export "wasi:cli/run@0.2.0" (instance $run)))"#;

#[test]
fn a_component_that_breaks_the_canonical_abi_traps() {
    assert_each_traps(|body| CALLER.replace("BODY", body), &MISUSES);
}

/// Runs each statement in one component, which chooses it by the `$length` of its slice.
pub fn assert_each_traps(component: impl Fn(&str) -> String, misuses: &[(&str, &str)]) {
    let case = |(length, (statement, _)): (usize, &(&str, &str))| {
        format!("(if (i32.eq (local.get $length) (i32.const {length})) (then {statement}))")
    };
    let body: String = (1..).zip(misuses).map(case).collect();
    let slices: Vec<&[u8]> = (1..=misuses.len() + 1).map(|length| &[0; 99][..length]).collect();
    let mut results = results(component(&body).as_bytes(), &slices);
    assert_eq!(results.pop().unwrap().0, "done");
    for ((statement, expected), (outcome, _, log)) in misuses.iter().zip(results) {
        assert!(outcome.starts_with("trap") && log.contains(expected), "{statement}: {log}");
    }
}

#[test]
fn a_handler_reads_a_request_in_each_usual_form() {
    let long =
        format!("POST /a HTTP/1.1\r\nx: {}\r\n\r\n{}", "y".repeat(9_000), "b".repeat(99_000));
    let cases: [(&[u8], &str); 7] = [
        (b"POST /a?b HTTP/1.1\r\nContent-Length: 2\r\n\r\nhi", "/a?b HI"),
        (b"POST /a HTTP/1.1\ncontent-length:2\n\nhi\n", "/a HI"),
        (b"\xef\xbb\xbfPUT /a HTTP/1.0\n\nthe rest\n", "/a THE REST\n"),
        (b"\r\nGET https://example.org?q HTTP/1.1", "/?q "),
        (b"GET / HTTP/1.1\r\nhost: example.org\r\n", "/ "),
        (
            b"POST / HTTP/1.1\r\ntransfer-encoding: chunked\r\n\r\n1;x\r\na\r\nA\r\n0123456\r\nb\r\n0\r\n\r\n",
            "/ A0123456\r\nB",
        ),
        (long.as_bytes(), &format!("/a {}", "B".repeat(99_000))),
    ];
    let results = results(&vector("link-v1-handler.wasm"), &cases.map(|(request, _)| request));
    for ((_, body), (_, output, log)) in cases.iter().zip(results) {
        assert!(
            output == format!("HTTP/1.1 201 \r\ncontent-type: text/plain\r\n\r\n{body}"),
            "{log}"
        );
    }
}

#[test]
fn a_handler_fails_on_a_slice_that_is_no_request() {
    let cases: [(&[u8], &str); 8] = [
        (b"", "must begin with a request line"),
        (b"name,age\nAda,36\n", "must begin with a request line"),
        (&[b'x'; 70_000], "at most 64 KiB"),
        (b"POST / HTTP/1.1\n{\"a\": 1}", "an empty line must precede the body"),
        (b"POST / HTTP/1.1\ncontent-length: 3\n\nhi", "not the length of its body"),
        (b"POST / HTTP/1.1\ncontent-length: 1\n\nhi", "not the length of its body"),
        (b"POST / HTTP/1.1\ntransfer-encoding: gzip\n\n", "is `chunked`"),
        (b"POST / HTTP/1.1\ntransfer-encoding: chunked\n\n5\nhi", "not in chunked form"),
    ];
    let results = results(&vector("link-v1-handler.wasm"), &cases.map(|(request, _)| request));
    for ((_, expected), (outcome, _, log)) in cases.iter().zip(results) {
        assert!(outcome == "failed" && log.contains(expected), "{expected}: {log}");
    }
}

#[test]
fn each_command_refuses_a_component_with_its_reason() {
    let here = Workplace::new();
    here.file("slice", "");
    here.file("empty.wasm", wat::parse_str("(component (component (core module)))").unwrap());
    for command in ["module check", "module add", "run slice --module"] {
        let ran = here.run(&format!("compute {command} empty.wasm"));
        let said = format!("{}{}", ran.stdout, ran.stderr);
        assert!(ran.code != 0 && !said.contains("note:"), "{ran:?}");
        assert!(said.contains("[component]") && said.contains("exports neither"), "{ran:?}");
    }
}
