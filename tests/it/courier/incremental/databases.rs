//! An SQLite database and its journals are one unit.

use std::fs::{self, File};
use std::os::unix::fs::{MetadataExt as _, chown, symlink};
use std::process::Command;

use rustix::fs::{FlockOperation, fcntl_lock};

use super::{COPY, FolderPair, Side};
use crate::data_directory::as_user;
use crate::support::{Ran, Workplace, noise, plain_node, require, size, wait_until};

impl FolderPair {
    fn write_database(&self, seed: u64) {
        self.write("db", [&b"SQLite format 3\0"[..], &noise(seed, 200_000)].concat());
    }
}

#[test]
fn sqlite_reads_and_writes_on_both_sides_despite_kills() {
    if !["python3", "strace", "ptrace"].into_iter().all(require) {
        return;
    }
    for seed in 1..=size(1, 5) {
        let here = Workplace::new();
        here.file("sqlite.py", include_str!("sqlite.py"));
        let mut python = Command::new("python3");
        python.arg("sqlite.py").arg(plain_node());
        python.args([seed, size(10, 60)].map(|it: u32| it.to_string())).current_dir(here.path(""));
        Ran::of(python).output();
    }
}

#[test]
fn a_database_travels_only_with_its_journal() {
    let pair = FolderPair::new("");
    let write = |day: u8| pair.write("db", format!("SQLite format 3\0{day}"));
    write(1);
    for name in ["db-wal", "db-shm", "trip", "trip-journal", "trip-shm"] {
        pair.write(name, "text");
    }
    pair.deliver("");
    write(2);
    ["db-wal", "trip-journal"].iter().for_each(|name| pair.rename(&format!("field/{name}"), name));
    symlink("trip", pair.alice.here.path("field/db-journal")).unwrap();
    assert_eq!(pair.alice.run("send field --incremental").code, 1);
    pair.alice.succeeds("flush");
    assert!(pair.bob.text_at(&format!("{COPY}/db")).ends_with('1'));
    assert_eq!(pair.bob.names_at(COPY), ["db", "db-wal", "trip", "trip-journal", "trip-shm"]);
    pair.rename("field/db-journal", "link");
    pair.deliver("");
    assert_eq!(pair.bob.names_at(COPY), ["db", "trip", "trip-journal", "trip-shm"]);
}

#[test]
fn a_new_journal_neither_sends_nor_copies_its_database() {
    let pair = FolderPair::new("");
    pair.write_database(1);
    pair.deliver("");
    let inode = || pair.bob.here.path(format!("{COPY}/db")).metadata().unwrap().ino();
    let first = inode();
    for day in 0..3 {
        pair.write("db-wal", noise(day, 1_000));
        assert!(pair.deliver("").1 < 2_000, "{day}");
        pair.is_equal("field", COPY);
        assert_eq!(inode(), first, "{day}");
        pair.bob.succeeds("prune --older-than 0s");
    }
    assert!(!pair.bob.here.path("in/.kept").exists());
}

#[test]
fn a_database_waits_for_the_end_of_a_transaction() {
    let pair = FolderPair::new("");
    pair.write_database(1);
    pair.deliver("");
    let journal = format!("{COPY}/db-journal");
    let database = File::options().write(true).open(pair.bob.here.path(format!("{COPY}/db")));
    let database = database.unwrap();
    fcntl_lock(&database, FlockOperation::LockExclusive).unwrap();
    pair.bob.here.file(&journal, "the former pages");
    pair.write_database(2);
    pair.alice.succeeds("send field --incremental");
    assert!(pair.alice.run("flush").stderr.contains("inbox"));
    assert!(pair.bob.run("list --received").stdout.contains("has opened the database"));
    fs::remove_file(pair.bob.here.path(journal)).unwrap();
    drop(database);
    let sent = fs::read(pair.alice.here.path("field/db")).unwrap();
    let copy = pair.bob.here.path(format!("{COPY}/db"));
    wait_until("a retry", || fs::read(&copy).is_ok_and(|found| found == sent));
}

#[test]
fn the_sender_learns_of_content_that_is_lost_during_a_wait() {
    let pair = FolderPair::new("");
    pair.write_database(1);
    pair.write("db-wal", noise(2, 9_000));
    pair.deliver("");
    pair.bob.succeeds("prune --older-than 0s");
    let copy = pair.bob.here.path(format!("{COPY}/db"));
    let viewer = File::open(&copy).unwrap();
    pair.write("db-wal", [noise(2, 9_000), noise(3, 100)].concat());
    pair.alice.succeeds("send field --incremental");
    assert!(pair.alice.run("flush").stderr.contains("inbox"));
    // The viewer's end is a checkpoint.
    fs::write(&copy, "SQLite format 3\0with its log").unwrap();
    fs::remove_file(copy.with_file_name("db-wal")).unwrap();
    drop(viewer);
    wait_until("a retry", || !pair.bob.run("list --received").stdout.contains("has opened"));
    pair.repair();
    pair.is_equal("field", COPY);
}

/// Python's writer ends without closing the database, as after a crash.
#[test]
fn a_database_and_a_live_journal_travel_only_together() {
    if !require("python3") {
        return;
    }
    let rows = "insert into t values (zeroblob(1e6))";
    for (mode, statements, journal) in [
        ("wal", rows, Some("db-wal")),
        ("wal", "pragma wal_checkpoint(truncate)", None),
        ("delete", &format!("pragma cache_size = 1; begin; {rows}"), Some("db-journal")),
        ("persist", rows, None),
    ] {
        let pair = FolderPair::new("");
        pair.write("db", "");
        let mut python = Command::new("python3");
        let writer = "import os, sqlite3, sys
database = sqlite3.connect('field/db')
database.executescript(sys.argv[1])
os._exit(0)";
        let script = format!("pragma journal_mode = {mode}; create table t (a); {statements}");
        python.args(["-c", writer, &script]).current_dir(pair.alice.here.path(""));
        Ran::of(python).output();
        symlink("field/db", pair.alice.here.path("link")).unwrap();
        let apart = [
            "field/db",
            "link",
            "link --seal",
            "-",
            &format!("--files field/{}", journal.unwrap_or("db")),
            "field --exclude db-*",
            "field --exclude db-* --incremental",
        ];
        pair.deliver("");
        for arguments in apart {
            let words = ["courier", "send"].into_iter().chain(arguments.split(' '));
            let mut send = pair.alice.here.command(words);
            send.stdin(File::open(pair.alice.here.path("link")).unwrap());
            let ran = Ran::of(send);
            assert_eq!(ran.code == 0, journal.is_none(), "{script}: {arguments}: {ran:?}");
            assert!(ran.stderr.contains(journal.unwrap_or_default()), "{script}: {ran:?}");
        }
        for arguments in ["field", "field --exclude db*", "field --exclude db* --incremental"] {
            pair.alice.succeeds(&format!("send {arguments}"));
        }
    }
}

#[test]
fn a_database_that_is_sent_whole_meets_no_former_journal() {
    let pair = FolderPair::new("");
    let send = |what: &str| {
        pair.alice.succeeds(&format!("send --files {what}"));
        pair.alice.run("flush").stderr
    };
    pair.write_database(1);
    send("field/db field");
    pair.bob.here.file("in/alice/db-wal", "rows of the receiver");
    let copies = ["in/alice/db", "in/alice/field/db"].map(|it| pair.bob.here.path(it));
    let viewers = copies.each_ref().map(|it| File::open(it).unwrap());
    pair.write_database(2);
    assert!(send("field/db field").contains("inbox"));
    let sent = fs::read(pair.alice.here.path("field/db")).unwrap();
    let has_arrived = |copy| fs::read(copy).is_ok_and(|found| found == sent);
    assert!(!copies.iter().any(has_arrived));
    drop(viewers);
    wait_until("a retry", || copies.iter().all(has_arrived));
    assert_eq!(pair.bob.names_at("in/alice"), ["db", "field"]);
    let kept = pair.bob.names_at("in/.kept/alice");
    let names = |kept| pair.bob.names_at(&format!("in/.kept/alice/{kept}"));
    assert!(kept.iter().map(names).any(|it| it == ["db", "db-wal"]));

    // A sender of 0.7.0 also sends a live journal alone.
    pair.write("db-wal", "former rows of the sender");
    send("field/db-wal");
    pair.write_database(3);
    send("field/db");
    assert_eq!(pair.bob.names_at("in/alice"), ["db", "field"]);
}

#[test]
fn a_database_waits_for_the_pool_of_another_user() {
    const USER: u32 = 54_321;
    if !require("root") {
        return;
    }
    let (alice, bob) = Side::pair("");
    bob.configure("inbox = '../in'");
    alice.add_peer("bob", &bob.key(), "");
    let stick = bob.here.path("stick");
    fs::create_dir(&stick).unwrap();
    let import = || Ran::of(as_user(&bob.here, USER, USER, ["courier", "import", "stick"]));
    let deliver = |day: u8| {
        alice.here.file("field/db", format!("SQLite format 3\0{day}"));
        alice.succeeds("send field --incremental");
        alice.succeeds(&format!("export {}", stick.display()));
        let mut give = Command::new("chown");
        give.args(["-R", &USER.to_string()]).arg(bob.here.path(""));
        Ran::of(give).output();
        import()
    };
    assert_eq!(deliver(1).code, 0);

    let copy = bob.here.path(format!("{COPY}/db"));
    let pool = [(); 2].map(|()| File::open(&copy).unwrap());
    fcntl_lock(&pool[0], FlockOperation::LockShared).unwrap();
    assert!(deliver(2).stderr.contains("has opened the database"));
    drop(pool);
    chown(&copy, Some(0), None).unwrap();
    assert!(import().stderr.contains("belongs to another user"));
    assert!(fs::read(&copy).unwrap().ends_with(b"1"));
    chown(&copy, Some(USER), None).unwrap();
    assert_eq!(import().code, 0);
    assert!(fs::read(&copy).unwrap().ends_with(b"2"));
}

#[test]
fn a_renamed_database_leaves_nothing_behind() {
    let pair = FolderPair::new("");
    pair.write_database(1);
    pair.write("db-wal", noise(2, 9_000));
    pair.deliver("");
    pair.bob.succeeds("prune --older-than 0s");
    for suffix in ["", "-wal"] {
        pair.rename(&format!("field/db{suffix}"), &format!("field/trip-journal{suffix}"));
    }
    assert!(pair.deliver("--delete").1 < 1_000);
    pair.is_equal("field", COPY);
    assert_eq!(pair.bob.names_at("in/.kept/alice"), [""; 0]);
}
