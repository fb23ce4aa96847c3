//! Guests and proofs that several tests use.

use std::time::{Duration, SystemTime};

use compute_base::key::NodeKey;
use compute_jobs::job::SliceId;
use compute_proof::{Blob, Claim, Job, Observed, SliceProof, profile};
use compute_sandbox::digest::Digest;
use compute_sandbox::limits::{Limits, Usage};
use compute_sandbox::{Execution, Outcome};

/// A guest that outputs its slice, of up to one mebibyte.
pub const COPY: &str = r#"(module
    (import "compute" "input_len" (func $input_len (result i64)))
    (import "compute" "input_read" (func $input_read (param i32 i64 i32) (result i32)))
    (import "compute" "output_write" (func $output_write (param i32 i32)))
    (memory (export "memory") 16)
    (func (export "run") (result i32)
        (call $output_write (i32.const 0)
            (call $input_read (i32.const 0) (i64.const 0) (i32.wrap_i64 (call $input_len))))
        (i32.const 0)))"#;

/// A guest that outputs its arguments, or fails with 7 if there are none.
pub const ECHO: &str = r#"(module
    (import "compute" "args_len" (func $args_len (result i64)))
    (import "compute" "args_read" (func $args_read (param i32 i64 i32) (result i32)))
    (import "compute" "output_write" (func $output_write (param i32 i32)))
    (memory (export "memory") 1)
    (func (export "run") (result i32)
        (if (i64.eqz (call $args_len)) (then (return (i32.const 7))))
        (call $output_write (i32.const 0)
            (call $args_read (i32.const 0) (i64.const 0) (i32.wrap_i64 (call $args_len))))
        (i32.const 0)))"#;

/// A program that says why it fails.
pub const FAILING: &str = r#"(module
    (import "compute" "log" (func $log (param i32 i32)))
    (memory (export "memory") 1)
    (data (i32.const 0) "no such column")
    (func (export "run") (result i32)
        (call $log (i32.const 0) (i32.const 14)) (i32.const 3)))"#;

/// A guest that ends only when its gas is spent.
pub const ENDLESS: &str = r#"(module (memory (export "memory") 1)
    (func (export "run") (result i32) (loop (br 0)) (i32.const 0)))"#;

/// Returns a guest that ends at once with the code `number`.
pub fn returning(number: u64) -> String {
    format!(
        r#"(module (memory (export "memory") 1)
            (func (export "run") (result i32) (i32.const {number})))"#
    )
}

/// Returns the binary form of [`returning`].
pub fn returning_wasm(number: u64) -> Vec<u8> {
    wat::parse_str(returning(number)).expect("the text of a module")
}

/// Returns a guest that outputs this many zeros.
pub fn writing(bytes: usize) -> String {
    let pages = bytes.div_ceil(1 << 16);
    format!(
        r#"(module (import "compute" "output_write" (func $write (param i32 i32)))
            (memory (export "memory") {pages})
            (func (export "run") (result i32)
                (call $write (i32.const 0) (i32.const {bytes})) (i32.const 0)))"#
    )
}

/// Returns a job that runs `transcode` on `slice`.
pub fn job(slice: &[u8]) -> Job {
    Job {
        workload: "transcode".to_owned(),
        module: Digest::of(b"module"),
        input: Blob { blake3: Digest::of(slice), bytes: slice.len() as u64 },
        args: Digest::of(b""),
        world: Default::default(),
        limits: Limits::DEFAULT.into(),
        assets: Vec::new(),
        profile: profile().digest(),
    }
}

/// Returns a run without output. A run that is done has proved `proof`.
pub fn execution(outcome: Outcome, proof: Digest) -> Execution {
    Execution {
        outcome,
        proof: outcome.is_done().then_some(proof),
        output: Vec::new(),
        log: Vec::new(),
        usage: Usage::default(),
        has_read: Default::default(),
        trace: None,
    }
}

/// Returns the proof of a run, signed by a test's key.
pub fn proof(id: SliceId, job: Job, execution: &Execution) -> SliceProof {
    let observed = Observed::new(SystemTime::UNIX_EPOCH, Duration::ZERO, execution.usage, "test");
    let claim = Claim::of(id, job, execution);
    SliceProof::sign(claim, observed, &NodeKey::from_secret([1; 32])).expect("a run can be claimed")
}

/// Adds functions that nobody calls to the text of a guest. Its binary form then has more than
/// 32 KiB, and so a baseline compiler begins with it.
pub fn long(guest: &str) -> Vec<u8> {
    let product = "(local.set 0 (i32.mul (i32.add (local.get 0) (i32.const 7)) (local.get 0)))";
    let function = format!("(func (param i32) (result i32) {} (local.get 0))", product.repeat(40));
    let guest = guest.strip_suffix(')').expect("the text of a module");
    wat::parse_str(format!("{guest}{})", function.repeat(120))).unwrap()
}

/// Returns a well-signed proof of a run that never happened.
pub fn forged(job: Job, output: &[u8]) -> SliceProof {
    let mut run = execution(Outcome::Done, Digest::of(output));
    run.output = output.into();
    proof("forged".parse().unwrap(), job, &run)
}
