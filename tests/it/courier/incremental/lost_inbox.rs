//! An inbox that is lost after a `prune`, and files that its owner has removed on purpose.

use std::fs;
use std::process::Command;

use super::{COPY, FolderPair, Side};
use crate::support::{Ran, noise, wait_until};

impl FolderPair {
    /// The inbox has the only copy of `a` and `b`, and `in.old` has only `a`.
    fn pruned() -> Self {
        let pair = Self::new("");
        for (seed, name) in [(1, "a"), (2, "b")] {
            pair.shell("rm -rf in.old; cp -a in in.old");
            pair.write(name, noise(seed, 50_000));
            pair.deliver("");
            pair.bob.succeeds("prune --older-than 0s");
        }
        pair.write("stored", "not pruned");
        pair.deliver("");
        pair
    }

    fn shell(&self, line: &str) {
        let mut shell = Command::new("sh");
        shell.args(["-c", line]).current_dir(self.bob.here.path(""));
        Ran::of(shell).output();
    }

    /// Returns the exit codes of `node fsck` and `node courier fsck`.
    fn checks(&self) -> [i32; 2] {
        [self.bob.here.run("fsck").code, self.bob.run("fsck").code]
    }
}

#[test]
fn a_lost_inbox_is_reported_and_the_next_send_repairs_it() {
    // The last copy skips the files that have kept their length, as rsync does within a second.
    let by_length = "rm in/alice/field/b; m=$(ls -A in | grep mark); \
        [ $(wc -c < in/$m) = $(wc -c < in.old/$m) ] || cp in.old/$m in";
    for (loss, files) in
        [("rm -r in", 2), ("rm -r in; mkdir in", 2), ("rm -r in; mv in.old in", 1), (by_length, 1)]
    {
        let pair = FolderPair::pruned();
        pair.shell(loss);
        assert_eq!(pair.checks(), [1, 1], "{loss}");
        pair.alice.succeeds("send field --incremental");
        assert!(pair.alice.run("flush --retry-for 0s").stderr.contains("send it again"), "{loss}");
        wait_until("the log", || pair.node.has_logged(&format!("has lost {files} file")));
        assert_eq!(pair.checks(), [1, 1], "{loss}");
        assert_eq!(pair.deliver("").1 / 50_000, files, "{loss}");
        pair.is_equal("field", COPY);
        assert_eq!(pair.checks(), [0, 0], "{loss}");
    }
}

/// Commands that harm the file `$f`. The last one keeps its length and its time.
const HARMS: [&str; 4] = [
    "rm $f",
    "truncate -s 9 $f",
    ": > $f",
    "cp -p $f was; printf changed | dd of=$f bs=1 conv=notrunc status=none; touch -r was $f",
];

#[test]
fn a_copy_of_the_inbox_is_compared_with_the_records() {
    let copies = [
        "cp -a in new; rm -r in; mv new in",
        "cp -r in new; rm -r in; mv new in",
        "mv in old; mkdir in; cp -a old/. in",
        "mkdir old; mv in/.mark-* in/alice old; cp -a old/.mark-* old/alice in",
        // The mark of 0.7.0 has one line.
        "sed -i 2d in/.mark-*; sleep 0.1; cp -a in new; rm -r in; mv new in",
    ];
    for (copy, harm) in copies.into_iter().zip(HARMS.into_iter().rev().cycle()) {
        let pair = FolderPair::pruned();
        pair.shell(&format!("{copy}; f={COPY}/b; {harm}"));
        assert_eq!(pair.checks(), [1, 1], "{copy}");
        assert_eq!(pair.repair() / 50_000, 1, "{copy}");
        pair.is_equal("field", COPY);
        assert_eq!(pair.checks(), [0, 0], "{copy}");
    }
}

#[test]
fn a_copy_of_the_inbox_gets_the_stored_files_that_it_lacks() {
    for harm in &HARMS[..2] {
        let pair = FolderPair::pruned();
        pair.shell(&format!("cp -a in new; rm -r in; mv new in; f={COPY}/stored; {harm}"));
        assert!(pair.repair() < 1_000, "{harm}");
        pair.is_equal("field", COPY);
    }
}

#[test]
fn fsck_tells_damage_of_a_pruned_file_from_an_edit() {
    for (harm, code) in HARMS.into_iter().zip([0, 0, 1, 1]) {
        let pair = FolderPair::pruned();
        pair.shell(&format!("f={COPY}/b; {harm}"));
        assert_eq!(pair.checks(), [code; 2], "{harm}");
        pair.alice.succeeds("send field --incremental --again");
        assert_eq!(pair.alice.run("flush").code, 1, "{harm}");
        pair.deliver("");
        pair.is_equal("field", COPY);
        assert_eq!(pair.checks(), [0, 0], "{harm}");
    }
}

#[test]
fn a_drive_that_was_not_mounted_gets_what_it_has_missed() {
    for prunes in [false, true] {
        let pair = if prunes { FolderPair::pruned() } else { FolderPair::new("") };
        let mut log = String::new();
        let mut append = || {
            log += "a line\n";
            pair.write("log", &log);
        };
        append();
        pair.deliver("");
        pair.shell("mv in drive; mkdir in");
        append();
        pair.write("new", "a photo");
        pair.alice.succeeds("send field --incremental");
        assert_eq!(pair.alice.run("flush --retry-for 0s").code, i32::from(prunes));
        pair.shell("rm -r in; mv drive in");
        assert_eq!(pair.checks(), [0, 0]);
        append();
        pair.alice.succeeds("send field --incremental");
        pair.alice.run("flush --retry-for 0s");
        pair.deliver("");
        pair.is_equal("field", COPY);
        assert_eq!(pair.node.count("courier_inbox_conflicts_total"), 0);
    }
}

#[test]
fn a_start_before_the_drive_is_mounted_costs_nothing() {
    let FolderPair { alice, bob, node } = FolderPair::pruned();
    node.stop();
    fs::rename(bob.here.path("in"), bob.here.path("drive")).unwrap();
    let pair = FolderPair { node: bob.serve(), alice, bob };
    pair.alice.run("peer remove bob").output();
    pair.alice.add_peer("bob", &pair.bob.key(), &pair.node.url());
    wait_until("the log", || pair.node.has_logged("has lost 2 files"));
    pair.shell("rm -r in; mv drive in");
    for _ in 0..2 {
        assert!(pair.deliver("").1 < 200);
    }
}

#[test]
fn removed_files_and_a_copied_inbox_are_no_loss() {
    for change in [
        "rm -r in/alice",
        "sed -i 2d in/.mark-*; rm -r in/alice",
        "mv in other; mkdir in; cp -r other/alice in",
        "mv in other; cp -a other in",
    ] {
        let pair = FolderPair::pruned();
        pair.shell(change);
        let has_photo = || pair.bob.here.path(COPY).join("a").exists();
        let had_photo = has_photo();
        assert_eq!(pair.checks(), [0, 0], "{change}");
        for _ in 0..2 {
            assert!(pair.deliver("").1 < 200, "{change}");
        }
        assert_eq!(has_photo(), had_photo);
    }
}

#[test]
fn a_stopped_node_checks_the_inbox_that_its_config_names() {
    let FolderPair { bob, node, .. } = FolderPair::pruned();
    let backup = bob.here.run("backup copy");
    assert!(backup.code == 0 && backup.stderr.contains("only in the inbox"), "{backup:?}");
    node.stop();
    fs::rename(bob.here.path("in"), bob.here.path("moved")).unwrap();
    let checks = || [bob.here.run("fsck").code, bob.run("fsck").code];
    assert_eq!(checks(), [1, 1]);
    bob.configure("inbox = '../moved'");
    assert_eq!(checks(), [0, 0]);

    fs::remove_dir_all(bob.here.path("moved")).unwrap();
    assert!(bob.run("prune --older-than 0s").stderr.contains("has lost 2 files"));
    assert_eq!(checks(), [1, 1]);
    bob.succeeds("prune --older-than 0s --force");
    assert_eq!(checks(), [0, 0]);
    assert_eq!(bob.here.run("backup later").stderr, "");
}

#[test]
fn a_backup_also_warns_of_a_pruned_file_that_was_sent_whole() {
    let pair = FolderPair::new("");
    pair.write("a", "1");
    pair.alice.succeeds("send field/a");
    pair.alice.succeeds("flush");
    let prunes = [("1h", false), ("0s", true), ("1h --force", true), ("0s --force", false)];
    for (copy, (options, warns)) in prunes.into_iter().enumerate() {
        pair.bob.succeeds(&format!("prune --older-than {options}"));
        let backup = pair.bob.here.run(&format!("backup {copy}"));
        assert_eq!(backup.stderr.contains("only in the inbox"), warns, "{options}");
    }
}

#[test]
fn an_import_fails_if_an_increment_lacks_its_content() {
    let (alice, bob) = Side::pair("");
    alice.add_peer("bob", &bob.key(), "http://127.0.0.1:1");
    bob.configure("inbox = '../in'");
    let stick = alice.here.path("stick").display().to_string();
    fs::create_dir(&stick).unwrap();
    let exchange = || {
        alice.succeeds("send field --incremental");
        alice.succeeds(&format!("export {stick}"));
        let imported = bob.run(&format!("import {stick}"));
        alice.run(&format!("import {stick}"));
        imported
    };
    alice.here.file("field/photo", noise(1, 100_000));
    assert_eq!(exchange().code, 0);
    bob.run("prune --older-than 0s");
    fs::remove_file(bob.here.path(format!("{COPY}/photo"))).unwrap();
    alice.here.file("field/copy", noise(1, 100_000));
    let ran = exchange();
    assert!(ran.code == 1 && ran.stderr.contains("needs content that is not here"), "{ran:?}");
    assert_eq!(exchange().code, 0);
    assert!(fs::read(bob.here.path(format!("{COPY}/copy"))).unwrap() == noise(1, 100_000));
}
