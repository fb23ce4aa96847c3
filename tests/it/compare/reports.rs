//! The forms of a report, and the files that `compare` writes.

use std::process::Command;

use serde_json::json;

use super::{CLOCK, COPY, RANDOM, SAVE, SAY, guest, if_long, report, says, workplace};
use crate::support::{Ran, plain_node, require};

#[test]
fn agreement_fits_a_screen_and_states_its_sample() {
    let here = workplace();
    for number in 0..300 {
        here.file(format!("in/more/{number}"), number.to_string());
    }
    guest(&here, "slow", "", &format!("{RANDOM} {COPY}"));
    let ran = here.run("compare copy.wat slow.wat in");
    says(&ran, 0, &["303 on cranelift, 3 on winch, 3 on pulley, 3 on wasmi"]);
    assert!(ran.stdout.lines().count() < 24 && ran.stdout.ends_with("\nagree\n"));

    let found = report(&here, "copy.wat slow.wat in/a.txt --gas-increase-max 0.1%");
    assert!(found["why"].as_str().unwrap().starts_with("slow.wat needs "), "{found}");
    assert_eq!(found["not_compared"], json!(["logs (standard error)"]));
    let run = here.run("run slow.wat in/a.txt --json").json();
    assert_eq!(found["gas"]["guests"][1]["gas"], run[0]["gas"]);
    says(&here.run("compare slow.wat copy.wat in/a.txt --gas-increase-max 0%"), 0, &["agree"]);
}

#[test]
fn the_printed_commands_repeat_both_runs() {
    let here = workplace();
    guest(&here, "old", "total 10", SAVE);
    guest(&here, "new", "total 99", SAVE);
    here.file("odd/it's \x1b$(a).txt", "");
    let long = "x y".repeat(20);
    let ran = here.node(["compare", "old.wat", "new.wat", "odd", "--arg", &long, "--env", "A=$b"]);
    assert!(ran.stdout.lines().all(|line| line.len() <= 100 && !line.contains('\x1b')), "{ran:?}");
    says(&ran, 1, &["--env 'A=$b'", "--seed 0", "--time 2000-01-01T00:00:00Z"]);
    let commands = ran.stdout.split("to repeat:\n").nth(1).unwrap().split("\n\n").next().unwrap();
    let mut bash = Command::new("bash");
    bash.args(["-ec", &format!("node() {{ \"$0\" \"$@\"; }}\n{commands}"), plain_node()]);
    bash.current_dir(here.path("")).env("NODE_DATA_DIR", here.path("node-data"));
    assert_eq!(Ran::of(bash).stdout, "total 10\ntotal 99\n");
}

#[test]
fn junit_has_each_input_and_the_verdict() {
    let here = workplace();
    guest(&here, "new", "<&]]>", &if_long(SAY));
    here.file("in/\"<\x01\u{ffff}.txt", "4");
    if !require("python3") {
        return;
    }
    let summary = |line: &str| {
        assert_eq!(here.run(&format!("compare copy.wat new.wat {line} --junit ci/r.xml")).code, 1);
        let script = "import xml.etree.ElementTree as E; suite = E.parse('ci/r.xml').getroot()[0]; \
            case = suite.find('testcase[failure]'); \
            assert case.get('classname') == 'compare copy_wat, new_wat' and case.get('time'); \
            print(suite.get('tests'), case.get('name'), '+<&]]>' in case[0].text)";
        let mut python = Command::new("python3");
        python.args(["-c", script]).current_dir(here.path(""));
        Ran::of(python).output()
    };
    assert_eq!(summary("in"), "4 in/long.txt True\n");
    assert_eq!(summary("in/a.txt --gas-increase-max 0%"), "2 all inputs False\n");
}

#[test]
fn no_file_of_the_user_is_replaced() {
    let here = workplace();
    guest(&here, "new", "overflow", &if_long(SAY));
    here.file("mine/long.txt", "3000000000\n");
    for option in ["--shrink=in", "--shrink=mine", "--junit in/long.txt", "--junit mine/long.txt"] {
        let ran = here.run(&format!("compare copy.wat new.wat in --engines wasmi {option}"));
        says(&ran, 2, &["cannot write", "+overflow"]);
    }
    for file in ["in/long.txt", "mine/long.txt"] {
        assert_eq!(std::fs::read(here.path(file)).unwrap(), b"3000000000\n");
    }
}

#[test]
fn a_closed_pipe_keeps_the_exit_code() {
    let here = workplace();
    guest(&here, "new", "other", SAY);
    here.run("run copy.wat in --out forged").output();
    here.file("forged/long.txt.output", "other");
    for line in [
        "compare copy.wat new.wat in",
        "verify copy.wat new.wat in/a.txt",
        "verify copy.wat forged in",
    ] {
        let (_, writer) = std::io::pipe().unwrap();
        let mut command = here.command(line.split(' '));
        command.stdout(writer);
        assert_eq!(Ran::of(command).code, 1, "{line}");
    }
}

#[test]
fn an_engine_beyond_the_budget_is_named() {
    let here = workplace();
    let count = "(local.tee $n (i32.add (local.get $n) (i32.const 1)))";
    let busy = format!("(loop (br_if 0 (i32.ne {count} (i32.const 5000000)))) {COPY}");
    guest(&here, "busy", "", &busy);
    let line = "compare copy.wat busy.wat in/a.txt";
    says(&here.run(line), 0, &["busy.wat on pulley, wasmi (slow; add `--engines all`)"]);
    says(
        &here.run(&format!("{line} --engines winch,wasmi")),
        0,
        &["engines 1 on winch, 1 on wasmi"],
    );
}

#[test]
fn the_default_time_can_be_chosen() {
    let here = workplace();
    let is_late = "(i64.gt_u (i64.load (i32.const 1024)) (i64.const 1_000_000_000_000_000_000))";
    guest(&here, "new", "late", &format!("{CLOCK} (if {is_late} (then {SAY})) {COPY}"));
    for command in ["compare", "verify"] {
        let line = format!("{command} copy.wat new.wat in/a.txt");
        assert_eq!(here.run(&line).code, 1);
        assert_eq!(here.run(&format!("{line} --time 2000-01-01T00:00:00Z")).code, 0);
    }
}
