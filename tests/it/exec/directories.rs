//! `--dir`, and the changes of a guest.

use std::fs::{self, File};
use std::io::Read as _;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::process::Stdio;
use std::time::SystemTime;

use super::{exec, files_in, packs_in, tool};
use crate::support::{Ran, Workplace, size};

const NOT_WRITTEN: &str =
    "note: nothing is written; --diff shows the changes, and --write applies them\n";

fn project() -> Workplace {
    let here = Workplace::new();
    for (name, text) in [("a", "one\ntwo\n"), ("d/b", "b"), (".git/config", "git"), (".env", "e")] {
        here.file(format!("p/{name}"), text);
    }
    here
}

#[test]
fn changes_are_listed_and_shown_but_not_made() {
    let here = project();
    let before = files_in(&here.path("p"));
    let steps = "write a one\n\x1b[2J\n; write .env e; remove d/b; rmdir d; write new \0";
    let listed = "changed: p/a\nremoved: p/d/\nremoved: p/d/b\ncreated: p/new\n";
    exec(&here, "--dir p::.", steps).is(0, "", &format!("{listed}{NOT_WRITTEN}"));
    let diff = "--- a/p/a\n+++ b/p/a\n@@ -1,2 +1,2 @@\n one\n-two\n+\\u{1b}[2J\n\
        p/d: a directory becomes nothing\n\
        --- a/p/d/b\n+++ /dev/null\n@@ -1 +0,0 @@\n-b\n\\ No newline at end of file\n\
        p/new: nothing becomes a binary file of 1 bytes\n\
        This is no patch, because it cannot state the change of `p/a`.\n@@ -0,0 +0,0 @@\n";
    assert_eq!(exec(&here, "--dir p::. --diff", steps).stdout, diff);
    assert_eq!(files_in(&here.path("p")), before);
}

#[test]
fn a_guest_cannot_hide_its_diff_on_a_terminal() {
    let here = project();
    let steps = "out \x1b[8m; err \x1b[30m\n; write a new";
    assert!(exec(&here, "--dir p::. --diff", steps).stdout.starts_with("\x1b[8m\n--- a/p/a"));
    assert!(here.on_terminal("exec --dir p::. tool.wat").stdout.starts_with("\x1b[8m\x1b[30m"));
    let shown = here.on_terminal("exec --dir p::. --diff tool.wat").stdout;
    assert!(shown.starts_with("\\u{1b}[8m\\u{1b}[30m\n") && shown.contains("+new"), "{shown:?}");
}

#[test]
fn the_guest_has_only_its_directories_and_a_scratch_one() {
    let here = Workplace::new();
    for name in ["in/slice", "assets/x", "out/x", "d/.git/x", "target/x", "saved/x", ".hidden"] {
        here.file(name, format!("<{name}>"));
    }
    let reads = "cat in/slice; cat assets/x; cat out/x; cat d/.git/x; cat target/x; cat saved/x; \
        cat node-data/config.toml; cat .hidden; write tmp/x scratch; cat tmp/x";
    let note = "note: the guest lacks all files of `saved`, which is --out\n";
    for _ in 0..2 {
        let ran = exec(&here, "--dir . --exclude target --out saved", reads);
        ran.is(0, "<in/slice><assets/x><out/x><.hidden>scratch", note);
    }
    let dropped = exec(&here, "--dir . --write", "mkdir tmp/d; write tmp/d/x 1").stderr;
    assert!(dropped.contains("dropped: `tmp/d`"), "{dropped}");
    here.file("tmp/y", "");
    assert!(exec(&here, "--dir .", reads).stderr.starts_with("created: tmp/x\n"));
    exec(&here, "", "write x 1; cat x; cat .hidden; write tmp/x 2; cat tmp/x").is(0, "2", "");
}

#[test]
fn a_directory_that_is_named_twice_is_one() {
    let here = project();
    let absolute = here.path("p").display().to_string();
    let options = format!("--dir p/d::/inner --dir {absolute} --dir p::. --write");
    let steps = format!("write inner/c 1; cat d/c; cat {}/d/c", &absolute[1..]);
    exec(&here, &options, &steps).is(0, "11", "created: p/d/c\n");

    here.file("q/e", "other");
    let ran =
        exec(&here, "--dir p::. --dir q::/d --write", "cat d/e; cat d/b; write d/e 2; remove a");
    ran.is(0, "other", "removed: p/a\nchanged: q/e\n");
    assert_eq!(fs::read(here.path("q/e")).unwrap(), b"2");
    for (options, remedy) in [("--dir p::. --dir q::/", "HOST::GUEST"), ("--dir ../p", "::/data")] {
        let ran = exec(&here, options, "exit 0");
        assert!(ran.code == 125 && ran.stderr.contains(remedy), "{ran:?}");
    }
}

#[test]
fn write_leaves_what_the_same_calls_leave_on_the_host() {
    let mut random = fastrand::Rng::with_seed(129);
    let here = Workplace::new();
    for round in 0..size(20, 300) {
        let [guest, host] = ["guest", "host"].map(|name| format!("{name}{round}"));
        for name in ["a", "b/a", "b/b/a", "c/c"] {
            here.file(format!("{guest}/{name}"), name);
            here.file(format!("{host}/{name}"), name);
        }
        let mut steps = Vec::new();
        for number in 0..30 {
            let [one, other] = [(); 2].map(|()| {
                let depth = random.choice([1, 1, 1, 2, 2, 3]).unwrap();
                Vec::from_iter((0..depth).map(|_| random.char('a'..='d').to_string())).join("/")
            });
            let [path, second] = [&one, &other].map(|name| here.path(&host).join(name));
            let (step, done) = match random.u8(..6) {
                0 => (format!("write {one} {number}"), fs::write(path, number.to_string())),
                1 => (format!("remove {one}"), fs::remove_file(path)),
                2 => (format!("mkdir {one}"), fs::create_dir(path)),
                3 => (format!("rmdir {one}"), fs::remove_dir(path)),
                _ => (format!("rename {one} {other}"), fs::rename(path, second)),
            };
            steps.extend(done.is_ok().then_some(step));
        }
        steps.push("exit 9".into());
        let ran = exec(&here, &format!("--dir {guest}::. --write"), &steps.join("; "));
        assert_eq!(ran.code, 9, "{steps:?}: {ran:?}");
        assert_eq!(files_in(&here.path(guest)), files_in(&here.path(host)), "{steps:?}");
    }
}

#[test]
fn one_forbidden_change_refuses_all() {
    let here = project();
    here.file("p/secret", "s");
    here.file("outside/x", "x");
    symlink("../outside", here.path("p/link")).unwrap();
    let options = "--dir p::. --exclude secret --out p/saved --write";
    exec(&here, options, "exit 0");
    let pack = || fs::read(&packs_in(&here.path("p/saved"))[0]).unwrap();
    let (before, first_pack) = (files_in(&here.path("p")), pack());
    for (steps, reason) in [
        ("mkdir .git; write .git/config evil", "`.git` is never written"),
        ("mkdir d/.GIT; write d/.GIT/config evil", "`.git` is never written"),
        ("write secret evil", "--exclude"),
        ("mkdir saved; write saved/x evil", "--out"),
        ("link ../outside new", "a link"),
        ("remove link; mkdir link; write link/x evil", "a link"),
        ("write .env evil", "--write-hidden /.env"),
        ("mkdir d/.cargo; write d/.cargo/config.toml evil", "--write-hidden /d/.cargo"),
        ("mkdir node-data; write node-data/config.toml evil", "--write-hidden /node-data"),
    ] {
        let ran = exec(&here, options, &format!("write a new; {steps}"));
        assert!(ran.code == 125 && ran.stderr.contains(reason), "{steps}: {ran:?}");
        assert!(files_in(&here.path("p")) == before && pack() == first_pack, "{steps}");
    }
    assert_eq!(exec(&here, "--dir p/.git::. --write", "write config evil").code, 125);
    assert_eq!(exec(&here, "--dir p::. --write", "write a new; trap").code, 134);
    assert_eq!(files_in(&here.path("p")), before);
    assert_eq!(fs::read(here.path("outside/x")).unwrap(), b"x");
    let preview = exec(&here, "--dir p::.", "write .env new").stderr;
    assert!(preview.contains("would refuse") && preview.contains("--write-hidden"), "{preview}");
    let ran = exec(&here, "--dir p::. --write --write-hidden /.env", "write .env new");
    ran.is(0, "", "changed: p/.env\n");
}

#[test]
fn a_file_that_has_changed_meanwhile_is_not_overwritten() {
    let here = project();
    here.file("tool.wat", tool("out ?; copy; write a guest; write new guest"));
    let mut command = here.command("exec --dir p::. --write tool.wat".split(' '));
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    child.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
    here.file("p/a", "user");
    here.file("p/new", "user");
    let before = files_in(&here.path("p"));
    let ran = Ran::from(child.wait_with_output().unwrap());
    assert!(ran.code == 125 && ran.stderr.contains("`a`, `new`"), "{ran:?}");
    assert_eq!(files_in(&here.path("p")), before);
}

#[test]
fn of_commands_that_have_read_the_same_file_only_one_writes_it() {
    let here = project();
    let start = |number: usize| {
        here.file(format!("{number}.wat"), tool(&format!("out ?; copy; write a {number}")));
        let mut command = here.command(format!("exec --dir p::. --write {number}.wat").split(' '));
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut child = command.spawn().unwrap();
        child.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
        child
    };
    for _ in 0..size(3, 30) {
        here.file("p/a", "start");
        let mut children = Vec::from_iter((0..4).map(start));
        children.iter_mut().for_each(|child| child.stdin = None);
        let mut codes = Vec::from_iter(children.iter_mut().map(|it| it.wait().unwrap().code()));
        codes.sort();
        assert_eq!(codes, [0, 125, 125, 125].map(Some));
    }
}

#[test]
fn a_written_file_keeps_its_mode_and_gets_a_new_time() {
    let here = project();
    for (name, mode) in [("p/a", 0o755), ("p/d/b", 0o600)] {
        fs::set_permissions(here.path(name), fs::Permissions::from_mode(mode)).unwrap();
    }
    for steps in ["write a new; rename d/b c", "write a new", "touch a"] {
        File::open(here.path("p/a")).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
        assert_eq!(exec(&here, "--dir p::. --write", steps).code, 0);
        let modified = here.path("p/a").metadata().unwrap().modified().unwrap();
        assert_ne!(modified, SystemTime::UNIX_EPOCH, "{steps}");
        assert_eq!(fs::read(here.path("p/a")).unwrap(), b"new");
    }
    let mode = |name| here.path(name).metadata().unwrap().permissions().mode() & 0o777;
    assert_eq!([mode("p/a"), mode("p/c")], [0o755, 0o600]);
}

#[test]
fn a_moved_file_keeps_its_mode_whatever_its_content() {
    let mut random = fastrand::Rng::with_seed(148);
    for _ in 0..size(4, 40) {
        let here = Workplace::new();
        // The mode of each of six places, of which four have equal files.
        let mut modes = [0o755, 0o644, 0o600, 0o750, 0, 0];
        for (place, mode) in modes[..4].iter().enumerate() {
            let file = here.file(format!("p/{place}"), "#!/bin/sh");
            fs::set_permissions(file, fs::Permissions::from_mode(*mode)).unwrap();
        }
        let mut steps = Vec::new();
        for step in 0..6 {
            let from = random.choice(Vec::from_iter((0..6).filter(|it| modes[*it] != 0))).unwrap();
            let to = (from + random.usize(1..6)) % 6;
            modes[to] = std::mem::take(&mut modes[from]);
            steps.push(format!("rename {from} {to}"));
            steps.extend(random.bool().then(|| format!("write {to} edit{step}")));
        }
        assert_eq!(exec(&here, "--dir p::. --write", &steps.join("; ")).code, 0);
        let found = [0, 1, 2, 3, 4, 5].map(|place| here.path(format!("p/{place}")).metadata());
        let found = found.map(|it| it.map_or(0, |it| it.permissions().mode() & 0o777));
        assert_eq!(found, modes, "{steps:?}");
    }
}

#[test]
fn a_file_with_the_content_of_another_loses_only_readers() {
    for [source, own, expected] in
        [[0o644, 0o755, 0o755], [0o644, 0o664, 0o664], [0o640, 0o775, 0o770], [0o600, 0o755, 0o700]]
    {
        let here = project();
        for (name, mode) in [("p/a", source), ("p/d/b", own)] {
            fs::set_permissions(here.file(name, name), fs::Permissions::from_mode(mode)).unwrap();
        }
        assert_eq!(exec(&here, "--dir p::. --write", "write a new; write d/b p/a").code, 0);
        let mode = here.path("p/d/b").metadata().unwrap().permissions().mode() & 0o777;
        assert_eq!(mode, expected, "{source:o} to {own:o}");
    }
}

#[test]
fn the_time_of_a_file_changes_only_with_its_content() {
    let here = project();
    here.file("tool.wat", tool("time a"));
    let times = ["one", "two", "one"].map(|text| {
        here.file("p/a", text);
        here.command("exec --dir p::. tool.wat".split(' ')).output().unwrap().stdout
    });
    assert!(times[0] != times[1] && times[0] == times[2], "{times:?}");
}

#[test]
fn only_a_file_that_is_read_counts_toward_the_limit() {
    let here = project();
    here.sparse("p/target/debug/big", 1 << 40);
    assert_eq!(exec(&here, "--dir p::.", "list target/debug; cat d/b").code, 0);
    let ran = exec(&here, "--dir p::.", "cat target/debug/big");
    let is_named = ran.stderr.contains("`p/target/debug/big`") && ran.stderr.contains("--exclude");
    assert!(ran.code == 125 && is_named, "{ran:?}");
}
