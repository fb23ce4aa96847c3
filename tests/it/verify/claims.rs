//! Runs that are checked against a claim: a false claim costs its verifier at most the claimed
//! amount and a quantum, and a true claim is confirmed.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use compute_jobs::job::{RunRequest, Slice, Workload};
use compute_proof::profile_of;
use compute_runner::{Capacity, WorkloadRunner};
use compute_sandbox::digest::Digest;
use compute_sandbox::limits::Limits;
use compute_sandbox::meter::QUANTUM;
use compute_sandbox::{
    Claimed, ClaimedAmount, EngineKind, Invocation, Outcome, Reference, RunControl, SandboxError,
    WorldVersion,
};

use super::{Long, lie, metered};
use crate::support::Workplace;

/// Guests that never end, one for each way to keep a host busy: name and body.
const ENDLESS: [(&str, &str); 6] = [
    ("loop", "(loop $on (br $on))"),
    ("fill", "(loop $on (memory.fill (i32.const 0) (i32.const 1) (i32.const 0x10000)) (br $on))"),
    ("recursion", "(drop (call $deep)) (loop $on (drop (call $deep)) (br $on))"),
    (
        "hash",
        "(loop $on (call $hash (i64.const 0) (i64.const 0xffffffffffff) (i32.const 0)) (br $on))",
    ),
    (
        "read",
        "(loop $on (drop (call $read (i32.const 0) (i64.const 0) (i32.const 0x10000))) (br $on))",
    ),
    ("output", "(loop $on (call $write (i32.const 0) (i32.const 0x100)) (br $on))"),
];

fn endless(body: &str) -> Arc<[u8]> {
    metered(&format!(
        r#"(module
             (import "compute" "input_blake3" (func $hash (param i64 i64 i32)))
             (import "compute" "input_read" (func $read (param i32 i64 i32) (result i32)))
             (import "compute" "output_write" (func $write (param i32 i32)))
             (memory (export "memory") 1)
             (func $deep (result i32) (local $i i32)
               (loop $on (br_if $on (i32.lt_u (local.tee $i (i32.add (local.get $i) (i32.const 1))) (i32.const 900))))
               (i32.const 0))
             (func (export "run") (result i32) {body} (i32.const 0)))"#
    ))
}

/// For any forged claim, the verifier spends at most the claimed amount and a quantum.
#[test]
fn a_run_stops_where_it_refutes_its_claim() {
    for (name, body) in ENDLESS {
        let module = endless(body);
        for engine in EngineKind::ALL {
            let reference = Reference::new(engine, &module).unwrap();
            for (gas, limit) in
                [(0, u64::MAX), (7, 1_000_000_000), (7, 1 << 63), (QUANTUM + 5, u64::MAX)]
            {
                let limits = Limits { gas: limit, output_bytes: u64::MAX, ..Limits::DEFAULT };
                let claimed = Some(Claimed { gas, output_bytes: 1 << 40 });
                let control = RunControl { claimed, ..RunControl::default() };
                let ended = reference.run(Invocation {
                    control: control.clone(),
                    ..Invocation::new(Box::new(Long), limits)
                });
                let is_beyond = matches!(ended, Err(SandboxError::BeyondClaim(ClaimedAmount::Gas)));
                assert!(is_beyond, "{name}, {gas} of {limit} gas on {engine}: {ended:?}");
                let granted = control.gas_granted.load(Ordering::Relaxed);
                assert!(
                    granted < gas + QUANTUM,
                    "{name}, {gas} of {limit} gas on {engine}: {granted}"
                );
            }
        }
    }
    let module = endless(ENDLESS[5].1);
    for engine in EngineKind::ALL {
        let control = RunControl {
            claimed: Some(Claimed { gas: 1 << 40, output_bytes: 1000 }),
            ..RunControl::default()
        };
        let work = Invocation {
            control,
            ..Invocation::new(Box::new(Long), Limits { gas: u64::MAX, ..Limits::DEFAULT })
        };
        let ended = Reference::new(engine, &module).unwrap().run(work);
        assert!(
            matches!(ended, Err(SandboxError::BeyondClaim(ClaimedAmount::Output))),
            "{engine}: {ended:?}"
        );
        // The job's limits apply before the claim's.
        let control = RunControl {
            claimed: Some(Claimed { gas: 1 << 40, output_bytes: 1000 }),
            ..RunControl::default()
        };
        let limits = Limits { gas: u64::MAX, output_bytes: 1000, ..Limits::DEFAULT };
        let ended = Reference::new(engine, &module)
            .unwrap()
            .run(Invocation { control, ..Invocation::new(Box::new(Long), limits) });
        assert!(ended.is_ok_and(|ended| ended.outcome == Outcome::OutputLimit), "{engine}");
    }
}

/// A true claim is confirmed, however much gas was left and however the run ended.
#[test]
fn each_true_claim_is_confirmed_on_each_engine() {
    for (name, body) in
        ENDLESS.into_iter().chain([("done", ""), ("failed", "(return (i32.const 3))")])
    {
        let module = endless(body);
        for gas in [0, 1, QUANTUM - 1, QUANTUM, 2 * QUANTUM + 7] {
            let limits = Limits { gas, output_bytes: 1000, ..Limits::DEFAULT };
            let first = Reference::new(EngineKind::Cranelift, &module).unwrap();
            let first = first.run(Invocation::new(Box::new(Long), limits)).unwrap();
            let claimed = Claimed { gas: first.usage.gas, output_bytes: first.output.len() as u64 };
            for engine in EngineKind::ALL {
                let control = RunControl { claimed: Some(claimed), ..RunControl::default() };
                let work = Invocation { control, ..Invocation::new(Box::new(Long), limits) };
                let again = Reference::new(engine, &module).unwrap().run(work);
                let again =
                    again.unwrap_or_else(|error| panic!("{name}, {gas} gas on {engine}: {error}"));
                assert_eq!(
                    (again.outcome, again.usage),
                    (first.outcome, first.usage),
                    "{name}, {gas} gas on {engine}"
                );
            }
        }
    }
}

#[test]
fn a_forged_claim_of_an_endless_guest_is_refuted() {
    let here = Workplace::new();
    here.file("transcode.slice", "a slice");
    assert_eq!(here.run("compute run --out . transcode.slice").code, 0);
    here.file(
        "loop.wat",
        r#"(module (memory (export "memory") 1) (func (export "run") (result i32) (loop (br 0)) unreachable))"#,
    );
    let module = Digest::of(&wat::parse_file(here.path("loop.wat")).unwrap());
    for limit in [1_000_000_000, 1 << 63, u64::MAX] {
        lie(&here, "transcode.slice.proof", |job, execution| {
            (job.workload, job.module, job.limits.gas) = ("module".to_owned(), module, limit);
            execution.usage.gas = 7;
        });
        let ran = here.run("compute verify lie transcode.slice --module ./loop.wat");
        let message =
            format!("disagree: cranelift gives more than {} gas (claimed: 7)\n", 7 + QUANTUM - 1);
        ran.is(1, &message, "");
    }
}

#[test]
fn the_limits_of_a_job_come_from_its_proof() {
    let here = Workplace::new();
    here.file("transcode.slice", "a slice");
    assert_eq!(here.run("compute run --out . transcode.slice").code, 0);
    let ran = here.run("compute verify transcode.slice.proof transcode.slice --gas 5");
    assert!(ran.code == 2 && ran.stdout.contains("leave --gas and --memory out"), "{ran:?}");
}

#[test]
fn a_proof_alone_is_no_slice() {
    let here = Workplace::new();
    here.file("a.proof", include_bytes!("../../vectors/proof-v2-done.proof"));
    let reason = "unverifiable: the input of `a.proof` is missing; name that file too\n";
    here.run("compute verify a.proof").is(2, reason, "");
}

/// A module that fails with the error number of opening `/dev/null`.
const OPENS_NULL: &str = r#"(module
    (import "wasi_snapshot_preview1" "path_open" (func $open
        (param i32 i32 i32 i32 i32 i64 i64 i32 i32) (result i32)))
    (memory (export "memory") 1) (data (i32.const 0) "dev/null")
    (func (export "run") (result i32)
        (call $open (i32.const 3) (i32.const 0) (i32.const 0) (i32.const 8) (i32.const 0)
            (i64.const 2) (i64.const 0) (i32.const 0) (i32.const 16))))"#;

#[tokio::test(flavor = "multi_thread")]
async fn a_proof_is_verified_by_the_rules_of_its_world() {
    let here = Workplace::new();
    here.file("slice", "a slice");
    here.file("module.wat", OPENS_NULL);
    let capacity = Capacity { jobs: 1, is_shared: false, results_max: 1, results_bytes_max: 1 };
    let runner = WorkloadRunner::in_memory(capacity).unwrap();
    for (version, outcome) in
        [(WorldVersion::V3, Outcome::Failed(44)), (WorldVersion::V4, Outcome::Done)]
    {
        let workload = Workload::from_module(OPENS_NULL.as_bytes()).unwrap();
        let mut request = RunRequest::new(workload, Slice::from_bytes(*b"a slice"));
        Arc::make_mut(&mut request.job.settings.world).version = version;
        let proof = runner.run(request).await.unwrap().result.proof.clone();
        assert_eq!(proof.outcome(), outcome);
        here.file("proof", proof.to_bytes());
        let verify = |proof: &str| {
            here.run(&format!("compute verify {proof} slice --module module.wat --engines all"))
        };
        verify("proof").is(0, "agree\n", "");
        // The same claim about the other world is false.
        let other = WorldVersion::ALL.into_iter().find(|other| *other != version).unwrap();
        lie(&here, "proof", |job, _| job.profile = profile_of(other).digest());
        let ran = verify("lie");
        assert!(ran.code == 1 && ran.stdout.contains("gives the outcome"), "{ran:?}");
    }
}
