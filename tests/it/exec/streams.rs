//! Arguments, streams and exit codes.

use std::fs::File;
use std::io::{Read as _, Seek as _, Write as _};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};

use compute_sandbox::digest::Digest;
use rustix::process::{Pid, Signal, kill_process};

use super::{exec, tool};
use crate::support::{Ran, TestNode, Workplace, noise, precompiled_node};

fn start(here: &Workplace, options: &str, steps: &str) -> Child {
    here.file("tool.wat", tool(steps));
    let mut command = here.command(format!("exec {options} tool.wat").split_whitespace());
    std::fs::create_dir_all(here.path("temporary")).unwrap();
    command.env("TMPDIR", here.path("temporary"));
    // The tests may run under `nohup`.
    let heed_hangup = || {
        // SAFETY: no handler is installed.
        unsafe { libc::signal(libc::SIGHUP, libc::SIG_DFL) };
        Ok(())
    };
    // SAFETY: the closure makes only a system call.
    unsafe { command.pre_exec(heed_hangup) };
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
}

fn expect_output(child: &mut Child, text: &str) {
    let mut bytes = vec![0; text.len()];
    child.stdout.as_mut().unwrap().read_exact(&mut bytes).unwrap();
    assert_eq!(bytes, text.as_bytes());
}

#[test]
fn each_word_after_the_program_is_its_argument() {
    let here = Workplace::new();
    here.file("bin/tool.wat", tool("args"));
    for args in [&["--help", "--", "", "-o", "s3://b"][..], &["--", "--data-dir", "x"], &[""], &[]]
    {
        let expected: String =
            ["tool.wat"].iter().chain(args).map(|it| format!("{it}\0")).collect();
        here.node(["exec", "bin/tool.wat"].iter().chain(args)).is(0, &expected, "");
    }
}

#[test]
fn only_named_variables_are_inherited() {
    let here = Workplace::new();
    here.file("tool.wat", tool("env"));
    let mut command = here.command("exec --env A -e UNSET -e C=3 tool.wat".split(' '));
    command.env("A", "1").env("B", "2").env_remove("UNSET");
    Ran::of(command).is(0, "A=1\0C=3\0", "");
}

#[test]
fn the_exit_code_tells_the_guest_from_the_node() {
    let here = Workplace::new();
    exec(&here, "", "out a; err b; exit 3").is(3, "a", "b");
    exec(&here, "", "exit 256").is(1, "", "");
    for (options, steps, code, reason) in [
        ("", "out a; trap", 134, "unreachable"),
        ("--gas 1M", "out a; spin", 124, "--gas"),
        ("--gas 9e15 --timeout 200ms", "out a; spin", 124, "time"),
    ] {
        let ran = exec(&here, options, steps);
        assert!((ran.code, &*ran.stdout) == (code, "a") && ran.stderr.contains(reason), "{ran:?}");
    }
    for line in ["exec none.wasm", "exec --nonsense tool.wat", "--data-dir tool.wat exec tool.wat"]
    {
        assert_eq!(here.run(line).code, 125, "{line}");
    }
}

#[test]
fn a_guest_that_does_not_read_leaves_standard_input_alone() {
    let here = Workplace::new();
    let mut child = start(&here, "", "out done");
    let _open = child.stdin.take();
    Ran::from(child.wait_with_output().unwrap()).is(0, "done", "");

    let mut input = File::open(here.file("input", "text")).unwrap();
    for (steps, position) in [("out done", 0), ("size", 0), ("copy", 4)] {
        here.file("tool.wat", tool(steps));
        let mut command = here.command(["exec", "tool.wat"]);
        command.stdin(input.try_clone().unwrap());
        assert_eq!((Ran::of(command).code, input.stream_position().unwrap()), (0, position));
    }
}

#[test]
fn a_prompt_is_printed_once_and_before_the_input() {
    let here = Workplace::new();
    let steps = "out name?; err note; random; clock; copy; err end";
    here.file("tool.wat", tool(steps));
    let prompt = here.command(["exec", "--reproducible", "tool.wat"]).output().unwrap().stdout;
    let mut node = None;
    for (input, is_served) in [("one", false), ("two", false), ("one", false), ("six", true)] {
        node = node.or_else(|| is_served.then(|| TestNode::start_in(&here)));
        let mut child = start(&here, "--reproducible", steps);
        expect_output(&mut child, "name?");
        child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
        let ended = child.wait_with_output().unwrap();
        assert_eq!(ended.stdout, [&prompt["name?".len()..], input.as_bytes()].concat());
        assert_eq!((ended.status.code(), &ended.stderr[..]), (Some(0), &b"noteend"[..]));
    }
    assert_eq!(here.run("list --failed --json").stdout, "");
}

#[test]
fn a_repeat_is_replayed_with_both_streams_in_their_order() {
    let here = Workplace::new();
    here.file("project/a", "1");
    here.file("tool.wat", tool("out 1; err 2; out 3; write a 4; err 5\n; exit 7"));
    let line = "exec --dir project::. tool.wat".split(' ');
    let first = Ran::of(here.command_after("exec 2>&1", line));
    assert!(first.code == 7 && first.stdout.starts_with("1235\nchanged: project/a\n"), "{first:?}");
    // No worker starts within this time.
    let line = "exec --timeout 1ms --dir project::. tool.wat".split(' ');
    assert_eq!(Ran::of(here.command_after("exec 2>&1", line)), first);
    assert_eq!(here.run("list --json").json().len(), 1);
}

#[test]
fn long_streams_pass_whole_and_are_proved_by_their_digests() {
    let here = Workplace::new();
    here.config("[limits]\noutput_bytes = 100000\n");
    here.file("tool.wat", tool("err begun; filter"));
    let input = noise(1, 3_000_000);
    for _ in 0..2 {
        let mut command = here.command("exec --out saved tool.wat".split(' '));
        let ran = command.stdin(File::open(here.file("input", &input)).unwrap()).output().unwrap();
        assert!(ran.status.success() && ran.stdout == input && ran.stderr == b"begun");
    }
    let saved = std::fs::read_to_string(here.path("saved/tool.wat.output/stdout.blake3")).unwrap();
    assert_eq!(saved, format!("{}\n", Digest::of(&input)));
    assert_eq!(here.run("verify tool.wat saved/tool.wat.proof input").stdout, "agree\n");
}

#[test]
fn a_pipeline_has_more_guests_than_the_node_has_jobs() {
    let here = Workplace::new();
    here.config("[compute]\njobs = 1\n");
    let _node = TestNode::start_in(&here);
    here.file("tool.wat", tool("filter; out +"));
    let mut shell = Command::new("sh");
    // The first one waits longer than its guest may run.
    let line = format!("(sleep 2; echo -n a){}", " | \"$0\" exec --timeout 1s tool.wat".repeat(7));
    shell.args(["-c", &line, precompiled_node()]).current_dir(here.path(""));
    shell.env_remove("NODE_DATA_DIR");
    assert_eq!(Ran::of(shell).stdout, "a+++++++");
}

#[test]
fn a_closed_pipe_and_a_signal_end_a_guest_that_runs() {
    let here = Workplace::new();
    let mut child = start(&here, "--gas 9e15", "yes y");
    expect_output(&mut child, "yyy");
    drop(child.stdout.take());
    Ran::from(child.wait_with_output().unwrap()).is(141, "", "");

    for steps in ["out begun; spin", "out begun; copy"] {
        for signal in [Signal::INT, Signal::HUP] {
            let mut child = start(&here, "--gas 9e15", steps);
            let _open = child.stdin.take();
            expect_output(&mut child, "begun");
            kill_process(Pid::from_child(&child), signal).unwrap();
            Ran::from(child.wait_with_output().unwrap()).is(130, "", "");
            assert_eq!(here.path("temporary").read_dir().unwrap().count(), 0);
        }
    }
}

#[test]
fn only_a_guest_that_reads_a_terminal_gets_a_note() {
    let here = Workplace::new();
    for (steps, has_note) in [("out said", false), ("copy", true)] {
        here.file("tool.wat", tool(steps));
        let ran = here.on_terminal("exec tool.wat");
        assert_eq!((ran.code, ran.stdout.contains("then Ctrl-D")), (0, has_note), "{ran:?}");
    }
}
