//! Status of the runner: its current runs and its totals.

use std::sync::{Arc, Mutex};
use std::time::SystemTime;

use compute_jobs::job::{RunRequest, Slice, Tenant, Workload};
use compute_runner::{ActiveRun, Capacity, RunProgress, WorkloadRunner};
use tokio::task::{JoinHandle, JoinSet, yield_now};

use crate::support::{Workplace, noise, with};

fn runner(jobs: usize) -> WorkloadRunner {
    WorkloadRunner::in_memory(Capacity { jobs, ..Capacity::of_this_machine() }).unwrap()
}

/// Returns a run that ends only when its caller leaves.
fn endless(slice: &[u8]) -> RunRequest {
    let text = r#"(module (memory (export "memory") 1) (func (export "run") (result i32) (loop $again (br $again)) (i32.const 0)))"#;
    let workload = Workload::from_module(text.as_bytes()).unwrap();
    let request = RunRequest::new(workload, Slice::from_bytes(slice));
    with(request, |request| request.job.settings.limits.gas = u64::MAX)
}

fn start(runner: &WorkloadRunner, request: RunRequest) -> (JoinHandle<()>, RunProgress) {
    let (runner, progress) = (runner.clone(), RunProgress::default());
    let watched = progress.clone();
    (tokio::spawn(async move { drop(runner.run_watched(request, &watched).await) }), progress)
}

async fn until(condition: impl Fn() -> bool) {
    while !condition() {
        yield_now().await;
    }
}

#[tokio::test]
async fn active_runs_are_listed_and_waiting_ones_counted() {
    let (runner, before) = (runner(1), SystemTime::now());
    assert!(runner.running().is_empty());
    let tenant: Tenant = "a".parse().unwrap();
    let request = with(endless(b"first"), |request| {
        (request.options.tenant, request.options.id) = (tenant.clone(), "x".parse().ok());
    });
    let module = request.job.workload.digest();
    let (first, progress) = start(&runner, request);
    until(|| progress.gas_granted() > 0).await;
    let (second, none_yet) = start(&runner, endless(b"second"));
    until(|| runner.waiting() == 1).await;

    let running = runner.running();
    let [
        ActiveRun {
            tenant: shown,
            id,
            workload,
            module: of,
            since,
            gas_granted,
            input_bytes,
            bytes_read,
        },
    ] = &running[..]
    else {
        panic!("there is one thread: {running:?}");
    };
    assert_eq!((shown, id, *workload, of), (&tenant, &"x".parse().ok(), "module", &module));
    assert_eq!((*input_bytes, *bytes_read), (5, 5));
    assert!(*gas_granted > 0 && *gas_granted <= progress.gas_granted(), "{gas_granted}");
    assert!((before..=SystemTime::now()).contains(since));
    assert_eq!(none_yet.gas_granted(), 0, "progress of a waiting run");

    first.abort();
    until(|| none_yet.gas_granted() > 0).await;
    assert_eq!((runner.running().len(), runner.waiting()), (1, 0));
    assert!(runner.running()[0].id.is_some(), "the id after the slice is hashed");
    second.abort();
    until(|| runner.running().is_empty()).await;
}

/// The totals count each run once, both while it runs and after it has ended.
#[tokio::test(flavor = "multi_thread")]
async fn the_totals_count_each_run_once() {
    let (here, runner) = (Workplace::new(), runner(2));
    let mut runs = JoinSet::new();
    for seed in 0..60 {
        // From a file that is read in groups, from a file that fits in memory, and from memory.
        let bytes = noise(seed, if seed % 3 == 0 { 1_500_000 } else { 1_000 });
        let slice = match seed % 3 {
            0 | 1 => Slice::from_file(here.file(format!("{seed}"), &bytes), u64::MAX).unwrap(),
            _ => Slice::from_bytes(bytes),
        };
        let (runner, progress) = (runner.clone(), RunProgress::default());
        runs.spawn(async move {
            let request = RunRequest::new(Workload::Transcode, slice);
            runner.run_watched(request, &progress).await.unwrap();
            (progress.gas_granted(), progress.bytes_read())
        });
    }
    let (mut gas, mut bytes) = (0, 0);
    while let Some(used) = runs.join_next().await {
        let (of_one, read_by_one) = used.unwrap();
        assert!(runner.gas_granted() >= gas + of_one && runner.bytes_read() >= bytes + read_by_one);
        assert!(runner.running().len() <= 2);
        (gas, bytes) = (gas + of_one, bytes + read_by_one);
    }
    assert!(gas > 0);
    assert_eq!(bytes, 20 * 1_500_000 + 40 * 1_000);
    assert_eq!((runner.gas_granted(), runner.bytes_read()), (gas, bytes));
    assert!(runner.running().is_empty(), "finished runs are not listed");
}

#[tokio::test]
async fn an_observer_gets_the_result_of_each_request() {
    let runner = runner(1);
    let results = Arc::<Mutex<Vec<String>>>::default();
    let recorded = results.clone();
    runner.observe(move |observation| {
        let ended = match observation.result {
            Ok(answer) => format!("{} {}", answer.source.name(), answer.result.outcome.code().0),
            Err(error) => error.code().to_owned(),
        };
        assert!(observation.duration > std::time::Duration::ZERO);
        recorded.lock().unwrap().push(format!("{} {ended}", observation.workload));
    });
    runner.observe(|_| panic!("only the first observer is called"));
    let request = |bytes: &[u8]| {
        let request = RunRequest::new(Workload::Transcode, Slice::from_bytes(bytes));
        with(request, |request| request.options.id = "x".parse().ok())
    };
    runner.run(request(b"one")).await.unwrap();
    runner.clone().run_for_output(request(b"one")).await.unwrap();
    runner.run(request(b"other")).await.unwrap_err();
    let short = with(endless(b""), |request| request.job.settings.limits.gas = 100_000);
    runner.run(short).await.unwrap();
    let expected = [
        "transcode run done",
        "transcode memory done",
        "transcode slice_id_conflict",
        "module run out_of_gas",
    ];
    assert_eq!(*results.lock().unwrap(), expected);
    // Nothing is reported for a caller that has left.
    let (left, progress) = start(&runner, endless(b"left"));
    until(|| progress.gas_granted() > 0).await;
    left.abort();
    until(|| runner.running().is_empty()).await;
    assert_eq!(results.lock().unwrap().len(), expected.len());
}
