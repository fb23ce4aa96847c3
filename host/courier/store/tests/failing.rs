//! Tests of disks that fail for a while.

use super::*;

/// The disk fails once at each of these changes. Afterwards, all reported changes exist, and the
/// store continues.
#[test]
fn a_store_continues_after_a_disk_failure() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("courier");
    let store = CourierStore::open(&path).unwrap();
    let new = |sender: u64| receipt(&sender.to_le_bytes(), sender, 1_000 + sender);
    let submit =
        |sender: u64| store.submit(staged(&store, &sender.to_le_bytes()), &new(sender), None);
    let failing = |change: &dyn Fn() -> bool| {
        store.database.break_sync();
        assert!(!change() && store.database.check().is_err());
        assert!(!change(), "a failed store accepts no change");
        assert!(store.reopen().unwrap() && !store.reopen().unwrap());
        store.check_records(|| false).unwrap();
        assert!(change(), "a reopened store accepts changes");
    };
    (0..4).for_each(|sender| assert_eq!(submit(sender).unwrap(), SubmitResult::New));
    failing(&|| submit(4).is_ok());
    failing(&|| store.acknowledge(&acknowledgement(&new(0)).into(), 1, 2_000, None).is_ok());
    failing(&|| store.give_up(&new(1).id, "error").is_ok());
    // Each acknowledgement is in the archive once, whether or not the database recorded it as
    // archived.
    failing(&|| store.archive().is_ok());
    assert_eq!(store.archive().unwrap(), 0);
    let acknowledged = store.acknowledged_after(None, usize::MAX).unwrap();
    assert_eq!(acknowledged.len(), 1);
    drop(store);
    let store = CourierStore::open(&path).unwrap();
    store.check_records(|| false).unwrap();
    assert_eq!((store.tally().pending, store.tally().dead, store.tally().credited), (3, 1, 1));
}
