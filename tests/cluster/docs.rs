//! The commands of docs/cluster.md.

use std::process::Command;

use crate::server::free_port;
use crate::support::{NODE, Ran, Workplace, blake3, require, root};

#[test]
fn the_documented_trial_works() {
    if !require("nats-server") {
        return;
    }
    let document = std::fs::read_to_string(root().join("docs/cluster.md")).unwrap();
    let script = document.split("```bash\n").nth(1).unwrap().split("```").next().unwrap();
    let script = script
        .replace("cargo run --quiet --", NODE)
        .replace("4222", &free_port().to_string())
        .replace("7701", &free_port().to_string());
    let here = Workplace::new();
    let slice = std::fs::read(root().join("LICENSE")).unwrap();
    here.file("LICENSE", &slice);
    let mut shell = Command::new("bash");
    shell.args(["-c", &script]).current_dir(here.path(""));
    let ran = Ran::of(shell);
    assert!(ran.stdout.contains(&format!("{}  LICENSE\n", blake3(slice))), "{ran:?}");
    assert!(ran.stdout.contains("earned   local: 0 with 1 slices"), "{ran:?}");
}
