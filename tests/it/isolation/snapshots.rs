//! Runs that begin from the state after `_initialize`. Each must equal a run that calls it.

use std::sync::atomic::Ordering;
use std::sync::{Mutex, mpsc};

use compute_jobs::job::Slice;
use compute_sandbox::digest::Digest;
use compute_sandbox::isolation::Isolation;
use compute_sandbox::limits::{Limits, Usage};
use compute_sandbox::{
    Asset, Input, InputError, Invocation, Outcome, Program, RunControl, WorldSettings, WorldStart,
    to_binary,
};

use super::{Lab, run_of};
use crate::support::kernel::on_linux_5_15;
use crate::support::{noise, plain_node};

/// Returns a reactor that works for more than a quantum of gas in `_initialize`, and ends it with
/// the operators `initialize`. Its output has eight bytes of the slice, eight bytes that `run`
/// wrote, two globals, and the digest of its whole memory.
pub(super) fn reactor(initialize: &str, run: &str) -> String {
    let functions = [
        ("compute", "input_len", "", "i64"),
        ("compute", "input_read", "i32 i64 i32", "i32"),
        ("compute", "input_blake3", "i64 i64 i32", ""),
        ("compute", "args_read", "i32 i64 i32", "i32"),
        ("compute", "asset_read", "i32 i32 i64 i32", "i32"),
        ("compute", "blake3", "i32 i32 i32", ""),
        ("compute", "blake3_update", "i32 i32", ""),
        ("compute", "blake3_finish", "i32", ""),
        ("compute", "output_write", "i32 i32", ""),
        ("compute", "proof_commit", "i32", ""),
        ("compute", "log", "i32 i32", ""),
        ("wasi_snapshot_preview1", "clock_time_get", "i32 i64 i32", "i32"),
        ("wasi_snapshot_preview1", "fd_filestat_get", "i32 i32", "i32"),
        ("wasi_snapshot_preview1", "fd_read", "i32 i32 i32 i32", "i32"),
        ("wasi_snapshot_preview1", "fd_readdir", "i32 i32 i32 i64 i32", "i32"),
        ("wasi_snapshot_preview1", "fd_seek", "i32 i64 i32 i32", "i32"),
        ("wasi_snapshot_preview1", "fd_write", "i32 i32 i32 i32", "i32"),
        ("wasi_snapshot_preview1", "path_filestat_get", "i32 i32 i32 i32 i32", "i32"),
        ("wasi_snapshot_preview1", "path_open", "i32 i32 i32 i32 i32 i64 i64 i32 i32", "i32"),
        ("wasi_snapshot_preview1", "poll_oneoff", "i32 i32 i32 i32", "i32"),
        ("wasi_snapshot_preview1", "proc_exit", "i32", ""),
        ("wasi_snapshot_preview1", "random_get", "i32 i32", "i32"),
    ];
    let imports: String = functions
        .map(|(module, name, params, result)| {
            format!(
                "(import \"{module}\" \"{name}\" (func ${name} (param {params}) (result {result})))"
            )
        })
        .concat();
    // At 2048: one buffer of eight bytes at 72, and a subscription to standard input.
    format!(
        r#"(module {imports}
        (memory (export "memory") 4) (table 2 funcref)
        (global $prepared (mut i64) (i64.const 0)) (global $runs (mut i32) (i32.const 0))
        (data (i32.const 1024) "in/slice") (data (i32.const 1040) "tmp/file")
        (data (i32.const 2048) "\48\00\00\00\08\00\00\00") (data (i32.const 2072) "\01")
        (func (export "_initialize") (local $i i32)
          (loop $work
            (i32.store offset=4096 (i32.shl (local.get $i) (i32.const 2)) (local.get $i))
            (local.set $i (i32.add (local.get $i) (i32.const 1)))
            (br_if $work (i32.lt_u (local.get $i) (i32.const 60000))))
          (global.set $prepared (i64.const 7))
          {initialize})
        (func (export "run") (result i32)
          (drop (call $input_read (i32.const 64) (i64.const 0) (i32.const 8)))
          {run}
          (global.set $runs (i32.add (global.get $runs) (i32.const 1)))
          (i32.store (i32.const 80) (global.get $runs))
          (i64.store (i32.const 88) (global.get $prepared))
          (i32.store (i32.const 9000) (i32.add (i32.load (i32.const 9000)) (i32.const 1)))
          (call $blake3
            (i32.const 0) (i32.mul (memory.size) (i32.const 65536)) (i32.const 96))
          (call $output_write (i32.const 64) (i32.const 64))
          (i32.const 0)))"#
    )
}

/// The last line of a log, which only a worker writes.
const NO_SNAPSHOT: &str = "the node: no snapshot was taken: ";

/// Everything about a run that must not depend on a snapshot.
#[derive(Debug, PartialEq)]
pub(super) struct Observed {
    outcome: Outcome,
    proof: Option<Digest>,
    usage: Usage,
    output: Vec<u8>,
    log: String,
    gas_granted: u64,
}

pub(super) fn observe(lab: &Lab, program: &Program, run: Invocation) -> Observed {
    let gas = run.control.gas_granted.clone();
    let execution = lab.sandbox.run(program, run).unwrap();
    Observed {
        outcome: execution.outcome,
        proof: execution.proof,
        usage: execution.usage,
        output: execution.output,
        log: String::from_utf8_lossy(&execution.log).split(NO_SNAPSHOT).next().unwrap().to_owned(),
        gas_granted: gas.load(Ordering::Relaxed),
    }
}

/// Returns a run on the slice number `slice`, whose job has a digest of its own.
pub(super) fn numbered_run(slice: u64, settings: &WorldSettings) -> Invocation {
    let content = noise(slice, 10 + slice as usize);
    let random_key = Some(Digest::of(&content));
    let world =
        WorldStart { settings: settings.clone().into(), random_key, ..WorldStart::default() };
    Invocation { world, ..run_of(&Slice::from_bytes(content)) }
}

/// Runs three slices through a [`reactor`] in workers, and compares each result with that of the
/// host's process. Returns the first result, and how many runs began from a snapshot.
pub(super) fn compare(
    initialize: &str,
    run: &str,
    edit: impl Fn(&mut Invocation),
) -> (Observed, u64) {
    let lab = Lab::new(plain_node(), Isolation::Tenant);
    let [host, worker] = lab.programs(&reactor(initialize, run));
    let mut first = None;
    for slice in 0..3 {
        let invocation = || {
            let mut invocation = numbered_run(slice, &WorldSettings::default());
            edit(&mut invocation);
            invocation
        };
        let expected = observe(&lab, &host, invocation());
        let found = observe(&lab, &worker, invocation());
        assert_eq!(found, expected, "slice {slice}: {initialize}; {run}");
        first.get_or_insert(expected);
    }
    (first.unwrap(), lab.pool.counts().restored)
}

#[test]
fn runs_begin_from_a_snapshot_on_linux_5_15() {
    let (_, restored) = on_linux_5_15(|| compare("", "", |_| ()));
    assert_eq!(restored, 2);
}

#[test]
fn a_second_run_of_a_component_begins_after_its_start() {
    let component = r#"(component
        (core module $main (memory 1)
          (func $start (loop
            (i32.store (i32.const 0) (i32.add (i32.load (i32.const 0)) (i32.const 1)))
            (br_if 0 (i32.lt_u (i32.load (i32.const 0)) (i32.const 100000)))))
          (start $start)
          (func (export "run") (result i32) (i32.ne (i32.load (i32.const 0)) (i32.const 100000))))
        (core instance $main (instantiate $main))
        (func $run (result (result)) (canon lift (core func $main "run")))
        (instance $run (export "run" (func $run)))
        (export "wasi:cli/run@0.2.0" (instance $run)))"#;
    let linked = wasmprinter::print_bytes(to_binary(component.as_bytes()).unwrap()).unwrap();
    let lab = Lab::new(plain_node(), Isolation::Tenant);
    let [_, worker] = lab.programs(&linked);
    let [first, second] =
        [0, 1].map(|slice| observe(&lab, &worker, numbered_run(slice, &WorldSettings::default())));
    assert_eq!((first.outcome, lab.pool.counts().restored), (Outcome::Done, 1));
    assert_eq!(first, second);
}

#[test]
fn a_second_run_begins_after_initialize() {
    for (initialize, run) in [
        ("", ""),
        // More memory, before and after the snapshot.
        ("(drop (memory.grow (i32.const 3)))", ""),
        (
            "(drop (memory.grow (i32.const 3)))",
            "(drop (memory.grow (i32.const 5))) (i32.store (i32.const 720000) (i32.const 1))",
        ),
        ("(drop (memory.grow (i32.const 30000)))", "unreachable"),
        // Everything that a guest can produce.
        (
            "(call $output_write (i32.const 1024) (i32.const 8)) (call $proof_commit (i32.const 8))
             (call $log (i32.const 1024) (i32.const 8)) (call $blake3_update (i32.const 0) (i32.const 9))",
            "(call $blake3_update (i32.const 0) (i32.const 9)) (call $blake3_finish (i32.const 128))",
        ),
        ("", "(call $proc_exit (i32.const 4))"),
        // Random bytes of the job, but only in `run`.
        (
            "(drop (call $clock_time_get (i32.const 0) (i64.const 0) (i32.const 200)))",
            "(drop (call $random_get (i32.const 72) (i32.const 8)))
             (drop (call $clock_time_get (i32.const 0) (i64.const 0) (i32.const 208)))",
        ),
        // A file that stays open, and a position in the slice.
        (
            "(drop (call $path_open (i32.const 3) (i32.const 0) (i32.const 1040) (i32.const 8)
               (i32.const 1) (i64.const -1) (i64.const -1) (i32.const 0) (i32.const 300)))
             (drop (call $fd_write (i32.load (i32.const 300)) (i32.const 2048) (i32.const 1) (i32.const 304)))
             (drop (call $fd_seek (i32.const 0) (i64.const 3) (i32.const 0) (i32.const 312)))",
            "(drop (call $fd_write (i32.load (i32.const 300)) (i32.const 2048) (i32.const 1) (i32.const 304)))
             (drop (call $fd_filestat_get (i32.load (i32.const 300)) (i32.const 320)))
             (drop (call $fd_read (i32.const 0) (i32.const 2048) (i32.const 1) (i32.const 308)))",
        ),
    ] {
        let (_, restored) = compare(initialize, run, |_| {});
        assert_eq!(restored, 2, "{initialize}; {run}");
    }
}

#[test]
fn initialize_runs_again_if_it_reads_the_slice() {
    for initialize in [
        "(drop (call $input_len))",
        "(drop (call $input_read (i32.const 200) (i64.const 0) (i32.const 1)))",
        "(drop (call $input_read (i32.const 200) (i64.const 99) (i32.const 1)))",
        "(call $input_blake3 (i64.const 0) (i64.const 1) (i32.const 200))",
        "(drop (call $fd_read (i32.const 0) (i32.const 2048) (i32.const 1) (i32.const 200)))",
        "(drop (call $fd_seek (i32.const 0) (i64.const 0) (i32.const 2) (i32.const 200)))",
        "(drop (call $fd_filestat_get (i32.const 0) (i32.const 200)))",
        "(drop (call $path_filestat_get
            (i32.const 3) (i32.const 0) (i32.const 1024) (i32.const 8) (i32.const 200)))",
        "(drop (call $poll_oneoff (i32.const 2064) (i32.const 300) (i32.const 1) (i32.const 200)))",
        "(drop (call $random_get (i32.const 200) (i32.const 8)))",
    ] {
        let (_, restored) = compare(initialize, "", |_| {});
        assert_eq!(restored, 0, "{initialize}");
    }
}

#[test]
fn scripts_share_a_snapshot_that_has_not_seen_one() {
    let read =
        "(drop (call $asset_read (i32.const 0) (i32.const 200) (i64.const 0) (i32.const 8)))";
    let status = "(i64.store (i32.const 400) (i64.const 0x5f2f737465737361))
        (i64.store (i32.const 408) (i64.const 0x5f5f6e69616d5f))
        (drop (call $path_filestat_get
          (i32.const 3) (i32.const 0) (i32.const 400) (i32.const 15) (i32.const 200)))";
    for (name, initialize, expected) in
        [("__main__", "", 2), ("__main__", read, 0), ("__main__", status, 0), ("other", "", 0)]
    {
        let (_, restored) = compare(initialize, read, |run| {
            let bytes = run.input.len();
            run.assets = [Asset::new(noise(bytes, bytes as usize)).named(name)].into();
        });
        assert_eq!(restored, expected, "{name}: {initialize}");
    }
}

#[test]
fn the_log_says_why_no_snapshot_was_taken() {
    let lab = Lab::new(plain_node(), Isolation::Tenant);
    let set = "(table.set (i32.const 0) (table.get (i32.const 1)))";
    let long =
        "(loop $more (i32.store (i32.const 200) (i32.add (i32.load (i32.const 200)) (i32.const 1)))
        (br_if $more (i32.lt_u (i32.load (i32.const 200)) (i32.const 20000000))))";
    for (initialize, reason) in [
        (
            "(drop (call $fd_filestat_get (i32.const 0) (i32.const 200)))",
            Some("as `fstat(0)` does"),
        ),
        ("(drop (call $random_get (i32.const 200) (i32.const 8)))", Some("or give a seed")),
        (&format!("{set} {long}"), Some("changes a table")),
        (set, None),
        ("", None),
    ] {
        let [_, worker] = lab.programs(&reactor(initialize, ""));
        let log = lab.sandbox.run(&worker, numbered_run(0, &WorldSettings::default())).unwrap().log;
        let log = String::from_utf8(log).unwrap();
        assert_eq!(log.contains(NO_SNAPSHOT), reason.is_some(), "{initialize}: {log}");
        assert!(log.contains(reason.unwrap_or_default()), "{log}");
    }
}

#[test]
fn random_bytes_of_a_seed_are_in_a_snapshot() {
    let random = "(drop (call $random_get (i32.const 200) (i32.const 8)))";
    let (_, restored) = compare(random, random, |run| {
        run.world.settings = WorldSettings { seed: Some(5), ..WorldSettings::default() }.into();
    });
    assert_eq!(restored, 2);
}

#[test]
fn a_module_that_changes_its_table_has_no_snapshot() {
    let set = "(table.set (i32.const 0) (table.get (i32.const 1)))";
    assert_eq!(compare(set, "", |_| {}).1, 0);
    assert_eq!(compare("", set, |_| {}).1, 0);
}

#[test]
fn a_failed_initialize_leaves_no_snapshot() {
    for (initialize, outcome) in [
        ("unreachable", Outcome::Trap(compute_sandbox::Trap::Unreachable)),
        ("(call $proc_exit (i32.const 3))", Outcome::Failed(3)),
        ("(loop (br 0))", Outcome::OutOfGas),
    ] {
        let (first, restored) = compare(initialize, "", |run| run.limits.gas = 5_000_000);
        assert_eq!((first.outcome, restored), (outcome, 0));
    }
}

#[test]
fn a_run_can_refuse_a_snapshot() {
    let lab = Lab::new(plain_node(), Isolation::Tenant);
    let [_, program] = lab.programs(&reactor("", ""));
    let run = |may_use_snapshot| {
        let run = numbered_run(1, &WorldSettings::default());
        observe(&lab, &program, Invocation { may_use_snapshot, ..run });
        lab.pool.counts().restored
    };
    assert_eq!([true, false, true, false, true].map(run), [0, 0, 1, 1, 2]);
    assert_eq!(lab.pool.counts().idle, 2, "the snapshot has a worker of its own");
}

/// Runs of three modules with changing settings, in random order.
#[test]
fn a_snapshot_fits_only_its_own_job() {
    let lab = Lab::new(plain_node(), Isolation::Tenant);
    let random = "(drop (call $random_get (i32.const 200) (i32.const 8)))";
    let reads = "(drop (call $args_read (i32.const 400) (i64.const 0) (i32.const 8)))
        (drop (call $asset_read (i32.const 0) (i32.const 408) (i64.const 0) (i32.const 8)))";
    let programs = [
        lab.programs(&reactor(reads, random)),
        lab.programs(&reactor(random, reads)),
        lab.programs(&reactor(&format!("{reads} (drop (memory.grow (i32.const 9)))"), reads)),
    ];
    let assets = [1, 2].map(|seed| Asset::new(noise(seed, 30_000)));
    for (step, choice) in noise(7, 300).into_iter().enumerate() {
        let bit = |at: u32| usize::from(choice >> at & 1);
        let [host, worker] = &programs[usize::from(choice) % programs.len()];
        let settings = WorldSettings {
            seed: (bit(1) == 1).then_some(9),
            environment: [&b""[..], b"A=1"][bit(2)].to_vec(),
            ..WorldSettings::default()
        };
        // The choice repeats, the slice does not.
        let run = || Invocation {
            args: [&b"one"[..], b"two"][bit(3)].into(),
            assets: vec![assets[bit(4)].clone()].into(),
            limits: Limits { memory_bytes: [8 << 20, 9 << 16][bit(5)], ..Limits::DEFAULT },
            ..numbered_run(step as u64, &settings)
        };
        let expected = observe(&lab, host, run());
        assert_eq!(expected.outcome, Outcome::Done);
        assert_eq!(observe(&lab, worker, run()), expected, "step {step}, choice {choice:#b}");
    }
    assert!(lab.pool.counts().restored > 10, "{:?}", lab.pool.counts());
}

/// Returns a reactor that works for long in `_initialize`, on a memory of `pages` pages, and writes
/// there what it reads of the first asset. `run` reads the slice, and writes that out again.
fn with_memory(pages: u32) -> String {
    let last = (pages << 16) - 8;
    format!(
        r#"(module
        (import "compute" "input_read" (func $input (param i32 i64 i32) (result i32)))
        (import "compute" "asset_read" (func $asset (param i32 i32 i64 i32) (result i32)))
        (import "compute" "output_write" (func $write (param i32 i32)))
        (memory (export "memory") {pages})
        (func (export "_initialize") (local $i i32)
          (loop $work
            (local.set $i (i32.add (local.get $i) (i32.const 1)))
            (br_if $work (i32.lt_u (local.get $i) (i32.const 30000000))))
          (drop (call $asset (i32.const 0) (i32.const {last}) (i64.const 0) (i32.const 8))))
        (func (export "run") (result i32)
          (drop (call $input (i32.const 0) (i64.const 0) (i32.const 8)))
          (call $write (i32.const {last}) (i32.const 8))
          (i32.const 0)))"#
    )
}

#[test]
fn a_large_model_is_prepared_once() {
    let lab = Lab::new(plain_node(), Isolation::Tenant);
    // 600 MiB.
    let [_, program] = lab.programs(&with_memory(9_600));
    for slice in 0..2 {
        let mut run = numbered_run(slice, &WorldSettings::default());
        run.assets = vec![Asset::new(*b"weights!")].into();
        run.limits.memory_bytes = 1 << 30;
        let found = observe(&lab, &program, run);
        assert_eq!((found.outcome, &*found.output), (Outcome::Done, &b"weights!"[..]));
        assert_eq!(lab.pool.counts().restored, slice);
    }
}

/// An input that can be read once another run has ended.
struct Later(Mutex<mpsc::Receiver<()>>);

impl Input for Later {
    fn len(&self) -> u64 {
        1 << 20
    }

    fn digest(&self) -> Digest {
        Digest::of(b"")
    }

    fn read(&mut self, _: u64, buffer: &mut [u8]) -> Result<(), InputError> {
        let _ = self.0.lock().unwrap().recv();
        buffer.fill(0);
        Ok(())
    }
}

#[test]
fn workers_at_the_same_time_share_what_one_has_prepared() {
    let lab = Lab::new(plain_node(), Isolation::Tenant);
    let [_, program] = lab.programs(&with_memory(1_000));
    let model = Asset::new(vec![b'7'; 16 << 20]);
    let run = |input: Box<dyn Input>, control: RunControl| {
        let assets = vec![model.clone()].into();
        let run = Invocation { assets, control, ..Invocation::new(input, Limits::DEFAULT) };
        observe(&lab, &program, run)
    };
    let (go_on, later) = mpsc::channel();
    let control = RunControl::default();
    let gas = control.gas_granted.clone();
    std::thread::scope(|scope| {
        let first = scope.spawn(|| run(Box::new(Later(Mutex::new(later))), control));
        while gas.load(Ordering::Relaxed) == 0 {
            std::thread::yield_now();
        }
        // The first run has begun, and cannot end before these.
        for others in 1..=2 {
            let (opened, sent) = mpsc::channel();
            drop(opened);
            let other = run(Box::new(Later(Mutex::new(sent))), RunControl::default());
            assert_eq!(other.output, b"77777777");
            assert_eq!(lab.pool.counts().restored, others);
        }
        go_on.send(()).unwrap();
        drop(go_on);
        assert_eq!(first.join().unwrap().output, b"77777777");
    });
    assert_eq!(lab.pool.counts().restored, 2, "only the first run has called `_initialize`");
}
