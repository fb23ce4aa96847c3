//! The linker: its pinned output, its refusals and its limits. `tests/it/wasi/components.rs` runs
//! linked modules.

mod library;

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use compute_link::{
    ComponentSummary, INSTANCES_MAX, LinkError, NESTING_MAX, REPEATED_BYTES_MAX, link,
};
use wasmparser::{Validator, WasmFeatures};

const VECTORS: [&str; 3] =
    ["link-v1-command.wasm", "link-v1-handler.wasm", "link-v1-instances.wat"];
const VECTORS_2: [&str; 2] = ["link-v2-function.wasm", "link-v2-parts.wat"];
const VECTORS_3: [&str; 2] = ["link-v3-events.wat", "link-v3-map.wat"];

fn vector(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/vectors").join(name)
}

fn validate(module: &[u8]) {
    Validator::new_with_features(WasmFeatures::all()).validate_all(module).unwrap();
}

/// Links a command that has `fields` in addition.
fn command(fields: &str) -> Result<Vec<u8>, LinkError> {
    let text = format!(
        r#"(component {fields}
        (core module $main (func (export "run") (result i32) (i32.const 0)))
        (core instance $main (instantiate $main))
        (func $run (result (result)) (canon lift (core func $main "run")))
        (instance $run (export "run" (func $run)))
        (export "wasi:cli/run@0.2.3" (instance $run)))"#
    );
    link(&wat::parse_str(text).unwrap()).inspect(|module| validate(module))
}

/// Links a command that imports a function `name` without parameters, with a result of `u64`.
fn importing(interface: &str, name: &str) -> Result<Vec<u8>, LinkError> {
    importing_as(&format!("{interface:?}"), name)
}

fn importing_as(interface: &str, name: &str) -> Result<Vec<u8>, LinkError> {
    command(&format!(
        r#"(import {interface} (instance $host (export "{name}" (func (result u64)))))
        (core func $function (canon lower (func $host "{name}")))
        (core module $user (import "" "" (func (result i64))))
        (core instance (instantiate $user (with "" (instance (export "" (func $function))))))"#
    ))
}

/// Proofs name these digests, so there is no way to bless them.
#[test]
fn the_output_of_each_version_is_pinned() {
    for (vectors, version) in [&VECTORS[..], &VECTORS_2, &VECTORS_3].into_iter().zip(1..) {
        let mut digests = String::new();
        for name in vectors {
            let module = link(&wat::parse_file(vector(name)).unwrap()).unwrap();
            validate(&module);
            writeln!(digests, "{}  {name}", blake3::hash(&module)).unwrap();
        }
        let pinned = std::fs::read_to_string(vector(&format!("link-v{version}.txt"))).unwrap();
        assert!(digests == pinned, "a change of linker or adapter needs a new version:\n{digests}");
    }
}

#[test]
fn a_wrapped_command_gets_its_import_names_back() {
    let module = |second| {
        let import = |name| format!(r#"(import "wasi" "{name}" (func))"#);
        wat::parse_str(format!("(module {} {} (func))", import("write"), import(second))).unwrap()
    };
    assert_eq!(compute_link::restore_import_names(&module("write [v2]")), Some(module("write")));
    assert_eq!(compute_link::restore_import_names(&module("write")), None);
}

#[test]
fn each_patch_version_of_wasi_links() {
    let of = |version| importing(&format!("wasi:clocks/monotonic-clock@{version}"), "now");
    assert_eq!(of("0.2.0").unwrap(), of("0.2.123").unwrap());
    assert_eq!(of("0.3.0").unwrap(), of("0.3.123").unwrap());
    for version in ["0.2.0-rc-2023-11-10", "0.3.0-rc-2026-03-15", "0.20.0", "1.0.0"] {
        let missing = ComponentSummary::of(&of(version).unwrap()).missing_imports;
        assert_eq!(missing, [format!("wasi:clocks/monotonic-clock@{version}#now")]);
    }
}

#[test]
fn an_import_is_the_interface_that_it_implements() {
    let clock = "wasi:clocks/monotonic-clock@0.3.0";
    let named = importing_as(&format!(r#""clock" (implements "{clock}")"#), "now");
    assert_eq!(named.unwrap(), importing(clock, "now").unwrap());
}

#[test]
fn an_interface_of_types_alone_needs_no_host() {
    command(r#"(import "my:own/types" (instance (export "id" (type (sub resource)))))"#).unwrap();
}

#[test]
fn a_refusal_names_what_the_node_lacks() {
    let memory = "(core module $memory (memory 1)) (core instance (instantiate $memory))";
    let utf16 = r#"(import "a:b/c" (instance $c (export "f" (func))))
        (core func (canon lower (func $c "f") string-encoding=utf16))"#;
    for (refused, expected) in [
        (importing("wasi:cli/exit@0.2.0", "exit"), "another type than WASI does"),
        (command(r#"(import "plugin" (core module))"#), "imports `plugin`"),
        (command(&memory.replace("1)", "65535)")), "an initial memory of 4 GiB"),
        (command(&memory.replace("1)", "i64 1)")), "memory64"),
        (command(&memory.replace("1)", "1 1 shared)")), "shared memory"),
        (command(utf16), "strings that are not UTF-8"),
        (command("(core module (func (result i32)))"), "is not valid"),
        (command(r#"(import "\1b[2J" (func))"#), "`\\u{1b}[2J`"),
        (link(b"\0asm\x0d\0\x01\0"), "exports neither `wasi:cli/run` nor"),
    ] {
        let message = refused.map(drop).unwrap_err().to_string();
        assert!(message.contains(expected), "{expected}: {message}");
    }
}

/// Links a command that calls a function of the type `ty` in another component.
fn calling(ty: &str, options: &str, core_type: &str) -> Result<Vec<u8>, LinkError> {
    command(&format!(
        r#"(component $other
            (core module $main (func (export "f") (result i32) unreachable))
            (core instance $main (instantiate $main))
            (func (export "f") {ty} (canon lift (core func $main "f"))))
        (instance $other (instantiate $other))
        (core module $memory (memory (export "memory") 1))
        (core instance $memory (instantiate $memory))
        (core func $f (canon lower (func $other "f")
            (memory (core memory $memory "memory")) {options}))
        (core module $user (import "" "" (func {core_type})))
        (core instance (instantiate $user (with "" (instance (export "" (func $f))))))"#
    ))
}

#[test]
fn what_needs_more_than_one_stack_is_refused_with_a_remedy() {
    calling("async (result u32)", "", "(result i32)").unwrap();
    let builtin = |text| command(&format!("(type $t (stream)) (core func (canon {text}))"));
    let stackful = r#"(core module $m (func (export "f"))) (core instance $m (instantiate $m))
        (func async (canon lift (core func $m "f") async))"#;
    let forward = b"\0asm\x0d\0\x01\0\x08\x03\x01\x2e\0";
    for (refused, name, remedy) in [
        (
            calling("async (result u32)", "async", "(param i32) (result i32)"),
            "an async function of another component",
            "remove `async`",
        ),
        (calling("(result (stream u8))", "", "(result i32)"), "passes a stream", "pass a list"),
        (builtin("thread.index"), "cooperative threads", "without threads"),
        (builtin("thread.yield cancellable"), "`cancellable`", "`wasip3`"),
        (builtin("stream.read $t"), "a synchronous read", "componentize-py"),
        (builtin("subtask.cancel async"), "an async cancellation", "jco"),
        (builtin("error-context.drop"), "`error-context`", "experimental"),
        (command(stackful), "without a callback", "experimental"),
        (link(forward), "`stream.forward`", "experimental"),
    ] {
        let message = refused.map(drop).unwrap_err().to_string();
        assert!(message.contains(name) && message.contains(remedy), "{name}: {message}");
    }
}

#[test]
fn instances_nesting_and_repeated_bytes_are_limited() {
    let copies = |module: &str, count| {
        let instances = "(core instance (instantiate $copied))".repeat(count);
        command(&format!("(core module $copied {module}) {instances}")).map(drop)
    };
    assert_eq!(copies("", INSTANCES_MAX - 1), Ok(()));
    assert_eq!(copies("", INSTANCES_MAX), Err(LinkError::Instances));

    let quarter = format!("(@custom \"\" \"{}\")", "x".repeat(REPEATED_BYTES_MAX / 4 - 100));
    assert_eq!(copies(&quarter, 5), Ok(()));
    assert_eq!(copies(&quarter, 6), Err(LinkError::Repeated));
    let large = format!("(core module {}) (core instance (instantiate 0))", quarter.repeat(5));
    let composed = command(&format!("(component {large}) (instance (instantiate 0))"));
    assert_eq!(composed.map(drop), Ok(()), "a nested module counts once");

    let nested = |depth, instances| {
        let wrap = |inner| {
            format!(
                "(component $inner {inner}) {}",
                "(instance (instantiate $inner))".repeat(instances)
            )
        };
        command(&(0..depth).fold(String::new(), |inner, _| wrap(inner))).map(drop)
    };
    assert_eq!(nested(NESTING_MAX, 1), Ok(()));
    assert_eq!(nested(NESTING_MAX + 1, 1), Err(LinkError::Nesting));
    assert_eq!(nested(NESTING_MAX, 100), Err(LinkError::Instances), "10^16 instances");
}

/// `fuzz/fuzz_targets/link.rs` does the same with libFuzzer.
#[test]
fn a_damaged_component_is_refused_or_links_to_a_valid_module() {
    for name in [VECTORS[2], VECTORS_2[1], VECTORS_3[0]] {
        let component = wat::parse_file(vector(name)).unwrap();
        // The later ones have larger adapters, which take longer.
        let (mut linked, step) = (0, if name == VECTORS[2] { 1 } else { 23 });
        for at in (0..component.len()).step_by(step) {
            let mut damaged = component.clone();
            damaged[at] ^= 1 << (at % 3);
            for bytes in [&damaged[..], &component[..at]] {
                linked += usize::from(link(bytes).inspect(|module| validate(module)).is_ok());
            }
        }
        assert!((20..component.len()).contains(&linked), "{linked} of {}", component.len());
    }
}
