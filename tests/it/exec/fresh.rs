//! The fresh seed and the real time, their pins, and the results that are replayed all the same.

use std::time::SystemTime;

use super::tool;
use crate::support::{TestNode, Workplace};

fn output(here: &Workplace, options: &str) -> Vec<u8> {
    let line = format!("exec {options} tool.wat");
    let ran = here.command(line.split_whitespace()).output().unwrap();
    assert!(ran.status.success(), "{ran:?}");
    ran.stdout
}

fn now_ns() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap().as_nanos() as u64
}

#[test]
fn each_run_has_a_fresh_seed_and_the_real_time() {
    let here = Workplace::new();
    here.file("tool.wat", tool("random; clock"));
    let before_ns = now_ns() - 1_000_000;
    let [first, second] = ["--out saved", ""].map(|options| output(&here, options));
    let time_ns = u64::from_le_bytes(first[8..].try_into().unwrap());
    assert!((before_ns..now_ns()).contains(&time_ns));
    assert!(first[..8] != second[..8] && first[8..] != second[8..]);
    assert_eq!(here.run("--data-dir other verify tool.wat saved/tool.wat.proof").stdout, "agree\n");
}

#[test]
fn options_pin_the_seed_and_the_time() {
    let here = Workplace::new();
    here.file("tool.wat", tool("random; clock"));
    let fixed = output(&here, "--seed 0 --time 2000-01-01T00:00:00Z");
    for (options, is_same) in [
        ("--reproducible", [true, true]),
        ("--seed 0", [true, false]),
        ("--time 2000-01-01T00:00:00Z", [false, true]),
        ("--reproducible --seed 1", [false, true]),
        ("--reproducible --time now", [true, false]),
        ("--seed random --time now", [false, false]),
    ] {
        let other = output(&here, &format!("--no-cache {options}"));
        assert_eq!([other[..8] == fixed[..8], other[8..] == fixed[8..]], is_same, "{options}");
    }
}

/// Each step, with whether it reads the seed and the time. A file of the project has a time of its
/// own, and all else has that of the run.
const STEPS: [(&str, bool, bool); 9] = [
    ("out text", false, false),
    ("cat old", false, false),
    ("time old", false, false),
    ("write unread text", false, false),
    ("random", true, false),
    ("cat dev/urandom", true, false),
    ("clock", false, true),
    ("time .", false, true),
    ("write new text; time new", false, true),
];

#[test]
fn a_result_is_replayed_unless_it_has_read_an_unpinned_value() {
    let mut random = fastrand::Rng::with_seed(140);
    let (alone, serving) = (Workplace::new(), TestNode::start());
    for case in 0..2 * STEPS.len() {
        let here = if case % 2 == 0 { &alone } else { &serving.here };
        let steps = [STEPS[case / 2], STEPS[random.usize(..STEPS.len())]];
        let steps = &steps[..1 + case % 2];
        let (pins_seed, pins_time) = (random.u8(..3) == 0, random.u8(..3) == 0);
        let is_fresh = |(_, seed, time): &(_, _, _)| *seed && !pins_seed || *time && !pins_time;
        let runs = if steps.iter().any(is_fresh) { 2 } else { 1 };

        let text = Vec::from_iter(steps.iter().map(|(text, ..)| *text)).join("; ");
        here.file("tool.wat", tool(&format!("err {case}; {text}")));
        here.file("project/old", "old");
        let seed = if pins_seed { "--seed 7" } else { "" };
        let time = if pins_time { "--time 2001-01-01T00:00:00Z" } else { "" };
        let count = || here.run("list --json").json().len();
        let before = count();
        let [first, second] =
            [0, 1].map(|_| output(here, &format!("--dir project::. {seed} {time}")));
        assert_eq!((count() - before, first == second), (runs, runs == 1), "{text} {seed} {time}");
    }
}
