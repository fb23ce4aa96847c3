//! The linker of libraries. `tests/it/drivers.rs` runs linked modules.

use std::fmt::Write as _;

use compute_link::ComponentSummary;
use compute_link::library::{DrivenLibrary, LibraryError, UsualDriver, linked_function};

use super::{validate, vector};

const RUN: &str = r#"(func (export "run") (result i32) (i32.const 0))"#;

fn link(library: &str, driver: &str, function: Option<&str>) -> Result<Vec<u8>, LibraryError> {
    let [library, driver] = [library, driver].map(|text| wat::parse_str(text).unwrap());
    DrivenLibrary::read(&library, &driver)?.link(function).inspect(|module| validate(module))
}

/// Proofs name these digests, so there is no way to bless them.
#[test]
fn the_output_with_each_built_in_driver_is_pinned() {
    let library = std::fs::read_to_string(vector("link-library.wat")).unwrap();
    let mut digests = String::new();
    for (name, function) in
        [("extism", Some("shout")), ("extism", Some("fail")), ("libfuzzer", None)]
    {
        let module = link(&library, UsualDriver::named(name).unwrap().text(), function).unwrap();
        let function = function.unwrap_or_default();
        assert_eq!(linked_function(&module), Some(function));
        writeln!(digests, "{}  {name} {function}", blake3::hash(&module)).unwrap();
    }
    let pinned = std::fs::read_to_string(vector("link-library-v1.txt")).unwrap();
    let digests = digests.replace(" \n", "\n");
    assert!(digests == pinned, "a change of linker or driver needs a new version:\n{digests}");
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
