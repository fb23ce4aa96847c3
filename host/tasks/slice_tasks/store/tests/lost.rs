//! Tests of lost batches, and of disks that fail for a while.

use super::*;

#[test]
fn a_lost_batch_changes_at_most_one_task() {
    let mut changed = HashSet::new();
    for at in (0..).step_by(150) {
        let here = tempfile::tempdir().unwrap();
        let all = |store: &TaskStore| [0, 1, 2, 3].map(|it| store.task(&task(it).id).unwrap());
        let store = open(here.path()).store;
        (0..4).for_each(|number| accept(&store, &task(number), b"slice"));
        store.finish(&task(1).id, &done("a"), Some(b"")).unwrap();
        let before = all(&store);
        drop(store);
        let mut log = std::fs::read(here.path().join("queue/log-1")).unwrap();
        let Some(byte) = log.get_mut(at) else { break };
        *byte ^= 1;
        std::fs::write(here.path().join("queue/log-1"), log).unwrap();
        std::fs::remove_dir_all(here.path().join("queue/index")).unwrap();

        accept(&open(here.path()).store, &task(9), b"");
        let store = open(here.path()).store;
        changed.insert(before.iter().zip(&all(&store)).filter(|(was, is)| was != is).count());
        assert_eq!(read(&store.content(&task(9).id).unwrap().1).unwrap(), b"", "byte {at}");
    }
    assert_eq!(changed, [0, 1].into());
}

#[test]
fn a_reopened_store_has_exactly_the_reported_tasks() {
    let here = tempfile::tempdir().unwrap();
    let store = open(here.path()).store;
    accept(&store, &task(1), &bytes(20_000));
    accept(&store, &task(2), &bytes(100));
    let half = staged(&store, &bytes(30_000));

    store.database.break_sync();
    assert!(store.accept(&task(3), &with_args(0), BlobWriter::default()).is_err());
    assert!(store.finish(&task(1).id, &done("a"), None).is_err(), "until it is mended");
    assert!(store.database.check().is_err());

    assert!(store.reopen().unwrap() && store.database.check().is_ok() && !store.reopen().unwrap());
    assert_eq!(store.task(&task(3).id).unwrap(), None);
    assert_eq!(store.finish(&task(1).id, &done("a"), None).unwrap(), done("a"));
    store.accept(&task(4), &with_args(0), half).unwrap();
    accept(&store, &task(5), b"slice");
    drop(store);
    let OpenedTasks { store, waiting } = open(here.path());
    assert_eq!(
        waiting.iter().map(|waiting| waiting.id).collect::<Vec<_>>(),
        [2, 4, 5].map(|number| task(number).id)
    );
    assert_eq!(store.task(&task(1).id).unwrap().unwrap().ending, Some(done("a")));
}
