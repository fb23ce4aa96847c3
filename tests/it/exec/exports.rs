//! No pack, page or remote gets a sensitive file of a tree, unless its owner says so.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use super::{Edit, exec, files_in, packs_in, tool};
use crate::support::{Ran, TestNode, Workplace};

/// The ways in which a file of `repo/project` is sensitive, with its path there.
const SECRETS: [(&str, Edit); 5] = [
    (".env", |here| drop(here.file("repo/project/.gitignore", ".env"))),
    ("keys/a.pem", |here| drop(here.file("repo/.gitignore", "*.pem"))),
    ("notes", |here| drop(here.file("repo/.git/info/exclude", "/project/notes"))),
    ("salaries", |here| set_mode(here, "repo/project/salaries", 0o640)),
    ("own/diary", |here| set_mode(here, "repo/project/own", 0o700)),
];

fn set_mode(here: &Workplace, path: &str, mode: u32) {
    fs::set_permissions(here.path(path), Permissions::from_mode(mode)).unwrap();
}

/// Returns a repository with a project, in which `secret` is still an ordinary file.
fn project(secret: &str) -> Workplace {
    let here = Workplace::new();
    here.file("tool.wat", tool("cat a; write a new"));
    here.file("input", "");
    here.file("repo/.git/config", "token");
    here.file("repo/project/a", "old");
    here.file(format!("repo/project/{secret}"), "secret");
    here
}

#[track_caller]
fn assert_refused(ran: &Ran, secret: &str) {
    let names_all = ran.stderr.contains(secret) && ran.stderr.contains("--with-sensitive");
    assert!(ran.code != 0 && names_all, "{secret}: {ran:?}");
}

#[test]
fn each_export_refuses_each_kind_of_sensitive_file() {
    let remote = TestNode::start();
    let token =
        remote.here.run("token new shop --permission run --permission upload --save").stdout;
    let add = format!("remote add studio {} --key {}", remote.url(), remote.here.public_key());
    for (secret, make_sensitive) in SECRETS {
        let here = project(secret);
        here.file("token", &token);
        here.run(&format!("{add} --token-file token")).output();
        let job = "input --module tool.wat --root repo/project";
        assert_eq!(here.run(&format!("run {job} --out saved")).code, 0);
        assert_eq!(here.run(&format!("proof pack saved/input.proof {job} --out open.zip")).code, 0);

        make_sensitive(&here);
        assert_eq!(here.run(&format!("run {job} --out saved")).code, 0);
        for export in [
            format!("proof pack saved/input.proof {job} --out all.zip"),
            format!("proof pack saved {job} --out all.zip"),
            format!("run {job} --on studio"),
        ] {
            let (runs, files) = (remote.here.run("list --json").stdout, files_in(&here.path("")));
            assert_refused(&here.run(&export), &format!("repo/project/{secret}"));
            assert_eq!(remote.here.run("list --json").stdout, runs);
            let pack = here.path("all.zip");
            assert_eq!(
                pack.exists(),
                files.contains_key(pack.strip_prefix(here.path("")).unwrap())
            );
            let ran = here.run(&format!("{export} --with-sensitive"));
            assert_eq!(ran.code, 0, "{export}: {ran:?}");
        }
    }
}

#[test]
fn the_users_rules_count_wherever_git_finds_them() {
    let setting = "[core]\n\texcludesFile = ~/rules # of all projects\n";
    for (file, text) in [
        (".config/git/ignore", "*.pem"),
        (".gitconfig", setting),
        (".config/git/config", setting),
        (".gitconfig", "[include]\n\tpath = local\n\tpath = .gitconfig\n"),
        (".gitconfig", "[includeIf \"gitdir:/\"]\n\tpath = \"~/local\"\n"),
    ] {
        let here = project("a.pem");
        here.file("tool.wat", tool("cat repo/project/a.pem"));
        here.file("home/rules", "*.pem");
        here.file("home/local", setting);
        let exec = || {
            let mut command =
                here.command("exec --dir repo --write --out saved tool.wat".split(' '));
            command.env("HOME", here.path("home")).env_remove("XDG_CONFIG_HOME");
            command.env_remove("GIT_CONFIG_GLOBAL");
            Ran::of(command)
        };
        assert_eq!(exec().code, 0);
        here.file(format!("home/{file}"), text);
        assert_refused(&exec(), "a.pem");
    }
}

#[test]
fn a_pack_with_sensitive_files_is_sensitive_itself() {
    let (secret, make_sensitive) = SECRETS[0];
    let here = project(secret);
    make_sensitive(&here);
    let options = "--dir repo --write --allow-secret .env --with-sensitive --out repo/mine";
    assert_eq!(exec(&here, options, "cat repo/project/.env").code, 0);
    let pack = packs_in(&here.path("repo/mine")).remove(0);
    let steps = format!("time {}", pack.strip_prefix(here.path("")).unwrap().display());
    here.file("tool.wat", tool(&steps));
    let ran = here.command("exec --dir repo --write --out theirs tool.wat".split(' ')).output();
    let said = String::from_utf8(ran.unwrap().stderr).unwrap();
    assert!(said.contains("repo/mine/tool.wat.") && said.contains("--with-sensitive"), "{said}");

    let page = format!("proof page {}", packs_in(&here.path("repo/mine"))[0].display());
    assert!(here.run(&page).stderr.contains("only you can read the page"));
}

#[test]
fn a_page_without_its_tree_is_refused() {
    let here = project("b");
    assert_eq!(here.run("run tool.wat input --root repo --out saved").code, 0);
    here.run("proof page saved/input.proof --module tool.wat").is_error("`node proof pack`");
}

#[test]
fn a_write_with_a_refused_pack_writes_nothing() {
    for (secret, make_sensitive) in SECRETS {
        let here = project(secret);
        make_sensitive(&here);
        let exec = |options: &str| {
            let all = "--dir repo/project::. --allow-secret .env --write --out saved";
            exec(&here, &format!("{all} {options}"), &format!("cat {secret}; write a new"))
        };
        let before = files_in(&here.path("repo"));
        let ran = exec("--no-cache");
        assert_refused(&ran, secret);
        assert!(ran.code == 125 && files_in(&here.path("saved")).is_empty());
        assert_eq!(files_in(&here.path("repo")), before);

        assert_eq!(exec(&format!("--exclude /{secret}")).code, 0);
        assert_eq!(exec("--with-sensitive").code, 0);
        assert_eq!(packs_in(&here.path("saved")).len(), 2);
    }
}

#[test]
fn an_archive_is_examined_by_its_own_modes_and_rules() {
    for (secret, make_sensitive) in [SECRETS[1], SECRETS[3]] {
        let here = project(secret);
        make_sensitive(&here);
        let mut tar = Command::new("tar");
        tar.args(["-cf", "root.tar", "-C", "repo", "."]).current_dir(here.path(""));
        assert!(tar.status().unwrap().success());
        let job = "input --module tool.wat --root root.tar";
        assert_eq!(here.run(&format!("run {job} --out saved")).code, 0);
        let ran = here.run(&format!("proof pack saved/input.proof {job}"));
        assert_refused(&ran, &format!("root.tar/project/{secret}"));
        assert_refused(&ran, "root.tar/.git/config");
        assert!(!ran.stderr.contains("project/a"), "{ran:?}");
    }
}

#[test]
fn an_exclusion_that_is_written_as_a_path_is_refused() {
    let here = project("key");
    here.file("tool.wat", tool("copy; cat key"));
    let absolute = here.path("repo/project/key").display().to_string();
    for command in [
        "exec --dir repo/project::. --exclude PATTERN tool.wat",
        "run tool.wat repo/project --exclude PATTERN --out -",
        "run tool.wat repo/project/a --root repo/project --exclude PATTERN --out -",
    ] {
        for pattern in ["./key", "repo/project/key", "./repo/project/key", &absolute] {
            let ran = here.run(&command.replace("PATTERN", pattern));
            let is_refused = ran.code != 0 && ran.stderr.contains("write `--exclude /key`");
            assert!(is_refused && ran.stdout.is_empty(), "{command} {pattern}: {ran:?}");
        }
        let ran = here.run(&command.replace("PATTERN", "/key"));
        assert!(ran.code == 0 && !ran.stdout.contains("secret"), "{ran:?}");
    }
}

#[test]
fn a_root_has_an_empty_git_directory() {
    let here = project("module/.git");
    here.file("tool.wat", tool("cat .git/config; rmdir .git; rmdir project/module/.git"));
    let job = "input --module tool.wat --root repo";
    assert_eq!(here.run(&format!("run {job} --output-from changes --out saved")).code, 0);
    let output = files_in(&here.path("saved/input.output"));
    let files = Vec::from_iter(output.iter().filter(|(_, text)| text.is_some()).map(|(it, _)| it));
    assert_eq!(files, ["removed/.git", "removed/project/module/.git"]);
    assert_eq!(here.run(&format!("proof pack saved/input.proof {job}")).code, 0);
}

#[test]
fn the_saved_changes_of_a_private_project_are_private() {
    for (mode, expected) in [(0o644, 0o644), (0o600, 0o600)] {
        let here = project("b");
        set_mode(&here, "repo/project/a", mode);
        let line = "exec --dir repo/project::. --out saved tool.wat".split(' ');
        assert_eq!(Ran::of(here.command_after("umask 022", line)).code, 0);
        for file in ["written/a", "stdout"] {
            let saved = here.path("saved/tool.wat.output").join(file);
            assert_eq!(saved.metadata().unwrap().permissions().mode() & 0o777, expected);
        }
    }
}
