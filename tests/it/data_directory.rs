//! Data directory: invalid paths, lost file modes after a restore, and the default path.

mod access;
mod handed_over;

use std::ffi::OsStr;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};

use crate::support::{Ran, Workplace, plain_node};

/// Builds a command of the node as another user. Only root can start it.
pub fn as_user(
    here: &Workplace,
    user: u32,
    group: u32,
    arguments: impl IntoIterator<Item = impl AsRef<OsStr>>,
) -> Command {
    // Other users cannot reach the directory of root's programs.
    let node = here.path("node");
    if !node.exists() && fs::hard_link(plain_node(), &node).is_err() {
        here.install("node", plain_node());
    }
    fs::set_permissions(here.path(""), Permissions::from_mode(0o755)).unwrap();
    let mut command = Command::new(node);
    command.args(arguments).current_dir(here.path("")).uid(user).gid(group);
    command.env_remove("NODE_DATA_DIR").env_remove("RUST_BACKTRACE").stdin(Stdio::null());
    command
}

/// The remedy must not change the directory, whatever its path, because another directory would be
/// another node.
#[test]
fn the_named_remedy_restores_lost_file_modes() {
    let here = Workplace::new();
    here.file("transcode.slice", "a slice");
    for data in ["data", "a node's data"] {
        let node = |words: &[&str]| here.node(["--data-dir", data].iter().chain(words));
        let before = node(&["key", "show"]).output();
        node(&["compute", "courier", "peer", "add", "bob", &before[4..68].replace(' ', "")]);
        node(&["compute", "run", "transcode.slice"]).output();
        let opened =
            Command::new("chmod").args(["-R", "a+rwX"]).arg(here.path(data)).status().unwrap();
        assert!(opened.success());
        let commands: [&[&str]; 3] = [
            &["key", "show"],
            &["compute", "run", "--no-cache", "transcode.slice"],
            &["compute", "courier", "peer", "list"],
        ];
        for command in commands {
            for _ in 0..4 {
                let ran = node(command);
                if ran.code == 0 {
                    break;
                }
                assert!(!ran.stderr.contains("--data-dir"), "{ran:?}");
                let remedy = ran
                    .stderr
                    .split('`')
                    .find(|word| word.starts_with("chmod "))
                    .expect("a command in backticks");
                let repaired = Command::new("sh")
                    .args(["-c", remedy])
                    .current_dir(here.path(""))
                    .status()
                    .unwrap();
                assert!(repaired.success(), "{remedy}");
            }
            assert_eq!(node(command).code, 0, "{command:?}");
        }
        assert_eq!(node(&["key", "show"]).output(), before, "the node's key");
    }
}

#[test]
fn each_command_names_an_invalid_data_directory() {
    let here = Workplace::new();
    here.file("transcode.slice", "a slice");
    here.file("file", "of something else");
    std::os::unix::fs::symlink("nowhere", here.path("link")).unwrap();
    std::os::unix::fs::symlink("file", here.path("linked")).unwrap();
    for (path, what) in [
        ("file", "a file"),
        ("linked", "a file"),
        ("link", "a broken symbolic link"),
        ("/dev/null", "no directory"),
    ] {
        for command in [
            "compute run transcode.slice",
            "compute module list",
            "compute courier list",
            "compute courier peer list",
            "compute price bands --lane transcode",
            "key show",
            "serve",
        ] {
            let ran = here.run(&format!("--data-dir {path} {command}"));
            let message = format!(
                "error: `{path}` is {what}, and a data directory is expected; choose another with \
                --data-dir\n"
            );
            ran.is(2, "", &message);
        }
    }
}

#[test]
fn an_empty_environment_variable_is_ignored() {
    let here = Workplace::new();
    here.file("transcode.slice", "a slice");
    let mut command = here.command(["compute", "run", "transcode.slice"]);
    command.env("NODE_DATA_DIR", "").env("NODE_JOBS", "").env("NODE_LOG", "");
    Ran::of(command).output();
    assert!(here.path("node-data/state").is_dir(), "the default directory");
    let mut command = here.command(["compute", "run", "transcode.slice"]);
    command.env("NODE_DATA_DIR", "other").env("NODE_JOBS", "many");
    assert_eq!(Ran::of(command).code, 2, "an invalid value");
}
