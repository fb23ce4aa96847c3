//! Guests in worker processes: the same results as in the process of the host, and no harm to it.

use std::fs;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use compute_jobs::job::Slice;
use compute_sandbox::digest::HashThreads;
use compute_sandbox::isolation::{Isolation, WorkerPool};
use compute_sandbox::limits::Limits;
use compute_sandbox::{
    Admitted, CodeTier, Compiler, Invocation, Outcome, OutputListener, Program, RunControl,
    Sandbox, SandboxError, WorkerError,
};

use rustix::process::{Pid, Signal, kill_process};

use crate::support::{Workplace, noise, plain_node, require, size, wait_until};

mod decoder;
mod lies;
mod mapped;
mod scarce;
mod snapshots;
mod unpinned;
mod stored;
mod input_names;

/// Reads its input through a small window, and writes it out again.
const COPY: &str = r#"(module
    (import "compute" "input_len" (func $len (result i64)))
    (import "compute" "input_read" (func $read (param i32 i64 i32) (result i32)))
    (import "compute" "output_write" (func $write (param i32 i32)))
    (memory (export "memory") 2)
    (func (export "run") (result i32) (local $at i64) (local $count i32)
      (loop $more
        (local.set $count (call $read (i32.const 0) (local.get $at) (i32.const 70000)))
        (call $write (i32.const 0) (local.get $count))
        (local.set $at (i64.add (local.get $at) (i64.extend_i32_u (local.get $count))))
        (br_if $more (i64.lt_u (local.get $at) (call $len))))
      (i32.const 0)))"#;

const ENDLESS: &str = r#"(module (memory (export "memory") 1)
    (func (export "run") (result i32) (loop (br 0)) unreachable))"#;

struct Lab {
    sandbox: Sandbox,
    pool: Arc<WorkerPool>,
}

impl Lab {
    fn new(program: impl Into<PathBuf>, isolation: Isolation) -> Self {
        let sandbox = Sandbox::new(1).unwrap();
        let pool = Arc::new(WorkerPool::new(program, sandbox.settings_digest(), isolation));
        Self { sandbox, pool }
    }

    /// Compiles a module for this process, and for workers.
    fn programs(&self, wat: &str) -> [Program; 2] {
        let module = Admitted::new(wat::parse_str(wat).unwrap()).unwrap();
        let code = Compiler::in_process().unwrap().compile(&module).unwrap();
        [
            self.sandbox.compile(&module).unwrap(),
            Program::isolated(self.pool.clone(), module.digest(), &code, CodeTier::Optimised)
                .unwrap(),
        ]
    }
}

fn run_of(slice: &Slice) -> Invocation {
    let input = slice.open(&HashThreads::new(1), &AtomicU64::new(0)).unwrap();
    Invocation::new(Box::new(input), Limits::DEFAULT)
}

#[test]
fn a_worker_gives_the_same_result_as_the_host() {
    let lab = Lab::new(plain_node(), Isolation::Tenant);
    let programs = lab.programs(COPY);
    let here = Workplace::new();
    for bytes in [0, 1, 16 << 10, (16 << 10) + 1, 1 << 20, (1 << 20) + 1, 5_000_000] {
        let content = noise(bytes as u64, bytes);
        let file = Slice::from_file(here.file("slice", &content), u64::MAX).unwrap();
        for slice in [Slice::from_bytes(&*content), file] {
            let [host, worker] = programs
                .each_ref()
                .map(|program| lab.sandbox.run(program, run_of(&slice)).unwrap());
            assert_eq!(host.outcome, Outcome::Done);
            assert!(worker.output == content, "{bytes} bytes");
            assert_eq!(
                (worker.outcome, worker.proof, worker.usage, worker.log),
                (host.outcome, host.proof, host.usage, host.log),
                "{bytes} bytes"
            );
        }
    }
    assert_eq!(lab.pool.counts().died, 0);
}

#[test]
fn an_output_is_streamed_while_its_guest_runs() {
    let lab = Lab::new(plain_node(), Isolation::Tenant);
    let content = noise(7, 300_000);
    let slice = Slice::from_bytes(&*content);
    for program in &lab.programs(COPY) {
        let parts = Arc::new(Mutex::new(Vec::new()));
        let streamed = parts.clone();
        let listener: OutputListener =
            Arc::new(move |part: &[u8]| streamed.lock().unwrap().push(part.to_vec()));
        let run = Invocation { listener: Some(listener), ..run_of(&slice) };
        let ran = lab.sandbox.run(program, run).unwrap();
        assert!(ran.output == content);
        let parts = std::mem::take(&mut *parts.lock().unwrap());
        assert!(parts.len() >= 4 && parts.concat() == content, "{}", parts.len());
        let unheard = lab.sandbox.run(program, run_of(&slice)).unwrap();
        assert_eq!((unheard.proof, unheard.usage), (ran.proof, ran.usage));
    }
    assert_eq!(lab.pool.counts().died, 0);
}

/// While the guest ends, the host may still prepare the next part of its input.
#[test]
fn an_output_after_one_read_is_not_mixed_with_the_input() {
    let lab = Lab::new(plain_node(), Isolation::Tenant);
    let [_, program] = lab.programs(
        r#"(module
            (import "compute" "input_read" (func $read (param i32 i64 i32) (result i32)))
            (import "compute" "output_write" (func $write (param i32 i32)))
            (memory (export "memory") 20)
            (func (export "run") (result i32)
              (drop (call $read (i32.const 0) (i64.const 0) (i32.const 1)))
              (call $write (i32.const 100) (i32.const 20000)) (i32.const 0)))"#,
    );
    let here = Workplace::new();
    let file = Slice::from_file(here.file("slice", noise(1, 5_000_000)), u64::MAX).unwrap();
    for (slice, kind) in [(Slice::from_bytes(noise(2, 1 << 20)), "held"), (file, "file")] {
        for tenant in 0..20 {
            // In a new worker, the next part and the output would have the same place.
            let tenant = format!("{kind} {tenant}").into();
            let run = Invocation { tenant, ..run_of(&slice) };
            let execution = lab.sandbox.run(&program, run).unwrap();
            assert!(execution.output == vec![0; 20_000], "{kind}");
        }
    }
}

#[test]
fn two_tenants_never_share_a_worker() {
    let slice = Slice::from_bytes(&b"slice"[..]);
    for (isolation, kept) in [(Isolation::Tenant, 2), (Isolation::Run, 0)] {
        let lab = Lab::new(plain_node(), isolation);
        let [_, program] = lab.programs(COPY);
        for tenant in ["alice", "bob", "alice", "alice", "bob", "bob"] {
            let run = Invocation { tenant: tenant.into(), ..run_of(&slice) };
            assert_eq!(lab.sandbox.run(&program, run).unwrap().output, b"slice");
        }
        assert_eq!(lab.pool.counts().idle, kept, "{isolation:?}");
    }
}

/// Each worker is a copy of one process, and so is its engine.
#[test]
fn a_worker_gives_each_run_a_clean_memory() {
    let lab = Lab::new(plain_node(), Isolation::Tenant);
    // Fails if the memory is not zero, and then fills it.
    let [_, program] = lab.programs(
        r#"(module (memory (export "memory") 17)
            (func (export "run") (result i32) (local $at i32)
              (loop $more
                (if (i32.load (local.get $at)) (then (return (i32.const 1))))
                (i64.store (local.get $at) (i64.const -1))
                (local.set $at (i32.add (local.get $at) (i32.const 4096)))
                (br_if $more (i32.lt_u (local.get $at) (i32.const 0x110000))))
              (i32.const 0)))"#,
    );
    for _ in 0..3 {
        let run = run_of(&Slice::from_bytes(&b""[..]));
        assert_eq!(lab.sandbox.run(&program, run).unwrap().outcome, Outcome::Done);
    }
    assert_eq!(lab.pool.counts().idle, 1, "one worker ran all three");
}

#[test]
fn workers_have_namespaces_of_their_own() {
    if !require("user-namespaces") {
        return;
    }
    let here = Workplace::new();
    let lab = Lab::new(link_to_node(&here), Isolation::Tenant);
    assert!(lab.pool.probe().unwrap(), "workers enter new namespaces");
    let [_, program] = lab.programs(COPY);
    lab.sandbox.run(&program, run_of(&Slice::from_bytes(&b""[..]))).unwrap();
    let namespace = |process: &str, kind: &str| {
        fs::read_link(format!("/proc/{process}/ns/{kind}")).unwrap_or_default()
    };
    // The first one is the process from which the others are copied.
    let workers = processes_of(&here.path("node"));
    assert!(workers.len() > 2);
    for worker in &workers[1..] {
        for kind in ["user", "pid", "net", "ipc"] {
            let own = namespace("self", kind);
            assert_ne!(namespace(&worker.as_raw_nonzero().to_string(), kind), own, "{kind}");
        }
    }
}

/// Links to the program. The path of the link tells its processes from those of other tests.
fn link_to_node(here: &Workplace) -> PathBuf {
    let program = here.path("node");
    std::os::unix::fs::symlink(plain_node(), &program).unwrap();
    program
}

#[test]
fn a_deadline_and_a_cancellation_reach_a_worker() {
    let lab = Lab::new(plain_node(), Isolation::Tenant);
    let [_, program] = lab.programs(ENDLESS);
    let slice = Slice::from_bytes(&b""[..]);
    let run = |control: RunControl| {
        let limits = Limits { gas: i64::MAX as u64, ..Limits::DEFAULT };
        let run = Invocation { control, limits, ..run_of(&slice) };
        lab.sandbox.run(&program, run).unwrap_err()
    };
    let deadline = Some(Instant::now() + Duration::from_millis(20));
    let error = run(RunControl { deadline, ..RunControl::default() });
    assert!(matches!(error, SandboxError::Deadline { .. }), "{error}");

    let control = RunControl::default();
    let (is_cancelled, gas) = (control.is_cancelled.clone(), control.gas_granted.clone());
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while gas.load(Ordering::Relaxed) == 0 {
                std::thread::yield_now();
            }
            is_cancelled.store(true, Ordering::Relaxed);
        });
        let error = run(control.clone());
        assert!(matches!(error, SandboxError::Cancelled { .. }), "{error}");
    });
    // The same worker serves the next run if the cancelled one was short.
    let next = Invocation { limits: Limits { gas: 1_000, ..Limits::DEFAULT }, ..run_of(&slice) };
    assert_eq!(lab.sandbox.run(&program, next).unwrap().outcome, Outcome::OutOfGas);
    assert_eq!(lab.pool.counts().died, 0, "all ended by themselves");
}

/// Returns the processes that run `program`, in the order of their ids.
fn processes_of(program: &Path) -> Vec<Pid> {
    let ids = fs::read_dir("/proc").unwrap().flatten();
    let ids = ids.filter_map(|entry| entry.file_name().to_str()?.parse::<i32>().ok());
    let runs = |id: &i32| {
        let command = fs::read(format!("/proc/{id}/cmdline")).unwrap_or_default();
        command.starts_with(program.as_os_str().as_encoded_bytes())
    };
    let mut ids: Vec<i32> = ids.filter(runs).collect();
    ids.sort_unstable();
    ids.into_iter().filter_map(Pid::from_raw).collect()
}

const EMPTY: [u8; 4096] = [0; 4096];

/// Returns whether the memory of a process contains `bytes`. Only root can read that of a worker.
fn holds(process: Pid, bytes: &[u8]) -> io::Result<bool> {
    let of = |name: &str| format!("/proc/{}/{name}", process.as_raw_nonzero());
    let memory = fs::File::open(of("mem"))?;
    for line in fs::read_to_string(of("maps"))?.lines().filter(|line| line.contains(" rw")) {
        let (start, end) = line.split(' ').next().unwrap().split_once('-').unwrap();
        let [start, end] = [start, end].map(|at| u64::from_str_radix(at, 16).unwrap());
        // A guest's memory has a gigabyte of pages that were never touched.
        let mut buffer = vec![0; (end - start).min(64 << 20) as usize];
        let count = memory.read_at(&mut buffer, start).unwrap_or(0);
        // Most parts are empty. To search them all takes longer than an idle worker lives.
        for at in (0..count).step_by(EMPTY.len()) {
            let part = &buffer[at..count.min(at + EMPTY.len() + bytes.len())];
            if !EMPTY.starts_with(&part[..part.len().min(EMPTY.len())])
                && part.windows(bytes.len()).any(|part| part == bytes)
            {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

#[test]
fn no_worker_has_data_of_another_tenant() {
    let here = Workplace::new();
    let program = link_to_node(&here);
    let lab = Lab::new(&program, Isolation::Tenant);
    let [_, guest] = lab.programs(COPY);
    let secrets = [1, 2].map(|tenant| noise(tenant, 32));
    let found = loop {
        for (tenant, secret) in ["alice", "bob"].into_iter().zip(&secrets) {
            let run = run_of(&Slice::from_bytes(secret.repeat(1_000)));
            lab.sandbox.run(&guest, Invocation { tenant: tenant.into(), ..run }).unwrap();
        }
        let workers = processes_of(&program);
        let found = workers.iter().map(|worker| {
            secrets.iter().filter(|secret| holds(*worker, secret).unwrap_or(true)).count()
        });
        let mut found: Vec<usize> = found.filter(|count| *count > 0).collect();
        found.sort_unstable();
        // On a busy machine, an idle worker may have ended during the search.
        if processes_of(&program) == workers {
            break found;
        }
    };
    // Only root can read the memory of a worker.
    if require("root") && require("ptrace") {
        assert_eq!(found, [1, 1], "two workers have the data of one tenant each");
    }
}

/// Slices of two tenants while workers are killed at random. `ISOLATION_SLICES` sets their number.
#[test]
fn a_killed_worker_costs_one_slice_and_nothing_else() {
    let slices =
        std::env::var("ISOLATION_SLICES").map_or(size(150, 600), |count| count.parse().unwrap());
    let here = Workplace::new();
    let program = link_to_node(&here);
    let files = || fs::read_dir("/proc/self/fd").unwrap().count();
    let lab = Lab::new(&program, Isolation::Tenant);
    // A module is held back after a few deaths.
    let modules: Vec<Program> = (0..50)
        .map(|module| {
            let wat = COPY.replace(
                "(memory (export",
                &format!("(global i32 (i32.const {module})) (memory (export"),
            );
            let [_, program] = lab.programs(&wat);
            program
        })
        .collect();
    let files_before = files();
    let (done, failed, is_over) = (AtomicU64::new(0), AtomicU64::new(0), AtomicBool::new(false));
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let mut done_at_kill = 0;
            for number in 0.. {
                // However slow the machine is, some runs end between two kills.
                while done.load(Ordering::Relaxed) < done_at_kill + 4 {
                    if is_over.load(Ordering::Relaxed) {
                        return;
                    }
                    std::thread::sleep(Duration::from_millis(1));
                }
                done_at_kill = done.load(Ordering::Relaxed);
                // Two of them run no guest: the process from which the others are copied, and the
                // init process of their namespaces.
                let workers = processes_of(&program);
                if let Some(worker) = workers.get(number % workers.len().max(1)) {
                    let _ = kill_process(*worker, Signal::KILL);
                }
            }
        });
        let tenants = ["alice", "bob"].map(|tenant| {
            let (lab, modules, done, failed) = (&lab, &modules, &done, &failed);
            scope.spawn(move || {
                for slice in 0..slices {
                    let content = format!("{tenant} {slice}").repeat(5_000);
                    let run = run_of(&Slice::from_bytes(content.as_bytes()));
                    let run = Invocation { tenant: tenant.into(), ..run };
                    match lab.sandbox.run(&modules[slice % modules.len()], run) {
                        Ok(execution) => {
                            assert!(execution.output == content.as_bytes());
                            done.fetch_add(1, Ordering::Relaxed);
                        }
                        Err(SandboxError::Worker(error)) => {
                            eprintln!("{tenant}, slice {slice}: {error}");
                            failed.fetch_add(1, Ordering::Relaxed);
                        }
                        Err(error) => panic!("{error}"),
                    }
                }
            })
        });
        let results = tenants.map(|tenant| tenant.join());
        is_over.store(true, Ordering::Relaxed);
        results.into_iter().for_each(|result| result.unwrap());
    });
    let (done, failed) = (done.into_inner(), failed.into_inner());
    assert_eq!(done + failed, 2 * slices as u64);
    assert!(done > failed, "{done} done, {failed} failed");
    drop(modules);
    drop(lab);
    wait_until("the end of all workers", || processes_of(&program).is_empty());
    // Other tests open files at the same time.
    assert!(files() < files_before + 100, "{} files, {files_before} before", files());
}

#[test]
fn a_module_whose_workers_die_is_held_back() {
    let here = Workplace::new();
    let program = link_to_node(&here);
    let lab = Lab::new(&program, Isolation::Tenant);
    let [_, endless] = lab.programs(ENDLESS);
    let slice = Slice::from_bytes(&b""[..]);
    for _ in 0..3 {
        let control = RunControl::default();
        let gas = control.gas_granted.clone();
        let error = std::thread::scope(|scope| {
            scope.spawn(|| {
                while gas.load(Ordering::Relaxed) == 0 {
                    std::thread::yield_now();
                }
                for worker in processes_of(&program) {
                    let _ = kill_process(worker, Signal::KILL);
                }
            });
            let limits = Limits { gas: i64::MAX as u64, ..Limits::DEFAULT };
            let run = Invocation { control, limits, ..run_of(&slice) };
            lab.sandbox.run(&endless, run).unwrap_err().to_string()
        });
        assert!(error.contains("signal: 9"), "{error}");
    }
    let last = lab.sandbox.run(&endless, run_of(&slice)).unwrap_err().to_string();
    assert!(last.contains("have died several times"), "{last}");
    assert_eq!(lab.pool.counts().died, 3);
}

#[test]
fn a_program_that_does_not_start_is_no_fault_of_the_module() {
    let here = Workplace::new();
    let program = here.script("node", "echo no such library >&2; exit 127");
    let lab = Lab::new(program, Isolation::Tenant);
    let [_, program] = lab.programs(COPY);
    let slice = Slice::from_bytes(&b""[..]);
    for _ in 0..5 {
        let error = lab.sandbox.run(&program, run_of(&slice)).unwrap_err();
        assert!(matches!(error, SandboxError::Worker(WorkerError::Zygote { .. })), "{error}");
        let message = error.to_string();
        let has_cause = message.contains("exit status: 127") && message.contains("no such library");
        assert!(has_cause, "{message}");
    }
    assert_eq!(lab.pool.counts().died, 0);
}
