//! The first commands in a directory.

use std::process::Command;

use crate::support::{Ran, Workplace, require};

#[test]
fn a_command_that_adds_nothing_creates_no_node() {
    let [nowhere, empty] = [(); 2].map(|()| Workplace::new());
    empty.public_key();
    for line in [
        "list",
        "logs 3f7a",
        "cancel 3f7a",
        "retry 3f7a",
        "module list",
        "model list",
        "runtime list",
        "remote list",
        "module remove words",
        "courier flush",
        "courier flush --json",
        "courier list",
        "courier show 3f7a3f7a",
        "courier retry --dead",
        "courier prune --older-than 1d",
        "courier rewards",
        "courier peer list",
        "courier fsck",
        "price bands",
        "price history",
        "account list",
        "key trust list",
        "token forget anna",
    ] {
        let mut command = nowhere.command(line.split(' '));
        command.env("TMPDIR", nowhere.path(""));
        let ran = Ran::of(command);
        let expected = empty.run(line);
        assert_eq!((ran.code, &ran.stdout), (expected.code, &expected.stdout), "{line}");
        assert!(ran.stderr.contains("there is no node in `node-data`"), "{line}: {ran:?}");
        assert_eq!(nowhere.path("").read_dir().unwrap().count(), 0, "{line}");
    }
}

#[test]
fn an_unusable_tmpdir_is_named() {
    let here = Workplace::new();
    let mut command = here.command(["list"]);
    command.env("TMPDIR", here.path("missing"));
    let ran = Ran::of(command);
    assert!(ran.code == 2 && ran.stderr.contains("set TMPDIR"), "{ran:?}");
}

#[test]
fn git_ignores_a_new_node() {
    if !require("git") {
        return;
    }
    let here = Workplace::new();
    let git = |line: &str| {
        let mut git = Command::new("git");
        git.args(line.split(' ')).current_dir(here.path(""));
        Ran::of(git).stdout
    };
    git("init");
    here.file("project/.gitignore", "own\n");
    for line in ["key show", "price offer 1", "--data-dir project key show"] {
        here.run(line).output();
    }
    assert_eq!(
        git("ls-files --others --exclude-standard"),
        "project/.gitignore\nproject/config.toml\n"
    );
    assert_eq!(std::fs::read(here.path("project/.gitignore")).unwrap(), b"own\n");
}

#[test]
fn a_flush_without_a_peer_leads_to_an_invitation() {
    let here = Workplace::new();
    here.file("bundle.bin", "text");
    here.run("compute courier send bundle.bin alice").output();
    let ran = here.run("compute courier flush");
    let is_advised = |command| ran.stderr.contains(command);
    assert!(ran.code == 1 && is_advised("courier invite") && is_advised("peer add"), "{ran:?}");
    here.run("courier peer default bob").is_error("courier invite");
}
