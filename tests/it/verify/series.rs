//! Many proofs: their jobs share processes and cores, and each keeps its own verdict.

use std::fs;
use std::process::Command;

use compute_rerun::{EngineJob, EngineResult, GuestModule, VERIFY_COMMAND, Verifier};
use compute_sandbox::EngineKind;

use super::{case, lie, metered};
use crate::support::{Ran, Workplace, blake3, noise, plain_node, require, size};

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
            let slice = format!("!{name}");
            here.file(format!("in/{name}"), &slice);
            lie(here, &proof, |job, execution| {
                (job.input.blake3, job.input.bytes) = (blake3(&slice).parse().unwrap(), 5);
                job.limits.gas = u64::MAX;
                execution.usage.gas = if way == 4 { 7 } else { 1 << 28 };
            });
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
