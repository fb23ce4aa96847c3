//! The report of `verify`, and the options that pin signer and output.

use std::fs;

use compute_proof::SliceProof;
use serde_json::json;

use crate::support::{Ran, Workplace, fixtures, root, wasi};

const VERIFY: &str = "verify out/a.proof in/a";

fn after_runs() -> Workplace {
    let here = Workplace::new();
    here.file("in/a", "one word");
    here.file("in/b", "just two words");
    let module = root().join("guest-workloads/dist/word-count-rust.wasm");
    here.run(&format!("module add {} --name count", module.display())).output();
    here.run("run in/a in/b --module count --arg fast --out out").output();
    here
}

/// Returns each part with its status.
fn checks(here: &Workplace, line: &str) -> String {
    let report = here.run(&format!("{line} --json")).json().remove(0);
    let checks = report["checks"].as_array().unwrap().iter();
    let checks: Vec<_> = checks.map(|it| format!("{} {}", it["part"], it["status"])).collect();
    checks.join(", ").replace('"', "")
}

#[test]
fn the_report_says_what_was_checked_and_what_was_not() {
    let here = after_runs();
    let report = here.run(VERIFY).stderr;
    for text in [&*here.public_key(), "given `fast`", "confirmed: output: `out/a.output`"] {
        assert!(report.contains(text), "{text}: {report}");
    }
    let claim = &here.run(&format!("{VERIFY} --json")).json()[0]["claims"][0];
    assert_eq!((&claim["args"], &claim["outcome"]), (&json!(["fast"]), &json!("done")));

    let stray = here.file("out/a", "invented");
    assert!(here.run(VERIFY).stderr.contains("no proof covers `out/a`"));
    fs::remove_file(stray).unwrap();

    fs::remove_file(here.path("out/a.output")).unwrap();
    let absent = "signature confirmed, input confirmed, run confirmed, output not checked";
    assert_eq!(checks(&here, VERIFY), absent);

    // An output that matches a false claim is not confirmed.
    let proof = SliceProof::read(&fs::read(here.path("out/a.proof")).unwrap()).unwrap();
    here.file("out/a.proof", fixtures::forged(proof.job().clone(), b"false").to_bytes());
    here.file("out/a.output", "false");
    assert_eq!(checks(&here, VERIFY), absent.replace("run confirmed", "run refuted"));
}

#[test]
fn the_signer_and_the_output_can_be_named() {
    let here = after_runs();
    for (options, code) in [
        ("--key self".to_owned(), 0),
        (format!("--key {}", here.public_key()), 0),
        (format!("--key {}", Workplace::new().public_key()), 1),
        ("--key nobody".to_owned(), 2),
        ("--output out/a.output".to_owned(), 0),
        ("--output out/a.output --output out/b.output".to_owned(), 1),
        ("--output none".to_owned(), 2),
        ("--output-from stdout".to_owned(), 0),
        ("--output-from tree".to_owned(), 2),
    ] {
        assert_eq!(here.run(&format!("{VERIFY} {options}")).code, code, "{options}");
    }
    here.run("verify in/a --module count --key self").is_error("--key needs a proof");
}

#[test]
fn a_copy_of_the_input_does_not_pass_for_the_output() {
    let here = after_runs();
    here.file("out/a.output", "one word");
    assert_eq!(here.run("verify out/a.proof").code, 1);
    let image = fs::read(root().join("examples/digits/drawn-7.png")).unwrap();
    here.file("seven.png", &image);
    here.run("convert seven.png --to webp --proof --out web").output();
    here.file("web/seven.webp", image);
    for (paths, code) in
        [("web/seven.webp.proof seven.png", 1), ("web/seven.webp.proof", 2), ("web", 2)]
    {
        assert_eq!(here.run(&format!("verify {paths}")).code, code, "{paths}");
    }
}

#[test]
fn a_directory_hides_no_false_output() {
    let here = after_runs();
    let rename = |from: &str, to: &str| {
        for extension in ["proof", "output"] {
            let [from, to] = [from, to].map(|name| here.path(format!("out/{name}.{extension}")));
            fs::rename(from, to).unwrap();
        }
    };
    here.file("out/c.output", "invented");
    let ran = here.run("verify out in");
    assert!(ran.code == 2 && ran.stdout.contains("no proof covers `out/c.output`"), "{ran:?}");

    let swap = || [("a", "c"), ("b", "a"), ("c", "b")].map(|(from, to)| rename(from, to));
    swap();
    let ran = here.run("verify out in");
    assert!(ran.code == 2 && ran.stdout.contains("the proof for `in/b`, under another"), "{ran:?}");
    swap();

    // A sample saves reruns, not comparisons.
    here.file("out/a.output", "forged");
    here.file("out/b.output", "forged");
    assert_eq!(here.run("verify out in --sample 1").stdout.matches(": disagree").count(), 2);
}

#[test]
fn a_fault_of_this_machine_refutes_nothing() {
    let here = after_runs();
    here.run("run --json in/b --module count --split 1KiB --out parts").output();
    let mut command = here.command(["verify", "parts/b.proof", "in/b"]);
    command.env("TMPDIR", here.path("none"));
    let ran = Ran::of(command);
    assert!(ran.code == 2 && ran.stdout.starts_with("unverifiable"), "{ran:?}");
}

#[test]
fn a_session_needs_a_runtime_that_the_user_has_chosen() {
    let here = Workplace::new();
    let head =
        json!({ "version": 1, "previous": null, "time_unix_ms": 0, "code": "", "files": [] });
    here.file("work/.session/000001.json", format!("{head}\n"));
    // The archive of an empty tree.
    here.file("work/.session/000001.output", [0; 1024]);
    here.file("idle.wat", wasi::program(r#"(func (export "_start"))"#));
    here.file("root/driver", "ignores the code");
    here.run("module add idle.wat --name idle").output();
    let job = "--module idle --root root";
    here.run(&format!("run work/.session/000001.json {job} --output-from tree --out .")).output();
    fs::rename(here.path("000001.json.proof"), here.path("work/.session/000001.proof")).unwrap();
    here.run(&format!("runtime add idle {job}")).output();
    assert_eq!(here.run("proof pack work --complete").code, 0);
    assert!(here.run("verify work.proof.zip").output().starts_with("agree"));
    here.file("new.wat", fixtures::ECHO);
    let ran = here.run("verify idle new.wat work --step 1");
    assert!(ran.stdout.starts_with("not comparable: no proof uses the module `new"), "{ran:?}");
    let ran = here.run("--data-dir stranger verify work.proof.zip");
    assert!(ran.stdout.starts_with("unverifiable: step 1: its runtime is not stored"), "{ran:?}");
}
