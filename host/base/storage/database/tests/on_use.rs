//! Databases of many pages, whose records are checked when they are used.

use super::*;
use crate::digest::Digest;

fn open_unread(path: &Path) -> Database {
    Database::open_with(path, FormerLayout::default(), RecordCheck::OnUse).unwrap()
}

fn random(seed: usize) -> usize {
    usize::from_le_bytes(*Digest::of(&seed.to_le_bytes()).as_bytes().first_chunk().unwrap())
}

/// Long keys give the pages many levels.
fn key(number: usize) -> Vec<u8> {
    format!("k{number:05}{:150}", "").into_bytes()
}

fn fill(path: &Path, value: &[u8]) -> Records {
    let (database, mut batch) = (open(path), WriteBatch::default());
    (0..300).for_each(|number| batch.insert(key(number), value));
    database.flush(database.apply(batch).unwrap()).unwrap();
    records(&database)
}

fn pages_of(path: &Path) -> Vec<KeyValue> {
    SledFile::open(&path.join("index")).unwrap().all().map(Result::unwrap).collect()
}

fn set_page(path: &Path, key: &[u8], page: Option<&[u8]>) {
    let mut sled = SledFile::open(&path.join("index")).unwrap();
    sled.set(key, page).and_then(|()| sled.flush()).unwrap();
}

#[test]
fn pages_are_a_map_while_they_grow_and_shrink() {
    let ((_directory, path), mut model) = (place(), Records::new());
    let mut database = open_unread(&path);
    for round in 0..40 {
        let mut batch = WriteBatch::default();
        let (start, count) = (random(round) % 3_000, 1 + random(round + 50) % 1_500);
        for number in (start..start + count).step_by(1 + round % 3) {
            if round >= 25 || round % 4 == 3 {
                batch.remove(key(number));
                model.remove(&key(number));
            } else {
                let value = vec![round as u8; random(number + round) % 1_200];
                batch.insert(key(number), &value);
                model.insert(key(number), value);
            }
        }
        database.flush(database.apply(batch).unwrap()).unwrap();
        if round % 5 == 4 {
            drop(database);
            database = open_unread(&path);
        }
        for probe in (0..20).map(|probe| random(100 * round + probe) % 4_600) {
            let (from, to) = (key(probe), key(probe + probe % 40));
            let found = database.get(&from).unwrap();
            assert!(found.as_deref() == model.get(&from).map(Vec::as_slice), "round {round}");
            let expected = model.range(from.clone()..to.clone());
            let expected = expected.map(|(key, value)| (key.clone(), value.clone()));
            assert!(database.between(&from, &to).map(plain).eq(expected.clone()));
            assert!(database.between(&from, &to).map(plain).rev().eq(expected.rev()));
        }
        assert_eq!(database.health().rebuilds, 0);
    }
    assert!(records(&database) == model);
    let mut batch = WriteBatch::default();
    model.keys().for_each(|key| batch.remove(key));
    database.flush(database.apply(batch).unwrap()).unwrap();
    drop(database);
    assert_eq!(pages_of(&path), []);
}

#[test]
fn a_stale_or_missing_page_lets_the_log_repair_the_index() {
    let (_directory, path) = place();
    fill(&path, b"old");
    let (stale, mut expected) = (pages_of(&path), fill(&path, b"new"));
    assert!(stale.iter().any(|(key, _)| key[0] > 0), "there are several levels");
    for (number, (name, page)) in stale.iter().enumerate().rev().step_by(3) {
        set_page(&path, name, (number % 2 == 0).then_some(&page[..]));
        let database = open_unread(&path);
        if number % 4 < 2 {
            // The damage is met by a change, which is in the log already.
            database.flush(put(&database, &name[1..], b"own")).unwrap();
            expected.insert(name[1..].to_vec(), b"own".to_vec());
        }
        assert!(records(&database) == expected, "page {number}");
        assert_eq!(database.health().rebuilds, 1);
    }
}

#[test]
fn only_the_records_in_use_are_read_and_no_loss_is_silent() {
    let (_directory, path) = place();
    fill(&path, b"value");
    set_page(&path, &pages_of(&path)[0].0, None);
    flip(&path.join("log-1"), 30);
    let database = open_unread(&path);
    assert_eq!(database.get(&key(299)).unwrap().unwrap(), b"value");
    assert!(database.get(&key(0)).is_err() && database.has_failed());
    drop(database);
    assert!(open_unread(&path).loss().unwrap().is_some());
}
