//! `--write` beside signals, backups and other file systems. `host/write_back/tests.rs` has the
//! kills and the edits.

use std::fs;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};

use super::{exec, files_in, tool};
use crate::support::{Ran, Workplace, precompiled_node, require, size};

#[test]
fn an_interrupt_during_the_diff_writes_nothing() {
    let here = Workplace::new();
    here.file("p/a", "line\n".repeat(100_000));
    here.file("tool.wat", tool("write a new"));
    let before = files_in(&here.path("p"));
    for signal in [Signal::INT, Signal::TERM] {
        let mut command = here.command("exec --dir p::. --diff --write tool.wat".split(' '));
        let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
        let mut diff = child.stdout.take().unwrap();
        diff.read_exact(&mut [0]).unwrap();
        kill_process(Pid::from_child(&child), signal).unwrap();
        assert_eq!(child.wait().unwrap().code(), Some(130));
        assert!(files_in(&here.path("p")) == before);
    }
}

/// The second command begins first, and waits for its input until the other one has ended.
#[test]
fn equal_commands_at_once_have_the_effect_of_two_or_refuse() {
    for (steps, code) in [
        ("cat a; write a formatted", 0),
        ("write a built; mkdir e; write e/new built", 0),
        ("cat a; write a formatted; remove b", 0),
        ("append a x", 125),
        ("append new x", 125),
        ("cat a; write a formatted; append b x", 125),
        ("rename a c; rename b a", 125),
    ] {
        let [here, in_turn] = [(); 2].map(|()| Workplace::new());
        for place in [&here, &in_turn] {
            place.file("p/a", "a");
            place.file("p/b", "b");
        }
        here.file("late.wat", tool(&format!("{steps}; out ready; copy")));
        let mut late = here.command("exec --dir p::. --write late.wat".split(' '));
        late.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut late = late.spawn().unwrap();
        let mut printed = BufReader::new(late.stdout.take().unwrap());
        printed.skip_until(b'y').unwrap();
        assert_eq!(exec(&here, "--dir p::. --write", steps).code, 0, "{steps}");
        late.stdin.take().unwrap().write_all(b"input").unwrap();
        assert_eq!(std::io::read_to_string(printed).unwrap(), "input", "{steps}");
        assert_eq!(late.wait().unwrap().code(), Some(code), "{steps}");
        for _ in 0..if code == 0 { 2 } else { 1 } {
            exec(&in_turn, "--dir p::. --write", steps);
        }
        assert_eq!(files_in(&here.path("p")), files_in(&in_turn.path("p")), "{steps}");
    }
}

/// The targets of the second round differ, so that no lock puts the commands in turn.
#[test]
fn commands_of_different_data_directories_lose_no_update() {
    let here = Workplace::new();
    here.file("p/sub/log", "");
    for (number, step) in [(0, "sub/log"), (1, "log")] {
        here.file(format!("{number}.wat"), tool(&format!("append {step} x; out ?; copy")));
    }
    let mut successes = 0;
    for round in 0..size(8, 60) {
        let start = |number: usize| {
            let (top, tool) = [("p", 0), ("p/sub", 1)][number % 2 * (round % 2)];
            let line = format!("--data-dir d{number} exec --dir {top}::. --write {tool}.wat");
            let mut command = here.command(line.split(' '));
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
            let mut child = command.spawn().unwrap();
            child.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
            child
        };
        let mut children = Vec::from_iter((0..4).map(start));
        children.iter_mut().for_each(|child| drop(child.stdin.take()));
        successes +=
            children.iter_mut().map(|it| it.wait().unwrap()).filter(|it| it.success()).count();
        assert_eq!(fs::read(here.path("p/sub/log")).unwrap().len(), successes, "round {round}");
    }
    assert_eq!(successes, size(8, 60));
}

#[test]
fn a_closed_terminal_leaves_no_half_of_a_transaction() {
    let here = Workplace::new();
    let names = Vec::from_iter((0..1000).map(|number| format!("{number:03}")));
    names.iter().for_each(|name| drop(here.file(format!("p/{name}"), "old")));
    let steps = Vec::from_iter(names.iter().map(|name| format!("write {name} new")));
    here.file("tool.wat", tool(&steps.join("; ")));
    let mut command = here.command("exec --dir p::. --write tool.wat".split(' '));
    let mut child = command.stderr(Stdio::null()).spawn().unwrap();
    while fs::read(here.path("p/000")).unwrap() == b"old" && child.try_wait().unwrap().is_none() {}
    let _ = kill_process(Pid::from_child(&child), Signal::HUP);
    assert!(child.wait().unwrap().success());
    assert!(files_in(&here.path("p")).values().all(|text| text.as_deref() == Some("new")));
}

#[test]
fn a_file_that_has_moved_to_the_scratch_directory_stays() {
    let cases = [
        ("rename @a tmp/b", true),
        ("rename @d tmp/e", true),
        ("rename @a tmp/a; write @a new", true),
        ("mkdir tmp/old; rename @a tmp/old/1; write @a new; exit 1", true),
        ("cat @a; write tmp/all.zip x; write @a ", true),
        ("write tmp/log x; remove @a", false),
        ("write tmp/log x; write @a new", false),
        ("write tmp/a x; write @a new", false),
        ("write tmp/log x; rename @a @b", false),
        ("write tmp/log x; remove tmp/log; remove @a", false),
        ("write @b x; remove @a", false),
    ];
    for (guest, top) in [(".", ""), ("/p", "p/"), ("/tmp/p", "tmp/p/")] {
        for (steps, is_refused) in cases {
            let (here, steps) = (Workplace::new(), steps.replace('@', top));
            here.file("p/a", "a");
            here.file("p/d/c", "c");
            let before = files_in(&here.path("p"));
            let preview = exec(&here, &format!("--dir p::{guest}"), &steps).stderr;
            assert_eq!(preview.contains("would refuse"), is_refused, "{steps}: {preview}");
            let ran = exec(&here, &format!("--dir p::{guest} --write"), &steps);
            assert_eq!(ran.code, if is_refused { 125 } else { 0 }, "{steps}: {ran:?}");
            assert_eq!(files_in(&here.path("p")) == before, is_refused, "{steps}");
            if is_refused && !guest.starts_with("/tmp") {
                fs::create_dir(here.path("kept")).unwrap();
                exec(&here, &format!("--dir p::{guest} --dir kept::/tmp --write"), &steps);
                assert!(!files_in(&here.path("kept")).is_empty(), "{steps}");
            }
        }
    }
}

#[test]
fn a_short_limit_on_logs_hides_no_moved_file() {
    let here = Workplace::new();
    here.config("[limits]\nlog_bytes = 1\n");
    here.file("p/a", "a");
    assert_eq!(exec(&here, "--dir p::. --write", "rename a tmp/a").code, 125);
    assert!(here.path("p/a").exists());
}

#[test]
fn a_file_cannot_take_the_name_of_a_private_directory() {
    for (mode, code) in [(0o700, 125), (0o755, 0)] {
        let here = Workplace::new();
        here.file("p/d/c", "secret");
        for (directory, mode) in [("p", 0o755), ("p/d", mode)] {
            fs::set_permissions(here.path(directory), fs::Permissions::from_mode(mode)).unwrap();
        }
        let ran = exec(&here, "--dir p::. --write", "remove d/c; rmdir d; write d new");
        assert_eq!((ran.code, here.path("p/d").is_file()), (code, code == 0), "{ran:?}");
    }
}

#[test]
fn a_backup_has_no_open_transaction() {
    let here = Workplace::new();
    here.file("p/a", "a");
    assert_eq!(exec(&here, "--dir p::. --write", "remove a").code, 0);
    here.file("node-data/state/write-backs/committed", "{}");
    assert_eq!(here.run("backup copy").code, 0);
    assert!(here.path("copy/state").is_dir() && !here.path("copy/state/write-backs").exists());
}

#[test]
fn a_thousand_nested_directories_are_written() {
    let here = Workplace::new();
    fs::create_dir(here.path("p")).unwrap();
    let deepest = ["d"; 1_000].join("/");
    let length = "(i32.sub (i32.shl (local.get 0) (i32.const 1)) (i32.const 1))";
    let program = crate::support::wasi::program(&format!(
        "(data (i32.const 1024) \"{deepest}\")
        (func (export \"_start\") (local i32) (loop
          (local.set 0 (i32.add (local.get 0) (i32.const 1)))
          (drop (call $path_create_directory (i32.const 3) (i32.const 1024) {length}))
          (br_if 0 (i32.lt_u (local.get 0) (i32.const 1000)))))"
    ));
    here.file("deep.wat", program);
    assert_eq!(here.run("exec --dir p::. --write deep.wat").code, 0);
    assert!(here.path("p").join(deepest).is_dir());
}

/// This driver has neither flags for a rename nor hard links.
#[test]
fn a_file_system_without_an_exchange_gets_all_changes() {
    if !["mount", "loop-devices", "fuse", "mkfs.exfat", "mount.exfat-fuse"].into_iter().all(require)
    {
        return;
    }
    let here = Workplace::new();
    here.sparse("image", 16 << 20);
    here.file("tool.wat", tool("write a new; remove b; mkdir d; rename c d/c"));
    let script = "exec 2>&1; set -e; mkdir card; mkfs.exfat image >/dev/null
        loop=$(losetup --find --show image); trap 'umount card; losetup --detach $loop' EXIT
        mount.exfat-fuse $loop card >/dev/null; for name in a b c; do echo $name >card/$name; done
        $NODE exec --dir card::. --write tool.wat; cp -r card copy";
    let mut shell = Command::new("sh");
    shell.args(["-c", script]).current_dir(here.path("")).env("NODE", precompiled_node());
    let ran = Ran::of(shell);
    assert_eq!(ran.code, 0, "{ran:?}");
    let expected = [("a", Some("new")), ("d", None), ("d/c", Some("c\n"))];
    let expected = expected.map(|(path, text)| (path.into(), text.map(str::to_owned)));
    assert_eq!(files_in(&here.path("copy")), expected.into());
}
