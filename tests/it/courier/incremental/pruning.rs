//! `prune`, and a full inbox.

use std::fs;
use std::os::unix::fs::symlink;

use super::{COPY, FolderPair};
use crate::support::{noise, wait_until};

#[test]
fn a_lost_increment_is_sent_again_and_a_pruned_one_is_not() {
    let pair = FolderPair::new("");
    let log = noise(1, 200_000);
    pair.write("photo", noise(2, 500_000));
    let (first, _) = pair.deliver("");
    pair.write("log", &log[..190_000]);
    pair.bob.run(&format!("drop {}", pair.deliver("").0)).output();
    assert!((190_000..200_000).contains(&pair.repair()));

    fs::remove_file(pair.bob.here.path(COPY).join("photo")).unwrap();
    let all = pair.bob.ids("--received");
    for options in ["1h", "0s --dry-run --force"] {
        pair.bob.succeeds(&format!("prune --older-than {options}"));
        assert_eq!(pair.bob.ids("--received"), all);
    }
    assert!(pair.bob.run("prune --older-than 0s --peer alice").stderr.contains("no other copy"));
    assert_eq!(pair.bob.ids("--received"), [first]);
    pair.bob.succeeds("prune --older-than 0s --force");
    pair.write("log", &log);
    assert!(pair.deliver("").1 < 80_000, "the inbox has the beginning");
    pair.is_equal("field/log", "in/alice/field/log");
    let saved = pair.bob.run(&format!("save {}", pair.deliver("").0));
    assert!(saved.code == 1 && saved.stderr.contains("`photo` is not saved"), "{saved:?}");
    assert_eq!(pair.bob.names_at("field"), ["log"]);

    // Only --versions removes a shorter log, and an edited copy replaces no pruned content.
    for line in ["a", "ab"] {
        pair.write("log", [&log, line.as_bytes()].concat());
        pair.deliver("");
    }
    for (option, is_empty) in [("", false), ("--versions", true)] {
        pair.bob.succeeds(&format!("prune --older-than 0s {option}"));
        assert_eq!(pair.bob.ids("--received").is_empty(), is_empty);
    }
    pair.bob.here.file(format!("{COPY}/log"), [&log[..], b"ab, edited"].concat());
    assert!(!pair.bob.here.path("in/.kept").exists());
    pair.write("log", [&log[..], b"abc"].concat());
    assert!(pair.repair() < 210_000);
    pair.is_equal("field/log", "in/alice/field/log");
}

#[test]
fn the_only_copy_of_a_link_is_not_pruned() {
    for words in ["field", "field --incremental"] {
        let pair = FolderPair::new("");
        pair.write("a", "1");
        symlink("a", pair.alice.here.path("field/link")).unwrap();
        pair.alice.succeeds(&format!("send {words}"));
        pair.alice.succeeds("flush");
        let link = pair.bob.here.path(COPY).join("link");
        fs::remove_file(&link).unwrap();
        symlink("mine", &link).unwrap();
        pair.bob.succeeds("prune --older-than 0s");
        assert_eq!(pair.bob.ids("--received").len(), 1, "{words}");
        pair.alice.succeeds(&format!("send {words} --again"));
        pair.alice.succeeds("flush");
        pair.bob.succeeds("prune --older-than 0s");
        assert!(pair.bob.ids("--received").is_empty(), "{words}");
        assert_eq!(pair.bob.names_at("in/.kept/alice").len(), 1, "{words}");
    }
}

#[test]
fn a_full_inbox_is_reported_on_both_sides() {
    let pair = FolderPair::new("received_bytes_max = 400000");
    (0..30).for_each(|number| pair.write(&number.to_string(), number.to_string()));
    let flush = |words: &str| {
        pair.alice.succeeds(&format!("send {words}"));
        pair.alice.run("flush --retry-for 0s").stderr
    };
    for (day, is_full) in [("a", false), ("b", false), ("c", true)] {
        pair.write("day", day);
        assert_eq!(flush("field").contains("its inbox is not up to date"), is_full, "{day}");
    }
    assert_eq!(pair.node.count("courier_unpublished"), 1);
    pair.bob.has_inbox_problems(1, "node courier prune");
    pair.bob.succeeds("prune --older-than 0s");
    wait_until("the retry", || pair.node.count("courier_unpublished") == 0);
    pair.is_equal("field", COPY);
    assert_eq!(pair.bob.kept_texts("field/day"), ["a", "b"]);

    // These increments are tiny, and count as what they expand to.
    pair.alice.here.file("zeros/a", vec![0; 300_000]);
    pair.alice.here.file("zeros/b", "fits");
    assert!(flush("zeros --incremental").contains("its inbox is not up to date"));
    assert_eq!(pair.bob.names_at("in/alice/zeros"), ["b"]);
    pair.bob.succeeds("prune --older-than 0s --force");
    assert!(flush("zeros --incremental").contains("send it again"));
    pair.alice.here.file("zeros/c", vec![0; 400_001]);
    assert!(flush("zeros --incremental").contains("the files of the increment have"));
}

#[test]
fn pruned_content_counts_wherever_the_inbox_has_it() {
    let pair = FolderPair::new("");
    for number in 0..3 {
        pair.write(&format!("new/{number}"), noise(number, 100_000));
    }
    pair.deliver("--delete");
    let there = |path: &str| pair.bob.here.path(COPY).join(path);
    fs::rename(there("new/0"), there("../mine")).unwrap();
    for (from, to) in [("field/new", "field/sorted"), ("field/sorted", "field/done")] {
        pair.bob.succeeds("prune --older-than 0s --versions");
        assert!(pair.bob.ids("--received").is_empty());
        pair.deliver("--delete");
        pair.rename(from, to);
        assert!(pair.deliver("--delete").1 < 1_000);
        pair.is_equal("field", COPY);
        assert!(pair.bob.names_at("in/.kept/alice").is_empty());
    }

    // The sender relies on nothing that --force has removed.
    pair.bob.succeeds("prune --older-than 0s --force");
    pair.deliver("--delete");
    fs::remove_dir_all(pair.bob.here.path("in")).unwrap();
    pair.bob.run("fsck").output();
    pair.rename("field/done", "field/new");
    assert!(pair.deliver("--delete").1 > 300_000);
    pair.is_equal("field", COPY);
}

#[test]
fn a_sparse_image_changes_after_each_prune() {
    let pair = FolderPair::new("");
    let mut image = vec![0; 4 << 20];
    for (seed, offset) in [(1, 1_100_000), (2, 3_000_000), (3, 200_000)] {
        image[offset..][..100_000].copy_from_slice(&noise(seed, 100_000));
        pair.write("image", &image);
        assert!(pair.deliver("").1 < 120_000);
        pair.is_equal("field", COPY);
        pair.bob.succeeds("prune --older-than 0s --versions");
        assert!(pair.bob.ids("--received").is_empty() && !pair.bob.here.path("in/.kept").exists());
    }
}
