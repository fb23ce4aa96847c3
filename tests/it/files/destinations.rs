//! Commands that take a path to write, and the files that may be there already.

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};

use super::writer;
use crate::support::{Ran, Workplace, fixtures, root};

const EMPTY_PAGE: &str = "proof page";
const PAGE: &str = "proof page out/data.proof --input data";
const PACK: &str = "proof pack out/data.proof data --out";

/// Commands whose last argument is the file to write, each with a name for that file.
const WRITERS: [(&str, &str); 6] = [
    (EMPTY_PAGE, "empty.html"),
    (PAGE, "result.html"),
    (PACK, "pack.zip"),
    ("module export echo", "echo.wasm"),
    ("diff data --module echo --engines wasmi --keep", "trace.json"),
    ("key export", "backup.key"),
];

/// Files that none of them may replace.
const OTHERS: [&str; 9] = [
    "data",
    "hard-link",
    "symbolic-link",
    "out/../out/data.output",
    "out/data.proof",
    "other/notes.output",
    "notes",
    "node-data/config.toml",
    "node-data/state/lock",
];

#[track_caller]
fn succeed(here: &Workplace, line: &str) {
    let ran = here.run(line);
    assert_eq!(ran.code, 0, "{line}: {ran:?}");
}

fn after_run() -> Workplace {
    let here = Workplace::new();
    here.file("echo.wat", fixtures::COPY);
    here.file("data", "a slice");
    here.file("notes", "mine");
    succeed(&here, "module add echo.wat --name echo");
    succeed(&here, "run echo data --out out");
    succeed(&here, "run echo notes --out other");
    here
}

#[test]
fn no_command_replaces_a_file_of_another_kind() {
    let here = after_run();
    here.file("notes", "no output has this text");
    fs::hard_link(here.path("data"), here.path("hard-link")).unwrap();
    symlink("data", here.path("symbolic-link")).unwrap();
    for (command, own) in WRITERS.repeat(2) {
        succeed(&here, &format!("{command} {own}"));
    }
    let mut failures = Vec::new();
    for (command, own) in WRITERS {
        for path in WRITERS.map(|(_, path)| path).into_iter().chain(OTHERS) {
            let is_right = [
                (EMPTY_PAGE, "out/data.proof"),
                (EMPTY_PAGE, "pack.zip"),
                (PAGE, "empty.html"),
                (command, own),
            ];
            if is_right.contains(&(command, path)) {
                continue;
            }
            let before = fs::read(here.path(path)).unwrap();
            let ran = here.run(&format!("{command} {path}"));
            let is_kept = fs::read(here.path(path)).unwrap() == before;
            if !is_kept || ran.code != 2 || !ran.stderr.contains(path) {
                failures.push(format!("{command} {path}: exit code {} {}", ran.code, ran.stderr));
                here.file(path, before);
            }
        }
    }
    assert!(failures.is_empty(), "{failures:#?}");
    here.run("proof page mistyped.zip").is_error("cannot read proof `mistyped.zip`");
    here.run("proof page out/data.proof data").is_error("--input");
}

#[test]
fn a_replaced_file_stays_private() {
    let here = after_run();
    for (command, path) in WRITERS {
        succeed(&here, &format!("{command} {path}"));
        fs::set_permissions(here.path(path), fs::Permissions::from_mode(0o600)).unwrap();
        succeed(&here, &format!("{command} {path}"));
        let mode = here.path(path).metadata().unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600, "{command}");
    }
}

#[test]
fn a_page_replaces_its_own_or_one_with_less() {
    let here = after_run();
    let other = "proof page other/notes.proof --input notes";
    here.file("page.html", "");
    for command in [EMPTY_PAGE, other, PAGE] {
        succeed(&here, &format!("{command} page.html"));
    }
    // The page of another version, which this node has not made.
    here.file("page.html", fs::read_to_string(here.path("page.html")).unwrap() + "\n");
    here.run(&format!("{other} page.html")).is_error("name another file");
    succeed(&here, &format!("{PAGE} page.html"));
}

#[test]
fn no_command_replaces_a_file_in_its_directory() {
    let here = after_run();
    here.file("tree.wat", writer("out/a.txt"));
    here.file("a.txt", "a slice");
    fs::copy(root().join("tests/releases/37d1d10b/clip.mp4"), here.path("clip.mp4")).unwrap();
    here.file("web/clip.png", "edited");
    fs::copy(here.path("out/data.proof"), here.path("web/clip.png.proof")).unwrap();
    succeed(&here, "run tree.wat a.txt --output-from tree --out out");
    succeed(&here, "cluster init lab --server nats://127.0.0.1:4222");
    let in_tree = "out/a.txt.output/a.txt";
    let mut failures = Vec::new();
    for (line, path) in [
        ("convert clip.mp4 --to png --out web", "web/clip.png.proof"),
        ("run echo out/a.txt.output/a.txt --out out", in_tree),
        ("module export echo out/a.txt.output", in_tree),
        ("cluster init lab --server nats://127.0.0.1:4222", "lab/server.key"),
        ("cluster invite lab node", "lab/node.access"),
    ] {
        let before = fs::read(here.path(path)).ok();
        let ran = here.run(line);
        if ran.code != 2 || before.is_none() || fs::read(here.path(path)).ok() != before {
            failures.push(format!("{line}: {ran:?}"));
        }
    }
    assert!(failures.is_empty(), "{failures:#?}");
}

#[test]
fn a_pack_does_not_replace_a_link_to_standard_output() {
    let here = after_run();
    symlink("/proc/self/fd/1", here.path("stdout")).unwrap();
    let mut command = here.command(PACK.split(' ').chain(["stdout"]));
    command.stdout(fs::File::create(here.path("redirected")).unwrap());
    Ran::of(command).is_error("a pipe or a device");
    assert!(here.path("stdout").is_symlink());
}
