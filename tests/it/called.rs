//! The name by which the program was called: its texts, its data directory, and what it does with
//! the command lines of Node.js.

use std::ffi::OsStr;
use std::os::unix::fs::symlink;
use std::process::Command;

use crate::support::{Ran, Workplace, plain_node};

/// Builds a command of the program under another name, for a user whose home is `home`.
fn called(here: &Workplace, name: &str, arguments: &str) -> Command {
    let path = here.path("bin").join(name);
    std::fs::create_dir_all(here.path("bin")).unwrap();
    if !path.exists() {
        symlink(plain_node(), &path).unwrap();
    }
    let mut command = Command::new(path);
    command.args(arguments.split_whitespace()).current_dir(here.path(""));
    command.env_remove("NODE_DATA_DIR").env_remove("XDG_DATA_HOME").env("HOME", here.path("home"));
    command
}

/// Texts have columns and a width, so the same text with a longer name has the same lines.
#[test]
fn all_help_texts_use_the_name_of_the_program() {
    let here = Workplace::new();
    let pages = |name: &str| {
        Ran::of(called(&here, name, &format!("man {name}"))).is(0, "", "");
        let directory = std::fs::read_dir(here.path(name)).unwrap();
        let mut pages: Vec<_> = directory.map(|entry| entry.unwrap().path()).collect();
        pages.sort();
        pages
    };
    let (own, installed) = (pages("node"), pages("compute-node"));
    assert!(own.len() == installed.len() && own.len() > 40, "{installed:?}");
    for page in installed {
        let words = page.file_stem().unwrap().to_str().unwrap().replace("compute-node", "node");
        let text = std::fs::read_to_string(&page).unwrap();
        let is_other =
            |line: &str| ["`node ", "  node ", "| node "].iter().any(|at| line.contains(at));
        let other = text.lines().find(|line| is_other(line));
        assert_eq!(other, None, "{words}");
    }
    let shown = Ran::of(called(&here, "compute-node", "run --help")).output();
    assert!(shown.contains("\nUsage: compute-node run "), "{shown}");
    assert!(shown.contains("\n  cat data.txt | compute-node run "), "{shown}");
    let version = Ran::of(called(&here, "compute-node", "--version")).output();
    assert!(version.starts_with("compute-node "), "{version}");
}

#[test]
fn an_installed_program_has_its_data_at_home() {
    let here = Workplace::new();
    here.file("transcode.slice", "x");
    let run = |setting: Option<(&str, &OsStr)>, place: &str| {
        let mut command = called(&here, "compute-node", "compute run transcode.slice");
        command.envs(setting);
        Ran::of(command).output();
        assert!(here.path(place).join("state").is_dir(), "{place}");
    };
    run(None, "home/.local/share/compute-node");
    run(Some(("XDG_DATA_HOME", here.path("data").as_os_str())), "data/compute-node");
    run(Some(("NODE_DATA_DIR", OsStr::new("named"))), "named");
    let unknown =
        Ran::of(called(&here, "compute-node", "compute run --module none transcode.slice"));
    let searched = here.path("home/.local/share/compute-node/state/modules");
    let remedy = "`compute-node module list`";
    let names = |text: &str| unknown.stderr.contains(text);
    assert!(names(searched.to_str().unwrap()) && names(remedy), "{unknown:?}");
    assert!(!here.path("node-data").exists());

    here.config("");
    run(None, "node-data");
}

#[test]
fn command_lines_of_nodejs_go_to_the_next_node() {
    let here = Workplace::new();
    let path = ["bin", "copy", "bin", "nodejs"].map(|name| here.path(name));
    let path = std::env::join_paths(path).unwrap();
    let run = |arguments: &str| {
        let mut command = called(&here, "node", arguments);
        command.env("PATH", &path);
        Ran::of(command)
    };
    let refusal = run("app.js");
    assert_eq!((refusal.code, &*refusal.stdout), (2, ""));
    let sentence =
        "error: this `node` runs WebAssembly and is not Node.js, which is not on the PATH";
    assert!(refusal.stderr.starts_with(sentence), "{refusal:?}");

    here.script("nodejs/node", "echo \"$0\" \"$@\"\nexit 7");
    // Another copy of this program hands over, too.
    here.install("copy/node", plain_node());
    here.file("tool.js", "");
    for line in
        ["app.js --data-dir x", "/usr/bin/npm --version", "tool", "-v", "-pe 1+1", "--eval=1", "-"]
    {
        let expected = format!("{} {line}\n", here.path("nodejs/node").display());
        run(line).is(7, &expected, "");
    }
    run("--version").is(0, concat!("node ", env!("CARGO_PKG_VERSION"), "\n"), "");
    for (line, message) in [
        ("comptue run", "'comptue'"),
        ("compute run -p", "'-p'"),
        ("compute nothing.js", "'nothing.js'"),
    ] {
        let ran = run(line);
        assert!(ran.code == 2 && ran.stderr.contains(message), "{line}: {ran:?}");
    }
    let mut installed = called(&here, "compute-node", "-v");
    installed.env("PATH", &path);
    assert!(Ran::of(installed).stderr.contains("'-v'"));
}
