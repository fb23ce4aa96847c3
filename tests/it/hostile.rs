//! Hostile modules: each is refused for its own reason, or its run ends with exactly the outcome of
//! its fault.

mod compile_bombs;
mod encoding;
mod outcomes;
mod exceptions;
mod atomics;
mod proposals;
mod host_calls;
mod matmul;
mod doubles;
mod convolution;
mod interface;
mod memory;
mod names;
mod output;
mod sizes;
mod start;

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};

use compute_jobs::job::{OpenSlice, Slice, SliceId};
use compute_proof::SliceProof;
use compute_sandbox::digest::HashThreads;
use compute_sandbox::isolation::{Isolation, WorkerPool};
use compute_sandbox::limits::Limits;
use compute_sandbox::{
    Admitted, Asset, CodeTier, Compiler, EngineKind, Execution, Input, Invocation, Outcome,
    Program, Reference, Refusal, Sandbox, meter,
};

use crate::support::{fixtures, plain_node, root, with};

/// Every function of the ABI, a memory of one page, and `0123456789` in it from byte 100 on.
const PRELUDE: &str = r#"
    (import "compute" "input_len" (func $input_len (result i64)))
    (import "compute" "input_read" (func $input_read (param i32 i64 i32) (result i32)))
    (import "compute" "input_blake3" (func $input_blake3 (param i64 i64 i32)))
    (import "compute" "blake3" (func $blake3 (param i32 i32 i32)))
    (import "compute" "blake3_update" (func $blake3_update (param i32 i32)))
    (import "compute" "blake3_finish" (func $blake3_finish (param i32)))
    (import "compute" "matmul_tile_f32" (func $matmul (param i32 i32 i32 i32 i32 i32)))
    (import "compute" "matmul_f64" (func $matmul_f64 (param i32 i32 i32 i32 i32 i32 i32 i64)))
    (import "compute" "matmul_i8" (func $matmul_i8 (param i32 i32 i32 i32 i32 i32 i32 i32)))
    (import "compute" "conv_f32" (func $conv (param i32)))
    (import "compute" "args_len" (func $args_len (result i64)))
    (import "compute" "args_read" (func $args_read (param i32 i64 i32) (result i32)))
    (import "compute" "asset_len" (func $asset_len (param i32) (result i64)))
    (import "compute" "asset_read" (func $asset_read (param i32 i32 i64 i32) (result i32)))
    (import "compute" "output_write" (func $output_write (param i32 i32)))
    (import "compute" "proof_commit" (func $proof_commit (param i32)))
    (import "compute" "log" (func $log (param i32 i32)))
    (memory (export "memory") 1)
    (data (i32.const 100) "0123456789")"#;

/// Required parts of every module, for modules that are refused for another reason.
const MEMORY: &str = "(memory (export \"memory\") 1)";
const RUN: &str = "(func (export \"run\") (result i32) (i32.const 0))";

const SLICE: &[u8] = b"abcdefghij";
const ARGS: &[u8] = b"arguments";
const ASSET: &[u8] = b"weights";

/// Small limits, so that attacks on them end soon.
const LIMITS: Limits =
    Limits { gas: 50_000_000, memory_bytes: 4 << 16, output_bytes: 1000, log_bytes: 20 };

fn sandbox() -> &'static Sandbox {
    static SANDBOX: OnceLock<Sandbox> = OnceLock::new();
    SANDBOX.get_or_init(|| Sandbox::new(64).expect("address space for 64 guests"))
}

fn workers() -> &'static Arc<WorkerPool> {
    static WORKERS: OnceLock<Arc<WorkerPool>> = OnceLock::new();
    WORKERS.get_or_init(|| {
        Arc::new(WorkerPool::new(plain_node(), sandbox().settings_digest(), Isolation::Tenant))
    })
}

fn open() -> OpenSlice {
    Slice::from_bytes(SLICE).open(&HashThreads::new(1), &AtomicU64::new(0)).unwrap()
}

#[track_caller]
fn admitted(wat: &str) -> Admitted {
    Admitted::new(wat::parse_str(wat).expect("the text of the test is valid"))
        .unwrap_or_else(|refusal| panic!("{refusal}"))
}

/// Runs a module on the serving engine, and asserts the same result on every other engine.
#[track_caller]
fn run_module(wat: &str, limits: Limits) -> Execution {
    Everywhere::new(wat).run(ARGS, limits)
}

/// One module, compiled for every engine and for a worker.
struct Everywhere<'a> {
    wat: &'a str,
    program: Program,
    references: Vec<(EngineKind, Reference)>,
    isolated: Program,
}

impl<'a> Everywhere<'a> {
    #[track_caller]
    fn new(wat: &'a str) -> Self {
        let module = admitted(wat);
        let metered = meter::rewrite(&module.lowered()).unwrap();
        let compiled = |kind| (kind, Reference::new(kind, &metered).unwrap());
        let code = Compiler::in_process().unwrap().compile(&module).unwrap();
        let tier = CodeTier::Optimised;
        Self {
            wat,
            program: sandbox().compile(&module).unwrap(),
            references: EngineKind::ALL.into_iter().map(compiled).collect(),
            isolated: Program::isolated(workers().clone(), module.digest(), &code, tier).unwrap(),
        }
    }

    /// Runs the module on the serving engine, and asserts the same result everywhere else.
    #[track_caller]
    fn run(&self, args: &[u8], limits: Limits) -> Execution {
        let work = || {
            let input: Box<dyn Input> = Box::new(open());
            let assets = Arc::new([Asset::new(ASSET)]);
            Invocation { args: args.into(), assets, ..Invocation::new(input, limits) }
        };
        let execution = sandbox().run(&self.program, work()).unwrap();
        let results =
            |it: &Execution| (it.outcome, it.proof, it.usage, it.output.clone(), it.log.clone());
        for (engine, reference) in &self.references {
            let other = reference.run(work()).unwrap();
            assert_eq!(results(&other), results(&execution), "{engine}: {}", self.wat);
        }
        let other = sandbox().run(&self.isolated, work()).unwrap();
        assert_eq!(results(&other), results(&execution), "worker: {}", self.wat);
        execution
    }
}

/// Runs `body` as the guest's `run`. The body may close the parenthesis itself and add fields after
/// it.
#[track_caller]
fn run(body: &str) -> Execution {
    run_within(LIMITS, body)
}

#[track_caller]
fn run_within(limits: Limits, body: &str) -> Execution {
    let run = format!("(func $run (export \"run\") (result i32) {body})");
    run_module(&format!("(module {PRELUDE} {run})"), limits)
}

/// Asserts the outcome of `body` on every engine, and that only a run that is done has a proof.
#[track_caller]
fn ends(attack: &str, body: &str, outcome: Outcome) {
    ends_within(LIMITS, attack, body, outcome);
}

#[track_caller]
fn ends_within(limits: Limits, attack: &str, body: &str, outcome: Outcome) {
    let execution = run_within(limits, body);
    assert_eq!(execution.outcome, outcome, "{attack}: {body}");
    has_valid_proof(attack, limits, &execution);
}

/// Asserts that only a run that is done has a proof, and that its claim can be signed and read.
#[track_caller]
fn has_valid_proof(attack: &str, limits: Limits, execution: &Execution) {
    assert_eq!(execution.proof.is_some(), execution.outcome == Outcome::Done, "{attack}");
    let job = with(fixtures::job(SLICE), |job| job.limits = limits.into());
    let proof = fixtures::proof(SliceId::derived(job.digest()), job, execution);
    assert_eq!(SliceProof::from_bytes(&proof.to_bytes()), Ok(proof), "{attack}");
}

fn guest_file(name: &str) -> String {
    std::fs::read_to_string(root().join("tests/guests").join(name)).unwrap()
}

/// Returns the gate's refusal of `wasm`, and asserts that its message can be shown safely.
#[track_caller]
fn refusal(attack: &str, wasm: &[u8]) -> Refusal {
    let refusal =
        Admitted::new(wasm).err().unwrap_or_else(|| panic!("{attack}: the gate admits it"));
    let message = refusal.to_string();
    assert!(message.len() < 1000 && !message.contains(char::is_control), "{attack}: {message}");
    refusal
}

/// Asserts the code of the refusal of a module of these fields.
#[track_caller]
fn refused(attack: &str, fields: &str, code: &str) {
    let wasm = wat::parse_str(format!("(module {fields})"))
        .unwrap_or_else(|error| panic!("{attack}: {error}"));
    let refusal = refusal(attack, &wasm);
    assert_eq!(refusal.code(), code, "{attack}: {refusal}");
}
