//! Process time of `node compute run` on one small slice, with a warm cache; for comparison a
//! process that does nothing. At the end, its CPU time divided by that of `b3sum`, which the Debian
//! package of this name has.

#[path = "common/cpu_time.rs"]
mod cpu_time;

use std::path::Path;
use std::process::{Command, Stdio};

use criterion::{Criterion, criterion_group};

use self::cpu_time::{cpu_time, medians};

const NODE: &str = env!("CARGO_BIN_EXE_node");

fn start(criterion: &mut Criterion) {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("transcode.slice"), "a slice").unwrap();
    let mut group = criterion.benchmark_group("start");
    for (name, program, arguments) in [
        ("true", "true", &[][..]),
        ("node --version", NODE, &["--version"]),
        ("served from the store", NODE, &["compute", "run", "transcode.slice"]),
        ("run again", NODE, &["compute", "run", "--no-cache", "transcode.slice"]),
    ] {
        group.bench_function(name, |bencher| {
            bencher.iter(|| run(directory.path(), program, arguments))
        });
    }
    group.finish();
}

fn run(directory: &Path, program: &str, arguments: &[&str]) {
    let status =
        Command::new(program).args(arguments).current_dir(directory).stdout(Stdio::null()).status();
    assert!(status.unwrap().success());
}

/// Compares the CPU time with that of `b3sum`, interleaved.
fn over_b3sum(runs: usize) {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("transcode.slice"), "a slice").unwrap();
    let time = |program: &str, arguments: &[&str]| {
        cpu_time(Command::new(program).args(arguments).current_dir(directory.path()))
    };
    let slice = "transcode.slice";
    let known = ["compute", "run", slice];
    let again = ["compute", "run", "--no-cache", slice];
    let [b3sum, known, again] = medians(
        runs,
        [&mut || time("b3sum", &[slice]), &mut || time(NODE, &known), &mut || time(NODE, &again)],
    );
    println!("\n| CPU time of a small slice | | / b3sum |\n|---|---|---|");
    for (name, time) in [("b3sum", b3sum), ("served from the store", known), ("run again", again)] {
        let (Some(time), Some(b3sum)) = (time, b3sum) else { continue };
        println!("| {name} | {time:.1} ms | {:.1} |", time / b3sum);
    }
}

criterion_group!(benches, start);

fn main() {
    benches();
    Criterion::default().configure_from_args().final_summary();
    let is_test = std::env::args().any(|argument| argument == "--test");
    over_b3sum(if is_test { 1 } else { 101 });
}
