//! Task queue in a process that is killed at any moment: while slices are submitted, while the
//! queue opens, while tasks run, and between a proof and the reported outcome.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read as _;
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use compute_base::key::Signer;
use compute_jobs::job::{JobSpec, RunOptions, SliceId, Tenant, Workload};
use compute_jobs::modules::{ModuleRecord, Modules, Quota, StoredModules};
use compute_runner::{Capacity, ProofStore, WorkloadRunner};
use compute_sandbox::digest::Digest;
use compute_sandbox::isolation::{Isolation, WorkerPool};
use compute_sandbox::{Outcome, Sandbox};
use compute_tasks::queue::{TaskId, TaskPhase};
use compute_tasks::slice_tasks::{
    QueueLimits, Settings, SliceJob, SliceQueue, TaskOutcome, TaskOutput,
};
use serde::{Deserialize, Serialize};

use crate::nodes;
use crate::random::Random;
use crate::role::{self, Role, die_in, print};
use crate::support::{fixtures, plain_node, size};

/// Full number of slices, and the number of concurrent submissions.
const SLICES: u64 = 1_000;
const SUBMITTERS: u64 = 8;

/// Fewest kills while slices are submitted, and while tasks run.
const KILLS_MIN: u64 = 5;

/// Role of a process with a queue.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct QueueRole {
    pub directory: PathBuf,
    /// Slices to submit.
    pub submit: Vec<u64>,
    /// Tasks whose outcomes are reported.
    pub tasks: Vec<TaskId>,
    /// Kill time: this many microseconds (second) after this many reports (first), or after the
    /// start if the first is 0.
    pub kill: Option<(u64, u64)>,
}

/// Returns the slice with this number, which is also its output. Each is unique, and one in eight
/// is stored in a file of its own.
fn slice(number: u64) -> Vec<u8> {
    let mut bytes = vec![0; if number % 8 == 5 { 20_000 } else { 100 }];
    bytes[..8].copy_from_slice(&number.to_le_bytes());
    bytes
}

fn tenant(number: u64) -> Tenant {
    match number % 3 {
        0 => Tenant::OWNER,
        other => format!("token-{other}").parse().expect("a tenant name"),
    }
}

/// Stores the guest that outputs its slice, and returns a job that runs it.
fn copy(modules: &Modules) -> JobSpec {
    let copy = Workload::from_module(fixtures::COPY.as_bytes()).expect("a module");
    let Workload::Module(module) = copy else { panic!("a module comes with its bytes") };
    let record = ModuleRecord::new(module.wasm().len() as u64, 0, "a test".to_owned());
    modules.add(&module, None, &record).expect("the quota has space");
    JobSpec::new(Workload::Stored(module.digest()))
}

fn open(directory: &Path) -> (Arc<SliceQueue>, JobSpec) {
    let sandbox = Arc::new(Sandbox::new(2).expect("the quota has space"));
    let stored = StoredModules::new(
        directory.join("modules"),
        Quota { modules_max: 10, bytes_max: 1 << 20 },
    );
    let workers = WorkerPool::new(plain_node(), sandbox.settings_digest(), Isolation::Tenant);
    let modules = Modules::in_process(sandbox.clone()).expect("a compiler");
    let modules = modules.with_store(stored).with_workers(Arc::new(workers));
    let copy = copy(&modules);
    let proofs = ProofStore::open(&directory.join("proofs"), 10 * SLICES)
        .expect("a store can be opened after a kill");
    assert_eq!(proofs.moved_aside, None, "a kill damages no store");
    let capacity = Capacity { jobs: 2, ..Capacity::of_this_machine() };
    let runner = WorkloadRunner::new(
        sandbox,
        modules,
        Arc::new(Signer::new(nodes::key(1))),
        Some(proofs.store),
        capacity,
    )
    .unwrap();
    let quota = QueueLimits { entries_max: 10 * SLICES, ..QueueLimits::default() };
    let settings = Settings { quota, slice_bytes_max: 1 << 20, jobs: 2, runs_max: 2, clock: || 0 };
    (
        SliceQueue::open(&directory.join("accepted"), runner, settings)
            .expect("a store can be opened after a kill"),
        copy,
    )
}

/// Prints a report, and starts the kill timer if `kill` names this report.
fn report(line: &str, kill: Option<(u64, u64)>) {
    static REPORTS: AtomicU64 = AtomicU64::new(0);
    print(line);
    let reports = REPORTS.fetch_add(1, Ordering::Relaxed) + 1;
    if let Some((_, after_us)) = kill.filter(|(after, _)| *after == reports) {
        die_in(after_us);
    }
}

/// Runs the role of the process that is killed.
pub fn run(role: &QueueRole) {
    if let Some((0, after_us)) = role.kill {
        die_in(after_us);
    }
    let (queue, copy) = open(&role.directory);
    std::thread::scope(|threads| {
        for submitter in 0..SUBMITTERS {
            let (queue, copy, numbers) = (
                &queue,
                &copy,
                role.submit.iter().filter(move |number| *number % SUBMITTERS == submitter),
            );
            threads.spawn(move || {
                for number in numbers {
                    let mut upload = queue.begin(&tenant(*number)).expect("the quota has space");
                    upload.write(&slice(*number)).expect("the quota has space");
                    let id = upload
                        .finish(SliceJob {
                            job: copy.clone(),
                            options: RunOptions::default(),
                            names: Default::default(),
                        })
                        .expect("the quota has space");
                    report(&format!("task {id} {number}"), role.kill);
                }
            });
        }
    });
    if !role.tasks.is_empty() {
        nodes::runtime().block_on(run_tasks(&queue, role));
    }
}

async fn run_tasks(queue: &Arc<SliceQueue>, role: &QueueRole) {
    let mut waiting = tokio::task::JoinSet::new();
    for id in role.tasks.clone() {
        let (queue, kill) = (queue.clone(), role.kill);
        waiting.spawn(async move {
            for tenant in [0, 1, 2].map(tenant) {
                if let Some(mut changes) = queue.watch(&tenant, &id) {
                    while changes.changed().await.is_ok() {}
                }
                let Some(status) = queue.status(&tenant, &id).expect("the task can be read") else {
                    continue;
                };
                let TaskPhase::Ended(TaskOutcome::Done { slice_id, .. }) = status.phase else {
                    panic!("{:?}", status.phase)
                };
                report(&format!("ended {id} {slice_id}"), kill);
            }
        });
    }
    let ended = async {
        while waiting.join_next().await.transpose().expect("no watcher panics").is_some() {}
    };
    queue.work(ended).await;
}

/// All reports, over all rounds.
#[derive(Default)]
struct Reports {
    /// Task, and the number of its slice.
    accepted: BTreeMap<TaskId, u64>,
    ended: BTreeMap<TaskId, SliceId>,
}

impl Reports {
    /// Runs the role and records its reports; returns true if the process was killed.
    fn run(&mut self, role: QueueRole) -> bool {
        let output = role::start(&Role::Queue(role)).wait_with_output().unwrap();
        for line in String::from_utf8(output.stdout).unwrap().lines() {
            let words: Vec<&str> = line.split(' ').collect();
            match words[..] {
                ["task", id, number] => {
                    self.accepted.insert(id.parse().unwrap(), number.parse().unwrap());
                }
                ["ended", id, slice_id] => {
                    let slice_id: SliceId = slice_id.parse().unwrap();
                    let before = self.ended.insert(id.parse().unwrap(), slice_id.clone());
                    assert!(
                        before.is_none_or(|before| before == slice_id),
                        "{id} has two outcomes"
                    );
                }
                _ => {}
            }
        }
        let is_killed = output.status.signal() == Some(9);
        assert!(is_killed || output.status.success(), "{:?}", output.status);
        is_killed
    }

    /// Checks the stored proofs against the reports, and returns their bytes.
    fn proofs(&self, directory: &Path) -> BTreeMap<TaskId, Vec<u8>> {
        let proofs = ProofStore::open(&directory.join("proofs"), 10 * SLICES).unwrap().store;
        let of = |(id, slice_id): (&TaskId, &SliceId)| {
            let number = self.accepted[id];
            let proof = proofs
                .proof(&tenant(number), slice_id)
                .unwrap()
                .expect("a finished task has its proof");
            assert_eq!(proof.outcome(), Outcome::Done);
            assert_eq!(proof.job().input.blake3, Digest::of(&slice(number)));
            (*id, proof.to_bytes())
        };
        self.ended.iter().map(of).collect()
    }
}

fn output(queue: &SliceQueue, tenant: &Tenant, id: &TaskId) -> Vec<u8> {
    match queue.output(tenant, id).expect("the output is not damaged") {
        TaskOutput::Held(bytes) => bytes,
        TaskOutput::File { mut file, .. } => {
            let mut bytes = Vec::new();
            file.read_to_end(&mut bytes).expect("the task can be read");
            bytes
        }
        TaskOutput::Gone => panic!("the output of {id} is not stored"),
    }
}

#[test]
fn a_killed_node_finishes_each_accepted_task_once() {
    let directory = tempfile::tempdir().unwrap();
    let (here, mut reports, mut random) = (directory.path(), Reports::default(), Random(7));
    let role = |submit, tasks, kill| QueueRole { directory: here.to_owned(), submit, tasks, kill };

    // Slices are submitted by processes that are killed meanwhile, until enough were reported
    // as accepted.
    let (mut next, mut killed_while_submitting, mut span_us) = (0, 0, 200_000);
    while (reports.accepted.len() as u64) < size(200, SLICES) || killed_while_submitting < KILLS_MIN
    {
        let numbers = (next..next + 32).collect();
        next += 32;
        let is_killed = reports.run(role(numbers, Vec::new(), Some((0, random.below(span_us)))));
        killed_while_submitting += u64::from(is_killed);
        // A kill after all work is done shows nothing, and an immediate one shows little.
        span_us = if is_killed { span_us * 5 / 4 } else { span_us * 3 / 4 };
        assert!(next < 1_000 * SLICES, "no slice is accepted");
    }
    // A random time seldom falls right after an acknowledgement, where a missing flush shows.
    for after in 1..=KILLS_MIN {
        let numbers = (next..next + 32).collect();
        next += 32;
        let is_killed = reports.run(role(numbers, Vec::new(), Some((after, 0))));
        killed_while_submitting += u64::from(is_killed);
    }

    let (mut killed, mut proofs, mut span_us) = (0, BTreeMap::new(), 1_000);
    let all: Vec<TaskId> = reports.accepted.keys().copied().collect();
    for round in 0..size(20, 150) {
        let open: Vec<TaskId> =
            all.iter().filter(|id| !reports.ended.contains_key(id)).copied().collect();
        if open.is_empty() {
            break;
        }
        // One in four is killed before its first report, perhaps while it opens the queue.
        let kill = if round % 4 == 0 {
            (0, random.below(300_000))
        } else {
            (1 + random.below(4), random.below(span_us))
        };
        killed += u64::from(reports.run(role(Vec::new(), open, Some(kill))));
        let now = reports.proofs(here);
        // If the machine finishes all work between two kills, the test shows little.
        span_us = if now.len() > proofs.len() + 20 { span_us * 3 / 4 } else { span_us * 9 / 8 + 1 };
        for (id, proof) in &proofs {
            assert_eq!(now.get(id), Some(proof), "the proof of {id} has changed");
        }
        proofs = now;
    }
    let ended_before = reports.ended.len();
    assert!(!reports.run(role(Vec::new(), all.clone(), None)), "the last process is not killed");
    assert_eq!(reports.ended.len(), all.len(), "number of finished tasks");
    let now = reports.proofs(here);
    assert!(proofs.iter().all(|(id, proof)| now[id] == *proof));
    let distinct: BTreeSet<&str> = reports.ended.values().map(SliceId::as_str).collect();
    assert_eq!(distinct.len(), all.len(), "each task has its own slice id");
    assert!(killed >= KILLS_MIN, "only {killed} kills came in time");
    let (queue, _) = open(here);
    for (id, number) in &reports.accepted {
        assert!(
            output(&queue, &tenant(*number), id) == slice(*number),
            "the output of {id} has changed"
        );
    }
    // Slices that were accepted but not reported, because the process died in between, run too.
    assert!(queue.depth().waiting <= killed_while_submitting * SUBMITTERS, "{:?}", queue.depth());
    println!(
        "queue: {killed_while_submitting} kills while slices were submitted, {killed} while tasks \
        ran; {} accepted, {ended_before} ended before the last start, 0 lost",
        all.len()
    );
}
