//! Tests of a shared database. Two handles share nothing but files, as two processes do.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::FileExt as _;

use proptest::prelude::*;
use proptest::sample::Index;

use super::super::end::EndFile;
use super::super::recovery;
use super::super::tests::{Records, flip, place, write_former_index};
use super::*;

struct PlainSchema;

impl RecordSchema for PlainSchema {
    const FORMER: FormerLayout = FormerLayout { in_pieces: &[], changes: None };
    const EFFECT_OF_LOSS: &str = "";

    fn set(tree: &mut RecordTree, key: &[u8], value: Option<&[u8]>) -> io::Result<()> {
        tree.set(key, value)
    }

    fn repair(records: &mut Transaction<Self>) -> io::Result<()> {
        records.insert(b"repaired", b"")
    }
}

fn open(path: &Path) -> SharedDatabase<PlainSchema> {
    let (database, moved) = SharedDatabase::open(path).unwrap();
    assert_eq!(moved, None);
    database
}

fn key(number: u16) -> Vec<u8> {
    [&b"k"[..], &number.to_be_bytes()].concat()
}

fn put(database: &SharedDatabase<PlainSchema>, numbers: Range<u16>, value: Option<&[u8]>) {
    let set = |records: &mut Transaction<_>, number| match value {
        Some(value) => records.insert(&key(number), value),
        None => records.remove(&key(number)),
    };
    database.write(|records| numbers.clone().try_for_each(|it| set(records, it))).unwrap();
}

fn records(database: &SharedDatabase<PlainSchema>) -> Records {
    let all = database.read(|tree| tree.starting_with(0..u8::MAX).collect::<io::Result<Vec<_>>>());
    all.unwrap().into_iter().map(|(key, value)| (key.to_vec(), value.to_vec())).collect()
}

/// Returns a function that undoes all later changes of the file's present bytes.
fn undo_of(path: PathBuf) -> impl FnOnce() {
    let bytes = fs::read(&path).unwrap();
    move || file_lock::open(&path).unwrap().write_all_at(&bytes, 0).unwrap()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn two_handles_share_one_map(
        steps in prop::collection::vec(
            (0..2_usize, 0..900_u16, 0..500_u16, prop::option::of(0..200_usize), 0..8),
            1..12,
        ),
        from in 0..900_u16,
        count in 0..60_usize,
    ) {
        let (_directory, path) = place();
        let handles = [open(&path), open(&path)];
        let mut model = BTreeMap::new();
        for (writer, first, length, bytes, event) in steps {
            let value = bytes.map(|bytes| vec![bytes as u8; bytes]);
            put(&handles[writer], first..first + length, value.as_deref());
            for key in (first..first + length).map(key) {
                model.remove(&key);
                model.extend(value.clone().map(|value| (key, value)));
            }
            if event == 0 {
                handles[writer].purge().unwrap();
            }
            let reader = &handles[1 - writer];
            prop_assert!(records(reader) == model);
            let keys = key(from)..key(from + 70);
            let read = |tree: &RecordTree| {
                tree.page(&keys.start..&keys.end, KeyOrder::Descending, count)
            };
            let found = reader.read(read).unwrap().into_iter().map(|(key, _)| key.to_vec());
            prop_assert!(found.eq(model.range(keys).rev().take(count).map(|it| it.0.clone())));
        }
        prop_assert_eq!(handles.map(|handle| handle.health().rebuilds), [0, 0]);
        fs::remove_dir_all(path.join("index")).unwrap();
        prop_assert!(records(&open(&path)) == model, "the log has the same records");
    }

    #[test]
    fn damage_of_one_file_changes_no_answer(
        file in prop::sample::select(&["index/tree", "index/tree", "log-1", "../database.end"][..]),
        at: Index,
        is_cut: bool,
    ) {
        let (_directory, path) = place();
        put(&open(&path), 0..150, Some(&[7; 100]));
        put(&open(&path), 150..300, Some(b"short"));
        let expected = records(&open(&path));
        let file = path.join(file);
        let at = at.index(file.metadata().unwrap().len() as usize);
        match is_cut {
            true => file_lock::open(&file).unwrap().set_len(at as u64).unwrap(),
            false => flip(&file, at),
        }
        let database = open(&path);
        for (key, value) in &expected {
            let found = database.read(|tree| tree.get(key)).unwrap();
            prop_assert!(found.is_some_and(|it| it == value));
        }
        database.scrub().unwrap();
        DatabaseFiles(&path).check_log().unwrap();
        prop_assert!(records(&database) == expected);
    }

    /// A write changes the blocks, the log, the end file and the head, in this order.
    #[test]
    fn a_killed_writer_leaves_its_batch_or_nothing(steps_done in 1..4, torn: Index) {
        let (_directory, path) = place();
        let survivor = open(&path);
        put(&survivor, 0..50, Some(b"old"));
        let log = file_lock::open(&path.join("log-1")).unwrap();
        let start = log.metadata().unwrap().len();
        let undo_head = undo_of(path.join("index/tree"));
        let undo_end = undo_of(EndFile::path(&path));
        put(&open(&path), 50..100, Some(&[1; 999]));
        undo_head();
        if steps_done < 3 {
            undo_end();
        }
        if steps_done < 2 {
            let written = (log.metadata().unwrap().len() - start) as usize;
            log.set_len(start + torn.index(written) as u64).unwrap();
        }
        let confirmed = if steps_done < 3 { 50 } else { 100 };
        prop_assert_eq!(records(&survivor).len(), confirmed, "a reader sees no other batches");
        put(&survivor, 100..101, Some(b"new"));
        survivor.scrub().unwrap();
        prop_assert_eq!(records(&survivor).len(), if steps_done < 2 { 51 } else { 101 });
        prop_assert_eq!(survivor.health().rebuilds, 0);
    }
}

#[test]
fn no_write_comes_between_a_read_and_its_change() {
    let (_directory, path) = place();
    let increment = |records: &mut Transaction<_>| {
        let count = records.get(b"k")?.map_or(0, |count| count[0]);
        records.insert(b"k", &[count + 1; 50_000])
    };
    std::thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| (0..25).for_each(|_| open(&path).write(increment).unwrap()));
        }
    });
    assert_eq!(records(&open(&path))[&b"k"[..]][0], 200);
    let index_bytes = path.join("index/tree").metadata().unwrap().len();
    assert!(!path.join("log-1").exists() && index_bytes < 2 << 20, "both copies are compacted");
}

#[test]
fn a_compaction_loses_no_write_that_comes_meanwhile() {
    let (_directory, path) = place();
    let [writer, other] = [open(&path), open(&path)];
    put(&writer, 0..3_000, Some(&[7; 300]));
    let mut model = records(&writer);
    let mut writes_during_purges = 0;
    for purger in [&writer, &other, &writer] {
        std::thread::scope(|scope| {
            let purge = scope.spawn(|| purger.purge().unwrap());
            while !purge.is_finished() {
                let is_copying = path.join("index/tree.new").exists();
                let number = model.len() as u16;
                put(&writer, number..number + 1, Some(b"new"));
                model.insert(key(number), b"new".into());
                writes_during_purges += u32::from(is_copying);
            }
        });
        assert!(records(&other) == model);
    }
    assert!(writes_during_purges > 3, "a write waits for the whole compaction");
    assert_eq!([&writer, &other].map(|handle| handle.health().rebuilds), [0, 0]);
    fs::remove_dir_all(path.join("index")).unwrap();
    assert!(records(&open(&path)) == model, "the log has the same records");
}

#[test]
fn the_index_is_written_for_many_batches_at_once() {
    let (_directory, path) = place();
    let [writer, reader] = [open(&path), open(&path)];
    let index = || fs::read(path.join("index/tree")).unwrap();
    let (mut last, mut writes) = (index(), 0);
    for number in 0..250 {
        put(&writer, number..number + 1, Some(&[7; 10_000]));
        assert!(reader.read(|tree| tree.get(&key(number))).unwrap().is_some());
        writes += u32::from(std::mem::replace(&mut last, index()) != last);
    }
    assert_eq!(writes, 2);
    // The batches that only the log and the memory have can repair the log, too.
    fs::remove_file(path.join("log-1")).unwrap();
    put(&writer, 250..251, Some(b"last"));
    drop(writer);
    fs::remove_file(path.join("log-2")).unwrap();
    assert_eq!(records(&open(&path)).len(), 251);
}

#[test]
fn no_batch_goes_to_a_log_that_was_replaced() {
    let (_directory, path) = place();
    let survivor = open(&path);
    put(&survivor, 0..9, Some(b"old"));
    // A compaction is killed as soon as its log has a name.
    let mut killed = open(&path).confirmed().unwrap();
    let second_name = path.with_extension("kept");
    fs::hard_link(path.join("log-1"), &second_name).unwrap();
    recovery::log_of(&path, 2, &mut killed.index).unwrap();
    fs::rename(&second_name, path.join("log-1")).unwrap();
    put(&survivor, 9..10, Some(b"new"));
    fs::remove_dir_all(path.join("index")).unwrap();
    assert_eq!(records(&open(&path)).len(), 10);
}

#[test]
fn an_inspection_finds_damage_and_a_loss_until_it_is_accepted() {
    let (_directory, path) = place();
    let inspect = || SharedDatabase::<PlainSchema>::inspect(&path).map_err(|it| it.to_string());
    let database = open(&path);
    put(&database, 0..10, Some(b"value"));
    assert_eq!(inspect(), Ok(()));

    database.write(|records| records.insert(LOSS_KEY, b"7 bytes are lost")).unwrap();
    assert!(inspect().unwrap_err().contains("7 bytes are lost"));
    database.scrub().unwrap();
    assert_eq!(inspect(), Ok(()));

    flip(&path.join("log-1"), 40);
    assert!(inspect().unwrap_err().contains("is damaged or cut"));
}

#[test]
fn a_purge_leaves_no_removed_key() {
    let (_directory, path) = place();
    let database = open(&path);
    let name = |number, text| format!("k{number:03}{text}").into_bytes();
    for text in ["secret", "visible"] {
        database.write(|it| (0..200).try_for_each(|at| it.insert(&name(at, text), b""))).unwrap();
    }
    // An opening brings the index up to date.
    open(&path);
    database.write(|it| (0..200).try_for_each(|at| it.remove(&name(at, "secret")))).unwrap();
    let has_secret = |name| fs::read(path.join(name)).unwrap().windows(6).any(|it| it == b"secret");
    assert!(has_secret("index/tree") && has_secret("log-1"));
    database.purge().unwrap();
    assert!(!has_secret("index/tree") && !has_secret("log-2"));
}

#[test]
fn an_index_in_sled_repairs_the_log_before_it_is_replaced() {
    let (_directory, path) = place();
    put(&open(&path), 0..9, Some(b"value"));
    let expected = records(&open(&path));
    write_former_index(&path, &expected);
    flip(&path.join("log-1"), 30);
    assert!(records(&open(&path)) == expected);
}

#[test]
fn a_failed_write_stops_later_writes_until_the_reopening() {
    let (_directory, path) = place();
    let database = open(&path);
    let insert = || database.write(|records| records.insert(b"k", b""));
    let aside = path.with_extension("aside");
    fs::rename(&path, &aside).unwrap();
    assert!(insert().is_err() && database.reopen().is_err());
    fs::rename(&aside, &path).unwrap();
    assert!(insert().is_err() && database.health().problem.is_some());
    assert!(database.reopen().unwrap() && !database.reopen().unwrap());
    insert().unwrap();
}
