//! Modules that are expensive to compile. The gate admits them, and the bounds of the compiler's
//! process decide.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use compute_jobs::job::{Slice, WorkloadGuest};
use compute_jobs::modules::{Modules, Recompile};
use compute_sandbox::digest::HashThreads;
use compute_sandbox::isolation::{Isolation, WorkerPool};
use compute_sandbox::limits::Limits;
use compute_sandbox::{
    Admitted, CodeTier, CompileEngine, Compiler, GateLimits, Invocation, Outcome, PrepareError,
    Sandbox, SandboxError,
};

use crate::support::{plain_node, size};

#[allow(dead_code, reason = "the bench uses more of it")]
#[path = "../../benches/common/bombs.rs"]
mod bombs;

/// So nearly every shape runs, whatever it costs the optimising compiler. The others are refused,
/// or exceed the bounds of the compiler's process.
#[test]
fn the_baseline_compiler_compiles_most_expensive_shapes() {
    let compiler = Compiler::baseline_child(plain_node()).unwrap();
    let mut compiled = 0;
    for bomb in bombs::BOMBS {
        match compiler.prepare(&GateLimits::DEFAULT, bomb.module(size(1_024, 4_096), 1)) {
            Ok(_) => compiled += 1,
            Err(PrepareError::Refused(report)) => {
                println!("{}: {}", bomb.name, report.refusals[0]);
            }
            Err(PrepareError::Sandbox(
                error @ (SandboxError::Compile(_) | SandboxError::CompileLimit { .. }),
            )) => println!("{}: {error}", bomb.name),
            Err(error) => panic!("{}: {error}", bomb.name),
        }
    }
    let shapes = bombs::BOMBS.len();
    assert!(5 * compiled >= 4 * shapes, "only {compiled} of {shapes} shapes are compiled");
}

/// Returns the modules in this repository that a compiler built: the kernels and the guests.
fn ordinary_modules() -> Vec<(String, Vec<u8>)> {
    let mut files = Vec::new();
    for folder in ["benches/kernels/dist", "guest-workloads/dist", "guest-workloads"] {
        let entries = std::fs::read_dir(crate::support::root().join(folder)).unwrap();
        files.extend(entries.map(|entry| entry.unwrap().path()));
    }
    files.retain(|file| file.extension().is_some_and(|extension| extension == "wasm"));
    // The adapter is a part of linked modules, and no guest.
    files.retain(|file| !file.ends_with("wasi-adapter-v3.wasm"));
    files.sort();
    files
        .into_iter()
        .map(|file| (file.display().to_string(), std::fs::read(&file).unwrap()))
        .collect()
}

#[test]
fn ordinary_modules_are_admitted_and_compile() {
    let engine = CompileEngine::new(CodeTier::Optimised).unwrap();
    let modules = ordinary_modules();
    assert!(modules.len() >= 27, "only {} modules", modules.len());
    for (file, wasm) in modules {
        let admitted = Admitted::new(wasm).unwrap_or_else(|refusal| panic!("{file}: {refusal}"));
        assert!(engine.compile(&admitted.metered().unwrap()).is_ok(), "{file}");
    }
}

/// An ONNX runtime has this many functions, and this many in its table. One of its functions has 75
/// KB of code, and 400 KB occur elsewhere.
#[test]
fn a_module_of_the_shape_of_an_onnx_runtime_runs() {
    const FUNCTIONS: usize = 25_400;
    const ELEMENTS: usize = 14_817;
    let code = "(local.set 0 (i32.add (local.get 0) (i32.load (local.get 0))))";
    let long = "(block (br_if 0 (local.get 0)) (i32.store (local.get 0) (i32.const 7)))";
    let wat = format!(
        "(module (memory (export \"memory\") 1) (table {ELEMENTS} funcref) (type $f (func (param i32)))
           (elem (i32.const 0) func {}) {} (func (param i32) {})
           (func (export \"run\") (result i32)
             (call_indirect (type $f) (i32.const 0) (i32.const {})) (i32.const 0)))",
        (0..ELEMENTS).map(|function| format!("{function} ")).collect::<String>(),
        format!("(func (param i32) {})", code.repeat(size(1, 8))).repeat(FUNCTIONS),
        long.repeat(25_000),
        ELEMENTS - 1,
    );
    let sandbox = Arc::new(Sandbox::new(1).unwrap());
    let settings = sandbox.settings_digest();
    let modules =
        Modules::new(sandbox.clone(), Compiler::child(plain_node(), settings), GateLimits::DEFAULT)
            .with_workers(Arc::new(WorkerPool::new(plain_node(), settings, Isolation::Tenant)))
            .with_baseline(Compiler::baseline_child(plain_node()).unwrap(), Recompile::WhenIdle);
    let admitted = modules.prepare(wat::parse_str(&wat).unwrap()).unwrap();
    let program = modules.program(WorkloadGuest::Admitted(&admitted)).unwrap();
    let slice =
        Slice::from_bytes(b"".as_slice()).open(&HashThreads::new(1), &AtomicU64::new(0)).unwrap();
    let execution = sandbox.run(&program, Invocation::new(Box::new(slice), Limits::DEFAULT));
    assert_eq!(execution.unwrap().outcome, Outcome::Done);
}
