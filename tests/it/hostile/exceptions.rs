//! Guests that throw what nobody catches, that use handlers against the limits, and that try to
//! make the lowering of exceptions expensive.

use compute_sandbox::{Admitted, Compiler, Outcome, SandboxError, Trap};

use super::{LIMITS, MEMORY, RUN, ends, refused, run_module, sandbox};
use crate::support::{plain_node, size};

#[test]
fn an_exception_that_leaves_the_guest_is_an_outcome() {
    for (attack, body) in [
        ("thrown by `run`", "(throw $t (i32.const 0))) (tag $t (param i32)"),
        ("thrown by a callee", "(call $f) (i32.const 0)) (tag $t) (func $f (throw $t)"),
        (
            "thrown again",
            "(block $h (result exnref) (try_table (catch_all_ref $h) (throw $t)) unreachable) \
            throw_ref) (tag $t",
        ),
        ("thrown by the start function", "unreachable) (tag $t) (start $f) (func $f (throw $t)"),
        (
            "thrown by `_initialize`",
            "unreachable) (tag $t) (func (export \"_initialize\") (throw $t)",
        ),
    ] {
        ends(attack, body, Outcome::UncaughtException);
    }
    let command = "(module (memory (export \"memory\") 1) (tag $t) \
        (func (export \"_start\") (throw $t)))";
    assert_eq!(run_module(command, LIMITS).outcome, Outcome::UncaughtException);
}

/// Each body is in the `try_table` of a loop that catches everything and tries again.
#[test]
fn a_handler_catches_exceptions_and_nothing_else() {
    for (attack, body, outcome) in [
        ("a trap", "unreachable", Outcome::Trap(Trap::Unreachable)),
        ("throws without end", "(throw $t)", Outcome::OutOfGas),
        ("throws of a callee without end", "(call $thrower)", Outcome::OutOfGas),
        ("a recursion", "(call $deeper)", Outcome::OutOfStack),
        (
            "a host call",
            "(call $blake3 (i32.const -1) (i32.const 9) (i32.const 0))",
            Outcome::PointerOutOfRange,
        ),
        ("a result", "(return (i32.const 3))", Outcome::Failed(3)),
    ] {
        let body = format!(
            "(loop $again (try_table (catch_all $again) {body})) (i32.const 0)) (tag $t) \
            (func $thrower (throw $t)) \
            (func $deeper (block $h (try_table (catch_all $h) (call $deeper))) (call $thrower)"
        );
        ends(attack, &body, outcome);
    }
}

#[test]
fn imported_tags_and_reserved_names_are_refused() {
    let imported = format!("(import \"env\" \"tag\" (tag)) {MEMORY} {RUN}");
    refused("an imported tag", &imported, "unknown_import");
    let taken =
        format!("{MEMORY} {RUN} (tag) (global (export \"compute_exception\") i32 (i32.const 0))");
    refused("the name of the pending exception", &taken, "reserved_export");
}

/// LLVM exports the tag of C++.
#[test]
fn an_exported_tag_is_harmless() {
    ends("exported", "(i32.const 0)) (tag (export \"__cpp_exception\") (param i32)", Outcome::Done);
}

/// The lowered code is longer than the module. The gate refuses it, or it compiles within the
/// limits.
#[test]
fn exceptions_in_masses_are_refused_or_compile() {
    let many = |count: usize, text: &str| text.repeat(size(count.min(2_000), count));
    for (attack, functions) in [
        ("throws", format!("(func {})", many(100_000, "(throw $t) "))),
        ("calls", format!("(func $f {} (throw $t))", many(60_000, "(call $f) "))),
        ("handlers", format!("(func (try_table {} (throw $t)))", many(8_000, "(catch $t 0) "))),
        (
            "nested handlers",
            format!(
                "(func {} (throw $t) {})",
                many(400, "(try_table (catch $t 0) (catch_all 0) "),
                many(400, ")")
            ),
        ),
        (
            "nested legacy handlers",
            format!(
                "(func {} (throw $t) {})",
                many(300, "try "),
                many(300, "catch $t throw $t end ")
            ),
        ),
        ("results", many(10_000, &format!("(func (result {}) (throw $t))", many(60, "v128 ")))),
    ] {
        let text = format!("(module {MEMORY} {RUN} (tag $t) {functions})");
        let wasm = wat::parse_str(text).unwrap_or_else(|error| panic!("{attack}: {error}"));
        let admitted = match Admitted::new(wasm) {
            Ok(admitted) => admitted,
            Err(refusal) => {
                println!("{attack}: {refusal}");
                continue;
            }
        };
        let compiler = Compiler::child(plain_node(), sandbox().settings_digest());
        match compiler.compile(&admitted) {
            Ok(code) => println!("{attack}: compiles to {} bytes", code.len()),
            Err(SandboxError::Compile(verdict)) => println!("{attack}: {verdict}"),
            Err(error @ SandboxError::CompileLimit { .. }) => println!("{attack}: {error}"),
            Err(error) => panic!("{attack}: an admitted module fails: {error}"),
        }
    }
}
