//! Modules that the gate refuses, and its messages.

use compute_sandbox::digest::Digest;
use compute_sandbox::{
    Admitted, Compiler, FILE_BYTES_MAX, GateLimits, GateReport, LIMITS, LimitName, Position,
    PrepareError, Refusal, Rule,
};
use wasm_encoder::{DataSection, Encode as _, Section as _};

const MEMORY: &str = "(memory (export \"memory\") 1)";
const RUN: &str = "(func (export \"run\") (result i32) (i32.const 0))";

/// Returns a function with so many locals.
fn with_locals(name: &str, count: usize) -> String {
    format!("(func {name} (local {}))", "i32 ".repeat(count))
}

#[track_caller]
fn refusal(wat: &str) -> Refusal {
    Admitted::new(wat::parse_str(wat).unwrap())
        .err()
        .unwrap_or_else(|| panic!("the gate admits {wat}"))
}

/// Returns the code of the first rule that a module of these fields breaks.
#[track_caller]
fn code(fields: &str) -> &'static str {
    refusal(&format!("(module {fields})")).code()
}

#[test]
fn report_and_gate_agree_on_a_segment_before_lowered_code() {
    let segment = "(table 1 funcref) (elem (i32.const 5) 0)";
    assert_eq!(code(&format!("{MEMORY} {RUN} {segment}")), "segment_range");
    let lowered = "(func (drop (ref.i31 (i32.const 0))))";
    let wasm = wat::parse_str(format!("(module {MEMORY} {RUN} {segment} {lowered})")).unwrap();
    assert!(GateReport::of(&wasm, &GateLimits::DEFAULT).refusals.is_empty());
    assert!(Admitted::new(wasm).is_ok());
}

#[test]
fn the_gate_refuses_unknown_imports_and_exports() {
    for (expected, fields) in [
        ("no_run_export", MEMORY.to_owned()),
        ("run_signature", format!("{MEMORY} (func (export \"run\"))")),
        (
            "run_signature",
            format!("{MEMORY} (func (export \"run\") (param i32) (result i32) (i32.const 0))"),
        ),
        ("no_run_export", format!("{MEMORY} (global (export \"run\") i32 (i32.const 0))")),
        ("no_memory", RUN.to_owned()),
        ("no_memory_export", format!("(memory 1) {RUN}")),
        ("unknown_import", format!("(import \"compute\" \"memory\" (memory 1)) {RUN}")),
        ("unknown_import", format!("(import \"compute\" \"log\" (global i32)) {MEMORY} {RUN}")),
        (
            "unknown_import",
            format!("(import \"env\" \"log\" (func (param i32 i32))) {MEMORY} {RUN}"),
        ),
        ("unknown_import", format!("(import \"compute\" \"exec\" (func)) {MEMORY} {RUN}")),
        (
            "import_signature",
            format!("(import \"compute\" \"log\" (func (param i32))) {MEMORY} {RUN}"),
        ),
        ("reserved_export", format!("{MEMORY} {RUN} (func (export \"_start\"))")),
        (
            "reserved_export",
            format!("{MEMORY} {RUN} (global (export \"_initialize\") i32 (i32.const 0))"),
        ),
        (
            "initialize_signature",
            format!("{MEMORY} {RUN} (func (export \"_initialize\") (param i32))"),
        ),
        ("reserved_export", format!("{MEMORY} {RUN} (func (export \"compute_abi_2\"))")),
        ("segment_range", format!("{MEMORY} {RUN} (data (i32.const 65535) \"ab\")")),
        ("segment_range", format!("{MEMORY} {RUN} (data (i32.const -1) \"\")")),
        ("segment_range", format!("{MEMORY} {RUN} (table 1 funcref) (elem (i32.const 1) func 0)")),
    ] {
        assert_eq!(code(&fields), expected, "{fields}");
    }
    assert_eq!(refusal("(component)").code(), "component");
}

#[test]
fn a_refusal_names_the_rule_the_place_and_the_remedy() {
    let wat = format!("(module {MEMORY} {RUN} {})", with_locals("$wide", 40_001));
    let refusal = refusal(&wat);
    let limit = LimitName::Locals.limit();
    let Position { offset: Some(_), function: Some((1, Some(name))) } = &refusal.position else {
        panic!("{refusal:?}")
    };
    assert_eq!(name, "wide");
    assert_eq!(refusal.rule, Rule::Limit { name: limit.name, max: limit.default, found: 40_001 });
    assert_eq!((refusal.code(), refusal.hint()), ("locals", limit.hint));
    let message = refusal.to_string();
    assert!(message.starts_with(
        "function 1 (`wide`) has 40001 locals and parameters; at most 40000 are admitted (at byte "
    ));
}

#[test]
fn a_report_lists_each_refusal_of_a_module() {
    let wat = format!(
        "(module (import \"env\" \"a\" (func)) (import \"env\" \"b\" (func)) {MEMORY}
           {} (func (result i32) (i64.const 0)) {})",
        with_locals("", 41_000),
        with_locals("", 42_000),
    );
    let report = GateReport::of(&wat::parse_str(&wat).unwrap(), &GateLimits::DEFAULT);
    let codes: Vec<_> = report.refusals.iter().map(Refusal::code).collect();
    assert_eq!(
        codes,
        ["unknown_import", "unknown_import", "locals", "invalid", "locals", "no_run_export"]
    );
    assert_eq!(report.used.locals, 42_000);
    assert_eq!((report.features, report.float_free), (None, None));
}

#[test]
fn a_library_may_be_a_program_that_runs_in_initialize() {
    for (export, is_named) in [("_initialize", true), ("other", false)] {
        let wat =
            format!("(module {MEMORY} (func (export \"main\")) (func (export \"{export}\")))");
        let report = GateReport::of(&wat::parse_str(&wat).unwrap(), &GateLimits::DEFAULT);
        let reason = report.reason().unwrap();
        assert!(reason.contains("it is a library"), "{reason}");
        assert_eq!(reason.contains("runs in `_initialize`"), is_named, "{reason}");
    }
}

#[test]
fn a_report_describes_an_admitted_module() {
    let of = |fields: &str| {
        GateReport::of(&wat::parse_str(format!("(module {fields})")).unwrap(), &GateLimits::DEFAULT)
    };
    let plain = of(&format!("{MEMORY} {RUN}"));
    assert_eq!(
        (plain.refusals, plain.kind.name(), plain.memory_pages),
        (vec![], "compute", Some((1, None)))
    );
    assert_eq!((plain.features, plain.float_free), (Some(vec![]), Some(true)));
    let more = of(&format!(
        "{MEMORY} {RUN} (func (param f32) (drop (i32x4.splat (i32.extend8_s (i32.const 1)))))"
    ));
    assert_eq!(
        (more.features, more.float_free),
        (Some(vec!["sign-extension-ops".into(), "simd128".into()]), Some(false))
    );
    let lanes = of(&format!(
        "{MEMORY} {RUN} (func (param v128) (drop (f32x4.add (local.get 0) (local.get 0))))"
    ));
    assert_eq!(lanes.float_free, Some(false), "vectors of floats");
}

#[test]
fn each_lowered_limit_is_enforced() {
    let wat = format!(
        "(module (type (func (param i32 i32) (result i32 i32))) (import \"compute\" \"input_len\" (func (result i64)))
           {MEMORY} {RUN} (table 3 funcref) (elem (i32.const 0) func 0 1)
           (global i32 (i32.const 1)) (global i32 (i32.const 1)) (data (i32.const 0) \"a\") (data \"b\")
           (func $f (param i32 i32) (result i32 i32) (local i32 i32)
             (loop (block (block (block (br_table 0 1 2 (i32.const 7)))))
               (drop (block (result i32) (local.set 2 (i32.const 1)) (br_if 0 (i32.const 1) (i32.const 1)))))
             (drop (drop (call $f (i32.const 1) (i32.const 2))))
             (i32.const 1) (i32.const 2))
           (@custom \"one\" \"content\") (@custom \"two\" \"content\"))"
    );
    let wasm = wat::parse_str(&wat).unwrap();
    let used = GateReport::of(&wasm, &GateLimits::DEFAULT).used;
    assert!(Admitted::within(&used, wasm.as_slice()).is_ok(), "limits equal to the usage");
    for limit in LIMITS {
        let found = used.of(limit.name);
        assert!(found > 0, "this test does not use {}", limit.key);
        let lower = used.with(limit.name, found - 1);
        let refusal = Admitted::within(&lower, wasm.as_slice())
            .err()
            .unwrap_or_else(|| panic!("{}", limit.key));
        assert_eq!(refusal.rule, Rule::Limit { name: limit.name, max: found - 1, found });
        assert_eq!(refusal.code(), limit.key);
    }
}

#[test]
fn features_beyond_webassembly_3_are_refused() {
    for (fields, hint) in [
        ("(memory (export \"memory\") 1) (type (shared (func)))", "one thread"),
        (
            "(memory (export \"memory\") 1) (global i32 (i32.and (i32.const 1) (i32.const 1)))",
            "their sums",
        ),
    ] {
        let refusal = refusal(&format!("(module {fields} {RUN})"));
        assert_eq!(refusal.code(), "invalid", "{fields}");
        assert!(refusal.hint().contains(hint), "{fields}: {refusal}: {}", refusal.hint());
    }
}

#[test]
fn bytes_that_are_no_module_are_refused() {
    for bytes in [&b""[..], b"\0asm", b"\0asm\x01\0\0", b"hello", b"\0asm\x02\0\0\0", b"(module)"] {
        assert_eq!(
            Admitted::new(bytes).err().map(|refusal| refusal.code()),
            Some("invalid"),
            "{bytes:?}"
        );
    }
    let max = GateLimits::DEFAULT.module_bytes;
    let large = Admitted::new(vec![1; max as usize + 1]).err().map(|refusal| refusal.rule);
    assert_eq!(large, Some(Rule::Limit { name: LimitName::ModuleBytes, max, found: max + 1 }));
}

/// Programs with much data are admitted.
#[test]
fn data_has_a_limit_of_its_own() {
    const PASSIVE_SEGMENT: u8 = 1;
    let module = |bytes: usize| {
        let mut segment = vec![PASSIVE_SEGMENT];
        vec![b'-'; 1 << 20].as_slice().encode(&mut segment);
        let mut data = DataSection::new();
        for _ in 0..bytes >> 20 {
            data.raw(&segment);
        }
        let mut wasm = wat::parse_str(format!("(module {MEMORY} {RUN})")).unwrap();
        data.append_to(&mut wasm);
        wasm
    };
    let max = GateLimits::DEFAULT.data_bytes as usize;
    let long = module(max - (1 << 20));
    assert!(
        Admitted::within(&GateLimits::DEFAULT.with(LimitName::ModuleBytes, 1 << 20), long).is_ok()
    );
    let refused = Admitted::new(module(max)).err().map(|refusal| refusal.code());
    assert_eq!(refused, Some("data_bytes"));
}

/// The report on a module that is too long has this one refusal: neither the gate nor a compiler
/// reads more.
#[test]
fn a_module_that_is_too_long_is_not_parsed() {
    const PADDING_BYTES: usize = FILE_BYTES_MAX as usize;
    let wasm = wat::parse_str(r#"(module (import "env" "exit" (func)))"#).unwrap();
    let (head, rest) = wasm.split_at(8);
    // A section's length as LEB128, and a name of no bytes.
    let number = PADDING_BYTES as u32 + 1;
    let leb: Vec<u8> = (0..5)
        .map(|at| (number >> (7 * at)) as u8 & 0x7f | if at < 4 { 0x80 } else { 0 })
        .collect();
    let long = [head, &[0], &leb, &[0], &vec![0; PADDING_BYTES], rest].concat();
    let too_long = Rule::Limit {
        name: LimitName::CustomBytes,
        max: GateLimits::DEFAULT.custom_bytes,
        found: (long.len() - wasm.len()) as u64,
    };

    let all = GateReport::of(
        &long,
        &GateLimits::DEFAULT.with(LimitName::CustomBytes, u64::MAX / 1_000_000),
    );
    assert!(
        all.refusals.iter().any(|refusal| refusal.code() == "unknown_import"),
        "without the limit, the last section is refused"
    );
    // There is no such program to be started.
    let compiler = Compiler::child("/nonexistent/compiler", Digest::of(b""));
    let prepared = compiler.prepare(&GateLimits::DEFAULT, &*long);
    let Err(PrepareError::Refused(refused)) = prepared else {
        panic!("the gate admits a module that is too long")
    };
    for report in [&*refused, &compiler.report(&GateLimits::DEFAULT, &long).unwrap()] {
        let rules: Vec<&Rule> = report.refusals.iter().map(|refusal| &refusal.rule).collect();
        assert_eq!((rules, report.imports.len()), (vec![&too_long], 0));
    }
}

/// Each toolchain has functions of its own that its programs import unless they are built for WASI.
#[test]
fn the_hint_for_an_import_names_the_option_of_its_toolchain() {
    for (module, name, hint) in [
        ("env", "abort", "--use abort="),
        ("env", "console.log", "wasi-shim"),
        ("env", "__syscall_faccessat", "-sPURE_WASI"),
        ("env", "_tzset_js", "-sPURE_WASI"),
        ("env", "invoke_vii", "-fwasm-exceptions"),
        ("a", "b", "-sPURE_WASI"),
        ("env", "my_function", "define it"),
        ("gojs", "runtime.ticks", "GOOS=wasip1"),
        ("wasi", "thread-spawn", "without `-pthread`"),
        ("wasi:cli/environment@0.2.0", "get-environment", "wasm32-wasip1"),
        ("./program_bg.js", "__wbg_log", "without wasm-bindgen"),
        ("javascript_kit", "swjs_get_prop", "without JavaScriptKit"),
    ] {
        let refusal =
            refusal(&format!("(module (import \"{module}\" \"{name}\" (func)) {MEMORY} {RUN})"));
        assert_eq!(refusal.code(), "unknown_import");
        assert!(refusal.hint().contains(hint), "{module} {name}: {}", refusal.hint());
    }
}
