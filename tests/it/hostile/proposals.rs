//! WebAssembly 3.0 through the gate, and at the limits of a job. `tests/lower` has the semantics.

use compute_sandbox::limits::Limits;
use compute_sandbox::{
    Admitted, EngineKind, GateLimits, GateReport, Invocation, LimitName, Outcome, Reference, Trap,
};

use super::{LIMITS, MEMORY, RUN, open, refused, run_module};
use crate::support::{root, size};

const CELL: &str = "(type $cell (struct (field (ref null $cell)) (field i64)))";

fn outcome(fields: &str, body: &str, pages: u64) -> Outcome {
    let run = format!("(func $run (export \"run\") (result i32) {body})");
    let limits = Limits { memory_bytes: pages << 16, ..LIMITS };
    run_module(&format!("(module {MEMORY} {fields} {run})"), limits).outcome
}

#[test]
fn each_proposal_is_admitted_and_reported() {
    for (feature, fields) in [
        ("tail-call", "(func (return_call 1))"),
        (
            "relaxed-simd",
            "(func (param v128) (drop (f32x4.relaxed_min (local.get 0) (local.get 0))))",
        ),
        ("threads", "(memory 1 1 shared)"),
        ("multi-memory", "(memory 1)"),
        ("memory64", "(table i64 1 funcref)"),
        ("reference-types", "(table 1 externref)"),
        ("exception-handling", "(tag (param i64 exnref))"),
        ("function-references", "(func (param (ref func)))"),
        ("gc", "(type (struct))"),
    ] {
        let wasm = wat::parse_str(format!("(module {MEMORY} {RUN} {fields})")).unwrap();
        let report = GateReport::of(&wasm, &GateLimits::DEFAULT);
        assert_eq!(report.refusals, [], "{fields}");
        assert!(report.features.unwrap().contains(&feature.into()), "{fields}");
        // A module that passed in another process is lowered again.
        let passed = Admitted::passed(&GateLimits::DEFAULT, wasm.clone().into());
        assert_eq!(passed.metered().unwrap(), Admitted::new(wasm).unwrap().metered().unwrap());
    }
}

#[test]
fn a_lowered_module_is_refused_for_its_own_fault() {
    for (fields, code) in [
        ("(memory 1) (data (memory 0) (i32.const 65536) \"x\")", "segment_range"),
        ("(memory 40000) (memory 40000)", "memory_pages"),
        ("(memory i64 0x1000000000)", "memory_pages"),
        ("(table i64 0x100000001 funcref)", "table_elements"),
        ("(type (struct)) (func (export \"compute_x\"))", "reserved_export"),
    ] {
        refused(fields, &format!("{MEMORY} {RUN} {fields}"), code);
    }
    let import = "(import \"compute\" \"log\" (func (param externref i32)))";
    refused("a reference for the host", &format!("{import} {MEMORY} {RUN}"), "unknown_import");
    let wrong = format!("(module {MEMORY} {RUN} {CELL} (func (drop (struct.new $cell))))");
    let refusal = Admitted::new(wat::parse_str(wrong).unwrap()).err().unwrap();
    assert!(refusal.to_string().contains("type mismatch"), "{refusal}");
}

/// Each of these clauses has 3 bytes, and loads 64 values.
#[test]
fn a_module_that_lowers_to_too_much_code_is_refused() {
    let (values, clauses) = ("i64 ".repeat(64), "(catch $t 0) ".repeat(size(100, 10_000)));
    let function = format!("(func (result {values}) (try_table {clauses}) unreachable)");
    let fields = format!("{MEMORY} {RUN} (tag $t (param {values})) {}", function.repeat(20));
    let wasm = wat::parse_str(format!("(module {fields})")).unwrap();
    let limits =
        size(GateLimits::DEFAULT.with(LimitName::ModuleBytes, 64 << 10), GateLimits::DEFAULT);
    assert!((wasm.len() as u64) < limits.module_bytes, "only the lowered module is too long");
    let refused = Admitted::within(&limits, wasm).err().map(|refusal| refusal.code());
    assert_eq!(refused, Some("module_bytes"));
}

#[test]
fn the_memory_limit_covers_the_sum_of_all_memories() {
    let grow = |memory, pages| format!("(memory.grow {memory} (i32.const {pages}))");
    assert_eq!(outcome("(memory 9)", "(i32.const 0)", 9), Outcome::MemoryLimit);
    for memory in [0, 1] {
        let old_pages = Outcome::Failed(1 + 8 * memory);
        assert_eq!(outcome("(memory 9)", &grow(memory, 2), 12), old_pages);
        assert_eq!(outcome("(memory 9)", &grow(memory, 3), 12), Outcome::Failed(-1));
    }
}

#[test]
fn endless_tail_calls_run_out_of_gas_and_not_of_stack() {
    assert_eq!(outcome("", "(return_call $run)", 1), Outcome::OutOfGas);
}

#[test]
fn garbage_is_collected_and_live_objects_fill_the_heap() {
    // 100,000 cells take 2.4 MB, and the job has 0.5.
    let build = |next: &str| {
        format!(
            "(local $list (ref null $cell)) (local $count i32)
             (loop $more
               (local.set $list (struct.new $cell {next} (i64.const 0)))
               (local.set $count (i32.add (local.get $count) (i32.const 1)))
               (br_if $more (i32.ne (local.get $count) (i32.const 100000))))
             (i32.const 0)"
        )
    };
    assert_eq!(outcome(CELL, &build("(ref.null $cell)"), 8), Outcome::Done);
    assert_eq!(outcome(CELL, &build("(local.get $list)"), 8), Outcome::Trap(Trap::Unreachable));
    assert_eq!(outcome(CELL, &build("(local.get $list)"), 42), Outcome::Done);
}

/// The first cell is an operand of an allocation once, and reaches all later ones.
#[test]
fn an_operand_that_is_gone_keeps_nothing_alive() {
    let link = "(type $link (struct (field (mut (ref null $link)))))";
    let body = "(local $last (ref null $link)) (local $next (ref null $link)) (local $count i32)
        (i32.const 0)
        (local.set $last (struct.get $link 0 (struct.new $link (struct.new_default $link))))
        (loop $more
          (local.set $next (struct.new_default $link))
          (struct.set $link 0 (local.get $last) (local.get $next))
          (local.set $last (local.get $next))
          (local.set $count (i32.add (local.get $count) (i32.const 1)))
          (br_if $more (i32.ne (local.get $count) (i32.const 100000))))";
    assert_eq!(outcome(link, body, 8), Outcome::Done);
}

/// The output is that of wasmtime with its own collector. The gas is pinned by lowering rule 1.
#[test]
fn a_kotlin_program_has_the_same_gas_on_two_engines() {
    let wasm = std::fs::read(root().join("tests/lower/kotlin/words.wasm")).unwrap();
    let metered = Admitted::new(wasm).unwrap().metered().unwrap();
    for kind in [EngineKind::Winch, EngineKind::Wasmi] {
        let limits = Limits { memory_bytes: 4 << 20, ..Limits::DEFAULT };
        let invocation = Invocation::new(Box::new(open()), limits);
        let execution = Reference::new(kind, &metered).unwrap().run(invocation).unwrap();
        let output = String::from_utf8(execution.output).unwrap();
        assert_eq!(output, include_str!("../../lower/kotlin/words.txt"), "{kind}");
        assert_eq!(
            (execution.outcome, execution.usage.gas),
            (Outcome::Done, 129_325_166),
            "{kind}"
        );
    }
}
