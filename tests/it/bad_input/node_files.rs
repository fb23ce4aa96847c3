//! Files of a node as the input of a job: no guest gets them, by whatever path.

use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;

use crate::full_disk::with_mounts;
use crate::support::wasi::cat;
use crate::support::{Ran, TestNode, Workplace, require};

/// Each tree has the file `kept`, and no file of a node.
#[test]
fn a_tree_is_without_the_files_of_nodes() {
    let here = Workplace::new();
    here.file("kept", "kept");
    here.file("data", "a slice");
    here.run("key show").output();
    here.run("--data-dir tools/former key show").output();
    let key = fs::read(here.path("node-data/state/node.key")).unwrap();
    here.file("backup", &key);
    for (from, to) in [("node.key", "key-again"), ("cache.key", "cache-again")] {
        fs::hard_link(here.path("node-data/state").join(from), here.path(to)).unwrap();
    }
    let packed = Command::new("tar")
        .args(["-cf", "../tree.tar", "."])
        .current_dir(here.path("node-data"))
        .status();
    assert!(packed.unwrap().success());
    symlink(".", here.path("here")).unwrap();
    for path in [
        "kept",
        "node-data/state/node.key",
        "node-data/config.toml",
        "tools/former/state/cache.key",
        "backup",
        "key-again",
        "cache-again",
    ] {
        here.file("cat.wat", cat(path));
        for root in [".", "here", "here/tools/.."] {
            let ran = here.run(&format!("compute run --module cat.wat --root {root} --out o data"));
            assert_eq!(ran.code, i32::from(path != "kept"), "{path} of {root}: {ran:?}");
            let note = format!("note: `{root}` is taken without ");
            assert!(ran.stderr.contains(&note) && ran.stderr.contains("`node-data`"), "{ran:?}");
        }
    }
    here.file("cat.wat", cat("state/node.key"));
    let ran = here.run("compute run --module cat.wat --root tree.tar data");
    assert!(ran.code == 1 && ran.stderr.contains("is taken without"), "{ran:?}");
}

#[test]
fn a_file_of_a_node_is_no_slice_asset_module_or_bundle() {
    let here = Workplace::new();
    here.file("data", "a slice");
    here.file("cat.wat", cat("kept"));
    here.run("key show").output();
    symlink("node-data/state", here.path("link")).unwrap();
    let key = here.path("node-data/state/node.key");
    fs::hard_link(&key, here.path("hard")).unwrap();
    fs::hard_link(here.path("node-data/state/cache.key"), here.path("cache")).unwrap();
    let refuse = |line: &str| {
        let ran = here.run(line);
        let is_refused = ran.code == 2 && ran.stderr.contains("never enter");
        assert!(is_refused, "{line}: {ran:?}");
    };
    let refuse_all = || {
        for file in ["node-data/state/node.key", "link/node.key", "hard", "cache"] {
            refuse(&format!("compute run --workload transcode {file}"));
            refuse(&format!("compute run --workload transcode --asset a={file} data"));
            refuse(&format!("compute run --module ./{file} data"));
            refuse(&format!("compute courier send {file} alice"));
        }
        refuse("compute run --workload transcode /proc/self/cwd/node-data/config.toml");
        refuse("compute run --module cat.wat --root node-data data");
        refuse("compute run --module cat.wat --root link data");
        refuse("compute run node-data");
    };
    refuse_all();
    refuse("compute verify hard --module cat.wat");
    refuse("compute verify data --module cat.wat --asset a=hard");
    refuse("compute module add link/node.key");
    for line in ["compute run --workload transcode -", "compute courier send - alice"] {
        let mut command = here.command(line.split(' '));
        command.stdin(fs::File::open(&key).unwrap());
        let ran = Ran::of(command);
        assert!(ran.code == 2 && ran.stderr.contains("never enter"), "{line}: {ran:?}");
    }
    // The running node opens the files itself.
    let _node = TestNode::start_in(&here);
    refuse_all();
}

/// The slices of tasks are in the data directory, and belong to others.
#[test]
fn slices_in_a_data_directory_are_not_run() {
    let here = Workplace::new();
    here.file("transcode.slice", "a slice");
    here.run("key show").output();
    here.file("node-data/state/accepted/files/transcode-1.slice", "of another");
    let ran = here.run("compute run .");
    assert!(ran.stdout.ends_with("  ./transcode.slice\n"), "{ran:?}");
    assert_eq!((ran.code, ran.stdout.lines().count()), (0, 1));
    assert!(ran.stderr.contains("`./node-data`"), "{ran:?}");
}

#[test]
fn a_bind_mount_does_not_hide_the_files_of_a_node() {
    if !require("user-namespaces") {
        return;
    }
    let here = Workplace::new();
    here.file("data", "a slice");
    here.file("cat.wat", cat("cache.key"));
    here.run("key show").output();
    here.run("--data-dir other key show").output();
    for name in ["mounted/key", "mounted/state/x", "mounted/keys/x"] {
        here.file(name, "");
    }
    let script = "mount --bind other/state/cache.key mounted/key || exit 77
        mount --bind node-data/state mounted/state || exit 77
        mkdir -p other/state/keys && mount --bind other/state/keys mounted/keys || exit 77
        echo x > other/state/keys/trusted
        for file in mounted/key mounted/state/lock mounted/keys/trusted; do
            $NODE compute run --workload transcode $file 2>> refused; echo $? >> codes
        done
        $NODE compute run --module cat.wat --root mounted/state data 2>> refused; echo $? >> codes";
    let ran = Ran::of(with_mounts(&here, script));
    assert_eq!(ran.code, 0, "{ran:?}");
    let read = |name| fs::read_to_string(here.path(name)).unwrap();
    assert_eq!(read("codes"), "2\n2\n2\n2\n", "{}", read("refused"));
    assert_eq!(read("refused").matches("never enter").count(), 4, "{}", read("refused"));
}
