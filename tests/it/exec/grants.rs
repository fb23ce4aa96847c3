//! Secrets, read-only directories, and the changes that are dropped or only checked.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use super::{exec, files_in, tool};
use crate::support::{Ran, Workplace, precompiled_node, require};

fn project() -> Workplace {
    let here = Workplace::new();
    here.file("p/.git/config", "token");
    here.file("p/.gitignore", ".env\n.*ignore\nbuild\n");
    for name in [".env", "d/.env", ".tracked", ".toolignore", "build/.env", "a"] {
        here.file(format!("p/{name}"), format!("<{name}>"));
    }
    here
}

#[test]
fn each_use_of_a_secret_stops_the_run() {
    let here = project();
    let before = files_in(&here.path("p"));
    for steps in [
        "cat .env",
        "link .env other; cat other",
        "append .env x",
        "write .env x",
        "remove .env",
        "rename .env other",
        "rename a .env",
        "hardlink .env other",
        "rename d e",
    ] {
        let ran = exec(&here, "--dir p::. --write --write-hidden .env", steps);
        let has_remedies = ["--allow-secret /", "--exclude /"].map(|it| ran.stderr.contains(it));
        assert_eq!((ran.code, &*ran.stdout, has_remedies), (125, "", [true; 2]), "{ran:?}");
        assert_eq!(files_in(&here.path("p")), before);
    }
    let open = "cat .tracked; cat .toolignore; cat build/.env";
    exec(&here, "--dir p::.", open).is(0, "<.tracked><.toolignore><build/.env>", "");
}

#[test]
fn a_result_is_private_if_its_guest_has_read_a_secret() {
    let here = project();
    for (name, mode) in [("a", 0o644), (".env", 0o600)] {
        here.file("tool.wat", tool(&format!("cat {name}")));
        let line = format!("exec --dir p::. --allow-secret .env --out saved{name} tool.wat");
        assert_eq!(Ran::of(here.command_after("umask 022", line.split(' '))).code, 0);
        let saved = here.path(format!("saved{name}/tool.wat.output/stdout"));
        assert_eq!(saved.metadata().unwrap().permissions().mode() & 0o777, mode);
    }
}

#[test]
fn a_replay_needs_the_grant_too() {
    let here = project();
    exec(&here, "--dir p::. --allow-secret /.env", "cat .env").is(0, "<.env>", "");
    let ran = exec(&here, "--dir p::.", "cat .env");
    assert_eq!((ran.code, &*ran.stdout), (125, ""));
    exec(&here, "--dir p::. --exclude .env", "cat .env").is(0, "", "");
    assert_eq!(exec(&here, "--dir p::. --allow-secret /.env", "cat d/.env").code, 125);
}

#[test]
fn the_attributes_of_a_secret_tell_nothing() {
    let here = project();
    let [one, other] = ["one", "another"].map(|text| {
        here.file("p/.env", text);
        exec(&here, "--dir p::. --no-cache", "time .env; length .env")
    });
    assert!(one == other && one.code == 0, "{one:?}");
}

#[test]
fn git_is_there_and_empty() {
    let here = project();
    here.file("p/module/.git", "gitdir: ../.git/modules/module");
    let steps = "list .git; list module/.git; cat .git/config; list none/.git";
    let ran = exec(&here, "--dir p::. --reads", steps);
    assert!(!ran.stdout.contains("config") && !ran.stdout.contains("token"));
    let reads = "missing: p/none\nlisted: p/.git\nlisted: p/module/.git\n";
    assert_eq!((ran.code, &*ran.stderr), (0, reads));
}

#[test]
fn nothing_changes_a_read_only_directory() {
    let here = project();
    let before = files_in(&here.path("p"));
    let steps = "write @/.env x; append @/b x; cut @/b; write @/new x; remove @/b; rename @/b c; \
        mkdir @/e; touch @/b; rename @ moved; rmdir @; cat @/b";
    here.file("p/d/b", "b");
    for (guest, through) in [("/usr", "usr"), ("/usr", "d"), ("d", "d")] {
        let options = format!("--dir p::. --dir p/d::{guest}::ro --allow-secret .env --write");
        // A link is a name like any other.
        let steps = steps.replace(
            "rename @ moved; ",
            if guest.ends_with(through) { "rename @ moved; " } else { "" },
        );
        exec(&here, &options, &steps.replace('@', through)).is(0, "b", "");
    }
    fs::remove_file(here.path("p/d/b")).unwrap();
    assert_eq!(files_in(&here.path("p")), before);
    for options in ["--dir p::/usr::rw", "--dir p::ro", "--dir p::/a::ro --dir p::/b"] {
        let ran = exec(&here, options, "exit 0");
        assert!(ran.code == 125 && ran.stderr.contains("`::ro`"), "{ran:?}");
    }
}

#[test]
fn a_refused_write_advises_the_discard_that_works() {
    let here = project();
    here.file("p/.venv/lib/module.py", "");
    let steps = "mkdir .venv/lib/__pycache__; write .venv/lib/__pycache__/m.pyc 1; write a new";
    let advice = exec(&here, "--dir p::. --write", steps).stderr;
    let at = |option| advice.find(option).unwrap_or_else(|| panic!("{advice}"));
    assert!(at("`--discard __pycache__`") < at("--write-hidden"));
    exec(&here, "--dir p::. --write --discard __pycache__", steps).is(0, "", "changed: p/a\n");
    assert!(!here.path("p/.venv/lib/__pycache__").exists());
}

#[test]
fn a_file_is_not_removed_by_a_move_to_a_discarded_path() {
    for (steps, kept) in [
        ("rename a a.bak", None),
        ("rename a a.bak; write a new", Some(("p/a", "new"))),
        ("rename a b; write b.bak <a>", Some(("p/b", "<a>"))),
    ] {
        let here = project();
        let ran = exec(&here, "--dir p::. --write --discard *.bak", steps);
        assert_eq!(ran.code, if kept.is_some() { 0 } else { 125 }, "{steps}: {ran:?}");
        let (path, text) = kept.unwrap_or(("p/a", "<a>"));
        assert_eq!(fs::read_to_string(here.path(path)).unwrap(), text);
    }
}

#[test]
fn check_fails_if_anything_would_change() {
    let here = project();
    for (steps, code) in
        [("write a <a>", 0), ("write a new", 1), ("write b 1; exit 3", 3), ("write x.log 1", 0)]
    {
        assert_eq!(exec(&here, "--dir p::. --check --discard *.log", steps).code, code, "{steps}");
    }
    assert_eq!(fs::read(here.path("p/a")).unwrap(), b"<a>");
}

#[test]
fn the_null_device_takes_writes() {
    let here = project();
    let steps = "write dev/null lost; append dev/null lost; cat dev/null; status dev/null";
    for options in ["", "--dir p::."] {
        exec(&here, options, steps).is(0, "opened", "");
    }
}

/// The official suite of WASI expects these.
#[test]
fn a_directory_refuses_the_calls_for_files() {
    let here = Workplace::new();
    here.file("p/a", "");
    let open = |rights| {
        format!(
            "(call $open (i32.const 3) (i32.const 0) (i32.const 0) (i32.const 1) (i32.const 2) {rights} \
        (i64.const 0) (i32.const 0) (i32.const 40))"
        )
    };
    let own_rights = "(i64.load (i32.const 16))";
    let (bad_file, is_directory) = (8, 31);
    for (call, code) in [
        (open(own_rights), 0),
        (open("(i64.const 66)"), is_directory),
        ("(call $allocate (i32.const 3) (i64.const 0) (i64.const 1))".into(), bad_file),
        (format!("(i64.ne (i64.and {own_rights} (i64.const 0x480164)) (i64.const 0))"), 0),
    ] {
        let guest = format!(
            r#"(module
            (import "wasi_snapshot_preview1" "fd_fdstat_get" (func $status (param i32 i32) (result i32)))
            (import "wasi_snapshot_preview1" "fd_allocate" (func $allocate (param i32 i64 i64) (result i32)))
            (import "wasi_snapshot_preview1" "path_open"
              (func $open (param i32 i32 i32 i32 i32 i64 i64 i32 i32) (result i32)))
            (import "wasi_snapshot_preview1" "proc_exit" (func $exit (param i32)))
            (memory (export "memory") 1) (data (i32.const 0) ".")
            (func (export "_start") (drop (call $status (i32.const 3) (i32.const 8))) (call $exit {call})))"#
        );
        here.file("guest.wat", guest);
        assert_eq!(here.run("exec --dir p::. guest.wat").code, code, "{call}");
    }
}

#[test]
fn another_spelling_opens_no_secret_where_case_is_ignored() {
    if !["mount", "loop-devices", "fuse", "mkfs.exfat", "mount.exfat-fuse"].into_iter().all(require)
    {
        return;
    }
    let here = project();
    here.sparse("image", 16 << 20);
    here.file("tool.wat", tool("cat .ENV; cat .GIT/config; cat D/.ENV; cat a"));
    let script = "set -e; mkdir card; mkfs.exfat image >/dev/null
        loop=$(losetup --find --show image); trap 'umount card; losetup --detach $loop' EXIT
        mount.exfat-fuse $loop card >/dev/null; cp -r p/. card; test -e card/.ENV
        $NODE exec --dir card::. tool.wat";
    let mut shell = Command::new("sh");
    shell.args(["-c", script]).current_dir(here.path("")).env("NODE", precompiled_node());
    assert_eq!(Ran::of(shell).output(), "<a>");
}
