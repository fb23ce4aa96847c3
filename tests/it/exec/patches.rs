//! `--diff` in a pipe, as the input of `git apply`.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::{exec, files_in, tool};
use crate::support::{Ran, Workplace, require, size};

const NAMES: [&str; 7] = ["a", "b", "d/c", "d/e f", "new/ä\\", "\"g", "tab\there"];
const TEXTS: [&str; 9] =
    ["", "1", "1\n2\n", "1\n3\n", "1\r\n2\r\n", "1\r\n3\r\n", "-- a\n\\ b\n", "\x1b\n", "\0"];

fn files_and_modes_in(top: &Path) -> Vec<(PathBuf, u32, Option<String>)> {
    let mode_of = |path: &Path| top.join(path).metadata().unwrap().permissions().mode();
    files_in(top).into_iter().map(|(path, text)| (path.clone(), mode_of(&path), text)).collect()
}

#[test]
fn git_applies_a_diff_rightly_or_refuses_it() {
    if !require("git") {
        return;
    }
    let mut random = fastrand::Rng::with_seed(141);
    let here = Workplace::new();
    let mut applied = [0, 0];
    for round in 0..size(80, 600) {
        let [patched, written] = ["patched", "written"].map(|it| format!("{it}{round}/p"));
        for name in ["stays", "only/h"].into_iter().chain(NAMES[..4].iter().copied()) {
            let text = random.choice(TEXTS).unwrap();
            let mode = random.choice([0o644, 0o644, 0o644, 0o644, 0o755, 0o600]).unwrap();
            for project in [&patched, &written] {
                let file = here.file(format!("{project}/{name}"), text);
                fs::set_permissions(file, fs::Permissions::from_mode(mode)).unwrap();
            }
        }
        let steps = Vec::from_iter((0..2).map(|_| {
            let (name, text) = (random.choice(NAMES).unwrap(), random.choice(TEXTS).unwrap());
            match random.u8(..14) {
                0 | 1 => format!("remove {}", name.replace(' ', "")),
                2 => "mkdir empty".to_owned(),
                3 => "out ---\ta/p/x\n+++\tb/p/x\n".to_owned(),
                4 => "remove only/h".to_owned(),
                5 => "remove only/h; rmdir only".to_owned(),
                _ if name.contains(' ') => format!("rename a {name}"),
                _ if name.starts_with("new") => format!("mkdir new; write {name} {text}"),
                _ => format!("write {name} {text}"),
            }
        }));
        let program = here.file("tool.wat", tool(&steps.join("; ")));
        let run = |project: &str, option: &str| {
            let mut command = here.command(["exec", "--dir", "p::.", option]);
            command.arg(&program).current_dir(here.path(project).parent().unwrap());
            command.env("NODE_DATA_DIR", here.path("node-data"));
            Ran::of(command)
        };
        let before = files_and_modes_in(&here.path(&patched));
        let patch = here.file("patch", run(&patched, "--diff").stdout);
        assert_eq!(run(&written, "--write").code, 0, "{steps:?}");
        let mut git = Command::new("git");
        git.arg("apply").arg(&patch).current_dir(here.path(&patched).parent().unwrap());
        let is_applied = Ran::of(git).code == 0;
        let expected = if is_applied { files_and_modes_in(&here.path(written)) } else { before };
        let found = files_and_modes_in(&here.path(patched));
        assert_eq!(found, expected, "{:?}", fs::read_to_string(patch));
        applied[usize::from(is_applied)] += 1;
    }
    assert!(applied.iter().all(|count| *count >= 10), "{applied:?}");
}

#[test]
fn a_patch_keeps_line_ends_and_has_no_hunk_of_the_guest() {
    let here = Workplace::new();
    here.file("p/a", "1\r\n");
    let diff = "--- a/p/a\n+++ b/p/a\n@@ -1 +1 @@\n-1\r\n+2\r\n";
    assert_eq!(exec(&here, "--dir p::. --diff", "write a 2\r\n").stdout, diff);
    assert!(here.on_terminal("exec --dir p::. --diff tool.wat").stdout.contains("+2\\r"));
    here.file("p/own", diff);
    let printed = exec(&here, "--dir p::. --diff", "cat own").stdout;
    assert!(printed.contains("no patch, because the guest has printed a diff"), "{printed}");
    here.config("[limits]\noutput_bytes = 30000\n");
    here.file("p/long", "line\n".repeat(10_000));
    let printed = exec(&here, "--dir p::. --diff", "cat own; cat long").stdout;
    assert!(printed.contains("no patch, because the guest's long output"));
}

#[test]
fn a_diff_of_too_many_lines_is_one_line() {
    let here = Workplace::new();
    here.file("p/a", "\n".repeat(2 << 20));
    let diff = exec(&here, "--dir p::. --diff", "write a 1\n").stdout;
    assert!(diff.starts_with("p/a: a text file of 2097152 bytes becomes a text file of 2 bytes\n"));
    assert!(diff.contains("no patch"), "{diff}");
}
