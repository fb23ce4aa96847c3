//! The linker of libraries. `tests/it/drivers.rs` runs linked modules.

use std::fmt::Write as _;

use compute_link::ComponentSummary;
use compute_link::library::{
    DrivenLibrary, LibraryError, LinkerVersion, UsualDriver, linked_function, read_linked_function,
};

use super::{validate, vector};

const RUN: &str = r#"(func (export "run") (result i32) (i32.const 0))"#;

fn link(library: &str, driver: &str, function: Option<&str>) -> Result<Vec<u8>, LibraryError> {
    link_by(LinkerVersion::LATEST, library, driver, function)
}

fn link_by(
    version: LinkerVersion,
    library: &str,
    driver: &str,
    function: Option<&str>,
) -> Result<Vec<u8>, LibraryError> {
    let [library, driver] = [library, driver].map(|text| wat::parse_str(text).unwrap());
    DrivenLibrary::read(&library, &driver)?
        .link(version, function)
        .inspect(|module| validate(module))
}

/// Proofs name these digests, so there is no way to bless them.
#[test]
fn the_output_with_each_built_in_driver_is_pinned() {
    let [plugin, command] = ["link-library.wat", "link-library-command.wat"]
        .map(|name| std::fs::read_to_string(vector(name)).unwrap());
    let cases = [
        (&plugin, "extism", Some("shout")),
        (&plugin, "extism", Some("fail")),
        (&plugin, "libfuzzer", None),
        (&command, "extism", Some("_start")),
        (&command, "libfuzzer", None),
    ];
    for (version, number) in LinkerVersion::ALL.into_iter().rev().zip(1..) {
        let mut digests = String::new();
        for (library, name, function) in cases {
            let driver = UsualDriver::named(name).unwrap().text(version);
            let module = link_by(version, library, driver, function).unwrap();
            let function = function.unwrap_or_default();
            assert_eq!(linked_function(&module), Some(function));
            assert_eq!(read_linked_function(&module[..]).unwrap().as_deref(), Some(function));
            writeln!(digests, "{}  {name} {function}", blake3::hash(&module)).unwrap();
        }
        let pinned = std::fs::read_to_string(vector(&format!("link-library-v{number}.txt")));
        let digests = digests.replace(" \n", "\n");
        assert!(digests == pinned.unwrap(), "version {number} must not change:\n{digests}");
    }
}

#[test]
fn only_a_full_name_replaces_a_function_of_the_host() {
    let library = r#"(module (import "wasi_snapshot_preview1" "proc_exit" (func (param i32))))"#;
    for (version, export, is_replaced) in [
        (LinkerVersion::Two, "wasi_snapshot_preview1#proc_exit", true),
        (LinkerVersion::Two, "proc_exit", false),
        (LinkerVersion::One, "wasi_snapshot_preview1#proc_exit", false),
    ] {
        let driver = format!(r#"(module (func $own (export "{export}") (param i32)) {RUN})"#);
        let module = link_by(version, library, &driver, None).unwrap();
        let has_import = module.windows(9).any(|bytes| bytes == b"proc_exit");
        assert_eq!(has_import, !is_replaced, "{version:?} {export}");
        let former = link_by(LinkerVersion::One, library, &driver, None).unwrap();
        assert_eq!(module == former, !is_replaced);
    }
}

#[test]
fn a_target_whose_constructors_are_not_found_is_refused() {
    let driver = UsualDriver::LibFuzzer.text(LinkerVersion::LATEST);
    for (fields, is_refused) in [
        ("", false),
        (r#"(func (export "_start"))"#, false),
        (r#"(func (export "_start") (call 2)) (func)"#, true),
        (r#"(func (export "_start") (call 2)) (func $__wasm_call_ctors)"#, false),
        (r#"(func (export "_start") (call 2)) (func (export "__wasm_call_ctors"))"#, false),
        (r#"(func (export "_start") nop) (func $__wasm_call_ctors (param i32))"#, true),
    ] {
        let library = format!(
            r#"(module (func (export "LLVMFuzzerTestOneInput") (param i32 i32) (result i32)
            (i32.const 0)) {fields})"#
        );
        let refusal = link(&library, driver, None).err();
        assert_eq!(refusal, is_refused.then_some(LibraryError::HiddenConstructors), "{fields}");
    }
}

#[test]
fn a_driver_defines_what_a_library_imports() {
    let library = r#"(module (import "env" "memory" (memory 2)) (import "env" "base" (global i32))
        (import "env" "table" (table 1 funcref)) (import "a" "f" (func)) (import "b" "f" (func))
        (import "c" "g" (func)) (data (global.get 0) "x") (elem (i32.const 0) 0))"#;
    let driver = format!(
        r#"(module (memory (export "memory") 2) (global (export "base") i32 (i32.const 8))
        (table (export "table") 1 funcref) (func (export "a#f")) (func (export "f")) {RUN})"#
    );
    let module = link(library, &driver, None).unwrap();
    assert_eq!(ComponentSummary::of(&module).missing_imports, ["c#g"]);
}

#[test]
fn a_refusal_names_what_does_not_fit() {
    let library =
        r#"(module (import "env" "tick" (func)) (memory 1) (func (export "f") (param i64)))"#;
    let with =
        |fields: &str, function| link(library, &format!("(module {fields} {RUN})"), function);
    let invoke = r#"(import "library" "invoke" (func (param i64)))"#;
    let importing = r#"(module (import "env" "memory" (memory 1)))"#;
    for (refused, expected) in [
        (link(library, "(module)", None), "the driver must export `run`"),
        (with(r#"(import "library" "g" (func))"#, None), "does not export `g`; it has `f`"),
        (
            with(r#"(import "library" "f" (func))"#, None),
            "`(func)`, but its type is `(func (param i64))`",
        ),
        (with(r#"(import "library" "m" (memory 2))"#, None), "but its type is `(memory 1)`"),
        (with(r#"(import "env" "f" (func))"#, None), "the driver imports `env#f`"),
        (with(r#"(func (export "tick") (param i32))"#, None), "the library imports `env#tick` as"),
        (with("(func (result i32))", None), "the driver is not valid"),
        (with(invoke, None), "with --invoke; the library has `f`"),
        (with(invoke, Some("\x1b")), "does not export `\\u{1b}`"),
        (with("", Some("f")), "omit --invoke"),
        (link(importing, &format!("(module {RUN})"), None), "define that in the driver"),
    ] {
        let message = refused.map(drop).unwrap_err().to_string();
        assert!(message.contains(expected), "{expected}: {message}");
    }
}
