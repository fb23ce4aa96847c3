//! `run` for people who know other runtimes.

use std::process::{Command, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

use super::tool;
use crate::support::{Ran, Workplace, precompiled_node};

/// Runs each command that an error proposes, with its placeholders filled, and returns the outputs.
fn follow_advice(here: &Workplace, line: &str) -> Vec<String> {
    let failed = here.run(line);
    assert_eq!(failed.code, 2, "{line}: {failed:?}");
    let advised = failed.stderr.split(" use `node ").skip(1);
    let run = |advice: &str| {
        let mut shell = Command::new("sh");
        let line = format!("\"$0\" {}", advice.split('`').next().unwrap());
        let line = line.replace("PROGRAM", "tool.wat").replace("SLICE", "input --out -");
        let line = line.replace("ARG", "-l");
        shell.args(["-c", &line, precompiled_node()]).current_dir(here.path(""));
        shell.env_remove("NODE_DATA_DIR").env("NODE_NO_EAGER_COMPILE", "1");
        let ran = Ran::of(shell);
        assert_eq!(ran.code, 0, "{line}: {ran:?}");
        ran.stdout
    };
    advised.map(run).collect()
}

#[test]
fn an_error_shows_the_commands_that_work() {
    let here = Workplace::new();
    here.file("tool.wat", tool("args; copy"));
    here.file("input", "<input>");
    assert_eq!(here.run("module upload tool.wat --name formatter").code, 0);
    for line in ["run tool.wat -l", "run tool.wat -- -l", "run --dir . tool.wat", "tool.wat -l"] {
        let outputs = follow_advice(&here, line);
        assert!(
            matches!(&outputs[..], [exec, run]
                if exec.ends_with("\0-l\0") && run.ends_with("\0-l\0<input>")),
            "{line}: {outputs:?}"
        );
    }
    for line in ["run --module formater input --out -", "run fromatter input --out -"] {
        let outputs = follow_advice(&here, line);
        assert!(matches!(&outputs[..], [run] if run.ends_with("\0<input>")), "{line}: {outputs:?}");
    }
    here.run("run tool.wat --quorun 2").is_error("a similar argument exists: '--quorum'");
}

#[test]
fn out_keeps_the_result_of_another_path_or_other_arguments() {
    let here = Workplace::new();
    here.file("tool.wat", tool("copy"));
    for (round, (path, code)) in
        [("jan/a", 0), ("jan/a", 0), ("./jan/a", 0), ("feb/a", 2), ("jan/a", 0)]
            .into_iter()
            .enumerate()
    {
        here.file(path, round.to_string());
        let ran = here.run(&format!("run tool.wat {path} -o saved -j 1 -e A=1"));
        assert_eq!(ran.code, code, "{path}: {ran:?}");
    }
    for (argument, code) in [("one", 0), ("one", 0), ("two", 125)] {
        let ran = here.run(&format!("exec --out saved tool.wat {argument}"));
        assert_eq!((ran.code, ran.stderr.contains("of other arguments")), (code, code != 0));
    }
}

#[test]
fn an_interrupted_run_prints_its_log_so_far() {
    let here = Workplace::new();
    here.file("tool.wat", tool("err begun; spin"));
    // Nothing shows that the guest has begun, so an early signal is repeated later.
    let has_log = (0..10).any(|doublings| {
        let mut command = here.command("run tool.wat --gas 9e15 --timeout 1h".split(' '));
        let child = command.stderr(Stdio::piped()).spawn().unwrap();
        std::thread::sleep(Duration::from_millis(200 << doublings));
        kill_process(Pid::from_child(&child), Signal::INT).unwrap();
        let log = child.wait_with_output().unwrap().stderr;
        log.starts_with(b"log: `tool.wat`: begun\ninterrupted: ")
    });
    assert!(has_log);
}

#[test]
fn the_short_help_has_the_usual_options() {
    let here = Workplace::new();
    let [short, long] = ["run -h", "run --help"].map(|line| here.run(line).output());
    assert!(short.lines().count() <= 50 && short.contains("--arg"), "{short}");
    assert!(!short.contains("--quorum") && long.contains("--quorum"));
}
