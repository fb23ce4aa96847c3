//! Tests of one database. `tests/crash/sweep.rs` fails the calls of a whole node.

mod on_use;

use std::collections::BTreeMap;
use std::fs;

use proptest::prelude::*;

use super::files::copy_entries;
use super::migration::{FORMER_SEGMENT_BYTES, STUB, VERSION_KEY};
use super::sled_file::{SledFile, open_sled, wait_for_lock};
use super::*;
use crate::storage::encode;

pub type Records = BTreeMap<Vec<u8>, Vec<u8>>;

pub fn place() -> (tempfile::TempDir, PathBuf) {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("database");
    (directory, path)
}

fn open(path: &Path) -> Database {
    Database::open(path, FormerLayout::default()).unwrap()
}

fn put(database: &Database, key: &[u8], value: &[u8]) -> Change {
    let mut batch = WriteBatch::default();
    batch.insert(key, value);
    database.apply(batch).unwrap()
}

fn plain(pair: Result<KeyValue, StorageError>) -> (Vec<u8>, Vec<u8>) {
    pair.map(|(key, value)| (key.to_vec(), value.to_vec())).unwrap()
}

fn records(database: &Database) -> Records {
    database.prefixed(b"k").map(plain).collect()
}

pub fn flip(path: &Path, at: usize) {
    let mut bytes = fs::read(path).unwrap();
    bytes[at] ^= 1;
    fs::write(path, bytes).unwrap();
}

/// Replaces the index by one of 0.6.0 or 0.7.0.
pub fn write_former_index(path: &Path, records: &Records) {
    fs::remove_dir_all(path.join("index")).unwrap();
    let mut sled = SledFile::open(&path.join("index")).unwrap();
    records.iter().for_each(|(key, value)| sled.set(key, Some(value)).unwrap());
    sled.flush().unwrap();
    fs::write(path.join("index/closed"), b"").unwrap();
}

/// Stores five batches of two records, and returns them with the end of each batch.
fn five_batches(path: &Path) -> (Records, Vec<u64>) {
    let (database, mut ends) = (open(path), Vec::new());
    for (number, bytes) in (0..).zip([10, 40_000, 0, 3_000, 100]) {
        let mut batch = WriteBatch::default();
        (0..2).for_each(|half| batch.insert([b'k', number, half], vec![number + 9; bytes]));
        database.flush(database.apply(batch).unwrap()).unwrap();
        ends.push(database.writer.lock().log.bytes);
    }
    (records(&database), ends)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn a_database_is_a_map_through_restarts_crashes_and_compactions(
        steps in prop::collection::vec((0..12, prop::collection::vec((
            prop::collection::vec(prop::sample::select(&[0, 1, 255][..]), 0..4),
            prop::option::of(prop::sample::select(&[0, 9, 2_047, 2_048, 4_096, 70_000][..])),
        ), 0..12)), 1..12),
    ) {
        let ((_directory, path), mut model) = (place(), Records::new());
        let mut database = open(&path);
        for (step, (event, changes)) in steps.into_iter().enumerate() {
            let mut batch = WriteBatch::default();
            for (key, bytes) in changes {
                let key = [b"k", &key[..]].concat();
                if let Some(bytes) = bytes {
                    let value: Vec<u8> = (step..step + bytes).map(|at| (at % 251) as u8).collect();
                    batch.insert(&key, &value);
                    model.insert(key, value);
                } else {
                    batch.remove(&key);
                    model.remove(&key);
                }
            }
            database.flush(database.apply(batch).unwrap()).unwrap();
            if event == 0 {
                database.shrink().unwrap();
            } else if event < 4 {
                drop(database);
                match event {
                    1 => fs::remove_dir_all(path.join("index")).unwrap(),
                    2 => fs::remove_file(EndFile::path(&path)).unwrap(),
                    _ => {}
                }
                database = open(&path);
            }
            for prefix in [&b"k"[..], b"k\0", b"k\xff"] {
                let expected = model.clone().into_iter().filter(|it| it.0.starts_with(prefix));
                let expected: Vec<_> = expected.collect();
                let mut range = database.prefixed(prefix).map(plain);
                let mut found: Vec<_> = range.by_ref().take(step).collect();
                found.extend(range.rev().collect::<Vec<_>>().into_iter().rev());
                prop_assert!(found == expected, "step {}", step);
            }
        }
    }

    #[test]
    fn damage_costs_nothing_in_one_copy_and_its_batch_in_both(
        batch in 0..5_usize,
        within: prop::sample::Index,
        is_cut: bool,
        has_index: bool,
    ) {
        let (_directory, path) = place();
        let (mut expected, ends) = five_batches(&path);
        let start = if batch == 0 { 0 } else { ends[batch - 1] as usize };
        let (log, at) = (path.join("log-1"), start + within.index(ends[batch] as usize - start));
        match is_cut {
            true => fs::write(&log, &fs::read(&log).unwrap()[..at]).unwrap(),
            false => flip(&log, at),
        }
        prop_assert!(DatabaseFiles(&path).check_log().is_err());
        if !has_index {
            fs::remove_dir_all(path.join("index")).unwrap();
            expected.retain(|key, _| key[1] < batch as u8 || key[1] > batch as u8 && !is_cut);
        }
        // A loss is reported until it is accepted.
        for _ in 0..2 {
            let database = open(&path);
            prop_assert!(records(&database) == expected);
            prop_assert_eq!(database.loss().unwrap().is_none(), has_index);
        }
        DatabaseFiles(&path).check_log().unwrap();
    }
}

#[test]
fn an_index_of_an_earlier_release_repairs_the_log() {
    for is_damaged in [false, true] {
        let (_directory, path) = place();
        let (expected, _) = five_batches(&path);
        write_former_index(&path, &expected);
        if is_damaged {
            flip(&path.join("log-1"), 30);
        }
        let database = Database::open_with(&path, FormerLayout::default(), RecordCheck::OnUse);
        assert!(records(&database.unwrap()) == expected);
    }
}

#[test]
fn a_later_batch_confirms_a_damaged_one_without_the_end_file() {
    let (_directory, path) = place();
    let (_, ends) = five_batches(&path);
    fs::remove_file(EndFile::path(&path)).unwrap();
    flip(&path.join("log-1"), ends[2] as usize);
    let database = open(&path);
    assert!(records(&database).len() == 8 && database.loss().unwrap().is_some());
}

#[test]
fn a_torn_batch_takes_the_later_ones_with_it_and_is_no_loss() {
    let (_directory, path) = place();
    let (expected, ends) = five_batches(&path);
    let database = open(&path);
    assert_eq!(database.health().rebuilds, 0);
    put(&database, b"k torn", b"");
    put(&database, b"k whole", b"");
    drop(database);
    flip(&path.join("log-1"), ends[4] as usize + 9);
    let database = open(&path);
    assert!(records(&database) == expected && database.loss().unwrap().is_none());
    assert_eq!(database.health().rebuilds, 1);
    assert_eq!(path.join("log-1").metadata().unwrap().len(), ends[4]);
}

#[test]
fn a_log_that_is_cut_between_batches_has_a_loss() {
    let (_directory, path) = place();
    let (_, ends) = five_batches(&path);
    File::options().write(true).open(path.join("log-1")).unwrap().set_len(ends[2]).unwrap();
    fs::remove_dir_all(path.join("index")).unwrap();
    assert!(open(&path).loss().unwrap().is_some());
}

#[test]
fn a_purge_leaves_no_byte_of_a_replaced_value() {
    let (_directory, path) = place();
    for value in [b"secret", b"public"] {
        let database = open(&path);
        database.flush(put(&database, b"k", value)).unwrap();
    }
    let has_secret = |name| fs::read(path.join(name)).unwrap().windows(6).any(|it| it == b"secret");
    assert!(has_secret("index/db") && has_secret("log-1"));
    let database = open(&path);
    database.purge().unwrap();
    assert!(!has_secret("index/db") && !has_secret("log-2"));
}

#[test]
fn the_end_file_has_the_last_two_ends() {
    let (_directory, path) = place();
    let (_, ends) = five_batches(&path);
    let slots = end::read_slots::<end::LogEnd>(&EndFile::path(&path)).unwrap();
    let mut found = Vec::from_iter(slots.iter().map(|end| end.bytes));
    found.sort_unstable();
    assert_eq!(found, ends[3..]);
}

#[test]
fn a_compacted_log_wins_over_an_older_index_and_end() {
    let (directory, path) = place();
    let (older, index) = (directory.path().join("older"), path.join("index"));
    five_batches(&path);
    copy_entries(&index, &older, |_| true).unwrap();
    let older_end = fs::read(EndFile::path(&path)).unwrap();
    let database = open(&path);
    database.flush(put(&database, b"k\x01\0", b"short")).unwrap();
    database.purge().unwrap();
    drop(database);
    fs::remove_dir_all(&index).unwrap();
    fs::rename(older, index).unwrap();
    fs::write(EndFile::path(&path), older_end).unwrap();
    assert!(open(&path).get(b"k\x01\0").unwrap().unwrap() == b"short");
}

#[test]
fn an_index_that_is_still_locked_is_not_given_up() {
    let (_directory, path) = place();
    five_batches(&path);
    let held = wait_for_lock(File::open(path.join("index/db")).unwrap()).unwrap();
    std::thread::scope(|scope| {
        let opening = scope.spawn(|| open(&path));
        while path.join("index/closed").exists() {
            std::thread::yield_now();
        }
        std::thread::sleep(std::time::Duration::from_millis(20));
        drop(held);
        assert_eq!(opening.join().unwrap().health().rebuilds, 0);
    });
}

#[test]
fn an_index_with_other_records_is_rebuilt() {
    let (directory, path) = place();
    let (older, index) = (directory.path().join("older"), path.join("index"));
    for value in [b"1", b"2"] {
        copy_entries(&index, &older, |_| true).unwrap();
        let database = open(&path);
        database.flush(put(&database, b"k", value)).unwrap();
    }
    fs::remove_dir_all(&index).unwrap();
    fs::rename(older, index).unwrap();
    assert_eq!(open(&path).get(b"k").unwrap().unwrap(), b"2");
}

#[test]
fn the_log_stays_short_and_sled_gets_no_blobs() {
    let (_directory, path) = place();
    let database = open(&path);
    let key = |number: u32| [&[b'k'; 192][..], &number.to_be_bytes()].concat();
    for number in 0..4_000 {
        put(&database, &key(number), if number < 100 { &[7; 2_047] } else { b"" });
    }
    for round in 0..100 {
        database.flush(put(&database, b"k", &[round; 100_000])).unwrap();
        assert!(database.writer.lock().log.bytes < 4 << 20);
    }
    assert!(!path.join("log-1").exists() && records(&database).len() == 4_001);
    assert_eq!(fs::read_dir(path.join("index/blobs")).unwrap().count(), 0);
}

#[test]
fn a_failed_flush_is_never_reported_as_durable() {
    let (_directory, path) = place();
    let database = open(&path);
    let before = put(&database, b"k before", b"");
    database.flush(before).unwrap();
    database.break_sync();
    let unsure = put(&database, b"k unsure", b"");
    database.flush(unsure).unwrap_err();
    // Linux reports a failed write once.
    *database.end.lock() = EndFile::open(&path).unwrap();
    database.flush(unsure).unwrap_err();
    database.apply(WriteBatch::default()).unwrap_err();
    assert!(database.flush(before).is_ok() && database.health().problem.is_some());

    let aside = path.with_extension("aside");
    fs::rename(&path, &aside).unwrap();
    database.reopen().unwrap_err();
    assert!(database.get(b"k").is_err() && database.prefixed(b"k").next().unwrap().is_err());
    fs::rename(&aside, &path).unwrap();
    database.reopen().unwrap();
    (0..3).for_each(|_| database.flush(put(&database, b"k after", b"")).unwrap());
    assert!(database.flush(unsure).unwrap_err().to_string().contains("may be lost"));
    assert!(database.get(b"k before").unwrap().is_some());
}

#[test]
fn a_log_of_a_newer_version_is_refused_unchanged() {
    let (_directory, path) = place();
    drop(open(&path));
    let mut frame = Vec::new();
    log::framing(1).write(0, &[log::VERSION + 1; 20], &mut frame);
    fs::write(path.join("log-1"), &frame).unwrap();
    let refused = Database::open(&path, FormerLayout::default()).err();
    assert!(matches!(refused, Some(StorageError::Version { .. })), "{refused:?}");
    assert_eq!(fs::read(path.join("log-1")).unwrap(), frame);
}

/// Writes a store as 0.5.0 did, and returns its file `db`.
fn write_former(path: &Path, records: &[(&[u8], &[u8])]) -> Vec<u8> {
    let db = open_sled(path, FORMER_SEGMENT_BYTES).unwrap();
    records.iter().for_each(|(key, value)| drop(db.insert(key, *value).unwrap()));
    drop(db);
    fs::read(path.join("db")).unwrap()
}

#[test]
fn a_former_store_is_migrated_only_whole() {
    let (_directory, path) = place();
    let (blob, changes) = (vec![7; 30_000], encode(&5_u64));
    let former: [(&[u8], &[u8]); 5] = [
        (VERSION_KEY, &[1]),
        (b"n", &changes),
        (b"k00000001a", b"one "),
        (b"k00000001b", b"value"),
        (b"k00000002a", &blob),
    ];
    let db = write_former(&path, &former);
    fs::write(path.join("snap.FFFFFFFFFFFFFFFF.generating"), b"a part").unwrap();
    let migrate = |confirmed: u64| {
        let slot = encode(&(confirmed, "more"));
        fs::write(DatabaseFiles(&path).journal(), [&[slot.len() as u8, 0], &*slot].concat())
            .unwrap();
        Database::open(&path, FormerLayout { in_pieces: b"k", changes: Some(b"n") })
    };
    assert!(migrate(6).err().unwrap().to_string().contains("has lost changes"));
    assert!(fs::read(path.join("db")).unwrap() == db);
    let joined =
        [(b"k00000001".to_vec(), b"one value".to_vec()), (b"k00000002".to_vec(), blob.clone())];
    assert!(records(&migrate(5).unwrap()) == joined.into());
    assert!(!path.join("blobs").exists() && !DatabaseFiles(&path).journal().exists());

    // A former store that is restored over this one replaces nothing in silence.
    fs::remove_file(path.join("db")).unwrap();
    write_former(&path, &former[..3]);
    assert!(migrate(5).err().unwrap().to_string().contains("database.end"));
    fs::remove_file(EndFile::path(&path)).unwrap();
    assert_eq!(records(&migrate(5).unwrap()).len(), 1);
}

#[test]
fn earlier_releases_find_a_newer_version_and_do_no_harm() {
    let (directory, path) = place();
    let made = write_former(&directory.path().join("stub"), &[(VERSION_KEY, &[log::VERSION])]);
    assert!(made.starts_with(STUB));
    let (expected, _) = five_batches(&path);
    let version = open_sled(&path, FORMER_SEGMENT_BYTES).unwrap().get(VERSION_KEY).unwrap();
    assert_eq!(version.unwrap(), [log::VERSION]);
    assert!(fs::read(path.join("db")).unwrap().starts_with(STUB));
    assert!(records(&open(&path)) == expected);
}
