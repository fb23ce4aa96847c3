//! Proofs of the output `changes`, and of runs whose results are inside their tree.

use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Command, Stdio};

use super::{exec, files_in, packs_in, tool};
use crate::support::{Ran, Workplace};

const STEPS: &str = "out said; err noted; hardlink a c; hardlink b d; remove c; remove d; write a new; remove b; exit 3";

fn project() -> Workplace {
    let here = Workplace::new();
    here.file("a", "old");
    here.file("b", "gone");
    here
}

#[track_caller]
fn assert_agrees(here: &Workplace, line: &str) {
    let ran = here.run(line);
    assert!(ran.code == 0 && ran.stdout.contains("agree"), "{line}: {ran:?}");
}

#[test]
fn a_saved_result_verifies_with_the_same_directories() {
    let here = project();
    here.file("junk/x", "1");
    let dirs = "--dir . --exclude junk --exclude *.zip";
    assert_eq!(exec(&here, &format!("{dirs} --out build/saved"), STEPS).code, 3);
    let output = files_in(&here.path("build/saved/tool.wat.output"));
    let texts =
        Vec::from_iter(output.iter().filter_map(|(path, it)| path.to_str().zip(it.as_deref())));
    let changes =
        [("removed/b", ""), ("stderr", "noted"), ("stdout", "said"), ("written/a", "new")];
    assert_eq!(texts[1..], changes);

    here.file("junk/x", "2");
    let proof = "build/saved/tool.wat.proof --module tool.wat";
    assert_agrees(&here, &format!("verify {proof} {dirs} --engines all"));
    assert!(here.run(&format!("verify {proof}")).stdout.contains("--dir"));
    assert_eq!(here.run(&format!("proof pack {proof} {dirs} --out all.zip")).code, 0);
    assert_agrees(&Workplace::new(), &format!("verify {}", here.path("all.zip").display()));

    fs::remove_file(here.path("build/saved/tool.wat.output/removed/b")).unwrap();
    assert_eq!(here.run(&format!("verify {proof} {dirs}")).code, 1);
}

#[test]
fn the_pack_of_a_write_is_enough_and_as_private_as_the_project() {
    for (mode, pack_mode) in [(0o644, 0o044), (0o600, 0)] {
        let here = project();
        fs::set_permissions(here.path("b"), fs::Permissions::from_mode(mode)).unwrap();
        here.file("tool.wat", tool(&format!("copy; {STEPS}")));
        let consent = if mode == 0o600 { "--with-sensitive" } else { "" };
        let line = format!("exec --dir . --write --out saved {consent} tool.wat -w");
        let mut command = here.command_after("umask 022", line.split_whitespace());
        command.stdin(File::open(here.file(".input", "piped ")).unwrap());
        let ran = Ran::of(command);
        assert!(ran.code == 3 && ran.stdout == "piped said", "{ran:?}");
        assert!(ran.stderr.contains("/a, /b"), "{ran:?}");
        assert!(!here.path("b").exists());
        let pack = &packs_in(&here.path("saved"))[0];
        assert_eq!(pack.metadata().unwrap().permissions().mode() & 0o044, pack_mode);
        assert_agrees(&Workplace::new(), &format!("verify {}", pack.display()));
    }
}

#[test]
fn a_pack_spares_an_earlier_result_and_the_pack_of_another_job() {
    let here = project();
    exec(&here, "--dir . --out saved", STEPS);
    let earlier = files_in(&here.path("saved"));
    for packs in [1, 2, 2] {
        let ran = exec(&here, "--dir . --write --out saved", STEPS);
        assert!(ran.code == 3 && !ran.stderr.contains("lacks"), "{ran:?}");
        assert_eq!(packs_in(&here.path("saved")).len(), packs);
    }
    let mut files = files_in(&here.path("saved"));
    files.retain(|path, _| path.extension() != Some("zip".as_ref()));
    assert_eq!(files, earlier);
}

#[test]
fn a_variable_enters_a_pack_only_by_choice() {
    let here = project();
    for variable in ["PATH", "KEY=secret"] {
        let ran = exec(&here, &format!("--dir . --write --out saved --env {variable}"), STEPS);
        assert!(ran.code == 125 && ran.stdout.is_empty() && ran.stderr.contains("--with-env"));
    }
    assert_eq!(exec(&here, "--dir . --write --out saved --env PATH --without-env", STEPS).code, 3);
    let pack = packs_in(&here.path("saved")).remove(0);
    assert_eq!(Workplace::new().node(["verify".into(), pack]).code, 2);
}

#[test]
fn run_returns_all_changes_too() {
    let here = project();
    here.file("tool.wat", tool("write a 1; write c 2; remove b"));
    assert!(here.run("run tool.wat --root .").stderr.contains("--output-from changes"));
    assert_eq!(here.run("run tool.wat --root . --output-from changes -o saved").code, 0);
    assert_eq!(files_in(&here.path("saved/tool.wat.output")).values().flatten().count(), 3);
    assert_agrees(&here, "verify tool.wat saved/tool.wat.proof --root .");
}

#[test]
fn a_guest_can_write_to_the_directory_above_the_results() {
    let here = Workplace::new();
    let ran = exec(&here, "--dir . --out build/saved", "write build/a 1; cat build/a");
    assert_eq!(ran.stdout, "1");
    let ran = here.run("run tool.wat --root . --output-from file:/build/a --out build");
    assert_eq!(ran.code, 0, "{ran:?}");
}

#[test]
fn an_exclusion_that_would_stay_in_a_root_is_refused() {
    let here = project();
    here.file("tool.wat", tool("cat keys/a.pem"));
    here.file("library/keys/a.pem", "key");
    here.file("in/a", "");
    here.file("in/b.pem", "");
    let mut tar = Command::new("tar");
    tar.args(["-cf", "root.tar", "-C", "library", "."]).current_dir(here.path(""));
    assert!(tar.status().unwrap().success());
    for root in ["library", "root.tar"] {
        let run = |pattern: &str| {
            here.run(&format!("run tool.wat in --root {root} --exclude {pattern} --out -"))
        };
        for ran in ["*.pem", "/keys/"].map(run) {
            let is_named = ran.stderr.contains("matches `keys") && ran.stderr.contains("tar");
            assert!(ran.code == 2 && ran.stdout.is_empty() && is_named, "{ran:?}");
        }
        assert_eq!(run("b.pem").stdout, "key");
    }
}

#[test]
fn an_excluded_input_is_not_in_a_root_below_the_inputs() {
    let here = project();
    here.file("tool.wat", tool("copy; cat secret"));
    here.file("in/a", "public");
    here.file("in/library/secret", "private");
    assert_eq!(
        here.run("run tool.wat in --root in/library --exclude secret --out -").stdout,
        "public"
    );
}

#[test]
fn exclusions_apply_to_the_root_if_the_input_is_a_pipe() {
    let here = project();
    here.file("tool.wat", tool("cat public; cat .env"));
    here.file("project/public", "public");
    here.file("project/.env", "private");
    for input in ["-", "/dev/stdin"] {
        let line = format!("run tool.wat {input} --root project --exclude .env --out -");
        let mut command = here.command(line.split(' '));
        command.stdin(Stdio::piped());
        assert_eq!(Ran::of(command).stdout, "public");
    }
}

#[test]
fn results_and_exclusions_do_not_change_a_root() {
    for out in ["results", "build/results", "."] {
        let here = project();
        here.file("tool.wat", tool("copy; cat junk/x"));
        here.file("junk/x", "junk");
        here.file("d/a", "second");
        let root = "--root . --exclude junk --exclude *.zip";
        let run = || here.run(&format!("run tool.wat a d/a {root} --out {out} --json")).json();
        assert_eq!((&run()[0]["source"], &run()[0]["source"]), (&"run".into(), &"store".into()));
        assert_eq!(fs::read(here.path(format!("{out}/a.output"))).unwrap(), b"old");
        here.file("junk/y", "more");
        for input in ["a", "d/a"] {
            let job = format!("{out}/{input}.proof {input} --module tool.wat {root}");
            assert_agrees(&here, &format!("verify {job}"));
            assert_eq!(here.run(&format!("proof pack {job} --out all.zip")).code, 0);
        }
    }
}
