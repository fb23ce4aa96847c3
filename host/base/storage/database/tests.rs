//! Tests of databases on failing disks.

use super::*;

fn flush(database: &Database, sequence: u64) -> Result<(), StorageError> {
    database.flush(sequence, database.epoch(), || (sequence + 1, ()), |()| Ok(()))
}

fn put(database: &Database, key: &[u8]) {
    let mut batch = Batch::default();
    batch.insert(key, b"value");
    database.apply(batch).unwrap();
}

#[test]
fn a_failed_write_is_never_reported_as_durable() {
    let directory = tempfile::tempdir().unwrap();
    let database = Database::open(&directory.path().join("database"), 1).unwrap();
    flush(&database, 0).unwrap();
    // `/dev/null` cannot be synced.
    let log = database.break_sync();
    flush(&database, 1).unwrap_err();
    // Linux reports a failed write once. The next sync succeeds.
    database.open.write().as_mut().unwrap().log = log;
    let error = flush(&database, 1).unwrap_err();
    assert!(error.to_string().contains("cannot use the store"), "{error}");
    assert!(database.is_flushed(0) && !database.is_flushed(1) && database.has_failed());
    flush(&database, 0).unwrap();
    database.check().unwrap_err();
}

#[test]
fn a_reopened_database_reports_unsynced_changes_as_lost() {
    let directory = tempfile::tempdir().unwrap();
    let database = Database::open(&directory.path().join("database"), 1).unwrap();
    put(&database, b"before");
    flush(&database, 0).unwrap();
    put(&database, b"unsure");
    let unsure = database.epoch();
    database.break_sync();
    flush(&database, 1).unwrap_err();
    database.apply(Batch::default()).unwrap_err();
    database.reopen().unwrap();
    assert!(!database.has_failed());
    assert_eq!(database.get(b"before").unwrap().as_deref(), Some(&b"value"[..]));
    database.set_flushed(1);
    // The old change is reported lost even if a new change has its number and is on disk.
    put(&database, b"after");
    flush(&database, 1).unwrap();
    let error = database.flush(1, unsure, || (2, ()), |()| Ok(())).unwrap_err();
    assert!(error.to_string().contains("may be lost"), "{error}");
    flush(&database, 0).unwrap();
    drop(database);
    let database = Database::open(&directory.path().join("database"), 1).unwrap();
    assert!(database.get(b"after").unwrap().is_some());
}

#[test]
fn a_failed_journal_write_fails_the_flush_until_reopening() {
    let directory = tempfile::tempdir().unwrap();
    let database = Database::open(&directory.path().join("database"), 1).unwrap();
    let full = |()| Err(StorageError::Failed { path: PathBuf::new(), message: "full".to_owned() });
    database.flush(0, database.epoch(), || (1, ()), full).unwrap_err();
    assert!(!database.is_flushed(0));
    flush(&database, 0).unwrap_err();
    database.reopen().unwrap();
    flush(&database, 0).unwrap();
    assert!(database.is_flushed(0));
}

#[test]
fn a_failed_reopening_is_retried_later() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("database");
    let database = Database::open(&path, 1).unwrap();
    put(&database, b"key");
    flush(&database, 0).unwrap();
    database.break_sync();
    flush(&database, 1).unwrap_err();
    std::fs::rename(&path, directory.path().join("elsewhere")).unwrap();
    std::fs::write(&path, b"not a database").unwrap();
    database.reopen().unwrap_err();
    database.get(b"key").unwrap_err();
    assert!(database.prefixed(b"k").next().unwrap().is_err());
    std::fs::remove_file(&path).unwrap();
    std::fs::rename(directory.path().join("elsewhere"), &path).unwrap();
    database.failed.lock().as_mut().unwrap().reopened = None;
    database.reopen().unwrap();
    assert!(database.get(b"key").unwrap().is_some());
}

/// Runs a test that would otherwise hang if it failed.
fn within_a_minute(test: impl FnOnce() + Send + 'static) {
    let (done, wait) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        test();
        done.send(()).unwrap();
    });
    wait.recv_timeout(Duration::from_secs(60)).expect("the test ends");
}

/// Lets `work` fail to write a blob, in a page that the next access splits into two blobs.
fn reopens_after_a_failed_blob(work: fn(&Database) -> StorageError) {
    within_a_minute(move || {
        let directory = tempfile::tempdir().unwrap();
        let (path, aside) = (directory.path().join("database"), directory.path().join("aside"));
        let database = Database::open(&path, 1).unwrap();
        let mut batch = Batch::default();
        (0..16).for_each(|number| batch.insert(&[b'k', number], vec![number; 4_000]));
        database.apply(batch).unwrap();
        flush(&database, 0).unwrap();

        std::fs::rename(path.join("blobs"), &aside).unwrap();
        for error in [work(&database), flush(&database, 1).unwrap_err()] {
            assert!(error.to_string().contains("No such file"), "{error}");
        }
        std::fs::rename(&aside, path.join("blobs")).unwrap();

        database.reopen().unwrap();
        assert_eq!(database.prefixed(b"k").map(Result::unwrap).count(), 16);
        put(&database, b"after");
        flush(&database, 1).unwrap();
        drop(database);
        assert!(Database::open(&path, 1).unwrap().get(b"after").unwrap().is_some());
    });
}

#[test]
fn a_database_reopens_after_a_batch_fails_to_write_a_blob() {
    reopens_after_a_failed_blob(|database| {
        let mut batch = Batch::default();
        batch.insert(b"key", b"value");
        database.apply(batch).unwrap_err()
    });
}

#[test]
fn a_database_reopens_after_a_read_fails_to_write_a_blob() {
    reopens_after_a_failed_blob(|database| database.get(b"key").unwrap_err());
    reopens_after_a_failed_blob(|database| database.prefixed(b"k").next().unwrap().unwrap_err());
}
