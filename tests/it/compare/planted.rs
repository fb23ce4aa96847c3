//! Faults that are planted in the source of a guest.

use std::process::Command;

use serde_json::json;

use super::report;
use crate::support::{Ran, Workplace, require, root};

const STRIP: &str = "-Cstrip=symbols";

/// Prints the sum of each key.
const SOURCE: &str = r#"
fn main() {
    let text = std::io::read_to_string(std::io::stdin()).unwrap();
    let mut sums = std::collections::HashMap::<&str, u64>::new();
    for line in text.split_inclusive('\n') {
        let Some((key, number)) = line.trim_end().split_once(' ') else { continue };
        *sums.entry(key).or_default() += number.parse().unwrap_or(0_u16) as u64;
    }
    let mut sums = Vec::from_iter(sums);
    sums.sort();
    for (key, sum) in sums {
        println!("{key} {sum}");
    }
}"#;

pub fn build(here: &Workplace, name: &str, source: &str, option: &str) {
    build_for("wasm32-wasip2", here, name, source, option);
}

pub fn build_for(target: &str, here: &Workplace, name: &str, source: &str, option: &str) {
    let mut rustc = Command::new("rustc");
    rustc.args(["--edition=2024", "--target", target, "-Awarnings", option]);
    rustc.arg("-Coverflow-checks=off").arg(here.file(format!("{name}.rs"), source));
    rustc.arg("--out-dir").arg(here.path("")).current_dir(root());
    Ran::of(rustc).output();
}

#[test]
fn planted_faults_are_found_and_shrunk() {
    if !require("wasm32-wasip2") {
        return;
    }
    let here = Workplace::new();
    let rows: String = (0..100).map(|row| format!("k{} {row}\n", row % 7)).collect();
    here.file("in/plain", &rows);
    here.file("in/large", format!("{rows}z 40000\n{rows}z 50000\n{rows}"));
    here.file("in/unended", format!("{rows}last 5"));
    build(&here, "right", SOURCE, STRIP);
    let compare = |from, to, options| {
        build(&here, "wrong", &SOURCE.replace(from, to), STRIP);
        report(&here, &format!("right.wasm wrong.wasm in --engines winch {options}"))
    };
    let shrink = "--shrink --shrink-budget 1h";
    let shrunk = |name| std::fs::read_to_string(here.path("shrunk").join(name)).unwrap();

    let overflow = compare("u64", "u16", shrink);
    assert_eq!(overflow["counts"]["disagree"], 1);
    assert_eq!(shrunk("large"), "z 40000\nz 50000");
    // Both guests seed a hash map.
    assert_eq!(overflow["varied"][0], json!({ "name": "seed", "inputs": 3 }));
    assert_eq!(overflow["warnings"], json!([]));

    let last_line = compare("('\\n')", "('\\n').filter(|line| line.ends_with('\\n'))", shrink);
    assert_eq!(last_line["counts"]["disagree"], 1);
    assert_eq!(shrunk("unended"), " 5");

    let unsorted = compare("sums.sort();", "", "");
    assert_eq!(unsorted["verdict"], "disagree");
    let [dependence] = &unsorted["dependences"].as_array().unwrap()[..] else {
        panic!("{unsorted}")
    };
    assert_eq!(
        ["guest", "on", "input"].map(|it| &dependence[it]),
        ["wrong.wasm", "seed", "in/large"]
    );
}
