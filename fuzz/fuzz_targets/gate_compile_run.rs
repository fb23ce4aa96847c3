//! Fuzz target: arbitrary bytes pass through the gate, the compiler, and a run with small limits.
//! Bytes that do not start like a module are the choices for a generator of valid modules. A panic
//! is a finding, and so is an input that exceeds libFuzzer's `-timeout`.
#![no_main]

use std::sync::{Arc, LazyLock};

use arbitrary::Unstructured;
use compute_sandbox::limits::Limits;
use compute_sandbox::{
    Admitted, Asset, Compiler, GateLimits, GateReport, InputBytes, Invocation, NativeCode, Outcome,
    Sandbox, SandboxError,
};
use compute_world::interface::{ABI_FUNCTIONS, ABI_MODULE};
use libfuzzer_sys::{Corpus, fuzz_target};
use wasm_smith::{Config, Module};
use wasmparser::ValType;

const LIMITS: Limits =
    Limits { gas: 200_000, memory_bytes: 4 << 16, output_bytes: 1000, log_bytes: 100 };

static COMPILER: LazyLock<Compiler> =
    LazyLock::new(|| Compiler::in_process().expect("the engine supports this machine"));
static SANDBOX: LazyLock<Sandbox> =
    LazyLock::new(|| Sandbox::new(1).expect("there is address space for one guest"));
static SHAPE: LazyLock<Config> = LazyLock::new(shape);

fuzz_target!(|bytes: &[u8]| -> Corpus {
    let wasm = if bytes.starts_with(b"\0asm") { Some(bytes.to_vec()) } else { generated(bytes) };
    let Some(wasm) = wasm else { return Corpus::Reject };
    let admitted = match Admitted::new(wasm.as_slice()) {
        Ok(admitted) => admitted,
        Err(refusal) => {
            assert!(refusal.to_string().len() < 2000, "a refusal is short");
            let report = GateReport::of(&wasm, &GateLimits::DEFAULT);
            assert!(!report.refusals.is_empty(), "the report lacks the refusal: {refusal}");
            return Corpus::Keep;
        }
    };
    run(&admitted);
    Corpus::Keep
});

fn run(admitted: &Admitted) {
    let code = match COMPILER.compile(admitted) {
        Ok(code) => code,
        // The length of the native code is known only after compilation.
        Err(SandboxError::Compile(verdict)) if verdict.contains("native code") => return,
        Err(SandboxError::Compile(verdict)) => {
            panic!("the gate admitted a module that does not compile: {verdict}")
        }
        Err(error) => panic!("the host failed: {error}"),
    };
    // SAFETY: our own compiler has just produced the code, for an engine with the same settings.
    let program = unsafe { SANDBOX.load(NativeCode::of(&code).expect("the host has memory")) }
        .expect("compiled code can be loaded");
    let input = Box::new(InputBytes(b"abcdefghij".into()));
    let invocation = Invocation {
        args: (*b"arguments").into(),
        assets: Arc::new([Asset::new(*b"weights")]),
        ..Invocation::new(input, LIMITS)
    };
    let execution = SANDBOX.run(&program, invocation).expect("the host does not fail");
    assert_eq!(execution.proof.is_some(), execution.outcome == Outcome::Done);
    assert!(execution.output.len() as u64 <= LIMITS.output_bytes);
    assert!(execution.log.len() as u64 <= LIMITS.log_bytes);
    assert!(execution.usage.gas <= LIMITS.gas);
    assert!(execution.usage.memory_bytes <= LIMITS.memory_bytes);
}

/// Generates a valid module with the ABI's imports and exports from `choices`.
fn generated(choices: &[u8]) -> Option<Vec<u8>> {
    Some(Module::new(SHAPE.clone(), &mut Unstructured::new(choices)).ok()?.to_bytes())
}

/// Returns the configuration with the WebAssembly features that the gate allows.
fn shape() -> Config {
    let list = |types: &[ValType]| types.iter().map(|ty| format!(" {ty}")).collect::<String>();
    let imports = ABI_FUNCTIONS.iter().map(|(name, parameters, results)| {
        let (parameters, results) = (list(parameters), list(results));
        format!(r#"(import "{ABI_MODULE}" "{name}" (func (param{parameters}) (result{results})))"#)
    });
    let wat = format!(
        r#"(module {} (memory (export "memory") 1)
            (func (export "run") (result i32) unreachable))"#,
        imports.collect::<String>()
    );
    Config {
        module_shape: Some(wat::parse_str(wat).expect("the shape is valid text")),
        allow_start_export: true,
        custom_page_sizes_enabled: false,
        exceptions_enabled: false,
        extended_const_enabled: true,
        gc_enabled: false,
        memory64_enabled: false,
        relaxed_simd_enabled: false,
        tail_call_enabled: false,
        threads_enabled: true,
        max_table_elements: 100,
        max_tables: 1,
        max_instructions: 1000,
        ..Config::default()
    }
}
