//! A known result costs no run, and no command pays for the node's history.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt as _;
use std::process::Stdio;
use std::time::SystemTime;

use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};

use super::outputs::writing_files;
use super::{TEXT, workplace};
use crate::exec::tool;
use crate::support::fixtures::COPY;
use crate::support::seller::new_bearer;
use crate::support::{TestNode, Workplace};

const OUTPUTS: &str = "node-data/cache/outputs";

fn source(here: &Workplace, line: &str) -> String {
    let ran = here.run(&format!("run {line} --json"));
    assert_eq!(ran.code, 0, "{ran:?}");
    ran.json()[0]["source"].as_str().unwrap().to_owned()
}

#[test]
fn an_output_comes_from_the_cache_while_it_is_whole() {
    let here = workplace();
    let run = |options: &str| {
        let source = source(&here, &format!("copy.wat data.txt --out out{options}"));
        assert_eq!(fs::read_to_string(here.path("out/data.txt.output")).unwrap(), TEXT);
        fs::remove_dir_all(here.path("out")).unwrap();
        source
    };
    assert_eq!([run(""), run("")], ["run", "store"]);
    assert_eq!(here.path(OUTPUTS).metadata().unwrap().mode() & 0o777, 0o600);
    assert_eq!(here.run("cache --json").json()[0]["output_bytes"], TEXT.len());
    assert_eq!(run(" --no-cache"), "run");

    let mut damaged = fs::read(here.path(OUTPUTS)).unwrap();
    *damaged.last_mut().unwrap() ^= 1;
    here.file(OUTPUTS, damaged);
    assert_eq!([run(""), run("")], ["run", "store"]);
    let node = TestNode::start_in(&here);
    assert_eq!(run(""), "store");
    assert_eq!(node.stop(), 0);

    here.run("cache clean").output();
    assert_eq!([run(""), run("")], ["run", "store"]);
    here.config("store.outputs_bytes_max = 0");
    assert_eq!([run(""), run("")], ["run", "run"]);
    assert!(!here.path(OUTPUTS).exists());
}

#[test]
fn no_output_of_a_token_is_kept() {
    let here = workplace();
    here.run("module upload copy.wat").output();
    let bearer = new_bearer(&here, "anna --permission run");
    let node = TestNode::start_in(&here);
    let ran = node.request("POST /v1/slices?module=copy", &[("authorization", &bearer)], b"secret");
    assert!(ran.status() == 200 && !here.path(OUTPUTS).exists());
    source(&here, "copy data.txt");
    assert!(here.path(OUTPUTS).exists());
}

#[test]
fn an_output_in_place_counts_by_its_digest() {
    for (job, file) in [
        ("copy.wat data.txt --out out", "out/data.txt.output"),
        ("tree.wat data.txt --output-from tree --out out", "out/data.txt.output/figure.png"),
    ] {
        let here = workplace();
        here.config("store.outputs_bytes_max = 0");
        here.file("tree.wat", writing_files());
        assert_eq!(source(&here, job), "run");
        let output = fs::read(here.path(file)).unwrap();
        let targets = [file, "out/data.txt.proof"].map(|file| here.path(file));
        for target in &targets {
            File::open(target).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
        }
        assert_eq!(source(&here, job), "store");
        assert!(targets.iter().all(|it| it.metadata().unwrap().mtime() > 0), "`make` is content");

        fs::hard_link(here.path(file), here.path("linked")).unwrap();
        fs::remove_file(&targets[1]).unwrap();
        assert_eq!(source(&here, job), "store");
        assert!(targets[1].exists() && fs::read(here.path(file)).unwrap() == output);
        assert_eq!(source(&here, &format!("{job} --no-cache")), "run");
        assert_eq!(source(&here, &format!("{job} --data-dir other")), "run");

        here.file(file, "an edit");
        assert!(here.run(&format!("run {job}")).stderr.contains("has not made"));
        assert_eq!(fs::read(here.path(file)).unwrap(), b"an edit");
    }
}

/// Release 0.6.0 has run the guest again for each `--out`, and so printed its whole log.
#[test]
fn a_repeat_with_out_has_the_whole_log() {
    for (lines, repeat) in [(10, "store"), (1_000, "run")] {
        let here = workplace();
        let log = String::from_iter((0..lines).map(|line| format!("warning-{line}\n")));
        here.file("tool.wat", tool(&format!("copy; err {log}")));
        for source in ["run", repeat, repeat] {
            let ran = here.run("run tool.wat data.txt --out out --json").json().remove(0);
            assert!(ran["source"] == source && ran["log"] == log, "{ran}");
        }
        assert_eq!(here.run("run tool.wat data.txt --out -").stderr.lines().count(), lines);
        assert_eq!(source(&here, "tool.wat data.txt"), "store");
    }
}

#[test]
fn a_terminal_shows_a_known_output_too() {
    let here = workplace();
    for config in ["#", "#", "store.outputs_bytes_max = 0"] {
        here.config(config);
        assert!(here.on_terminal("run copy.wat data.txt").stdout.ends_with(TEXT));
    }
}

/// Returns the bytes that a command reads.
fn bytes_read(here: &Workplace, line: &str) -> u64 {
    let mut child = here.command(line.split(' ')).stdout(Stdio::null()).spawn().unwrap();
    let options = WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
    waitid(WaitId::Pid(Pid::from_child(&child)), options).unwrap();
    let counts = fs::read_to_string(format!("/proc/{}/io", child.id())).unwrap();
    assert!(child.wait().unwrap().success());
    counts.lines().find_map(|line| line.strip_prefix("rchar: ")).unwrap().parse().unwrap()
}

#[test]
fn a_command_reads_no_history() {
    let costs = [20, 2_000].map(|count| {
        let here = Workplace::in_memory();
        // The store is full, so a new proof also evicts one.
        here.config(format!("store.proofs_max = {count}"));
        here.file("copy.wat", COPY);
        (0..count).for_each(|it| drop(here.file(format!("in/{it}"), format!("{it}"))));
        for line in ["module upload copy.wat", "run copy in --out out", "list"] {
            here.run(line).output();
        }
        let replace = |text| {
            here.file("in/0", text);
            bytes_read(&here, "run copy in/0 --out out")
        };
        // One of two writes may compact the index.
        let replaced = replace("new").min(replace("newer"));
        let id = here.run("list --json").json()[0]["slice_id"].as_str().unwrap().to_owned();
        let lines = ["run copy in/0 --out out", "list", &format!("logs {id:.12}")];
        [&[replaced][..], &lines.map(|line| bytes_read(&here, line))].concat()
    });
    assert!(costs[0].iter().zip(&costs[1]).all(|(few, many)| *many < few + 100_000), "{costs:?}");
}
