//! Many proofs: their jobs share processes and cores, and each keeps its own verdict.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};

use compute_base::process::cores;
use compute_rerun::{EngineJob, EngineResult, GuestModule, VERIFY_COMMAND, Verifier};
use compute_sandbox::EngineKind;
use rustix::process::{Pid, Signal, kill_process};

use super::{case, lie, metered};
use crate::support::{Ran, Workplace, blake3, noise, plain_node, require, size, wait_for};

/// Returns a guest whose output depends on all earlier runs of its instance. It never ends
/// on a slice that begins with `!`.
fn counting(first: u32) -> String {
    format!(
        r#"(module
             (import "compute" "input_read" (func $read (param i32 i64 i32) (result i32)))
             (import "compute" "output_write" (func $write (param i32 i32)))
             (memory (export "memory") 1) (global $runs (mut i32) (i32.const {first}))
             (func (export "run") (result i32)
               (global.set $runs (i32.add (global.get $runs) (i32.const 1)))
               (i32.store (i32.const 0) (i32.add (i32.load (i32.const 0)) (global.get $runs)))
               (drop (call $read (i32.const 4) (i64.const 0) (i32.const 8)))
               (loop $on (br_if $on (i32.eq (i32.load8_u (i32.const 4)) (i32.const 33))))
               (call $write (i32.const 0) (i32.const 12))
               (i32.const 0)))"#
    )
}

/// Fills `in` and `out` with the results of two stored modules, which alternate.
fn results(count: usize) -> Workplace {
    let here = Workplace::in_memory();
    for module in 0..2 {
        here.file("guest.wat", counting(module as u32));
        here.run(&format!("module upload guest.wat --name guest-{module}")).output();
        let mut line = format!("run guest-{module} --out out");
        for number in (module..count).step_by(2) {
            here.file(format!("in/{number:04}"), number.to_string());
            line += &format!(" in/{number:04}");
        }
        assert_eq!(here.run(&line).code, 0);
    }
    here
}

/// Replaces an input by an endless one, and writes the file `lie`, which claims `gas` for it.
fn lie_about_endless_job(here: &Workplace, name: &str, gas: u64) {
    let slice = format!("!{name}");
    here.file(format!("in/{name}"), &slice);
    lie(here, &format!("out/{name}.proof"), |job, execution| {
        job.input.blake3 = blake3(&slice).parse().unwrap();
        job.input.bytes = slice.len() as u64;
        (job.limits.gas, execution.usage.gas) = (u64::MAX, gas);
    });
}

/// Spoils a result in one of several ways, or none. Returns the beginning of its verdict.
fn spoil(here: &Workplace, name: &str, way: u8) -> &'static str {
    let proof = format!("out/{name}.proof");
    let verdict = match way {
        0 => {
            here.file(&proof, "damaged");
            return "unverifiable: cannot read proof";
        }
        1 => {
            here.file(format!("out/{name}.output"), "other");
            return "disagree: the proof is true, but";
        }
        2 => {
            lie(here, &proof, |_, execution| execution.output = vec![0; 12]);
            "disagree: winch gives"
        }
        3 => {
            lie(here, &proof, |job, _| job.module = blake3(name).parse().unwrap());
            fs::remove_file(here.path(format!("out/{name}.output"))).unwrap();
            "unverifiable: the program of this proof"
        }
        4 | 5 => {
            lie_about_endless_job(here, name, if way == 4 { 7 } else { 1 << 28 });
            "disagree: winch gives more than"
        }
        _ => return "agree",
    };
    fs::rename(here.path("lie"), here.path(proof)).unwrap();
    verdict
}

#[test]
fn each_of_many_proofs_has_its_own_verdict_in_order() {
    let count = size(300, 3_000);
    let here = results(count);
    let mut expected = Vec::new();
    for (number, chance) in noise(1, count).into_iter().enumerate() {
        let way = if number < 6 { number as u8 } else { chance % 128 };
        let name = format!("{number:04}");
        expected.push(format!("out/{name}.proof: {}", spoil(&here, &name, way)));
    }
    let ran = here.run("verify out in --partial --engines winch,cranelift");
    assert_eq!((ran.code, ran.stdout.lines().count()), (1, count), "{ran:?}");
    for (line, expected) in ran.stdout.lines().zip(expected) {
        assert!(line.starts_with(&expected), "`{line}` is not `{expected}`");
    }
}

#[test]
fn the_small_proofs_of_a_module_share_a_process() {
    if !["strace", "ptrace"].into_iter().all(require) {
        return;
    }
    let here = results(40);
    let mut command = Command::new("strace");
    command.current_dir(here.path("")).args(["-f", "--trace=execve", "-o", "calls", plain_node()]);
    command.args(["--data-dir=node-data", "verify", "out", "in", "--partial"]);
    assert_eq!(Ran::of(command).code, 0);
    let calls = fs::read_to_string(here.path("calls")).unwrap();
    assert_eq!(calls.matches(VERIFY_COMMAND).count(), 2, "{calls}");
}

/// Returns the children of a process that run jobs.
fn running_children(parent: u32) -> Vec<Pid> {
    let threads = fs::read_dir(format!("/proc/{parent}/task")).unwrap().flatten();
    let lists = threads.flat_map(|thread| fs::read_to_string(thread.path().join("children")));
    let runs_jobs = |pid: &&str| {
        fs::read_to_string(format!("/proc/{pid}/cmdline"))
            .is_ok_and(|it| it.contains(VERIFY_COMMAND))
    };
    let children = String::from_iter(lists);
    let children = children.split_whitespace().filter(runs_jobs);
    children.filter_map(|pid| Pid::from_raw(pid.parse().ok()?)).collect()
}

#[test]
fn long_jobs_run_at_once_and_delay_no_earlier_verdict() {
    let (long, here) = (cores().min(2), results(4));
    for name in &["0003", "0002"][..long] {
        lie_about_endless_job(&here, name, 1 << 40);
        fs::rename(here.path("lie"), here.path(format!("out/{name}.proof"))).unwrap();
        fs::remove_file(here.path(format!("out/{name}.output"))).unwrap();
    }
    let mut command = here.command(["verify", "out", "in", "--partial"]);
    let mut verify = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let mut lines = BufReader::new(verify.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert!(lines.by_ref().take(4 - long).all(|line| line.ends_with(": agree")));
    let all = || Some(running_children(verify.id())).filter(|children| children.len() == long);
    for child in wait_for("a process for each long job", all) {
        kill_process(child, Signal::KILL).unwrap();
    }
    let killed = lines.filter(|line| line.contains("unverifiable") && line.contains("SIGKILL"));
    assert_eq!((killed.count(), verify.wait().unwrap().code()), (long, Some(2)));
}

#[test]
fn each_job_of_a_series_has_its_own_deadline() {
    let module = GuestModule::from_metered(&metered(&counting(0)));
    let job = |slice: &str| {
        let mut inputs = case(slice.as_bytes());
        (inputs.timeout_ms, inputs.settings.limits.gas) = (Some(500), u64::MAX);
        EngineJob { window: None, ..EngineJob::new(EngineKind::Winch, &module, &inputs, 1) }
    };
    let answers = Verifier::new(plain_node(), None).run_series(&["a", "!", "b"].map(job));
    let has_ended = answers.iter().map(|(it, _)| matches!(it, EngineResult::Found(_)));
    assert_eq!(Vec::from_iter(has_ended), [true, false, true], "{answers:?}");
}

#[test]
fn a_process_that_breaks_off_fails_only_the_job_at_fault() {
    let here = Workplace::new();
    let module = GuestModule::from_metered(&metered(&counting(0)));
    let (all, starts) = (here.path("all"), here.path("starts"));
    // The answers end at the slice `0`, and at the slice `1` unless that is the first.
    let script = format!(
        "echo >> {starts}; {node} \"$@\" | cat > {all}
        at() {{ grep -abo \"$@\" {all} | cut -d: -f1; }}
        first=$(at -E '[0-9a-f]{{64}}' | head -1)
        end=$({{ at {fatal}; at {victim} | grep -vx $first; echo 99999; }} | sort -n | head -1)
        head -c $end {all}",
        starts = starts.display(),
        all = all.display(),
        node = plain_node(),
        fatal = blake3("0"),
        victim = blake3("1"),
    );
    let verifier = Verifier::new(here.script("breaking", &script), None);
    let job = |slice: &String| EngineJob::new(EngineKind::Wasmi, &module, &case(slice.as_ref()), 1);
    for seed in 0..size(6, 60) {
        let slices = Vec::from_iter(noise(seed, 6).iter().map(|byte| (byte % 5).to_string()));
        here.file("starts", "");
        let answers = verifier.run_series(&Vec::from_iter(slices.iter().map(job)));
        let read = answers.iter().map(|(answer, _)| match answer {
            EngineResult::Found(run) => Some(run.input.blake3.to_string()),
            _ => None,
        });
        let expected = slices.iter().map(|slice| (slice != "0").then(|| blake3(slice)));
        assert_eq!(Vec::from_iter(read), Vec::from_iter(expected), "{slices:?}");
        let breaks = slices.iter().filter(|slice| ["0", "1"].contains(&slice.as_str())).count();
        assert!(fs::read(&starts).unwrap().len() <= 1 + 2 * breaks, "{slices:?}");
    }
}
