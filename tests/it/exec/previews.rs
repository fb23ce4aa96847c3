//! `--write` makes the changes of the last preview, or none.

use std::fs::{self, File};
use std::time::{Duration, SystemTime};

use super::{Edit, files_in, tool};
use crate::support::{Ran, Workplace};

/// Returns a project with a tool that reads `input`, and writes a key.
fn project() -> Workplace {
    let here = Workplace::new();
    here.file("tool.wat", tool("copy; cat input; key key"));
    here.file("project/input", "text");
    here.file("project/key", "");
    here.file("stdin", "piped");
    here
}

fn exec(here: &Workplace, options: &str) -> Ran {
    let line = format!("exec --dir project::. --env MODE {options} tool.wat");
    let mut command = here.command(line.split_whitespace());
    command.stdin(File::open(here.path("stdin")).unwrap());
    command.envs(fs::read_to_string(here.path("mode")).map(|mode| ("MODE", mode)));
    Ran::of(command)
}

/// Returns the key that a preview shows.
fn preview(here: &Workplace) -> Vec<u8> {
    assert_eq!(exec(here, "--diff --out shown").code, 0);
    fs::read(here.path("shown/tool.wat.output/written/key")).unwrap()
}

fn write(here: &Workplace) -> Vec<u8> {
    let ran = exec(here, "--write");
    assert_eq!(ran.code, 0, "{ran:?}");
    fs::read(here.path("project/key")).unwrap()
}

#[test]
fn the_last_preview_is_written_once() {
    let here = project();
    let [earlier, last] = [preview(&here), preview(&here)];
    assert_ne!(earlier, last);
    assert_eq!(write(&here), last);
    assert_ne!(write(&here), last);
}

#[test]
fn a_preview_binds_only_its_own_command_for_an_hour() {
    let here = project();
    let shown = preview(&here);
    assert_eq!(here.run("exec --dir project::. --write tool.wat other").code, 0);
    assert_ne!(fs::read(here.path("project/key")).unwrap(), shown);

    for (minutes, is_written) in [(59, true), (61, false)] {
        let shown = preview(&here);
        for record in fs::read_dir(here.path("node-data/state/previews")).unwrap() {
            let time = SystemTime::now() - Duration::from_secs(60 * minutes);
            File::open(record.unwrap().path()).unwrap().set_modified(time).unwrap();
        }
        assert_eq!(write(&here) == shown, is_written);
    }
}

#[test]
fn each_change_after_a_preview_refuses_the_write() {
    let edits: [(&str, Edit); 6] = [
        ("`project/input` changed", |here| drop(here.file("project/input", "edited"))),
        ("its result", |here| fs::remove_file(here.path("project/input")).unwrap()),
        ("its result", |here| drop(here.file("project/key", "the user's"))),
        ("the program", |here| {
            drop(here.file("tool.wat", tool("copy; cat input; key key; exit 0")))
        }),
        ("standard input", |here| drop(here.file("stdin", "other"))),
        ("a variable", |here| drop(here.file("mode", "other"))),
    ];
    for (reason, edit) in edits {
        let here = project();
        preview(&here);
        edit(&here);
        let before = files_in(&here.path("project"));
        // To repeat the command is no review.
        for _ in 0..2 {
            let ran = exec(&here, "--write");
            assert!(ran.code == 125 && ran.stderr.contains(reason), "{reason}: {ran:?}");
            assert_eq!(files_in(&here.path("project")), before);
        }
        assert_eq!(preview(&here), write(&here));
    }
}

#[test]
fn another_option_writes_the_preview_or_nothing() {
    let here = project();
    here.file("project/.env", "unread");
    let shown = preview(&here);
    for options in ["--exclude input", "--env OTHER=1", "--gas 1"] {
        assert_eq!(exec(&here, &format!("--write {options}")).code, 125, "{options}");
    }
    assert_eq!(exec(&here, "--write --exclude .env").code, 0);
    assert_eq!(fs::read(here.path("project/key")).unwrap(), shown);
}

#[test]
fn a_saved_diff_in_the_project_is_no_change() {
    let here = project();
    here.file("project/changes.patch", "");
    let shown = preview(&here);
    here.file("project/changes.patch", "the diff");
    here.file("project/.input.swp", "of an editor");
    assert_eq!(write(&here), shown);
}
