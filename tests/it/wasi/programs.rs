//! Programs on the command line and over HTTP: settings of the world, and proofs of them.

use std::fs;

use serde_json::json;

use compute_sandbox::ArchiveWriter;

use super::{CREATE, CallList, READ, ROOT, SECOND, WRITE};
use crate::support::{TestNode, Workplace, root};

/// A program that writes its environment, the time and random bytes.
fn observer() -> String {
    CallList::new()
        .call("environ_get", &[40_000, 41_000])
        .tell(41_000, 4)
        .call("clock_time_get", &[0, 1, 40_000])
        .tell(40_000, 8)
        .call("random_get", &[40_000, 8])
        .tell(40_000, 8)
        .open("in", 2, 2)
        .open("out/made", CREATE, WRITE)
        .write(5, "a file")
        .wat()
}

#[test]
fn a_proof_names_the_world_and_is_verified() {
    let here = Workplace::new();
    here.file("program.wat", observer());
    here.file("data", "a slice");
    let run = |options: &str| {
        let command = format!("compute run --json --module program.wat {options} data");
        here.run(&command).json().remove(0)
    };
    let plain = run("");
    let world = &plain["job"]["world"];
    assert_eq!(world["time_unix_ms"], 946_684_800_000_u64);
    assert_eq!((&world["seed"], &world["output"]), (&json!(null), &json!("stdout")));
    for option in [
        "--env A=b",
        "--time 2026-01-31T12:00:00Z",
        "--seed 7",
        "--input-name data.txt",
        "--output-from file:made",
    ] {
        let other = run(option);
        assert_ne!(other["job"]["world"], *world, "{option}");
        assert_ne!(other["slice_id"], plain["slice_id"], "{option}");
    }
    let options = "--module program.wat --env A=b --seed 7";
    assert_eq!(here.run(&format!("compute run --out . {options} data")).code, 0);
    let verified = |options: &str| {
        here.run(&format!(
            "compute verify data.proof data --engines cranelift,winch,pulley,wasmi {options}"
        ))
    };
    // The proof has the seed, and only the digest of the environment.
    assert_eq!(verified("--module program.wat --env A=b").stdout, "agree\n");
    // This node knows the environment of its own run.
    assert_eq!(verified("--module program.wat").stdout, "agree\n");
    let other = verified("--module program.wat --env A=c");
    assert!(other.stdout.starts_with("not comparable"), "{other:?}");
}

#[test]
fn a_program_runs_over_http_and_as_a_task() {
    let node = TestNode::start();
    node.add_module("program", observer());
    let path = "module=program&env=A%3Db&seed=7&output=file:made";
    let output = [("accept", "application/octet-stream")];
    let ran = node.request(&format!("POST /v1/slices?{path}"), &output, b"a slice");
    assert_eq!((ran.status(), &*ran.body), (200, &b"a file"[..]), "{ran:?}");
    // A task keeps the settings on disk.
    let task = node.finished_task(&[], &node.submit(&[], &format!("{path}&id=task"), b"a slice"));
    assert_eq!(task["outcome"], "done", "{task}");
    let proof = node.get("/v1/proofs/task").json();
    assert_eq!(proof["job"]["world"]["seed"], 7);
    let unnamed = node.post("/v1/slices?module=program&asset_name=a", b"");
    unnamed.is_error(422, "no_file_name");
    let wrong = node.post("/v1/slices?module=program&output=file:a/b", b"");
    wrong.is_error(422, "malformed");
}

#[test]
fn a_tree_of_files_goes_in_and_comes_out() {
    let here = Workplace::new();
    let program = CallList::new()
        .open("lib/text", 0, READ)
        .read(4, 4)
        .on("path_create_directory", "out/made", |ptr, len| vec![ROOT, ptr, len])
        .open("out/made/file", CREATE, WRITE)
        .write(5, "written");
    here.file("program.wat", program.wat());
    here.file("data", "a slice");
    fs::create_dir_all(here.path("tree/lib")).unwrap();
    fs::write(here.path("tree/lib/text"), "text").unwrap();
    let options = "--module program.wat --root tree";
    let run = format!("compute run {options} --output-from tree --out results data");
    for _ in 0..2 {
        let ran = here.run(&run);
        assert!(ran.stderr.contains("text"), "{ran:?}");
        let written = fs::read(here.path("results/data.output/made/file")).unwrap();
        assert_eq!(written, b"written");
    }
    let verify = |tree: &str| {
        let options = format!("--module program.wat --root {tree} --engines all");
        here.run(&format!("compute verify results/data.proof data {options}")).stdout
    };
    assert_eq!(verify("tree"), "agree\n");
    let failed = here.run(&format!("{run} --gas 1"));
    assert!(failed.stdout.starts_with("out_of_gas"), "{failed:?}");
    assert!(!here.path("results/data.output").exists(), "it belongs to another result");
    let verify = |tree: &str| {
        let options = format!("--module program.wat --root {tree} --gas 1");
        here.run(&format!("compute verify results/data.proof data {options}")).stdout
    };
    assert_eq!(verify("tree"), "agree\n");
    fs::write(here.path("tree/lib/text"), "other").unwrap();
    assert!(verify("tree").starts_with("not comparable"));
}

#[test]
fn a_tree_of_files_comes_over_http() {
    let node = TestNode::start();
    let program = CallList::new()
        .open("lib/text", 0, READ)
        .read(4, 4)
        .open("assets/weights", 0, READ)
        .put(SECOND, b"out/lib")
        .on("path_rename", "lib", |ptr, len| vec![ROOT, ptr, len, ROOT, SECOND, 7]);
    node.add_module("program", program.wat());
    let mut tree = ArchiveWriter::new(Vec::new(), 0);
    tree.file(b"lib/text", b"text").unwrap();
    tree.end().unwrap();
    let part = |name: &str, bytes: &[u8]| {
        let head = format!("--x\r\ncontent-disposition: form-data; name=\"{name}\"\r\n\r\n");
        [head.as_bytes(), bytes, b"\r\n"].concat()
    };
    let parts = [part("asset", b"1"), part("asset", tree.destination()), part("slice", b"2")];
    let body = [&*parts.concat(), b"--x--\r\n"].concat();
    let headers = [
        ("content-type", "multipart/form-data; boundary=x"),
        ("accept", "application/octet-stream"),
    ];
    let path = "POST /v1/slices?module=program&asset_name=weights&asset_name=/&output=tree";
    let ran = node.request(path, &headers, &body);
    assert_eq!(ran.status(), 200, "{ran:?}");
    assert!(ran.body.starts_with(b"lib/\0"), "{ran:?}");
}

/// `wasm-tools component new` puts a command into a component in this way.
#[test]
fn a_command_in_a_component_runs() {
    let here = Workplace::new();
    let program = CallList::new().write(1, "inside").wat();
    here.file("program.wat", &program);
    here.file("data", "a slice");
    let adapter = "(core module (func (export \"adapt\")))";
    let component = format!("(component {adapter} (core {} {adapter})", &program[1..]);
    here.file("component.wasm", wat::parse_str(component).unwrap());
    here.file("other.wasm", wat::parse_str(format!("(component {adapter})")).unwrap());
    let digest = |file: &str| {
        let ran = here.run(&format!("compute run --json --module {file} data"));
        ran.json().remove(0)["job"]["module"].clone()
    };
    assert_eq!(digest("component.wasm"), digest("program.wat"));
    let refused = here.run("compute module check other.wasm");
    assert!(refused.stdout.contains("exports neither `wasi:cli/run`"), "{refused:?}");
    assert!(refused.stdout.contains("wasm32-wasip1"), "{refused:?}");
}

/// A program in C that uses the standard library alone.
#[test]
fn an_ordinary_program_runs_unchanged() {
    let here = Workplace::new();
    here.file("lines", "pear\napple\n\nfig");
    let module = root().join("guest-workloads/dist/sort-lines-c.wasm");
    let run = |arguments: &[&str]| {
        let command = ["compute", "run", "--out", "sorted", "--module", module.to_str().unwrap()];
        let ran = here.node([&command, arguments, &["lines"]].concat());
        assert_eq!(ran.code, 0, "{ran:?}");
        std::fs::read_to_string(here.path("sorted/lines.output")).unwrap()
    };
    assert_eq!(run(&[]), "\napple\nfig\npear\n");
    assert_eq!(run(&["--arg=-r"]), "pear\nfig\napple\n\n");
}
