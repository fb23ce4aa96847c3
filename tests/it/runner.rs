//! Runner, as a program uses it: one result for each slice, however many callers request it, and
//! how often.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use compute_base::key::{NodeKey, Signer};
use compute_jobs::job::{
    Asset, JobError, RunRequest, Slice, SliceId, Tenant, Workload, transcode_streaming,
};
use compute_jobs::modules::Modules;
use compute_proof::world_of;
use compute_runner::{
    CacheSource, Capacity, ProofStore, RunAnswer, RunError, SourceCounts, WorkloadRunner,
};
use compute_sandbox::digest::Digest;
use compute_sandbox::{EncodedWorld, Outcome, Sandbox, WorldVersion};
use proptest::prelude::*;
use tokio::task::JoinSet;

use crate::support::{Workplace, noise, size, with};

const CAPACITY: Capacity =
    Capacity { jobs: 2, is_shared: false, results_max: 10_000, results_bytes_max: 64 << 20 };

fn runner() -> WorkloadRunner {
    WorkloadRunner::in_memory(CAPACITY).unwrap()
}

/// Returns a runner whose proofs are on disk.
fn durable(here: &Workplace) -> WorkloadRunner {
    let sandbox = Arc::new(Sandbox::new(2).unwrap());
    let store = ProofStore::open(&here.path("proofs"), 1000).unwrap().store;
    WorkloadRunner::new(
        sandbox.clone(),
        Modules::in_process(sandbox).unwrap(),
        Arc::new(Signer::new(NodeKey::from_secret([1; 32]))),
        Some(store),
        CAPACITY,
    )
    .unwrap()
}

fn id(text: &str) -> Option<SliceId> {
    Some(text.parse().unwrap())
}

fn transcode(bytes: &[u8]) -> RunRequest {
    RunRequest::new(Workload::Transcode, Slice::from_bytes(bytes))
}

/// Returns a request for a guest that never ends, with the maximum gas.
fn endless() -> RunRequest {
    let endless = guest("(loop $again (br $again)) (i32.const 0)");
    let request = RunRequest::new(endless, Slice::from_bytes(*b"x"));
    with(request, |request| request.job.settings.limits.gas = u64::MAX)
}

fn proof_of(answer: &RunAnswer) -> Option<Digest> {
    answer.result.proof.proof()
}

fn guest(body: &str) -> Workload {
    let text = format!(
        r#"(module (import "compute" "output_write" (func $output_write (param i32 i32)))
             (memory (export "memory") 1) (data (i32.const 0) "hello")
             (func (export "run") (result i32) {body}))"#
    );
    Workload::from_module(text.as_bytes()).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_requests_for_one_slice_share_one_run() {
    let here = Workplace::new();
    let file = here.file("slice", noise(1, 3 << 20));
    for slice in [Slice::from_bytes(noise(1, 100)), Slice::from_file(file, u64::MAX).unwrap()] {
        let runner = runner();
        let mut runs = JoinSet::new();
        for _ in 0..100 {
            let (runner, slice) = (runner.clone(), slice.clone());
            runs.spawn(
                async move { runner.run(RunRequest::new(Workload::Transcode, slice)).await },
            );
        }
        let answers: Vec<RunAnswer> =
            runs.join_all().await.into_iter().map(Result::unwrap).collect();
        assert_eq!(answers.iter().filter(|answer| answer.source == CacheSource::Run).count(), 1);
        assert_eq!(runner.counts(), SourceCounts { runs: 1, from_memory: 99, from_store: 0 });
    }
}

/// The sandbox has slots for two guests; a third at the same time would be an error.
#[tokio::test(flavor = "multi_thread")]
async fn no_more_guests_run_than_the_sandbox_has_slots() {
    let runner = runner();
    let mut runs = JoinSet::new();
    for i in 0..300_u32 {
        let runner = runner.clone();
        runs.spawn(async move { runner.run(transcode(&i.to_le_bytes())).await });
    }
    for answer in runs.join_all().await {
        answer.unwrap();
    }
    assert_eq!(runner.counts().runs, 300);
}

#[tokio::test]
async fn an_id_is_refused_for_any_other_job() {
    let runner = runner();
    let first = with(transcode(b"bytes"), |request| request.options.id = id("x"));
    runner.run(first.clone()).await.unwrap();
    let changes: [fn(&mut RunRequest); 8] = [
        |request| request.slice = Slice::from_bytes(*b"other"),
        |request| request.job.settings.args = Arc::from(*b"args"),
        |request| request.job.workload = Workload::Inference,
        |request| request.job.workload = transcode_streaming(),
        |request| request.job.settings.assets = vec![Asset::new(*b"asset")],
        |request| request.job.settings.limits.gas -= 1,
        |request| request.job.settings.limits.memory_bytes -= 1,
        |request| request.job.settings.limits.output_bytes -= 1,
    ];
    for change in changes {
        let other = with(first.clone(), change);
        for request in [other.clone(), other.without_reuse()] {
            let answer = runner.run(request).await;
            assert!(matches!(answer, Err(RunError::SliceIdConflict(_))), "{answer:?}");
        }
    }
    let longer_log = with(first, |request| request.job.settings.limits.log_bytes = 1);
    assert_eq!(
        runner.run(longer_log).await.unwrap().source,
        CacheSource::Memory,
        "the log limit is not part of the job"
    );
}

/// A token neither sees nor blocks another token's work under the same id, even while that runs.
#[tokio::test(flavor = "multi_thread")]
async fn each_tenant_has_its_own_ids() {
    let here = Workplace::new();
    let runner = durable(&here);
    let tenants: [Tenant; 3] = [Tenant::OWNER, "a".parse().unwrap(), "b".parse().unwrap()];
    let contents: [&[u8]; 3] = [b"the owner's", b"a's", b"b's"];
    let request = |at: usize| {
        with(transcode(contents[at]), |request| {
            (request.options.tenant, request.options.id) = (tenants[at].clone(), id("x"));
        })
    };
    let run = |at: usize| {
        let (runner, request) = (runner.clone(), request(at));
        tokio::spawn(async move { runner.run(request).await.unwrap() })
    };
    let proofs = contents.map(|content| Some(Digest::of(content)));
    for expected in [CacheSource::Run, CacheSource::Memory] {
        for (answer, proof) in [run(0), run(1), run(2)].into_iter().zip(proofs) {
            let answer = answer.await.unwrap();
            assert_eq!((answer.source, proof_of(&answer)), (expected, proof));
        }
    }
    // The same job in each tenant, under the id derived from it. The response time must not reveal
    // another tenant's result.
    for tenant in &tenants {
        for source in [CacheSource::Run, CacheSource::Memory] {
            let request = transcode(b"one job");
            let request = with(request, |request| request.options.tenant = tenant.clone());
            let answer = runner.run(request).await.unwrap();
            assert_eq!(answer.source, source, "{tenant:?}");
        }
    }
    drop(runner);
    let runner = durable(&here);
    for (at, proof) in proofs.into_iter().enumerate() {
        let answer = runner.run(request(at)).await.unwrap();
        assert_eq!((answer.source, proof_of(&answer)), (CacheSource::Store, proof));
        let other = with(request(at), |request| request.slice = Slice::from_bytes(*b"other"));
        let other = runner.run(other).await;
        assert!(matches!(other, Err(RunError::SliceIdConflict(_))), "{other:?}");
    }
}

/// The claim, including its gas, must not depend on how a slice arrived.
#[tokio::test]
async fn a_slice_uses_equal_gas_from_a_file_and_from_memory() {
    let (here, bytes) = (Workplace::new(), noise(1, (1 << 20) + 77));
    let file = Slice::from_file(here.file("long.slice", &bytes), u64::MAX).unwrap();
    let mut gas = Vec::new();
    for slice in [file, Slice::from_bytes(bytes)] {
        let answer = runner().run(RunRequest::new(transcode_streaming(), slice)).await.unwrap();
        gas.push(answer.result.proof.claim().gas());
    }
    assert_eq!(gas[0], gas[1]);
}

/// Two callers with different content under one id at the same moment: one gets a result, the other
/// is refused.
#[tokio::test(flavor = "multi_thread")]
async fn an_id_conflict_is_found_while_the_first_run_is_active() {
    let runner = runner();
    let run = |bytes: &[u8]| {
        let request = with(transcode(bytes), |request| request.options.id = id("x"));
        let runner = runner.clone();
        tokio::spawn(async move { runner.run(request).await })
    };
    let (a, b) = tokio::join!(run(b"a"), run(b"b"));
    let refused = [a.unwrap(), b.unwrap()].into_iter().filter_map(Result::err).collect::<Vec<_>>();
    assert!(matches!(&refused[..], [RunError::SliceIdConflict(_)]), "{refused:?}");
}

#[tokio::test]
async fn a_failing_guest_has_a_stored_result() {
    let here = Workplace::new();
    let request = || RunRequest::new(guest("(i32.const 7)"), Slice::from_bytes(*b"x"));
    let runner = durable(&here);
    let answer = runner.run(request()).await.unwrap();
    assert_eq!((answer.result.outcome, answer.source), (Outcome::Failed(7), CacheSource::Run));
    assert_eq!(proof_of(&answer), None);
    assert_eq!(runner.run(request()).await.unwrap().source, CacheSource::Memory);
    drop((runner, answer));
    let stored = durable(&here).run(request()).await.unwrap();
    assert_eq!((stored.result.outcome, stored.source), (Outcome::Failed(7), CacheSource::Store));
}

/// Out of gas is a result, because every engine counts gas alike.
#[tokio::test]
async fn a_guest_that_runs_out_of_gas_has_a_proof() {
    let here = Workplace::new();
    let runner = durable(&here);
    let request = with(endless(), |request| request.job.settings.limits.gas = 100_000);
    for source in [CacheSource::Run, CacheSource::Memory] {
        let answer = runner.run(request.clone()).await.unwrap();
        assert_eq!((answer.result.outcome, answer.source), (Outcome::OutOfGas, source));
        let claim = answer.result.proof.claim();
        assert_eq!(
            (claim.outcome(), claim.proof(), claim.gas()),
            (Outcome::OutOfGas, None, 100_000)
        );
    }
}

/// A timeout of the host is not a result.
#[tokio::test]
async fn a_run_beyond_its_deadline_has_no_proof() {
    let here = Workplace::new();
    let runner = durable(&here);
    let request =
        with(endless(), |request| request.options.timeout = Some(Duration::from_millis(20)));
    for runs in 0..2 {
        let error = runner.run(request.clone()).await.unwrap_err();
        assert_eq!(error.code(), "deadline", "{error}, after {runs} more");
    }
    assert_eq!(runner.counts(), SourceCounts::default());
}

/// A run is cancelled when its caller leaves. Another caller waiting for the same result starts it
/// again.
#[tokio::test]
async fn a_run_without_a_caller_is_cancelled() {
    let runner =
        WorkloadRunner::in_memory(Capacity { jobs: 1, ..Capacity::of_this_machine() }).unwrap();
    let left = tokio::spawn({
        let runner = runner.clone();
        async move { runner.run(endless()).await }
    });
    while runner.gas_granted() == 0 {
        tokio::task::yield_now().await;
    }
    left.abort();
    // The only thread for guests is free again.
    let answer = runner.run(transcode(b"y")).await.unwrap();
    assert_eq!(answer.result.outcome, Outcome::Done);
}

#[tokio::test]
async fn the_output_is_available_while_it_is_in_memory() {
    let here = Workplace::new();
    let writes = guest("(call $output_write (i32.const 0) (i32.const 5)) (i32.const 0)");
    let request = || RunRequest::new(writes.clone(), Slice::from_bytes(*b"x"));
    let runner = durable(&here);
    for source in [CacheSource::Run, CacheSource::Memory] {
        let answer = runner.run(request()).await.unwrap();
        assert_eq!((answer.source, answer.result.output.as_deref()), (source, Some(&b"hello"[..])));
        assert_eq!(proof_of(&answer), Some(Digest::of(b"hello")));
    }
    drop(runner);
    let runner = durable(&here);
    let stored = runner.run(request()).await.unwrap();
    assert_eq!((stored.source, &stored.result.output), (CacheSource::Store, &None));
    let again = runner.run(request().without_reuse()).await.unwrap();
    assert_eq!(
        (again.source, again.result.output.as_deref()),
        (CacheSource::Run, Some(&b"hello"[..]))
    );
}

#[tokio::test]
async fn results_in_memory_are_bounded_in_number_and_in_bytes() {
    let slices: u64 = size(500, 2000);
    let pass = async |capacity: Capacity, workload: &Workload| {
        let runner = WorkloadRunner::in_memory(capacity).unwrap();
        for _ in 0..2 {
            for i in 0..slices {
                runner
                    .run(RunRequest::new(workload.clone(), Slice::from_bytes(i.to_le_bytes())))
                    .await
                    .unwrap();
            }
        }
        runner.counts().from_memory
    };
    // A cache may hold fewer entries than it could, but never more.
    let few = pass(Capacity { results_max: 10, ..CAPACITY }, &Workload::Transcode).await;
    assert!(few < slices / 2, "{few}");
    let small =
        pass(Capacity { results_bytes_max: size(25, 100) << 10, ..CAPACITY }, &Workload::Transcode)
            .await;
    assert!(small < slices / 2, "{small}");
    let large = guest("(call $output_write (i32.const 0) (i32.const 60000)) (i32.const 0)");
    let large = pass(Capacity { results_bytes_max: 600 << 10, ..CAPACITY }, &large).await;
    assert!(large < slices / 2, "{large}");
    assert_eq!(pass(CAPACITY, &Workload::Transcode).await, slices, "a cache that is large enough");
}

/// A run without a caller is cancelled, and the next caller gets a result.
#[tokio::test(flavor = "multi_thread")]
async fn an_aborted_request_does_not_break_the_next_one() {
    let here = Workplace::new();
    let slice = here.file("slice", noise(3, 30 << 20));
    let request = RunRequest::new(Workload::Transcode, Slice::from_file(slice, u64::MAX).unwrap());
    let runner = runner();
    for _ in 0..20 {
        let runs = tokio::spawn({
            let (runner, request) = (runner.clone(), request.clone());
            async move { runner.run(request).await }
        });
        tokio::task::yield_now().await;
        runs.abort();
    }
    let answer = runner.run(request).await.unwrap();
    assert_eq!(proof_of(&answer), Some(Digest::of(&noise(3, 30 << 20))));
    assert!(runner.counts().runs <= 1);
}

#[tokio::test]
async fn too_many_assets_are_refused() {
    let request = with(transcode(b"x"), |request| {
        request.job.settings.assets = vec![Asset::new(*b"a"); 1001]
    });
    let refused = runner().run(request).await;
    assert!(matches!(refused, Err(RunError::Job(JobError::TooManyAssets(1001)))), "{refused:?}");
}

#[tokio::test]
async fn each_asset_has_a_name_of_its_own() {
    let assets = ["a", "b", "a"].map(|name| Asset::new(*b"a").named(name));
    let request = with(transcode(b"x"), |request| request.job.settings.assets = assets.into());
    let asset_names = ["a", "b", "c", "d"].map(String::from).into();
    let world = EncodedWorld { asset_names, ..EncodedWorld::default() };
    let refused = request.job.settings.clone().decode_world(world);
    assert_eq!(refused, Err(JobError::TooManyNames { names: 4, assets: 3 }));
    let refused = runner().run(request).await;
    assert!(matches!(refused, Err(RunError::Job(JobError::RepeatedName(_)))), "{refused:?}");
}

/// Lengths around the thresholds of reading a slice: a chunk, a group, and the longest slice in
/// memory.
fn slices() -> impl Strategy<Value = Vec<Vec<u8>>> {
    let edges = prop_oneof![Just(0), Just(1024), Just(131_072), Just(256 << 10), Just(1 << 20)];
    let len = prop_oneof![
        0..3000_usize,
        edges,
        (1 << 20) - 2..(1 << 20) + 3_usize,
        1_usize << 20..2 << 20
    ];
    proptest::collection::vec((any::<u64>(), len).prop_map(|(seed, len)| noise(seed, len)), 1..12)
}

/// At most three workloads for each slice, in any order.
fn order() -> impl Strategy<Value = Vec<usize>> {
    Just((0..36).collect::<Vec<usize>>()).prop_shuffle()
}

static RUNTIME: LazyLock<tokio::runtime::Runtime> =
    LazyLock::new(|| tokio::runtime::Runtime::new().unwrap());

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    /// Each result is computed: no two runs share a cache.
    #[test]
    fn the_proof_is_blake3_of_the_slice(
        slices in slices(),
        order in order(),
        jobs in 1..4_usize,
        at_once in 1..8_usize,
        held: bool,
    ) {
        let here = Workplace::new();
        let runner = WorkloadRunner::in_memory(Capacity { jobs, ..CAPACITY }).unwrap();
        let workloads = [Workload::Transcode, Workload::Inference, transcode_streaming()];
        let mut requests = Vec::new();
        for (i, bytes) in slices.iter().enumerate() {
            let slice = if held {
                Slice::from_bytes(&bytes[..])
            } else {
                Slice::from_file(here.file(i.to_string(), bytes), u64::MAX).unwrap()
            };
            for workload in &workloads {
                let request = RunRequest::new(workload.clone(), slice.clone()).without_reuse();
                requests.push((request, Digest::from(blake3::hash(bytes))));
            }
        }
        let requests: Vec<_> = order.iter().filter_map(|i| requests.get(*i)).collect();
        prop_assert_eq!(requests.len(), slices.len() * workloads.len());
        RUNTIME.block_on(async {
            for some in requests.chunks(at_once) {
                let runs = some.iter().map(|(request, _)| runner.run(request.clone()));
                let answers = futures_util::future::join_all(runs).await;
                for (answer, (_, expected)) in answers.iter().zip(some) {
                    assert_eq!(proof_of(answer.as_ref().unwrap()), Some(*expected));
                }
            }
        });
        // Equal slices that were requested at the same moment share one run.
        prop_assert_eq!(runner.counts().runs + runner.counts().from_memory, requests.len() as u64);
    }
}

/// The node's rules for files can change with an upgrade.
#[tokio::test(flavor = "multi_thread")]
async fn an_id_keeps_its_result_in_a_new_world() {
    let here = Workplace::new();
    let in_world = |version| {
        with(transcode(b"a slice"), |request| {
            request.options.id = id("mine");
            Arc::make_mut(&mut request.job.settings.world).version = version;
        })
    };
    let former = durable(&here).run(in_world(WorldVersion::V3)).await.unwrap();
    let runner = durable(&here);
    let found = runner.run(in_world(WorldVersion::V4)).await.unwrap();
    assert_eq!((found.source, &found.result.proof), (CacheSource::Store, &former.result.proof));
    let again = runner.run(in_world(WorldVersion::V4).without_reuse()).await.unwrap();
    let profile = |answer: &RunAnswer| world_of(&answer.result.proof.job().profile);
    assert_eq!((again.source, profile(&again)), (CacheSource::Run, Some(WorldVersion::V4)));
    assert_eq!(
        runner.proof(&Tenant::OWNER, &id("mine").unwrap()).unwrap(),
        Some(again.result.proof.clone())
    );
}
