//! Task queue, as the HTTP service uses it: each task ends, in its turn, also after crashes and
//! restarts.

mod outputs;
mod uploads;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use compute_base::key::{NodeKey, Signer};
use compute_jobs::job::{Asset, JobSpec, Reuse, RunOptions, Tenant, Workload};
use compute_jobs::modules::{ModuleRecord, Modules, Quota, StoredModules};
use compute_runner::{Capacity, ProofStore, WorkloadRunner};
use compute_sandbox::digest::Digest;
use compute_sandbox::{Outcome, Sandbox};
use compute_tasks::queue::{QueueError, QueueStats, TaskId, TaskPhase};
use compute_tasks::slice_tasks::{QueueLimits, Settings, SliceJob, SliceQueue, TaskOutcome};
use tokio::sync::oneshot;
use tokio::task::{JoinHandle, yield_now};

use crate::support::{Workplace, noise, with};

const SETTINGS: Settings = Settings {
    quota: QueueLimits {
        entries_max: 100,
        bytes_max: 64 << 20,
        finished_max: 1_000,
        outputs_bytes_max: 64 << 20,
    },
    slice_bytes_max: 8 << 20,
    jobs: 1,
    runs_max: 0,
    clock: || 1_234,
};

fn signer() -> Arc<Signer> {
    Arc::new(Signer::new(NodeKey::from_secret([1; 32])))
}

/// Returns a runner with one thread, whose proofs and modules are on disk.
fn runner(here: &Workplace) -> WorkloadRunner {
    let sandbox = Arc::new(Sandbox::new(1).unwrap());
    let store = ProofStore::open(&here.path("proofs"), 10_000).unwrap().store;
    let stored =
        StoredModules::new(here.path("modules"), Quota { modules_max: 10, bytes_max: 1 << 20 });
    let modules = Modules::in_process(sandbox.clone()).unwrap().with_store(stored);
    let capacity = Capacity { jobs: 1, ..Capacity::of_this_machine() };
    WorkloadRunner::new(sandbox, modules, signer(), Some(store), capacity).unwrap()
}

fn open(here: &Workplace) -> Arc<SliceQueue> {
    SliceQueue::open(&here.path("accepted"), runner(here), SETTINGS).unwrap()
}

fn tenant(name: &str) -> Tenant {
    name.parse().unwrap()
}

/// Submits a slice with the default options.
fn submit(
    queue: &Arc<SliceQueue>,
    tenant: &Tenant,
    slice: &[u8],
    job: JobSpec,
) -> Result<TaskId, QueueError> {
    submit_with(queue, tenant, slice, job, RunOptions::default())
}

fn submit_with(
    queue: &Arc<SliceQueue>,
    tenant: &Tenant,
    slice: &[u8],
    job: JobSpec,
    options: RunOptions,
) -> Result<TaskId, QueueError> {
    let mut upload = queue.begin(tenant)?;
    slice.chunks(10_000).try_for_each(|piece| upload.write(piece))?;
    upload.finish(SliceJob { job, options, names: Default::default() })
}

fn submit_transcode(queue: &Arc<SliceQueue>, tenant: &Tenant, slice: &[u8]) -> TaskId {
    submit(queue, tenant, slice, JobSpec::new(Workload::Transcode)).unwrap()
}

/// Runs tasks until it is stopped.
struct Worker {
    stop: oneshot::Sender<()>,
    works: JoinHandle<()>,
}

impl Worker {
    fn start(queue: &Arc<SliceQueue>) -> Self {
        let (stop, stopped) = oneshot::channel();
        let queue = queue.clone();
        let works = tokio::spawn(async move {
            queue.work(async { drop(stopped.await) }).await;
        });
        Self { stop, works }
    }

    async fn stop(self) {
        drop(self.stop);
        self.works.await.unwrap();
    }
}

/// Waits for the task to end, and returns its outcome.
async fn end(queue: &SliceQueue, tenant: &Tenant, id: &TaskId) -> TaskOutcome {
    if let Some(mut changes) = queue.watch(tenant, id) {
        while changes.changed().await.is_ok() {}
    }
    match queue.status(tenant, id).unwrap().expect("the queue knows the task").phase {
        TaskPhase::Ended(outcome) => outcome,
        other => panic!("{other:?}"),
    }
}

/// Returns options with this slice id.
fn named(id: &str) -> RunOptions {
    RunOptions { id: id.parse().ok(), ..RunOptions::default() }
}

async fn until(condition: impl Fn() -> bool) {
    while !condition() {
        yield_now().await;
    }
}

fn done(outcome: &TaskOutcome) -> &str {
    match outcome {
        TaskOutcome::Done { slice_id, outcome: Outcome::Done, .. } => slice_id.as_str(),
        other => panic!("{other:?}"),
    }
}

fn failed(outcome: &TaskOutcome) -> &str {
    match outcome {
        TaskOutcome::Failed { code, .. } => code,
        other => panic!("{other:?}"),
    }
}

/// Stores a module, and returns a job that runs it.
fn stored(runner: &WorkloadRunner, wat: &str) -> JobSpec {
    let Workload::Module(module) = Workload::from_module(wat.as_bytes()).unwrap() else {
        panic!("a module comes with its bytes")
    };
    let record = ModuleRecord::new(module.wasm().len() as u64, 0, "a test".to_owned());
    runner.modules().add(&module, None, &record).unwrap();
    JobSpec::new(Workload::Stored(module.digest()))
}

/// Stores a guest that never ends by itself.
fn endless(runner: &WorkloadRunner) -> JobSpec {
    let wat = r#"(module (memory (export "memory") 1)
        (func (export "run") (result i32) (loop $again (br $again)) (i32.const 0)))"#;
    with(stored(runner, wat), |job| job.settings.limits.gas = u64::MAX)
}

#[tokio::test]
async fn a_task_runs_with_its_job_and_options() {
    let here = Workplace::new();
    let (queue, owner) = (open(&here), Tenant::OWNER);
    let job = with(JobSpec::new(Workload::Transcode), |job| {
        (job.settings.args, job.settings.assets) =
            (Arc::from(*b"args"), vec![Asset::new(*b"asset")]);
    });
    let id = submit_with(&queue, &owner, b"slice", job, named("mine")).unwrap();
    let status = queue.status(&owner, &id).unwrap().unwrap();
    assert!(
        matches!(status.phase, TaskPhase::Waiting { ahead: 0, attempts: 0 }),
        "{:?}",
        status.phase
    );
    assert_eq!((status.known.task.accepted_ms, status.known.input_bytes), (1_234, 5));
    let long = submit_transcode(&queue, &owner, &noise(1, 3 << 20));
    assert_eq!((queue.depth().waiting, queue.depth().running), (2, 0));
    let worker = Worker::start(&queue);
    assert_eq!(done(&end(&queue, &owner, &id).await), "mine");
    let long = end(&queue, &owner, &long).await;
    worker.stop().await;
    assert_eq!(queue.depth(), QueueStats::default());
    drop(queue);
    let proofs = ProofStore::open(&here.path("proofs"), 10_000).unwrap().store;
    let proof = proofs.proof(&owner, &"mine".parse().unwrap()).unwrap().unwrap();
    assert_eq!(proof.job().input.blake3, Digest::of(b"slice"));
    assert_eq!(
        (proof.job().args, &proof.job().assets[..]),
        (Digest::of(b"args"), &[Digest::of(b"asset")][..])
    );
    let proof = proofs.proof(&owner, &done(&long).parse().unwrap()).unwrap().unwrap();
    assert_eq!(proof.job().input.blake3, Digest::of(&noise(1, 3 << 20)));
}

#[tokio::test]
async fn a_task_is_visible_to_its_token_only() {
    let here = Workplace::new();
    let queue = open(&here);
    let (a, b) = (tenant("a"), tenant("b"));
    let id = submit_transcode(&queue, &a, b"slice");
    let is_hidden = |queue: &SliceQueue| {
        [&b, &Tenant::OWNER].iter().all(|other| {
            queue.status(other, &id).unwrap().is_none() && queue.watch(other, &id).is_none()
        })
    };
    assert!(is_hidden(&queue) && queue.cancel(&b, &id).await.unwrap().is_none());
    let worker = Worker::start(&queue);
    done(&end(&queue, &a, &id).await);
    assert!(is_hidden(&queue) && queue.cancel(&b, &id).await.unwrap().is_none());
    worker.stop().await;
}

/// One token fills its quota, and another submits one slice.
#[tokio::test]
async fn a_token_that_floods_the_queue_delays_no_other() {
    let here = Workplace::in_memory();
    let (queue, greedy, modest) = (open(&here), tenant("greedy"), tenant("modest"));
    let flood: Vec<TaskId> =
        (0..90_u8).map(|at| submit_transcode(&queue, &greedy, &[at])).collect();
    let one_more = submit(&queue, &greedy, b"x", JobSpec::new(Workload::Transcode));
    assert!(matches!(one_more, Err(QueueError::Full { entries: 90, .. })), "{one_more:?}");
    let id = submit_transcode(&queue, &modest, b"x");
    let TaskPhase::Waiting { ahead, .. } = queue.status(&modest, &id).unwrap().unwrap().phase
    else {
        panic!()
    };
    assert_eq!(ahead, 1);
    let worker = Worker::start(&queue);
    done(&end(&queue, &modest, &id).await);
    let ended = flood.iter().filter(|id| queue.watch(&greedy, id).is_none()).count();
    assert!(ended < 45, "{ended} tasks of the flood ran first");
    for id in &flood {
        done(&end(&queue, &greedy, id).await);
    }
    worker.stop().await;
}

#[tokio::test]
async fn a_task_that_cannot_run_ends_with_the_reason() {
    let here = Workplace::new();
    let (queue, owner) = (open(&here), Tenant::OWNER);
    let runner = runner_of(&here);
    let endless = endless(&runner);
    let transcode = || JobSpec::new(Workload::Transcode);
    let first = submit_with(&queue, &owner, b"x", transcode(), named("x")).unwrap();
    let other = submit_with(&queue, &owner, b"y", transcode(), named("x")).unwrap();
    let unknown = JobSpec::new(Workload::Stored(Digest::of(b"no module")));
    let unknown = submit(&queue, &owner, b"x", unknown).unwrap();
    let short = RunOptions { timeout: Some(Duration::from_millis(1)), ..RunOptions::default() };
    let late = submit_with(&queue, &owner, b"x", endless.clone(), short).unwrap();
    let poor = with(endless, |job| job.settings.limits.gas = 1_000);
    let poor = submit(&queue, &owner, b"x", poor).unwrap();
    let worker = Worker::start(&queue);
    let codes = [end(&queue, &owner, &first).await, end(&queue, &owner, &other).await];
    let conflicts = codes.iter().filter(
        |end| matches!(end, TaskOutcome::Failed { code, .. } if code == "slice_id_conflict"),
    );
    assert_eq!(conflicts.count(), 1, "{codes:?}");
    assert_eq!(failed(&end(&queue, &owner, &unknown).await), "no_such_module");
    assert_eq!(failed(&end(&queue, &owner, &late).await), "deadline");
    let poor = end(&queue, &owner, &poor).await;
    assert!(
        matches!(poor, TaskOutcome::Done { outcome: Outcome::OutOfGas, .. }),
        "a guest's failure is a result: {poor:?}"
    );
    worker.stop().await;
}

/// Returns a runner with the modules of the queue's runner, which has the proof store open.
fn runner_of(here: &Workplace) -> WorkloadRunner {
    let sandbox = Arc::new(Sandbox::new(1).unwrap());
    let stored =
        StoredModules::new(here.path("modules"), Quota { modules_max: 10, bytes_max: 1 << 20 });
    let modules = Modules::in_process(sandbox.clone()).unwrap().with_store(stored);
    WorkloadRunner::new(sandbox, modules, signer(), None, Capacity::of_this_machine()).unwrap()
}

/// Tasks and their outcomes survive a restart.
#[tokio::test]
async fn unfinished_tasks_continue_after_a_restart() {
    let here = Workplace::new();
    let owner = Tenant::OWNER;
    let (ended, waits, again) = {
        let queue = open(&here);
        let ended = submit_transcode(&queue, &owner, b"1");
        let worker = Worker::start(&queue);
        let first = end(&queue, &owner, &ended).await;
        worker.stop().await;
        // Both have run already: their proofs are stored, but they have no outcome.
        let again = RunOptions { reuse: Reuse::Never, ..RunOptions::default() };
        let job = JobSpec::new(Workload::Transcode);
        let again = submit_with(&queue, &owner, b"1", job, again).unwrap();
        ((ended, first), submit_transcode(&queue, &owner, b"1"), again)
    };
    let proof = |here: &Workplace| {
        let proofs = ProofStore::open(&here.path("proofs"), 10_000).unwrap().store;
        proofs.proof(&owner, &done(&ended.1).parse().unwrap()).unwrap().unwrap()
    };
    let before = proof(&here);
    {
        let queue = open(&here);
        assert_eq!(end(&queue, &owner, &ended.0).await, ended.1);
        assert_eq!(queue.depth().waiting, 2);
        let worker = Worker::start(&queue);
        assert_eq!(end(&queue, &owner, &waits).await, ended.1, "outcome of an equal job");
        assert_eq!(end(&queue, &owner, &again).await, ended.1);
        worker.stop().await;
    }
    assert_eq!(proof(&here), before, "the first proof stays");
}

#[tokio::test]
async fn a_task_of_an_aborted_worker_is_not_lost() {
    let here = Workplace::new();
    let owner = Tenant::OWNER;
    let id = {
        let runner = runner(&here);
        let endless = endless(&runner);
        let queue = SliceQueue::open(&here.path("accepted"), runner.clone(), SETTINGS).unwrap();
        let id = submit(&queue, &owner, b"x", endless).unwrap();
        let worker = Worker::start(&queue);
        let mut changes = queue.watch(&owner, &id).unwrap();
        until(|| runner.gas_granted() > 0).await;
        changes.changed().await.unwrap();
        let TaskPhase::Running { progress } = queue.status(&owner, &id).unwrap().unwrap().phase
        else {
            panic!()
        };
        assert!(progress.gas_granted() > 0 && progress.bytes_read() == 1);
        // A shutdown aborts the worker when its grace period has passed.
        worker.works.abort();
        until(|| runner.running().is_empty() && queue.depth().running == 0).await;
        id
    };
    let queue = open(&here);
    let status = queue.status(&owner, &id).unwrap().unwrap();
    assert!(matches!(status.phase, TaskPhase::Waiting { ahead: 0, .. }), "{:?}", status.phase);
}

#[tokio::test]
async fn running_and_waiting_tasks_can_be_cancelled() {
    let here = Workplace::new();
    let (owner, runner) = (Tenant::OWNER, runner(&here));
    let endless = endless(&runner);
    let queue = SliceQueue::open(&here.path("accepted"), runner.clone(), SETTINGS).unwrap();
    let runs = submit(&queue, &owner, b"x", endless.clone()).unwrap();
    let waits: Vec<TaskId> =
        (0..3_u8).map(|at| submit(&queue, &owner, &[at], endless.clone()).unwrap()).collect();
    let worker = Worker::start(&queue);
    until(|| runner.gas_granted() > 0).await;
    for id in waits.iter().rev().chain([&runs]) {
        let outcome = queue.cancel(&owner, id).await.unwrap().unwrap();
        assert_eq!(failed(&outcome), "cancelled");
        assert_eq!(queue.cancel(&owner, id).await.unwrap(), Some(outcome));
    }
    let after = submit_transcode(&queue, &owner, b"x");
    let outcome = end(&queue, &owner, &after).await;
    assert_eq!(
        queue.cancel(&owner, &after).await.unwrap(),
        Some(outcome),
        "a finished task cannot be cancelled"
    );
    worker.stop().await;
    // Each cancelled task keeps its byte of input.
    assert_eq!(queue.depth(), QueueStats { output_bytes: 4, ..QueueStats::default() });
}

/// A file that cannot be opened for a while represents every temporary failure: a full disk, a
/// compiler that died.
#[tokio::test]
async fn a_task_is_retried_after_a_host_failure() {
    let here = Workplace::new();
    let (queue, owner) = (open(&here), Tenant::OWNER);
    let (id, other) = (
        submit_transcode(&queue, &owner, &noise(1, 100_000)),
        submit_transcode(&queue, &owner, b"other"),
    );
    let (file, aside) = (here.path(format!("accepted/files/{id}.slice")), here.path("aside"));
    std::fs::rename(&file, &aside).unwrap();
    let mut changes = queue.watch(&owner, &id).unwrap();
    let worker = Worker::start(&queue);
    done(&end(&queue, &owner, &other).await);
    loop {
        if let TaskPhase::Waiting { attempts: 1.., .. } =
            queue.status(&owner, &id).unwrap().unwrap().phase
        {
            break;
        }
        changes.changed().await.unwrap();
    }
    std::fs::rename(&aside, &file).unwrap();
    done(&end(&queue, &owner, &id).await);
    assert!(!file.exists(), "the slice of a finished task is removed");
    worker.stop().await;
}

#[tokio::test]
async fn a_changed_slice_file_ends_its_task_as_damaged() {
    let here = Workplace::new();
    let (queue, owner) = (open(&here), Tenant::OWNER);
    let id = submit_transcode(&queue, &owner, &noise(1, 100_000));
    std::fs::write(here.path(format!("accepted/files/{id}.slice")), noise(2, 100_000)).unwrap();
    let worker = Worker::start(&queue);
    assert_eq!(failed(&end(&queue, &owner, &id).await), "task_damaged");
    worker.stop().await;
}
