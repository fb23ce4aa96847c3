//! The commands of docs/cluster.md.

use std::os::unix::fs::symlink;
use std::process::Command;

use crate::support::{Ran, Workplace, blake3, plain_node, require, reserve_port, root};

#[test]
fn the_documented_trial_works() {
    if !require("nats-server") {
        return;
    }
    let document = std::fs::read_to_string(root().join("docs/cluster.md")).unwrap();
    let script = document.split("```bash\n").nth(1).unwrap().split("```").next().unwrap();
    let script = script
        .replace("cargo run --quiet --", plain_node())
        .replace("4222", &reserve_port().to_string())
        .replace("7701", &reserve_port().to_string());
    let here = Workplace::new();
    for name in ["guest-workloads", "LICENSE"] {
        symlink(root().join(name), here.path(name)).unwrap();
    }
    let mut shell = Command::new("bash");
    shell.args(["-c", &script]).current_dir(here.path(""));
    let ran = Ran::of(shell);
    let counted = blake3("{\"lines\":176,\"words\":1413}\n");
    assert!(ran.stdout.contains(&format!("{counted}  LICENSE\n")), "{ran:?}");
    assert!(ran.stdout.contains("earned   anna: 0.00 with 1 slices"), "{ran:?}");
}
