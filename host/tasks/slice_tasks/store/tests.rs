mod lost;
mod outputs;

use std::sync::atomic::AtomicU64;
use std::time::Duration;

use compute_base::digest::Digest;
use compute_jobs::job::{
    Asset, Placement, Policy, Reuse, RunOptions, RunSettings, Slice, SliceError, Tenant,
};
use compute_proof::Blob;
use compute_sandbox::digest::HashThreads;
use compute_sandbox::limits::Limits;
use compute_sandbox::{Input as _, Outcome, Priority};

use super::*;
use crate::slice_tasks::task::{TaskOutcome, TaskOutput, TaskWorkload};

const QUOTA: QueueLimits = QueueLimits {
    entries_max: 100,
    bytes_max: 1 << 30,
    finished_max: 3,
    outputs_bytes_max: 1 << 30,
};

fn open(directory: &Path) -> OpenedTasks {
    TaskStore::open(directory, QUOTA).expect("it can be opened")
}

fn refused(directory: &Path) -> String {
    match TaskStore::open(directory, QUOTA) {
        Err(error @ TaskStoreError::Damaged { .. }) => error.to_string(),
        Err(error) => panic!("{error}"),
        Ok(_) => panic!("it was opened"),
    }
}

fn task(number: u8) -> Task {
    Task {
        names: Default::default(),
        id: TaskId::from_bytes([number; 16]),
        workload: TaskWorkload::Transcode,
        limits: Limits::DEFAULT,
        options: RunOptions::default(),
        accepted_ms: u64::from(number),
    }
}

fn bytes(count: usize) -> Vec<u8> {
    (0..count).map(|at| (at * 7 % 251) as u8).collect()
}

/// An input with so many bytes of arguments.
fn with_args(count: usize) -> RunSettings {
    RunSettings { args: bytes(count).into(), ..RunSettings::default() }
}

fn staged(store: &TaskStore, slice: &[u8]) -> BlobWriter {
    let mut staged = BlobWriter::default();
    slice.chunks(1_000).for_each(|piece| store.write(&mut staged, piece).unwrap());
    staged
}

fn accept(store: &TaskStore, task: &Task, slice: &[u8]) {
    store.accept(task, &with_args(0), staged(store, slice)).unwrap();
}

fn read(slice: &Slice) -> Result<Vec<u8>, SliceError> {
    let mut open = slice.open(&HashThreads::new(1), &AtomicU64::new(0))?;
    let mut bytes = vec![0; open.len() as usize];
    open.read(0, &mut bytes).expect("it can be read");
    Ok(bytes)
}

fn done(id: &str) -> TaskOutcome {
    let output = Blob { blake3: Digest::of(b""), bytes: 0 };
    TaskOutcome::Done { slice_id: id.parse().unwrap(), outcome: Outcome::Failed(-7), output }
}

#[test]
fn accepted_tasks_are_unchanged_after_a_restart() {
    let here = tempfile::tempdir().unwrap();
    let sizes = [0, 1, 767, 768, 769, 16 << 10, (16 << 10) + 1, 3 << 20];
    let workloads = [
        TaskWorkload::Transcode,
        TaskWorkload::Inference,
        TaskWorkload::Stored(Digest::of(b"module")),
    ];
    let tasks: Vec<Task> = (0..sizes.len() as u8)
        .map(|at| Task {
            workload: workloads[usize::from(at % 3)],
            limits: Limits { gas: u64::from(at), ..Limits::DEFAULT },
            options: RunOptions {
                tenant: if at % 2 == 0 {
                    Tenant::OWNER
                } else {
                    format!("token-{at}").parse().unwrap()
                },
                id: (at % 3 == 0).then(|| format!("slice-{at}").parse().unwrap()),
                reuse: if at % 2 == 0 { Reuse::Never } else { Reuse::Allowed },
                timeout: Some(Duration::from_millis(u64::from(at))),
                policy: Policy {
                    placement: match at {
                        0 | 1 => Placement::Here,
                        2 | 3 => Placement::Anywhere,
                        more => Placement::Quorum(more.try_into().unwrap()),
                    },
                    owners: (0..at).map(|at| format!("owner-{at}").parse().unwrap()).collect(),
                    audit_one_in: u64::from(at).try_into().ok(),
                    price_max: (at > 1).then_some(at.into()),
                },
                priority: Priority::Background,
                ..RunOptions::default()
            },
            ..task(at)
        })
        .collect();
    let assets =
        |at: usize| (0..at).map(|other| Asset::new(bytes(other * 9_000))).collect::<Vec<_>>();
    let mut expected = Vec::new();
    for (at, task) in tasks.iter().enumerate() {
        let store = open(here.path()).store;
        let input = RunSettings { assets: assets(at), ..with_args(at * 100) };
        expected.push(WaitingTask {
            number: store.accept(task, &input, staged(&store, &bytes(sizes[at]))).unwrap(),
            tenant: task.options.tenant.clone(),
            id: task.id,
            bytes: sizes[at] as u64 + job_bytes(&input),
        });
    }
    let OpenedTasks { store, waiting } = open(here.path());
    assert_eq!(waiting, expected);
    for (at, task) in tasks.iter().enumerate() {
        let known = TaskInfo {
            task: task.clone(),
            input_bytes: sizes[at] as u64,
            accepted_ms: task.accepted_ms,
            ending: None,
            keeps_input: false,
        };
        assert_eq!(store.task(&task.id).unwrap(), Some(known));
        let (input, slice) = store.content(&task.id).unwrap();
        assert_eq!((&*input.args, read(&slice).unwrap()), (&*bytes(at * 100), bytes(sizes[at])));
        assert_eq!(input.limits, task.limits);
        let digests = |assets: &[Asset]| assets.iter().map(Asset::digest).collect::<Vec<_>>();
        assert_eq!(digests(&input.assets), digests(&assets(at)));
    }
    assert_eq!(store.task(&TaskId::from_bytes([99; 16])).unwrap(), None);
}

#[test]
fn the_first_outcome_is_final_and_deletes_the_input() {
    let here = tempfile::tempdir().unwrap();
    let (small, large) = (task(1), task(2));
    let nothing_kept = QueueLimits { outputs_bytes_max: 0, ..QUOTA };
    {
        let store = TaskStore::open(here.path(), nothing_kept).unwrap().store;
        accept(&store, &small, &bytes(10_000));
        accept(&store, &large, &bytes(100_000));
        assert_eq!(blob::files_in(&here.path().join("files")).unwrap().count(), 1);
        assert_eq!(store.finish(&small.id, &done("a"), None).unwrap(), done("a"));
        assert_eq!(
            store.finish(&small.id, &done("b"), None).unwrap(),
            done("a"),
            "the first counts"
        );
        let failed = TaskOutcome::failed("deadline", "it was late");
        assert_eq!(store.finish(&large.id, &failed, None).unwrap(), failed);
        assert!(matches!(store.content(&small.id), Err(TaskStoreError::TaskDamaged { .. })));
    }
    let OpenedTasks { store, waiting } = open(here.path());
    assert_eq!(waiting, []);
    assert_eq!(
        store.task(&small.id).unwrap(),
        Some(TaskInfo {
            input_bytes: 10_000,
            accepted_ms: 1,
            ending: Some(done("a")),
            task: small,
            keeps_input: false
        })
    );
    assert_eq!(
        store.task(&large.id).unwrap().unwrap().ending,
        Some(TaskOutcome::failed("deadline", "it was late"))
    );
    assert_eq!(store.database.prefixed(&[SLICE]).count(), 0, "no piece of a slice is left");
    assert_eq!(blob::files_in(&here.path().join("files")).unwrap().count(), 0, "nor its file");
}

#[test]
fn the_task_that_ended_first_is_evicted_first() {
    let here = tempfile::tempdir().unwrap();
    for number in 0..6 {
        let store = open(here.path()).store;
        accept(&store, &task(number), b"slice");
    }
    for number in [5, 0, 4, 1, 2] {
        let store = open(here.path()).store;
        store.finish(&task(number).id, &done("a"), None).unwrap();
    }
    let store = open(here.path()).store;
    let known =
        |number: u8| store.task(&task(number).id).unwrap().map(|known| known.ending.is_some());
    assert_eq!(
        [0, 1, 2, 3, 4, 5].map(known),
        [None, Some(true), Some(true), Some(false), Some(true), None],
        "three ended tasks remain, and all tasks that have not ended"
    );
}

#[test]
fn files_of_a_dead_process_are_removed() {
    let here = tempfile::tempdir().unwrap();
    let files = here.path().join("files");
    accept(&open(here.path()).store, &task(1), &bytes(20_000));
    let kept = files.join(format!("{}.slice", task(1).id));
    let left =
        [format!("{}.slice", task(2).id), format!("{}.assets", task(2).id), "staged/x".to_owned()];
    left.iter().for_each(|name| std::fs::write(files.join(name), b"left").unwrap());
    let store = open(here.path()).store;
    assert!(left.iter().all(|name| !files.join(name).exists()) && kept.exists());
    assert_eq!(read(&store.content(&task(1).id).unwrap().1).unwrap(), bytes(20_000));
}

/// Changes the database without the store.
fn tamper(directory: &Path, change: impl FnOnce(&Database, &mut WriteBatch)) {
    let database = Database::open(&directory.join("queue"), FORMER).unwrap();
    let mut batch = WriteBatch::default();
    change(&database, &mut batch);
    database.flush(database.apply(batch).unwrap()).unwrap();
}

#[test]
fn a_damaged_store_is_not_replaced() {
    let here = tempfile::tempdir().unwrap();
    accept(&open(here.path()).store, &task(1), &bytes(20_000));
    accept(&open(here.path()).store, &task(2), &bytes(100));
    let record = |database: &Database| database.get(&key(RECORD, 1)).unwrap().unwrap().to_vec();
    let mut kept = Vec::new();
    tamper(here.path(), |database, batch| {
        kept = record(database);
        let mut flipped = kept.clone();
        flipped[40] ^= 1;
        batch.insert(key(RECORD, 1), flipped);
    });
    assert!(refused(here.path()).contains("a record is damaged"));
    tamper(here.path(), |_, batch| batch.remove(key(RECORD, 1)));
    assert!(refused(here.path()).contains("records are missing"));
    tamper(here.path(), |_, batch| batch.insert(key(RECORD, 1), kept));
    assert_eq!(open(here.path()).waiting.len(), 2, "nothing was done to it");
    std::fs::rename(here.path().join("queue"), here.path().join("elsewhere")).unwrap();
    assert!(refused(here.path()).contains("its log is missing"));
    std::fs::remove_file(here.path().join("queue.end")).unwrap();
    assert!(refused(here.path()).contains("its database is empty"));
}

#[test]
fn changed_input_bytes_are_not_run() {
    let here = tempfile::tempdir().unwrap();
    {
        let store = open(here.path()).store;
        accept(&store, &task(1), &bytes(2_000));
        accept(&store, &task(2), &bytes(20_000));
        store.accept(&task(3), &with_args(20_000), BlobWriter::default()).unwrap();
        accept(&store, &task(4), &bytes(20_000));
    }
    tamper(here.path(), |database, batch| {
        let (key, piece) = database.prefixed(&[SLICE]).next().unwrap().unwrap();
        batch.insert(key, piece.iter().rev().copied().collect::<Vec<u8>>());
    });
    let file = |number: u8, extension: &str| {
        here.path().join(format!("files/{}.{extension}", task(number).id))
    };
    std::fs::write(
        file(2, "slice"),
        bytes(20_000).iter().map(|byte| byte ^ 1).collect::<Vec<u8>>(),
    )
    .unwrap();
    std::fs::write(file(3, "assets"), bytes(20_000)).unwrap();
    std::fs::remove_file(file(4, "slice")).unwrap();
    let store = open(here.path()).store;
    assert!(matches!(store.content(&task(1).id), Err(TaskStoreError::TaskDamaged { .. })));
    let (_, slice) = store.content(&task(2).id).unwrap();
    assert!(matches!(read(&slice), Err(SliceError::Changed { .. })));
    assert!(matches!(store.content(&task(3).id), Err(TaskStoreError::TaskDamaged { .. })));
    assert!(matches!(
        store.content(&task(4).id),
        Err(TaskStoreError::Storage(StorageError::File { .. }))
    ));
    assert_eq!(TaskStore::inspect(here.path()).unwrap().len(), 4);
}
