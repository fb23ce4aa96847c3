//! Long assets on each path by which they arrive.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;

use compute_sandbox::mapped::MAPPED_BYTES_MIN;

use crate::support::raw_http::{read_status, send_head};
use crate::support::{TestNode, Workplace, blake3, wasi};

/// Returns a program that outputs the last four bytes of `/assets/1` twice: by `fd_filestat_get`
/// and `fd_pread`, and by `fd_seek` and `fd_read`.
fn tail() -> String {
    wasi::program(
        r#"(data (i32.const 0) "assets/1")
        (data (i32.const 16) "\40\00\00\00\04\00\00\00\44\00\00\00\04\00\00\00")
        (func (export "_start") (local $file i32)
          (drop (call $path_open (i32.const 3) (i32.const 0) (i32.const 0) (i32.const 8)
            (i32.const 0) (i64.const 2) (i64.const 0) (i32.const 0) (i32.const 8)))
          (local.set $file (i32.load (i32.const 8)))
          (drop (call $fd_filestat_get (local.get $file) (i32.const 128)))
          (drop (call $fd_pread (local.get $file) (i32.const 16) (i32.const 1)
            (i64.sub (i64.load (i32.const 160)) (i64.const 4)) (i32.const 8)))
          (drop (call $fd_seek (local.get $file) (i64.const -4) (i32.const 2) (i32.const 8)))
          (drop (call $fd_read (local.get $file) (i32.const 24) (i32.const 1) (i32.const 8)))
          (drop (call $fd_write (i32.const 1) (i32.const 16) (i32.const 2) (i32.const 8))))"#,
    )
}

const JOB: &str = "--module tail.wat --asset 0=data --asset 1=weights data";

/// Creates the files of [`JOB`], with `tail` after `zeros` bytes of weights.
fn prepare(here: &Workplace, zeros: u64) {
    here.file("tail.wat", tail());
    here.file("data", "data");
    File::create(here.path("weights")).unwrap().write_all_at(b"tail", zeros).unwrap();
}

#[test]
fn an_asset_beyond_4_gib_costs_the_gas_of_a_short_one() {
    let gas = [0, (4 << 30) + 1].map(|zeros| {
        let here = Workplace::new();
        prepare(&here, zeros);
        let ran = here.run(&format!("compute run {JOB} --out out --json"));
        assert_eq!(fs::read(here.path("out/data.output")).unwrap(), b"tailtail", "{ran:?}");
        ran.json()[0]["gas"].as_u64().unwrap()
    });
    assert_eq!(gas[0], gas[1]);
}

#[test]
fn a_running_node_and_each_engine_read_a_mapped_asset() {
    let node = TestNode::start();
    let here = &node.here;
    prepare(here, MAPPED_BYTES_MIN);
    assert_eq!(here.run(&format!("compute run {JOB} --out out")).code, 0);
    assert_eq!(fs::read(here.path("out/data.output")).unwrap(), b"tailtail");
    let verified = here.run(&format!("compute verify out/data.proof {JOB}"));
    assert!(verified.code == 0 && verified.stdout.contains("agree"), "{verified:?}");
}

#[test]
fn a_long_asset_of_a_form_serves_runs_and_tasks() {
    let node = TestNode::start();
    node.add_module("tail", tail());
    let weights = [&vec![7; MAPPED_BYTES_MIN as usize][..], b"tail"].concat();
    let digest = blake3(&weights);
    assert_eq!(node.request(&format!("PUT /v1/assets/{digest}"), &[], &weights).status(), 204);
    let part = |name: &str, bytes: &[u8]| {
        let head = format!("--x\r\ncontent-disposition: form-data; name={name}\r\n\r\n");
        [head.as_bytes(), bytes, b"\r\n"].concat()
    };
    let form = ("content-type", "multipart/form-data; boundary=x");
    let line = "POST /v1/slices?module=tail&no_cache=true";
    for long in [part("asset", &weights), part("asset_digest", digest.as_bytes())] {
        let body = [part("asset", b"odd"), long, part("slice", b""), b"--x--".to_vec()].concat();
        let ran = node.request(line, &[form, ("accept", "application/octet-stream")], &body);
        assert_eq!(ran.text(), "tailtail");
        let task = node.request(line, &[form, ("prefer", "respond-async")], &body).task_path();
        let status = node.finished_task(&[], &task);
        assert_eq!(node.get(status["output"].as_str().unwrap()).text(), "tailtail");
        assert_eq!(node.get(status["proof"].as_str().unwrap()).json()["job"]["assets"][1], digest);
    }
}

#[test]
fn an_asset_over_the_disk_quota_is_refused_before_its_body() {
    let node = TestNode::start();
    let line = format!("PUT /v1/assets/{}", blake3(""));
    assert_eq!(read_status(&mut send_head(node.address, &line, &[], 20 << 30)), 413);
}
