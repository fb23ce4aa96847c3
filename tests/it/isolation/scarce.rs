//! Workers on a system that provides too little: each slice ends, with its result or an error.

use std::process::Command;

use compute_jobs::job::Slice;
use compute_sandbox::isolation::Isolation;
use compute_sandbox::{Invocation, SandboxError};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::{COPY, Lab, run_of};
use crate::support::{Ran, Workplace, plain_node, require, wait_until};

const SLICES: usize = 100;

/// Runs slices of two tenants, and prints how many found no worker. Then lifts the soft limits,
/// after which the same pool must run slices of both.
#[test]
#[ignore = "entry point of a child process"]
fn slices_with_few_resources() {
    let lab = Lab::new(plain_node(), Isolation::Run);
    let [_, program] = lab.programs(COPY);
    if std::env::var_os("NO_FREE_FILES").is_some() {
        let standard_streams = Rlimit { current: Some(3), ..getrlimit(Resource::Nofile) };
        setrlimit(Resource::Nofile, standard_streams).unwrap();
    }
    let is_done = |number: usize| {
        let content = format!("{number}").repeat(20_000);
        let run = run_of(&Slice::from_bytes(content.as_bytes()));
        let tenant = ["alice", "bob"][number % 2].into();
        match lab.sandbox.run(&program, Invocation { tenant, ..run }) {
            Ok(execution) => {
                assert!(execution.output == content.as_bytes());
                true
            }
            Err(SandboxError::Worker(_)) => false,
            Err(error) => panic!("{error}"),
        }
    };
    let failed = (0..SLICES).filter(|number| !is_done(*number)).count();
    println!("\nfailed: {failed}");
    for resource in [Resource::Nofile, Resource::Nproc] {
        let maximum = getrlimit(resource).maximum;
        setrlimit(resource, Rlimit { current: maximum, maximum }).unwrap();
    }
    // The pool holds a module back for a while after several of its workers have died.
    wait_until("the pool to recover", || is_done(0) && is_done(1));
}

/// Runs the test above by `command`, which limits a resource. Returns the number of failed slices.
fn failures_with(command: &str) -> usize {
    let here = Workplace::new();
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!("exec {command} \"$@\""), "sh"]);
    shell.arg(std::env::current_exe().unwrap()).args(["--ignored", "--nocapture", "--exact"]);
    shell.arg("isolation::scarce::slices_with_few_resources").current_dir(here.path(""));
    let ran = Ran::of(shell);
    assert_eq!(ran.code, 0, "{command}: {}{}", ran.stdout, ran.stderr);
    let failed = ran.stdout.lines().find_map(|line| line.strip_prefix("failed: "));
    failed.unwrap_or_else(|| panic!("{ran:?}")).parse().unwrap()
}

#[test]
fn each_slice_ends_when_files_are_scarce() {
    assert_eq!(failures_with("prlimit --nofile=64:"), 0);
    assert_eq!(failures_with("env NO_FREE_FILES=1"), SLICES);
}

#[test]
fn each_slice_ends_when_processes_are_scarce() {
    // The limit does not apply to root, so root becomes another user who can read the same files.
    let capability = "-all,+dac_override";
    let other_user = format!(
        "setpriv --reuid 54321 --clear-groups --bounding-set={capability} \
         --inh-caps={capability} --ambient-caps={capability}"
    );
    let user = if rustix::process::getuid().is_root() { &other_user } else { "" };
    assert!(failures_with(&format!("prlimit --nproc=3: {user}")) > 0);
}

#[test]
fn a_full_memory_disk_stops_no_slice() {
    let full = "unshare --map-root-user --mount sh -c 'mount -t tmpfs -o size=4k none /dev/shm
        head -c 8192 /dev/zero > /dev/shm/full; exec \"$@\"' sh";
    if require("user-namespaces") {
        assert_eq!(failures_with(full), 0);
    }
}

#[test]
fn a_host_without_memory_reports_it_and_recovers() {
    let here = Workplace::new();
    here.file("data", "a slice");
    // A guest that grows its memory to 200 MB, writes to it, and outputs 60 MB.
    here.file(
        "large.wat",
        r#"(module (import "compute" "output_write" (func $write (param i32 i32))) (memory (export "memory") 1)
             (func (export "run") (result i32) (drop (memory.grow (i32.const 3100)))
               (memory.fill (i32.const 0) (i32.const 1) (i32.const 200000000))
               (call $write (i32.const 0) (i32.const 60000000)) (i32.const 0)))"#,
    );
    let run = |limit: &str| {
        let mut command = Command::new("sh");
        let script = format!(
            "ulimit -v {limit}; exec $NODE compute run --jobs 1 --no-cache --module ./large.wat \
            data"
        );
        command
            .args(["-c", &script])
            .current_dir(here.path(""))
            .env("NODE", plain_node())
            .env_remove("RUST_BACKTRACE");
        Ran::of(command)
    };
    let well = run("unlimited").output();
    // Limits from far too little for the pool, through too little for the output, to enough.
    // A process that lacks its last few bytes is ended. One limit can be that near to what the pool
    // needs, and one to what the output needs.
    let mut ended = 0;
    for limit in (4_200_000..5_300_000).step_by(50_000) {
        let ran = run(&limit.to_string());
        let reasons = [
            "cannot reserve address space",
            "the host has too little memory",
            "cannot allocate memory",
            "the compiler",
            "cannot start a thread",
            "cannot start the threads",
            "cannot start enough threads",
            "cannot provide a process for the guest",
        ];
        let is_clear = ran.code == 2 && reasons.iter().any(|reason| ran.stderr.contains(reason));
        if ran.code == 134 && ran.stderr.starts_with("memory allocation of ") {
            ended += 1;
            continue;
        }
        assert!(is_clear || (ran.code, &ran.stdout) == (0, &well), "{limit}: {ran:?}");
    }
    assert!(ended <= 2, "{ended} of the limits ended the process");
    assert_eq!(run("unlimited").output(), well);
}
