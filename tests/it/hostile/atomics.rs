//! Guests that use atomic operators where the standard forbids it, that would use them with other
//! threads, and that try to make their lowering expensive.

use compute_sandbox::{Outcome, Trap};

use super::compile_bombs::refused_or_compiles;
use super::{LIMITS, MEMORY, RUN, ends, refusal, refused, run_module};
use crate::support::size;

const UNALIGNED: Outcome = Outcome::Trap(Trap::UnalignedAtomic);

#[test]
fn atomic_operators_trap_alike_on_every_engine() {
    for (attack, body, outcome) in [
        ("an unaligned address", "(i32.atomic.load (i32.const 2))", UNALIGNED),
        (
            "an unaligned address of a callee",
            "(call $f)) (func $f (result i32) (i32.atomic.load16_u offset=1 (i32.const 2))",
            UNALIGNED,
        ),
        ("an unaligned address out of bounds", "(i32.atomic.load (i32.const -1))", UNALIGNED),
        (
            "an address out of bounds",
            "(i32.atomic.rmw.add (i32.const -4) (i32.const 1))",
            Outcome::Trap(Trap::MemoryOutOfBounds),
        ),
        (
            "an offset that would wrap",
            "(i32.atomic.load offset=0xfffffffc (i32.const 4))",
            Outcome::Trap(Trap::MemoryOutOfBounds),
        ),
        (
            "a wait for no one",
            "(memory.atomic.wait32 (i32.const 0) (i32.const 0) (i64.const -1))",
            Outcome::Trap(Trap::UnsharedWait),
        ),
        (
            "a trap of another kind",
            "(drop (i32.atomic.load (i32.const 0))) unreachable",
            Outcome::Trap(Trap::Unreachable),
        ),
        (
            "a lock that no one releases",
            "(loop $spin (br_if $spin (i32.eqz (i32.atomic.rmw.xchg (i32.const 0) (i32.const 1)))) \
            (br $spin)) (i32.const 0)",
            Outcome::OutOfGas,
        ),
        (
            "an unaligned address in the start function",
            "unreachable) (start $f) (func $f (i64.atomic.store (i32.const 4) (i64.const 0))",
            UNALIGNED,
        ),
        (
            "an unaligned address in a handler of exceptions",
            "(block $h (try_table (catch_all $h) (throw $t))) (i32.atomic.load (i32.const 1))) \
            (tag $t",
            UNALIGNED,
        ),
    ] {
        ends(attack, body, outcome);
    }
    let command = "(module (memory (export \"memory\") 1) (func (export \"_start\") \
        (drop (i64.atomic.load (i32.const 4)))))";
    assert_eq!(run_module(command, LIMITS).outcome, UNALIGNED);
}

#[test]
fn imports_for_threads_need_a_shared_memory() {
    let access = "(func (drop (i32.atomic.load (i32.const 0))))";
    for (attack, fields, hint) in [
        (
            "imported",
            format!("(import \"env\" \"memory\" (memory 1)) {RUN} {access}"),
            "without `--import-memory`",
        ),
        (
            "a new thread",
            format!(
                "(import \"wasi\" \"thread-spawn\" (func (param i32) (result i32))) {MEMORY} {RUN} \
                {access}"
            ),
            "for one thread",
        ),
    ] {
        let wasm = wat::parse_str(format!("(module {fields})")).unwrap();
        let refusal = refusal(attack, &wasm);
        assert!(refusal.hint().contains(hint), "{attack}: {refusal}: {}", refusal.hint());
    }
}

#[test]
fn names_of_the_lowering_are_reserved() {
    let access = "(func (drop (i32.atomic.load (i32.const 0))))";
    let global = |name: &str| format!("(global (export \"{name}\") i64 (i64.const 1))");
    for (name, others, code) in [
        ("compute_atomic_trap", "", "reserved_export"),
        ("compute_atomic_trap", "(tag)", "reserved_export"),
        ("compute_atomic_trap", access, "invalid"),
        ("compute_exception", access, "reserved_export"),
    ] {
        refused(name, &format!("{MEMORY} {RUN} {} {others}", global(name)), code);
    }
}

/// The lowered code is longer than the module.
#[test]
fn atomic_operators_in_masses_are_refused_or_compile() {
    let many = |count: usize, text: &str| text.repeat(size(count.min(2_000), count));
    let exchange = "(drop (i64.atomic.rmw32.cmpxchg_u (i32.const 8) (i64.const 1) (i64.const 2)))";
    for (attack, functions) in [
        ("one function", format!("(func {})", many(15_000, exchange))),
        ("many functions", many(1_000, &format!("(func {})", many(60, exchange)))),
        ("small functions", many(15_000, "(func (drop (i32.atomic.load (i32.const 0))))")),
        (
            "code that is never reached",
            many(60, &format!("(func unreachable {} drop)", many(60_000, "i32.atomic.load "))),
        ),
        (
            "operators of one byte",
            format!("(func {})", many(30_000, "i32.const 0 i32.atomic.load8_u drop ")),
        ),
    ] {
        refused_or_compiles(attack, &functions);
    }
}
