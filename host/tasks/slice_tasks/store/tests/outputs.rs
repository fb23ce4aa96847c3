//! Tests of stored outputs and their eviction.

use std::io::Read as _;

use super::*;

/// Small limits: finished tasks, and bytes of outputs.
const SMALL: QueueLimits = QueueLimits { finished_max: 6, outputs_bytes_max: 100_000, ..QUOTA };

fn open_with(directory: &Path, quota: QueueLimits) -> Arc<TaskStore> {
    TaskStore::open(directory, quota).unwrap().store
}

pub fn done_with(output: &[u8]) -> TaskOutcome {
    let output = Blob { blake3: Digest::of(output), bytes: output.len() as u64 };
    TaskOutcome::Done { slice_id: "a".parse().unwrap(), outcome: Outcome::Done, output }
}

/// Accepts a task of this token, and ends it with this output.
fn end(store: &Arc<TaskStore>, token: &str, number: u8, output: &[u8]) {
    let options = RunOptions { tenant: token.parse().unwrap(), ..RunOptions::default() };
    let task = Task { options, ..task(number) };
    accept(store, &task, b"slice");
    assert_eq!(
        store.finish(&task.id, &done_with(output), Some(output)).unwrap(),
        done_with(output)
    );
}

/// Returns the output if it is stored.
fn output(store: &TaskStore, number: u8) -> Option<Vec<u8>> {
    match store.output(&task(number).id).unwrap() {
        TaskOutput::Held(bytes) => Some(bytes),
        TaskOutput::File { mut file, bytes } => {
            let mut all = Vec::new();
            file.read_to_end(&mut all).unwrap();
            assert_eq!(all.len() as u64, bytes);
            Some(all)
        }
        TaskOutput::Gone => None,
    }
}

/// Returns the tasks below `count` whose outputs are stored.
fn kept(store: &TaskStore, count: u8) -> Vec<u8> {
    (0..count).filter(|number| output(store, *number).is_some()).collect()
}

fn known(store: &TaskStore, count: u8) -> Vec<u8> {
    (0..count).filter(|number| store.task(&task(*number).id).unwrap().is_some()).collect()
}

/// Returns the number of outputs on disk: values in the database, and files.
fn on_disk(store: &TaskStore) -> (usize, usize) {
    let files = blob::files_in(&store.files_directory()).unwrap();
    (store.database.prefixed(&[OUTPUT]).count(), files.filter(|(_, what)| *what == OUTPUT).count())
}

#[test]
fn outputs_are_unchanged_after_a_restart() {
    let here = tempfile::tempdir().unwrap();
    let sizes = [0, 1, 768, 769, 16 << 10, (16 << 10) + 1, 3 << 20];
    let quota = QueueLimits { finished_max: 100, ..QUOTA };
    {
        let store = open_with(here.path(), quota);
        (0..).zip(sizes).for_each(|(number, size)| end(&store, "a", number, &bytes(size)));
        let other = bytes(5);
        let again = store.finish(&task(6).id, &done_with(&other), Some(&other)).unwrap();
        assert_eq!(again, done_with(&bytes(3 << 20)), "the first counts");
    }
    let store = open_with(here.path(), quota);
    for (number, size) in (0..).zip(sizes) {
        assert!(output(&store, number) == Some(bytes(size)), "{size} bytes");
        let known = store.task(&task(number).id).unwrap().unwrap();
        assert_eq!(known.ending, Some(done_with(&bytes(size))));
    }
    assert_eq!(store.output_bytes(), sizes.iter().sum::<usize>() as u64);
    assert_eq!(on_disk(&store), (4, 2), "an empty one takes nothing");
}

#[test]
fn an_evicted_output_leaves_the_task_known() {
    let here = tempfile::tempdir().unwrap();
    let store = open_with(here.path(), SMALL);
    end(&store, "modest", 0, &bytes(10_000));
    end(&store, "modest", 1, &bytes(20_000));
    end(&store, "greedy", 2, &bytes(10_000));
    end(&store, "greedy", 3, &bytes(50_000));
    assert_eq!((kept(&store, 4), on_disk(&store)), (vec![0, 1, 2, 3], (2, 2)));
    end(&store, "greedy", 4, &bytes(40_000));
    let is_left = |store: &TaskStore| {
        assert_eq!((kept(store, 5), known(store, 5)), (vec![0, 1, 4], vec![0, 1, 2, 3, 4]));
        assert_eq!((store.output_bytes(), on_disk(store)), (70_000, (1, 2)));
        assert_eq!(
            store.task(&task(3).id).unwrap().unwrap().ending,
            Some(done_with(&bytes(50_000)))
        );
    };
    is_left(&store);
    drop(store);
    is_left(&open_with(here.path(), SMALL));
}

#[test]
fn an_evicted_task_loses_its_output() {
    let here = tempfile::tempdir().unwrap();
    let store = open_with(here.path(), SMALL);
    end(&store, "modest", 0, &bytes(10_000));
    for number in 1..10 {
        end(&store, "greedy", number, &bytes(if number % 2 == 0 { 1_000 } else { 17_000 }));
    }
    let is_left = |store: &TaskStore| {
        assert_eq!(
            (known(store, 10), kept(store, 10)),
            (vec![0, 5, 6, 7, 8, 9], vec![0, 5, 6, 7, 8, 9])
        );
        assert_eq!((store.output_bytes(), on_disk(store)), (63_000, (3, 3)));
    };
    is_left(&store);
    drop(store);
    is_left(&open_with(here.path(), SMALL));
}

#[test]
fn an_output_above_the_quota_is_not_stored() {
    let here = tempfile::tempdir().unwrap();
    let store = open_with(here.path(), SMALL);
    end(&store, "a", 0, &bytes(10_000));
    end(&store, "a", 1, &bytes(100_001));
    let not_at_hand = task(2);
    accept(&store, &not_at_hand, b"slice");
    store.finish(&not_at_hand.id, &done_with(b"what it was"), None).unwrap();
    assert_eq!((kept(&store, 3), on_disk(&store), store.output_bytes()), (vec![0], (1, 0), 10_000));
}

#[test]
fn a_lower_quota_evicts_when_the_store_opens() {
    let here = tempfile::tempdir().unwrap();
    {
        let store = open_with(here.path(), QueueLimits { finished_max: 10, ..QUOTA });
        (0..8).for_each(|number| end(&store, "a", number, &bytes(20_000)));
    }
    let store = open_with(here.path(), SMALL);
    assert_eq!((known(&store, 8), kept(&store, 8)), (vec![2, 3, 4, 5, 6, 7], vec![3, 4, 5, 6, 7]));
    assert_eq!((store.output_bytes(), on_disk(&store)), (100_000, (0, 5)));
}

/// The quota and its accounting hold under concurrent endings.
#[test]
fn tasks_that_end_together_stay_within_the_quota() {
    let here = tempfile::tempdir().unwrap();
    let store = open_with(here.path(), SMALL);
    std::thread::scope(|scope| {
        for thread in 0..4 {
            let store = &store;
            let ends = move |at: u8| {
                end(
                    store,
                    &format!("token-{thread}"),
                    thread * 8 + at,
                    &bytes(9_000 * usize::from(at)),
                )
            };
            scope.spawn(move || (0..8).for_each(ends));
        }
    });
    let (all, outputs) = (known(&store, 32), kept(&store, 32));
    assert!(
        all.len() == 6 && !outputs.is_empty() && store.output_bytes() <= 100_000,
        "{all:?}, {outputs:?}"
    );
    drop(store);
    let store = open_with(here.path(), SMALL);
    assert_eq!((known(&store, 32), kept(&store, 32)), (all, outputs));
}

/// A process that died can leave an output whose task has not ended, or one that should have been
/// evicted.
#[test]
fn unneeded_output_files_are_removed_when_the_store_opens() {
    let here = tempfile::tempdir().unwrap();
    let files = here.path().join("files");
    let named =
        |number: u8, extension: &str| files.join(format!("{}.{extension}", task(number).id));
    {
        let store = open_with(here.path(), QUOTA);
        end(&store, "a", 0, &bytes(20_000));
        end(&store, "a", 1, &bytes(10));
        accept(&store, &task(2), &bytes(20_000));
    }
    let left = [named(2, "output"), named(3, "output"), named(0, "slice"), named(0, "assets")];
    left.iter().for_each(|path| std::fs::write(path, b"left").unwrap());
    let OpenedTasks { store, waiting } = open(here.path());
    assert_eq!(left.iter().filter(|path| path.exists()).count(), 0);
    assert!(waiting.len() == 1 && named(2, "slice").exists() && named(0, "output").exists());
    store.finish(&task(2).id, &done_with(&bytes(30_000)), Some(&bytes(30_000))).unwrap();
    assert!(output(&store, 0) == Some(bytes(20_000)) && output(&store, 2) == Some(bytes(30_000)));
}

#[test]
fn a_damaged_output_is_an_error() {
    let here = tempfile::tempdir().unwrap();
    let file = |number: u8| here.path().join(format!("files/{}.output", task(number).id));
    {
        let store = open_with(here.path(), QueueLimits { finished_max: 100, ..QUOTA });
        (0..5).for_each(|number| end(&store, "a", number, &bytes(20_000)));
        (5..8).for_each(|number| end(&store, "a", number, &bytes(2_000)));
    }
    let flipped: Vec<u8> = bytes(20_000).iter().map(|byte| byte ^ 1).collect();
    std::fs::write(file(0), flipped).unwrap();
    std::fs::write(file(1), bytes(19_999)).unwrap();
    std::fs::write(file(2), bytes(20_001)).unwrap();
    std::fs::remove_file(file(3)).unwrap();
    tamper(here.path(), |database, batch| {
        let held: Vec<_> = database.prefixed(&[OUTPUT]).map(Result::unwrap).collect();
        assert_eq!(held.len(), 3);
        batch.remove(&held[0].0);
        batch.insert(&held[1].0, held[1].1.iter().rev().copied().collect::<Vec<u8>>());
    });
    let store = open_with(here.path(), QueueLimits { finished_max: 100, ..QUOTA });
    let damaged = |number: u8| match store.output(&task(number).id) {
        Err(TaskStoreError::OutputDamaged { path }) => path,
        read => panic!("{number}: {read:?}"),
    };
    assert_eq!([0, 1, 2, 3].map(damaged), [0, 1, 2, 3].map(file));
    assert_eq!([5, 6].map(damaged), [(); 2].map(|()| here.path().join("queue")));
    assert!(output(&store, 4) == Some(bytes(20_000)) && output(&store, 7) == Some(bytes(2_000)));
    assert!(matches!(store.output(&task(99).id), Ok(TaskOutput::Gone)));
}

/// Returns the tasks below `count` whose input can still be read.
fn with_input(store: &TaskStore, count: u8) -> Vec<u8> {
    (0..count).filter(|number| store.content(&task(*number).id).is_ok()).collect()
}

#[test]
fn the_input_of_a_failed_task_is_kept_like_an_output() {
    let here = tempfile::tempdir().unwrap();
    let quota = QueueLimits { finished_max: 9, outputs_bytes_max: 640_000, ..QUOTA };
    let store = open_with(here.path(), quota);
    let failed = TaskOutcome::failed("cancelled", "");
    let trapped = TaskOutcome::Done {
        slice_id: "a".parse().unwrap(),
        outcome: Outcome::OutOfGas,
        output: Blob { blake3: Digest::of(b""), bytes: 0 },
    };
    // The third is longer than a sixteenth of the limit.
    let ends = [(20, &failed), (30_000, &trapped), (50_000, &failed), (10, &done_with(b""))];
    for (number, (size, ending)) in (0..).zip(ends) {
        accept(&store, &task(number), &bytes(size));
        store.finish(&task(number).id, ending, None).unwrap();
    }
    assert_eq!(with_input(&store, 4), [0, 1]);
    drop(store);

    let store = open_with(here.path(), quota);
    assert_eq!((with_input(&store, 4), store.output_bytes()), (vec![0, 1], 30_020));
    let files = || blob::files_in(&store.files_directory()).unwrap().count();
    assert_eq!(files(), 1);
    let output = bytes(620_000);
    accept(&store, &task(4), b"");
    store.finish(&task(4).id, &done_with(&output), Some(&output)).unwrap();
    assert_eq!((with_input(&store, 5), files()), (vec![], 1), "the output takes their place");
}
