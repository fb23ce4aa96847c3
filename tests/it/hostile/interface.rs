//! Modules with a shape other than the ABI's, or with features that are not on the list. `gate.rs`
//! has the simple cases.

use compute_sandbox::{Outcome, Trap};

use super::{LIMITS, MEMORY, RUN, ends, refused, run_module};

#[test]
fn imports_outside_of_the_abi_are_refused() {
    for (attack, import) in [
        ("another module", r#""env" "input_len" (func (result i64))"#),
        ("another case", r#""Compute" "input_len" (func (result i64))"#),
        ("a space after it", r#""compute " "input_len" (func (result i64))"#),
        ("a NUL after it", r#""compute\00" "input_len" (func (result i64))"#),
        ("a letter that looks like it", r#""c\d0\bempute" "input_len" (func (result i64))"#),
        ("no module", r#""" "input_len" (func (result i64))"#),
        ("no name", r#""compute" "" (func)"#),
        ("a name that begins like one", r#""compute" "input_le" (func (result i64))"#),
        ("a name that goes on", r#""compute" "input_len\00" (func (result i64))"#),
        ("a function that WASI lacks", r#""wasi_snapshot_preview1" "path_close" (func)"#),
        ("WASI before preview 1", r#""wasi_unstable" "fd_write" (func)"#),
        ("a later version", r#""compute_2" "input_len" (func (result i64))"#),
        // The import would receive the state from the meter, and the guest could call it for gas.
        ("the import of the meter", r#""compute" "refill" (func)"#),
        ("the same with its type", r#""compute" "refill" (func (param i64) (result i64))"#),
        ("a memory of ours", r#""compute" "log" (memory 1)"#),
        ("a table of ours", r#""compute" "log" (table 1 funcref)"#),
        ("a global of ours", r#""compute" "log" (global (mut i32))"#),
    ] {
        refused(attack, &format!("(import {import}) {MEMORY} {RUN}"), "unknown_import");
    }
}

/// Each function of the ABI with one more parameter, one more result, and wider values.
#[test]
fn imports_with_another_signature_are_refused() {
    for (name, signature) in [
        ("input_len", "(result i64)"),
        ("input_read", "(param i32 i64 i32) (result i32)"),
        ("input_blake3", "(param i64 i64 i32)"),
        ("blake3", "(param i32 i32 i32)"),
        ("blake3_update", "(param i32 i32)"),
        ("blake3_finish", "(param i32)"),
        ("matmul_tile_f32", "(param i32 i32 i32 i32 i32 i32)"),
        ("matmul_f64", "(param i32 i32 i32 i32 i32 i32 i32 i64)"),
        ("matmul_i8", "(param i32 i32 i32 i32 i32 i32 i32 i32)"),
        ("conv_f32", "(param i32)"),
        ("decoder_forward", "(param i32 i32 i32 i32 i32 i32) (result i32)"),
        ("decoder_forward_v2", "(param i32 i32 i32 i32 i32 i32) (result i32)"),
        ("decoder_forward_v3", "(param i32 i32 i32 i32 i32 i32) (result i32)"),
        ("args_len", "(result i64)"),
        ("args_read", "(param i32 i64 i32) (result i32)"),
        ("asset_len", "(param i32) (result i64)"),
        ("asset_read", "(param i32 i32 i64 i32) (result i32)"),
        ("output_write", "(param i32 i32)"),
        ("proof_commit", "(param i32)"),
        ("log", "(param i32 i32)"),
    ] {
        let import = |signature: &str| {
            format!("(import \"compute\" \"{name}\" (func {signature})) {MEMORY} {RUN}")
        };
        super::admitted(&format!("(module {})", import(signature)));
        let swapped = signature.replace("i32", "f32").replace("i64", "i32");
        for other in
            [format!("(param f64) {signature}"), format!("{signature} (result i32)"), swapped]
        {
            refused(name, &import(&other), "import_signature");
        }
    }
}

#[test]
fn modules_without_the_required_exports_are_refused() {
    for (attack, fields, code) in [
        (
            "`run` is a table",
            format!("{MEMORY} (table (export \"run\") 1 funcref)"),
            "no_run_export",
        ),
        (
            "`run` is the memory",
            "(memory (export \"memory\") (export \"run\") 1)".to_owned(),
            "no_run_export",
        ),
        (
            "`memory` is a function",
            format!("(memory 1) (func (export \"memory\")) {RUN}"),
            "no_memory_export",
        ),
        ("`Memory`", format!("(memory (export \"Memory\") 1) {RUN}"), "no_memory_export"),
        (
            "`run ` with a space",
            format!("{MEMORY} {}", RUN.replace("run", "run ")),
            "no_run_export",
        ),
        (
            "`run` is a function of the host",
            format!(
                r#"(import "compute" "input_len" (func (result i64))) {MEMORY} (export "run" (func 0))"#
            ),
            "run_signature",
        ),
        (
            "two results",
            format!("{MEMORY} (func (export \"run\") (result i32 i32) unreachable)"),
            "run_signature",
        ),
        (
            "a wider result",
            format!("{MEMORY} (func (export \"run\") (result i64) unreachable)"),
            "run_signature",
        ),
        (
            "a reference as result",
            format!("{MEMORY} (func (export \"run\") (result funcref) unreachable)"),
            "run_signature",
        ),
        (
            "a name of a later version",
            format!("{MEMORY} {RUN} (global (export \"compute_\") i32 (i32.const 0))"),
            "reserved_export",
        ),
    ] {
        refused(attack, &fields, code);
    }
}

#[test]
fn segments_outside_of_the_initial_memory_are_refused() {
    for (attack, fields, code) in [
        ("data a byte over the end", "(data (i32.const 65527) \"0123456789\")", "segment_range"),
        ("data that wraps", "(data (i32.const -5) \"0123456789\")", "segment_range"),
        ("no data, beyond the end", "(data (i32.const 65537) \"\")", "segment_range"),
        (
            "data where a global says",
            "(global $g i32 (i32.const 65536)) (data (global.get $g) \"a\")",
            "segment_range",
        ),
        ("data in another memory", "(data (memory 1) (i32.const 0) \"a\")", "invalid"),
        ("data at a wide offset", "(data (i64.const 0) \"a\")", "invalid"),
        (
            "functions over the end",
            "(table 2 funcref) (elem (i32.const 1) func 0 0)",
            "segment_range",
        ),
        (
            "functions that wrap",
            "(table 2 funcref) (elem (i32.const -1) func 0 0)",
            "segment_range",
        ),
        (
            "no functions, beyond the end",
            "(table 2 funcref) (elem (i32.const 3) func)",
            "segment_range",
        ),
        ("functions without a table", "(elem (i32.const 0) func 0)", "invalid"),
        (
            "functions that are not there",
            "(table 2 funcref) (elem (i32.const 0) func 99)",
            "invalid",
        ),
        ("passive functions that are not there", "(elem func 99)", "invalid"),
        ("declared functions that are not there", "(elem declare func 99)", "invalid"),
        ("a reference that is not declared", "(func $f) (func (drop (ref.func $f)))", "invalid"),
    ] {
        refused(attack, &format!("{MEMORY} {RUN} {fields}"), code);
    }
    for fields in [
        "(data (i32.const 65526) \"0123456789\") (data (i32.const 65536) \"\") (data \"passive\")",
        "(table 2 funcref) (elem (i32.const 1) func 0) (elem (i32.const 2) func) (elem declare \
        func 0) (elem func 0)",
    ] {
        let execution = run_module(&format!("(module {MEMORY} {RUN} {fields})"), LIMITS);
        assert_eq!(
            execution.outcome,
            Outcome::Done,
            "segments up to the end, and passive ones: {fields}"
        );
    }
    // Of two overlapping segments the last wins, as the standard says.
    ends(
        "segments that overlap",
        "(i32.load8_u (i32.const 100))) (data (i32.const 100) \"\\ff\") (data (i32.const 100) \
        \"\\07\"",
        Outcome::Failed(7),
    );
}

/// The meter joins active segments. So all segments have other numbers, also for the operators that
/// name one.
#[test]
fn joined_segments_act_like_those_of_the_module() {
    let data = ") (data $a (i32.const 200) \"\\01\") (data $p \"\\2a\\2b\") (data $b (i32.const 202) \"\\02\") \
        (data $q \"\\07\") (data (i32.const 9000) \"\\09\"";
    let read = "(i32.load (i32.const 200))";
    for (code, outcome) in [
        (read.to_owned(), Outcome::Failed(0x0002_0001)),
        ("(i32.load (i32.const 9000))".to_owned(), Outcome::Failed(9)),
        (
            format!("(memory.init $p (i32.const 201) (i32.const 1) (i32.const 1)) {read}"),
            Outcome::Failed(0x0002_2b01),
        ),
        (
            format!("(memory.init $q (i32.const 200) (i32.const 0) (i32.const 1)) {read}"),
            Outcome::Failed(0x0002_0007),
        ),
        (
            format!(
                "(data.drop $b) (memory.init $b (i32.const 0) (i32.const 0) (i32.const 0)) {read}"
            ),
            Outcome::Failed(0x0002_0001),
        ),
        (
            format!("(memory.init $a (i32.const 0) (i32.const 0) (i32.const 1)) {read}"),
            Outcome::Trap(Trap::MemoryOutOfBounds),
        ),
        (
            format!(
                "(data.drop $p) (memory.init $p (i32.const 0) (i32.const 0) (i32.const 1)) {read}"
            ),
            Outcome::Trap(Trap::MemoryOutOfBounds),
        ),
    ] {
        ends("joined segments", &format!("{code}{data}"), outcome);
    }
}

/// Programs of Emscripten call this function when their memory has grown, and it has no effect.
#[test]
fn a_program_of_emscripten_may_say_that_its_memory_has_grown() {
    let gas = |call: &str| {
        let wat = format!(
            "(module (import \"env\" \"emscripten_notify_memory_growth\" (func $grown (param i32)))
               {MEMORY} (func (export \"_start\") {call}))"
        );
        let execution = run_module(&wat, LIMITS);
        assert_eq!(execution.outcome, Outcome::Done);
        execution.usage.gas
    };
    // 64 for a call of the host, as for each function that moves nothing.
    assert!((64..100).contains(&(gas("(call $grown (i32.const 0))") - gas(""))));
    let other = "(import \"env\" \"emscripten_notify_memory_growth\" (func (param i64)))";
    refused("another type", &format!("{other} {MEMORY} {RUN}"), "import_signature");
}

/// Every proposal that is not on the gate's list, each through something that only this proposal
/// has.
#[test]
fn features_that_are_not_listed_are_refused() {
    for (proposal, fields) in [
        ("shared everything", "(type (shared (func)))"),
        (
            "shared everything: atomic access to a global",
            "(global $g i32 (i32.const 0)) (func (drop (global.atomic.get seq_cst $g)))",
        ),
        ("exceptions: throw without a tag", "(func (throw 0))"),
        (
            "extended constants: other operators",
            "(global i64 (i64.div_u (i64.const 2) (i64.const 3)))",
        ),
        ("wide arithmetic", "(func (result i64 i64) (i64.mul_wide_s (i64.const 1) (i64.const 1)))"),
        ("stack switching", "(type $f (func)) (type (cont $f))"),
        ("memory control", "(func (memory.discard (i32.const 0) (i32.const 65536)))"),
        (
            "custom descriptors",
            "(rec (type $a (descriptor $b) (struct)) (type $b (describes $a) (struct)))",
        ),
    ] {
        refused(proposal, &format!("{MEMORY} {RUN} {fields}"), "invalid");
    }
    for (proposal, memory) in
        [("pages of a byte", "1 (pagesize 1)"), ("more than 32 bits address", "65536 65537")]
    {
        let fields = format!("(memory (export \"memory\") {memory}) {RUN}");
        match wat::parse_str(format!("(module {fields})")) {
            Ok(_) => refused(proposal, &fields, "invalid"),
            Err(error) => panic!("{proposal}: {error}"),
        }
    }
}
