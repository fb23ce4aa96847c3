//! A result is replaced only by that of the same input.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};
use std::path::Path;
use std::process::Command;

use super::{ends, read, with_files};
use crate::support::{Ran, TestNode, Workplace, precompiled_node, require, root};

const REFUSAL: &str = "is the result of another file";

fn bytes_below(directory: &Path) -> Vec<Vec<u8>> {
    let mut files: Vec<_> = directory.read_dir().unwrap().map(|it| it.unwrap().path()).collect();
    files.sort();
    files.iter().filter(|file| file.is_file()).map(|file| fs::read(file).unwrap()).collect()
}

/// Takes a command through the life of a project whose input `name` has these three versions.
fn check_life(here: &Workplace, command: &str, name: &str, versions: [Vec<u8>; 3]) {
    let run = |top: &str, month: &str| {
        here.run(&format!("{command} {top}/{month}/{name} --out {top}/out"))
    };
    let mut results = Vec::new();
    let mut replaces = |top: &str, month: &str, version: usize| {
        here.file(format!("{top}/{month}/{name}"), &versions[version]);
        let ran = run(top, month);
        assert_eq!(ran.code, 0, "{command}, {top}/{month}: {ran:?}");
        results.push(bytes_below(&here.path(top).join("out")));
    };
    replaces("first", "jan", 0);
    replaces("first", "jan", 1);
    fs::rename(here.path("first"), here.path("moved")).unwrap();
    replaces("moved", "jan", 2);
    fs::rename(here.path("moved/jan"), here.path("moved/january")).unwrap();
    replaces("moved", "january", 2);
    replaces("moved", "january", 0);
    assert!(results[0] != results[1] && results[1] != results[2], "{command}");

    here.file(format!("moved/feb/{name}"), &versions[1]);
    run("moved", "feb").is_error(REFUSAL);
    assert!(bytes_below(&here.path("moved/out")) == results[4], "{command}");
    fs::remove_dir_all(here.path("moved/out")).unwrap();
    assert_eq!(run("moved", "feb").code, 0, "{command}");
    fs::remove_dir_all(here.path("moved")).unwrap();
}

fn texts() -> [Vec<u8>; 3] {
    ["a\nb\n", "c\nd\n", "e\nf\n"].map(Vec::from)
}

#[test]
fn run_replaces_only_the_result_of_the_same_input() {
    for options in ["", " --split 2", " --reduce copy.wat", " --split 2 --reduce copy.wat"] {
        check_life(&with_files(""), &format!("run copy.wat{options}"), "sales", texts());
    }
}

#[test]
fn a_remote_replaces_only_the_result_of_the_same_input() {
    let here = with_files("");
    let node = TestNode::start_in(&here);
    here.file(
        "token",
        here.run("token new shop --permission run --permission upload --save").stdout,
    );
    let (url, key) = (node.url(), here.public_key());
    here.run(&format!("remote add far {url} --key {key} --token-file token --data-dir buyer"));
    check_life(&here, "run copy.wat --on far --data-dir buyer", "sales", texts());
}

#[test]
fn images_replace_only_the_result_of_the_same_input() {
    let here = with_files("");
    let digits = |name: &str| fs::read(root().join("examples/digits").join(name)).unwrap();
    here.file("digits.onnx", digits("digits.onnx"));
    for command in ["convert --to jpg", "convert --to jpg --to webp --proof", "infer digits.onnx"] {
        let versions = [2, 4, 7].map(|digit| digits(&format!("drawn-{digit}.png")));
        check_life(&here, command, "IMG_0001.png", versions);
    }
}

#[test]
fn a_video_replaces_only_the_result_of_the_same_input() {
    let here = with_files("");
    let clip = |name| fs::read(root().join("tests/releases/37d1d10b").join(name)).unwrap();
    here.file("jan/clip.mp4", clip("clip.mp4"));
    here.file("feb/clip.webm", clip("clip.webm"));
    let convert = |file, to| here.node(["convert", file, "--to", to, "--out", "out"]);
    assert_eq!(convert("jan/clip.mp4", "mp4 16 to=0.2s").code, 0);
    let first = bytes_below(&here.path("out"));
    convert("feb/clip.webm", "mp4 16 to=0.2s").is_error(REFUSAL);
    assert!(bytes_below(&here.path("out")) == first);
    assert_eq!(convert("jan/clip.mp4", "mp4 32 to=0.2s").code, 0);
    assert!(bytes_below(&here.path("out")) != first);
}

#[test]
fn a_reduced_list_of_files_may_grow_or_shrink() {
    let here = with_files("a b c d");
    let reduce = |files| format!("run copy.wat --reduce copy.wat {files} --out out");
    for files in ["a b", "a b c", "b c"] {
        ends(&here, &reduce(files), 0);
    }
    for files in ["a d", "b d"] {
        here.run(&reduce(files)).is_error("is the result of other files");
    }
    assert_eq!(read(&here, "out/reduced.output"), "b\nc\n");
}

#[test]
fn one_refused_input_keeps_the_others_from_running() {
    let here = with_files("jan/z feb/a feb/z");
    ends(&here, "run copy.wat jan --out out", 0);
    here.run("run copy.wat feb --out out").is_error(REFUSAL);
    assert!(!here.path("out/a.proof").exists());
}

#[test]
fn of_simultaneous_commands_only_one_writes_a_result() {
    let here = with_files("");
    let months = 0..8;
    for round in 0..10 {
        let run = |month| {
            here.file(format!("{month}/sales"), format!("{month}\n"));
            here.run(&format!("run copy.wat {month}/sales --out out{round}")).code == 0
        };
        let written: Vec<_> = std::thread::scope(|scope| {
            let runs: Vec<_> = months.clone().map(|it| scope.spawn(move || run(it))).collect();
            let runs = months.clone().zip(runs);
            runs.filter_map(|(month, run)| run.join().unwrap().then_some(month)).collect()
        });
        let output = read(&here, &format!("out{round}/sales.output"));
        assert_eq!(written, [output.trim().parse::<i32>().unwrap()]);
    }
}

#[test]
fn the_next_card_at_a_mount_point_has_other_files() {
    if !["mount", "loop-devices", "fuse", "mkfs.exfat", "mount.exfat-fuse"].into_iter().all(require)
    {
        return;
    }
    let here = with_files("");
    here.sparse("first", 16 << 20);
    here.sparse("second", 16 << 20);
    let script = "exec 2>&1; mkdir card; for image in first second; do (
        set -e; mkfs.exfat $image >/dev/null
        loop=$(losetup --find --show $image); trap 'umount card; losetup --detach $loop' EXIT
        mount.exfat-fuse $loop card >/dev/null; echo $image > card/IMG_0001
        for out in out out card/out; do
            $NODE run copy.wat card/IMG_0001 --out $out >/dev/null || echo $image fails in $out
        done
        echo edited >> card/IMG_0001; $NODE run copy.wat card/IMG_0001 --out card/out >/dev/null
        echo $image is done
    ); done";
    let mut shell = Command::new("sh");
    shell.args(["-c", script]).current_dir(here.path("")).env("NODE", precompiled_node());
    let ran = Ran::of(shell);
    let ends: Vec<_> = ran.stdout.lines().filter(|line| !line.contains(':')).collect();
    let refused = "second fails in out";
    assert_eq!(ends, ["first is done", refused, refused, "second is done"], "{ran:?}");
    assert_eq!(read(&here, "out/IMG_0001.output"), "first\n");
}

#[test]
fn a_result_has_no_readers_that_its_input_lacks() {
    let here = with_files("");
    let digits = |name: &str| fs::read(root().join("examples/digits").join(name)).unwrap();
    here.file("digits.onnx", digits("digits.onnx"));
    let modes = [0o600, 0o644, 0o640];
    for mode in modes {
        for (directory, content) in [("images", digits("drawn-7.png")), ("texts", "a\n".into())] {
            let input = here.file(format!("{directory}/{mode:o}.png"), content);
            fs::set_permissions(input, fs::Permissions::from_mode(mode)).unwrap();
        }
    }
    for command in [
        "run copy.wat texts",
        "run copy.wat texts --split 1MiB",
        "convert images --to jpg --proof",
        "infer digits.onnx images --proof",
    ] {
        let line = format!("{command} --out out");
        let ran = Ran::of(here.command_after("umask 022", line.split(' ')));
        assert_eq!(ran.code, 0, "{command}: {ran:?}");
        for mode in modes {
            let results = here.path("out").read_dir().unwrap().map(Result::unwrap);
            let own =
                results.filter(|it| it.file_name().to_str().unwrap()[..3] == format!("{mode:o}"));
            let found = BTreeSet::from_iter(own.map(|it| it.metadata().unwrap().mode() & 0o777));
            assert_eq!(found, [mode].into(), "{command}");
        }
        fs::remove_dir_all(here.path("out")).unwrap();
    }
}

#[test]
fn a_private_directory_protects_the_results_of_its_files() {
    let here = with_files("texts/closed/deep/a.png texts/b.png");
    let digits = |name: &str| fs::read(root().join("examples/digits").join(name)).unwrap();
    here.file("digits.onnx", digits("digits.onnx"));
    for name in ["closed/deep/a.png", "b.png"] {
        here.file(format!("images/{name}"), digits("drawn-7.png"));
    }
    let modes_after = |command: &str| {
        let ran =
            Ran::of(here.command_after("umask 022", format!("{command} --out out").split(' ')));
        assert_eq!(ran.code, 0, "{command}: {ran:?}");
        let mut find = Command::new("find");
        find.arg(here.path("out")).args(["-name", "*.proof", "-printf", "%f %m\n"]);
        let found = Ran::of(find).output();
        fs::remove_dir_all(here.path("out")).unwrap();
        let lines = BTreeSet::from_iter(found.lines());
        Vec::from_iter(lines.iter().map(|line| &line[line.len() - 3..])).join(" ")
    };
    for (mode, expected) in [(0o700, "600"), (0o711, "600"), (0o750, "640"), (0o755, "644")] {
        for closed in ["texts/closed", "images/closed"] {
            fs::set_permissions(here.path(closed), fs::Permissions::from_mode(mode)).unwrap();
        }
        for command in [
            "run copy.wat texts",
            "run copy.wat ./texts/ --split 1MiB",
            "convert images --to jpg --proof",
            "infer digits.onnx images --proof",
        ] {
            assert_eq!(modes_after(command), format!("{expected} 644"), "{command}");
        }
        assert_eq!(modes_after("run copy.wat texts/closed"), expected);
        assert_eq!(modes_after("run copy.wat texts --reduce copy.wat"), expected);
        assert_eq!(modes_after("run copy.wat texts/closed/deep"), "644");
        assert_eq!(modes_after("run copy.wat texts/closed/deep/a.png"), "644");
    }
    let set_acl = |path: &str, [user, group, others]: [u8; 3]| {
        let entries =
            [(1, 7, !0), (2, user, 54_321), (4, group, !0), (16, 5, !0), (32, others, !0)];
        let entry = |(tag, bits, id)| [[tag, 0, bits, 0], u32::to_le_bytes(id)].concat();
        let acl = [vec![2, 0, 0, 0], entries.map(entry).concat()].concat();
        let flags = rustix::fs::XattrFlags::empty();
        rustix::fs::setxattr(here.path(path), "system.posix_acl_access", &acl, flags).unwrap();
    };
    // The mode shows the mask of the ACL in place of the group's rights.
    for path in ["texts/closed", "texts/closed/deep/a.png"] {
        for (rights, expected) in [([5, 0, 0], "600"), ([0, 5, 5], "600"), ([5, 5, 5], "644")] {
            set_acl(path, rights);
            assert_eq!(modes_after("run copy.wat texts"), format!("{expected} 644"), "{rights:?}");
        }
    }
}

#[test]
fn a_result_is_closed_to_another_group_than_that_of_its_input() {
    if !require("root") {
        return;
    }
    let here = with_files("");
    let input = here.file("payroll.csv", "secret");
    let shared = here.file("shared/.keep", "").with_file_name("");
    for (path, mode) in [(&input, 0o640), (&shared, 0o2775)] {
        chown(path, None, Some(54_321)).unwrap();
        fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
    }
    for (out, mode) in [("out", 0o600), ("shared/new", 0o640)] {
        let words = ["run", "copy.wat", "payroll.csv", "--out", out];
        assert_eq!(Ran::of(here.command_after("umask 022", words)).code, 0);
        let result = here.path(out).join("payroll.csv.output");
        assert_eq!(result.metadata().unwrap().mode() & 0o777, mode, "{out}");
    }
}
