//! Guests that grow memory or tables beyond their limits, and bulk operations across the end.

use compute_sandbox::limits::Limits;
use compute_sandbox::{Outcome, Trap};

use super::{LIMITS, ends, guest_file, has_valid_proof, run_module};

#[test]
fn memory_grows_to_its_limit_and_no_further() {
    let execution = run_module(&guest_file("memory-bomb.wat"), LIMITS);
    // The guest grows by one page until it is refused, and fails with its number of pages.
    assert_eq!(execution.outcome, Outcome::Failed(4));
    assert_eq!(execution.usage.memory_bytes, LIMITS.memory_bytes);
}

#[test]
fn impossible_memory_growth_returns_minus_one() {
    for by in ["-1", "65536", "65535", "4", "0x80000000"] {
        ends(
            "a page too many, or more",
            &format!("(memory.grow (i32.const {by}))"),
            Outcome::Failed(-1),
        );
    }
    ends("all that there is", "(memory.grow (i32.const 3))", Outcome::Failed(1));
    let roomy = Limits { memory_bytes: Limits::MEMORY_BYTES_MAX, ..LIMITS };
    let grow = |by: &str| {
        format!(
            "(module (memory (export \"memory\") 1)
            (func (export \"run\") (result i32) (memory.grow (i32.const {by}))))"
        )
    };
    for by in ["65536", "-1"] {
        assert_eq!(run_module(&grow(by), roomy).outcome, Outcome::Failed(-1), "more than 4 GiB");
    }
    assert_eq!(run_module(&grow("65535"), roomy).usage.memory_bytes, Limits::MEMORY_BYTES_MAX);
    let own_maximum = "(module (memory (export \"memory\") 1 2)
        (func (export \"run\") (result i32) (memory.grow (i32.const 2))))";
    assert_eq!(run_module(own_maximum, LIMITS).outcome, Outcome::Failed(-1));
}

#[test]
fn a_module_with_too_much_initial_memory_does_not_start() {
    let wat = "(module (memory (export \"memory\") 5) (func (export \"run\") (result i32) \
    (i32.const 0)))";
    let execution = run_module(wat, LIMITS);
    assert_eq!(execution.outcome, Outcome::MemoryLimit);
    has_valid_proof("a page more than the job allows", LIMITS, &execution);
    let roomier = Limits { memory_bytes: 5 << 16, ..LIMITS };
    assert_eq!(run_module(wat, roomier).outcome, Outcome::Done);
    assert_eq!(
        run_module(wat, Limits { memory_bytes: (5 << 16) - 1, ..LIMITS }).outcome,
        Outcome::MemoryLimit
    );
    assert_eq!(run_module(wat, Limits { memory_bytes: 0, ..LIMITS }).outcome, Outcome::MemoryLimit);
}

#[test]
fn tables_grow_to_their_limit_and_no_further() {
    let table = ") (table $t 1 funcref";
    for (attack, by, outcome) in [
        ("all that there is", "9999", Outcome::Failed(1)),
        ("one element too many", "10000", Outcome::Failed(-1)),
        ("many too many", "1000000", Outcome::Failed(-1)),
        ("more than can be counted", "-1", Outcome::Failed(-1)),
    ] {
        ends(attack, &format!("(table.grow $t (ref.null func) (i32.const {by})){table}"), outcome);
    }
    let until_refused = "(block $refused (loop $more
           (br_if $refused (i32.eq (table.grow $t (ref.null func) (i32.const 1)) (i32.const -1))) (br $more)))
         (table.size $t)";
    ends("an element at a time", &format!("{until_refused}{table}"), Outcome::Failed(10_000));
    ends(
        "beyond its own maximum",
        &format!("{until_refused}{table}").replace("1 funcref", "1 5 funcref"),
        Outcome::Failed(5),
    );
}

/// Programs with many functions have such tables, and let them as they are.
#[test]
fn a_table_that_begins_beyond_the_limit_cannot_grow() {
    let table = ") (table $t 14817 funcref";
    for (operation, outcome) in [
        ("(table.size $t)", Outcome::Failed(14_817)),
        ("(table.grow $t (ref.null func) (i32.const 0))", Outcome::Failed(14_817)),
        ("(table.grow $t (ref.null func) (i32.const 1))", Outcome::Failed(-1)),
    ] {
        ends("a large table", &format!("{operation}{table}"), outcome);
    }
}

#[test]
fn each_table_has_a_limit_of_its_own() {
    let tables = ") (table $empty 0 funcref) (table $large 14817 funcref) (table $last 1 funcref";
    for (table, by, old_size) in
        [("empty", 10_000, 0), ("empty", 10_001, -1), ("large", 1, -1), ("last", 10_000, -1)]
    {
        let grow = format!("(table.grow ${table} (ref.null func) (i32.const {by}))");
        let body = format!("(i32.add {grow} (i32.const 2)){tables}");
        ends("several tables", &body, Outcome::Failed(old_size + 2));
    }
}

#[test]
fn a_local_can_be_stored_far_behind_its_own_address() {
    for (store, value) in [
        ("i32.store", "(local.get $at)"),
        ("i32.store8", "(local.get $at)"),
        ("i64.store", "(i64.extend_i32_u (local.get $at))"),
    ] {
        let body = format!(
            "(local $at i32) (drop (memory.grow (i32.const 1)))
             ({store} offset=65536 (local.tee $at (memory.size)) {value})
             (i32.load (i32.const 65538))"
        );
        ends("a store with a large offset", &body, Outcome::Failed(2));
    }
}

#[test]
fn bulk_operations_beyond_the_end_of_memory_trap() {
    // Operands: destination, source or value, and length. The memory has 65,536 bytes, and the
    // segment 10.
    for (attack, operation) in [
        ("a fill across the end", "(memory.fill (i32.const 65530) (i32.const 7) (i32.const 7))"),
        ("a fill beyond the end", "(memory.fill (i32.const 65537) (i32.const 7) (i32.const 0))"),
        ("a fill that wraps", "(memory.fill (i32.const -1) (i32.const 7) (i32.const 2))"),
        ("a copy to across the end", "(memory.copy (i32.const 65530) (i32.const 0) (i32.const 7))"),
        (
            "a copy from across the end",
            "(memory.copy (i32.const 0) (i32.const 65530) (i32.const 7))",
        ),
        (
            "a copy of nothing from beyond the end",
            "(memory.copy (i32.const 0) (i32.const 65537) (i32.const 0))",
        ),
        ("a copy to where it wraps", "(memory.copy (i32.const -8) (i32.const 0) (i32.const 16))"),
        ("a copy from where it wraps", "(memory.copy (i32.const 0) (i32.const -8) (i32.const 16))"),
        (
            "an init across the end",
            "(memory.init $d (i32.const 65530) (i32.const 0) (i32.const 7))",
        ),
        (
            "an init of more than there is",
            "(memory.init $d (i32.const 0) (i32.const 5) (i32.const 6))",
        ),
        (
            "an init from beyond its end",
            "(memory.init $d (i32.const 0) (i32.const 11) (i32.const 0))",
        ),
        ("an init that wraps", "(memory.init $d (i32.const 0) (i32.const -1) (i32.const 2))"),
        (
            "an init of what is dropped",
            "(data.drop $d) (memory.init $d (i32.const 0) (i32.const 0) (i32.const 1))",
        ),
        (
            "an init of what was put in place",
            "(memory.init 0 (i32.const 0) (i32.const 0) (i32.const 1))",
        ),
    ] {
        let body = format!("{operation} (i32.const 0)) (data $d \"passive---\"");
        ends(attack, &body, Outcome::Trap(Trap::MemoryOutOfBounds));
    }
    ends(
        "nothing, at the very end",
        "(memory.fill (i32.const 65536) (i32.const 7) (i32.const 0))
         (memory.copy (i32.const 65536) (i32.const 65536) (i32.const 0)) (i32.const 0)",
        Outcome::Done,
    );
    ends(
        "more than the gas for it",
        "(memory.fill (i32.const 0) (i32.const 7) (i32.const -1)) (i32.const 0)",
        Outcome::OutOfGas,
    );
}

#[test]
fn accesses_outside_of_a_table_trap() {
    for (attack, operation) in [
        ("a get", "(drop (table.get $t (i32.const 4)))"),
        ("a get far beyond", "(drop (table.get $t (i32.const -1)))"),
        ("a set", "(table.set $t (i32.const 4) (ref.func $f))"),
        ("a fill across the end", "(table.fill $t (i32.const 3) (ref.null func) (i32.const 2))"),
        ("a fill that wraps", "(table.fill $t (i32.const -1) (ref.null func) (i32.const 2))"),
        ("a copy across the end", "(table.copy $t $t (i32.const 0) (i32.const 3) (i32.const 2))"),
        (
            "a copy of nothing from beyond",
            "(table.copy $t $t (i32.const 0) (i32.const 5) (i32.const 0))",
        ),
        ("a copy that wraps", "(table.copy $t $t (i32.const -1) (i32.const 0) (i32.const 2))"),
        ("an init across the end", "(table.init $t $e (i32.const 3) (i32.const 0) (i32.const 2))"),
        (
            "an init of more than there is",
            "(table.init $t $e (i32.const 0) (i32.const 1) (i32.const 2))",
        ),
        ("an init that wraps", "(table.init $t $e (i32.const 0) (i32.const -1) (i32.const 2))"),
        (
            "an init of what is dropped",
            "(elem.drop $e) (table.init $t $e (i32.const 0) (i32.const 0) (i32.const 1))",
        ),
        (
            "an init of what is only declared",
            "(table.init $t $d (i32.const 0) (i32.const 0) (i32.const 1))",
        ),
    ] {
        let body = format!(
            "{operation} (i32.const 0)) (func $f) (table $t 4 funcref) (elem $e func $f $f) (elem \
            $d declare func $f"
        );
        ends(attack, &body, Outcome::Trap(Trap::TableOutOfBounds));
    }
}

/// Bulk operations cost by their length; otherwise a few instructions could keep a core busy for
/// ever.
#[test]
fn bulk_operations_are_charged_by_their_length() {
    for (attack, operation) in [
        ("fill", "(memory.fill (i32.const 0) (i32.const 7) (local.get $n))"),
        ("copy", "(memory.copy (i32.const 0) (i32.const 1) (local.get $n))"),
        ("init", "(memory.init $d (i32.const 0) (i32.const 0) (local.get $n))"),
        ("table fill", "(table.fill $t (i32.const 0) (ref.null func) (local.get $n))"),
        ("table copy", "(table.copy $t $t (i32.const 0) (i32.const 1) (local.get $n))"),
    ] {
        for n in ["9000", "(i32.const 9000)"] {
            // The length as a variable, and as a constant that the compiler knows.
            let (set, operation) = match n.starts_with('(') {
                true => (String::new(), operation.replace("(local.get $n)", n)),
                false => (format!("(local.set $n (i32.const {n}))"), operation.to_owned()),
            };
            let body = format!(
                "(local $n i32) (local $i i32) {set}
                 (loop $l {operation}
                   (br_if $l (i32.lt_u (local.tee $i (i32.add (local.get $i) (i32.const 1))) (i32.const 100))))
                 (i32.const 0)) (table $t 10000 funcref) (data $d \"{}\"",
                "-".repeat(9000)
            );
            let execution = super::run(&body);
            assert_eq!(execution.outcome, Outcome::Done, "{attack}");
            assert!(execution.usage.gas >= 100 * 9000 / 64, "{attack}: {}", execution.usage.gas);
        }
    }
}
