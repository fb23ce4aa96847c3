//! Tests of the checks that find damaged and lost records.

use std::sync::atomic::{AtomicBool, Ordering};

use super::*;

#[test]
fn a_database_that_has_lost_its_latest_changes_is_not_opened() {
    let directory = tempfile::tempdir().unwrap();
    let copy = directory.path().join("before");
    let path = directory.path().join("courier");
    let submit = |sender| {
        let store = CourierStore::open(&path).unwrap();
        store.submit(staged(&store, b"bundle"), &receipt(b"bundle", sender, 1_000), None).unwrap();
    };
    submit(1);
    std::fs::create_dir(&copy).unwrap();
    for file in std::fs::read_dir(path.join("queue"))
        .unwrap()
        .map(Result::unwrap)
        .filter(|file| file.path().is_file())
    {
        std::fs::copy(file.path(), copy.join(file.file_name())).unwrap();
    }
    submit(2);
    std::fs::remove_dir_all(path.join("queue")).unwrap();
    std::fs::rename(&copy, path.join("queue")).unwrap();
    let Err(error) = CourierStore::open(&path) else { panic!("the store was opened") };
    assert!(
        error.to_string().contains("of its log are lost")
            && error.to_string().contains("courier fsck"),
        "{error}"
    );
    let report = CourierStore::fsck(&path).unwrap();
    assert_eq!((report.receipts, report.is_intact()), (2, true), "{report:?}");
}

/// A sidecar that cannot be read ends the first rebuild in the middle, as a kill would.
#[test]
fn an_interrupted_rebuild_is_not_taken_for_a_whole_one() {
    let directory = tempfile::tempdir().unwrap();
    let store = CourierStore::open(directory.path()).unwrap();
    let submit = |sender: u64| {
        let bundle = sender.to_le_bytes();
        store.submit(staged(&store, &bundle), &receipt(&bundle, sender, 1_000), None).unwrap();
        store.bundles.sidecar_path(&Digest::of(&bundle))
    };
    let last = (0..9).map(submit).max().unwrap();
    drop(store);
    let (queue, aside) = (directory.path().join("queue"), directory.path().join("aside"));
    std::fs::remove_dir_all(&queue).unwrap();
    std::fs::rename(&last, &aside).unwrap();
    std::fs::create_dir(&last).unwrap();
    CourierStore::fsck(directory.path()).unwrap_err();
    std::fs::remove_dir(&last).unwrap();
    std::fs::rename(&aside, &last).unwrap();
    let opened = CourierStore::open(directory.path()).map(|store| store.tally().pending);
    assert!(matches!(opened, Err(CourierStoreError::Damaged { .. })), "{opened:?}");
    let report = CourierStore::fsck(directory.path()).unwrap();
    assert_eq!((report.receipts, report.is_intact()), (9, true), "{report:?}");
}

#[test]
fn fsck_detects_a_missing_record_or_index_entry() {
    for lost in [keys::RECEIPT, keys::QUEUE, keys::PENDING, keys::NEEDS, keys::BREAKER] {
        let directory = tempfile::tempdir().unwrap();
        let store = CourierStore::open(directory.path()).unwrap();
        for sender in 0..5 {
            store
                .submit(staged(&store, b"bundle"), &receipt(b"bundle", sender, 1_000), None)
                .unwrap();
        }
        store.check_records(|| false).unwrap();
        let (key, _) = store.database.prefixed(&[lost]).next().unwrap().unwrap();
        let mut batch = WriteBatch::default();
        batch.remove(key);
        store.database.apply(batch).unwrap();
        assert!(
            matches!(store.check_records(|| false), Err(CourierStoreError::Damaged { .. })),
            "{}",
            lost as char
        );
        drop(store);
        let report = CourierStore::fsck(directory.path()).unwrap();
        assert_eq!((report.receipts, report.is_intact()), (5, true), "{report:?}");
        assert!(!report.done.is_empty());
    }
}

/// Checks run while three threads change the records. No check reports a false problem, and a real
/// loss is found.
#[test]
fn a_check_during_changes_finds_only_real_losses() {
    const CHECKS: usize = 20;
    let directory = tempfile::tempdir().unwrap();
    let store = CourierStore::open(directory.path()).unwrap();
    let add = |sender: u64| {
        let bundle = sender.to_le_bytes();
        let new = receipt(&bundle, sender, 1_000 + sender);
        store.submit(staged(&store, &bundle), &new, None).unwrap();
        new
    };
    // More records than one group of the scan, of either kind.
    let ids: Vec<ReceiptId> = (0..600).map(|sender| add(sender).id).collect();
    let is_over = AtomicBool::new(false);
    let (intact, lossy) = std::thread::scope(|scope| {
        for thread in 1..4 {
            let (store, is_over, add) = (&store, &is_over, &add);
            scope.spawn(move || {
                for number in 0.. {
                    if is_over.load(Ordering::Relaxed) {
                        return;
                    }
                    let receipt = add(1_000_000 * thread + number);
                    let model = &mut StoreModel::default();
                    model.receive(store, &receipt);
                    match number % 3 {
                        0 => drop(store.drop_receipt(&receipt.id).unwrap()),
                        1 => drop(
                            store
                                .acknowledge(&acknowledgement(&receipt).into(), 1, 2_000, None)
                                .unwrap()
                                .is_some(),
                        ),
                        _ => store.give_up(&receipt.id, "error").unwrap(),
                    }
                    store.archive().unwrap();
                }
            });
        }
        let intact: Vec<_> = (0..CHECKS).map(|_| store.check(|| false)).collect();
        // A record that sled lost silently.
        let mut batch = WriteBatch::default();
        batch.remove(keys::receipt(&ids[300]));
        let lossy = store.database.apply(batch).map(|_| store.check(|| false).unwrap());
        is_over.store(true, Ordering::Relaxed);
        (intact, lossy.unwrap())
    });
    for report in intact.into_iter().map(Result::unwrap) {
        assert!(
            report.is_intact() && report.done.is_empty() && report.receipts >= 600,
            "{report:?}"
        );
    }
    assert!(!lossy.is_intact() && lossy.problems[0].contains("stop the node first"), "{lossy:?}");
}

#[test]
fn a_bundle_that_is_removed_during_a_check_is_no_problem() {
    let directory = tempfile::tempdir().unwrap();
    let store = CourierStore::open(directory.path()).unwrap();
    let missing = receipt(b"bundle", 1, 1_000);
    for (is_needed, is_intact, problems) in [(false, None, 0), (true, Some(false), 1)] {
        let mut report = FsckReport::default();
        let checked = store.is_intact(
            &store.bundles,
            &missing.bundle,
            "receipt",
            &missing.id,
            || Ok(is_needed),
            &mut report,
        );
        assert_eq!((checked.unwrap(), report.problems_count), (is_intact, problems));
    }
}
