//! The planted faults of `tests/faults`, which `.ci/run faults` replays.

use std::process::Command;

use crate::support::{Ran, require, root};

#[test]
fn each_planted_fault_applies() {
    if !require("git") {
        return;
    }
    let files = std::fs::read_dir(root().join("tests/faults")).unwrap();
    let mut patches: Vec<_> = files.map(|entry| entry.unwrap().path()).collect();
    patches.retain(|path| path.extension().is_some_and(|extension| extension == "patch"));
    assert!(patches.len() >= 10, "{patches:?}");
    for patch in patches {
        let mut git = Command::new("git");
        git.args(["apply", "--check"]).arg(&patch).current_dir(root());
        let checked = Ran::of(git);
        assert_eq!(checked.code, 0, "{}: {}", patch.display(), checked.stderr);
    }
}
