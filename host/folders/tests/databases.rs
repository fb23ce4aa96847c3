//! Databases from a sender of 0.7.0, which lists only the files that have changed.

use super::*;

const OLD: &str = "SQLite format 3\0old";
const NEW: &str = "SQLite format 3\0new";

struct Receiver {
    root: TempDir,
    history: FolderHistory,
}

/// The effect of a merge.
#[derive(Debug, PartialEq)]
enum Merged {
    Wholly,
    Waits,
    AsksAgain,
}

impl Receiver {
    /// Merges the increment 1, with a database and its journal.
    fn new() -> Self {
        let mut receiver =
            Self { root: tempfile::tempdir().unwrap(), history: FolderHistory::default() };
        receiver.store(1, &[("db", OLD), ("db-wal", "1")]);
        assert_eq!(receiver.merge(1), Merged::Wholly);
        receiver
    }

    fn store(&mut self, number: u64, files: &[(&str, &str)]) {
        self.store_with(number, files, |_| ());
    }

    fn store_with(&mut self, number: u64, files: &[(&str, &str)], edit: fn(&mut ManifestHead)) {
        let id = number * 10;
        let path = self.root.path().join(id.to_string());
        let mut blocks = BlockWriter::new(File::create_new(&path).unwrap()).unwrap();
        let span = IncrementSpan { first: if number == 1 { id } else { id - 9 }, last: id };
        let sum = FolderSum::default();
        let mut head = ManifestHead { name: "field".into(), span, ends_scan: true, sum };
        edit(&mut head);
        let mut manifest = encoded(&head);
        for (name, text) in files {
            let (offset, bytes) = (blocks.bytes() as u32, text.len() as u32);
            blocks.append(text.as_bytes()).unwrap();
            let (digest, attributes) = (Digest::of(text.as_bytes()), FileAttributes::default());
            let extents = [ContentExtent { increment: id, offset, bytes }];
            manifest.extend(encoded(&entry(
                name,
                FolderItem::File { digest, attributes },
                &extents,
            )));
        }
        blocks.finish(manifest).unwrap();
        self.history.add(id, path, IncrementContent::Stored);
    }

    fn merge(&mut self, number: u64) -> Merged {
        let create = |name| PinnedDirectory::create_all(&self.root.path().join(name)).unwrap();
        let [above, staging, _] = ["peer", "staging", "kept"].map(create);
        let manifest = self.history.manifest(number * 10).unwrap();
        let mut site = self.root.path().join("kept");
        let mut merge = FolderMerge::new(&mut self.history, &above, "field", &staging, &mut site);
        let merged = &mut MergedEntries::default();
        let failures = WaitingEntries::new(&manifest, merged).merge(&mut merge).unwrap();
        match merge.unpaired {
            _ if failures.is_empty() => Merged::Wholly,
            None => Merged::Waits,
            Some(_) => Merged::AsksAgain,
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.path().join("peer/field").join(name)
    }

    fn texts(&self) -> [String; 2] {
        ["db", "db-wal"].map(|name| fs::read_to_string(self.path(name)).unwrap())
    }
}

#[test]
fn a_lone_journal_brings_its_database_back() {
    for edit in [None, Some(""), Some(NEW)] {
        let mut receiver = Receiver::new();
        fs::remove_file(receiver.path("db")).unwrap();
        edit.inspect(|text| fs::write(receiver.path("db"), text).unwrap());
        receiver.store(2, &[("db-wal", "2")]);
        assert_eq!(receiver.merge(2), Merged::Wholly);
        assert_eq!(receiver.texts(), [OLD, "2"]);
    }
}

#[test]
fn a_lone_database_brings_its_journal_back() {
    let mut receiver = Receiver::new();
    fs::remove_file(receiver.path("db-wal")).unwrap();
    receiver.store(2, &[("db", NEW)]);
    assert_eq!(receiver.merge(2), Merged::Wholly);
    assert_eq!(receiver.texts(), [NEW, "1"]);
}

#[test]
fn a_lone_journal_waits_for_a_late_increment() {
    let mut receiver = Receiver::new();
    receiver.store(3, &[("db-wal", "3")]);
    assert_eq!(receiver.merge(3), Merged::AsksAgain);
    assert_eq!(receiver.texts(), [OLD, "1"]);
    receiver.store(2, &[("db", NEW), ("db-wal", "2")]);
    for number in [2, 3] {
        assert_eq!(receiver.merge(number), Merged::Wholly);
        assert_eq!(receiver.texts(), [NEW, "3"]);
    }
}

#[test]
fn a_database_waits_for_a_journal_in_the_next_increment() {
    let mut receiver = Receiver::new();
    receiver.store_with(2, &[("db", NEW)], |head| head.ends_scan = false);
    assert_eq!(receiver.merge(2), Merged::Waits);
    assert_eq!(receiver.texts(), [OLD, "1"]);
    receiver.store(3, &[("db-wal", "2")]);
    assert_eq!(receiver.merge(2), Merged::Wholly);
    assert_eq!(receiver.texts(), [NEW, "2"]);
}

#[test]
fn an_edit_of_a_pruned_database_lets_its_sender_list_it() {
    let mut receiver = Receiver::new();
    receiver.history.add(10, receiver.root.path().join("10"), IncrementContent::InInbox);
    fs::write(receiver.path("db"), NEW).unwrap();
    receiver.store(2, &[("db-wal", "2")]);
    assert_eq!(receiver.merge(2), Merged::AsksAgain);
    assert_eq!(receiver.texts(), [NEW, "1"]);
}

#[test]
fn a_companion_has_no_database_outside_of_its_directory() {
    for path in ["-wal", ".-wal", "..-journal", "a/..-shm", "a/-wal"] {
        assert_eq!(crate::databases::database_of(Path::new(path)), None, "{path}");
    }
}
