//! Confinement of untrusted modules, and the warnings to the owner where it is incomplete.

use crate::support::fixtures::ECHO;
use crate::support::kernel::without_confinement;
use crate::support::{TestNode, Workplace, wait_for, wait_until};

#[test]
fn log_metric_and_doctor_report_an_unconfined_compiler() {
    without_confinement(|| {
        let here = Workplace::new();
        let command = here.command(["serve", "--listen", "127.0.0.1:0", "--log-format", "json"]);
        let node = TestNode::spawn(&here, command);
        wait_for("the warning", || {
            let is_warning = |line: &String| {
                line.contains("WARN") && line.contains("without seccomp and Landlock")
            };
            node.log().into_iter().find(is_warning)
        });
        for by in ["seccomp", "landlock"] {
            let series = format!("node_compiler_confined{{by=\"{by}\"}}");
            assert_eq!(node.series(&[], &series), Some(0.0), "{series}");
        }

        let doctor = here.run("compute doctor --engines wasmi --json");
        assert!(
            doctor.stdout.contains("compiler_lacks") && doctor.stdout.contains("Landlock"),
            "{doctor:?}"
        );
        assert!(doctor.stderr.contains("without seccomp and Landlock"), "{}", doctor.stderr);
    });
}

#[test]
fn the_metric_shows_a_confined_compiler_at_the_start() {
    let node = TestNode::start();
    let is_confined = |by: &str| {
        let series = format!("node_compiler_confined{{by=\"{by}\"}}");
        node.series(&[], &series) == Some(1.0)
    };
    wait_until("the test of the compiler", || is_confined("seccomp") && is_confined("landlock"));
}

#[test]
fn an_upload_that_is_no_module_is_named() {
    let node = TestNode::start();
    for (bytes, reason) in [
        (&b""[..], "empty"),
        (b"<!DOCTYPE html><html>", "HTML"),
        (b"version https://git-lfs.github.com/spec/v1\n", "Git LFS"),
        (b"\x1f\x8b\x08\0", "gzip"),
        (b"\0asm\x01", "incomplete"),
        (b"(module (func $f) (func $f))", "text of the module is not valid"),
    ] {
        let response = node.post("/v1/modules", bytes);
        response.is_error(422, "not_a_module");
        assert!(response.json()["detail"].as_str().unwrap().contains(reason), "{response:?}");
        let file = node.here.file("guest.wasm", bytes);
        for command in ["check", "add"] {
            let ran = node.here.node(["compute", "module", command, file.to_str().unwrap()]);
            assert!(
                ran.stderr.contains(reason) && ran.stderr.contains("guest.wasm"),
                "{command}: {}",
                ran.stderr
            );
            assert_eq!(ran.code, 2, "{command}: {}", ran.stderr);
        }
    }
    // Modules in text form work as well as binary ones, over HTTP and on the command line.
    node.add_module("echo", ECHO);
    let whole = wat::parse_str(ECHO).unwrap();
    assert_eq!(node.post("/v1/modules", &whole).status(), 200, "the same module in binary form");
    let cut = node.post("/v1/modules", &whole[..whole.len() / 2]);
    assert!(cut.json()["detail"].as_str().unwrap().contains("incomplete"), "{cut:?}");
}
