//! The functions that differ between two builds, and their coverage.

use serde_json::json;

use super::planted::build_for;
use super::{COPY, guest, report, says, workplace};
use crate::support::{Workplace, require};

const SOURCE: &str = r#"
#[inline(never)]
fn fee(cents: u32) -> u32 { cents * 3 + 7 }
#[inline(never)]
fn label(cents: u32) { if cents > 5000 { println!("large {cents}") } }
#[inline(never)]
fn show(cents: u32) { println!("{} {:?}", fee(cents), "cents") }
fn main() {
    let cents = std::io::read_to_string(std::io::stdin()).unwrap().len() as u32;
    label(cents);
    show(cents);
}"#;

/// The new text and function move the data and the table of `show` and `main`.
#[test]
fn only_the_edited_functions_count_as_changed() {
    if !require("wasm32-wasip1") || !require("wasm32-wasip2") {
        return;
    }
    let here = Workplace::new();
    here.file("input", "12");
    let edited = SOURCE.replace("* 3 + 7", "* 5 + 3").replace("large {", "larger {cents:x} {");
    let line = "old.wasm new.wasm input --engines winch --search=0";
    for target in ["wasm32-wasip2", "wasm32-wasip1"] {
        build_for(target, &here, "old", SOURCE, "-O");
        build_for(target, &here, "new", &edited, "-O");
        let ran = here.run(&format!("compare {line}"));
        says(&ran, 0, &["2 functions have changed; the inputs reach all code of 1 - new::label"]);
        assert!(!ran.stdout.contains("old::"), "{ran:?}");
    }
    build_for("wasm32-wasip1", &here, "new", &edited, "-g");
    let changes = &report(&here, line)["changes"];
    let label =
        changes["functions"].as_array().unwrap().iter().find(|it| it["name"] == "new::label");
    assert!(label.unwrap()["source"].as_str().unwrap().contains("new.rs:5"), "{changes}");
    assert_eq!(changes["nearly_all"], json!(false));
}

#[test]
fn ports_and_changes_of_data_are_called_so() {
    let here = workplace();
    let changes =
        |guest| here.run(&format!("compare copy.wat {guest} in --search=0 --engines winch"));
    says(&changes("copy.wat"), 0, &["no function outside the standard library has changed agree"]);
    for (name, text) in [("copy", "this text"), ("data", "that text")] {
        guest(&here, name, text, COPY);
    }
    says(&changes("data.wat"), 0, &["tables or strings have changed"]);
    let functions: String = (0..60).map(|it| format!("(func (drop (i32.const {it})))")).collect();
    let copy = std::fs::read_to_string(here.path("copy.wat")).unwrap();
    here.file("port.wat", copy.replace("(func $span", &format!("{functions} (func $span")));
    says(&changes("port.wat"), 0, &["nearly all functions differ", "unreached copy.wat:"]);
}

#[test]
fn the_main_function_of_c_is_the_authors() {
    let here = workplace();
    let copy = std::fs::read_to_string(here.path("copy.wat")).unwrap();
    for name in ["__main_void", "__main_argc_argv", "__original_main", "__stdio_exit"] {
        here.file("c.wat", copy.replace("$has", &format!("${name}")));
        let coverage = report(&here, "c.wat in --coverage --engines winch")["coverage"].to_string();
        assert_eq!(coverage.contains(name), name.contains("main"), "{coverage}");
    }
}
