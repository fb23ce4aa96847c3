//! Price of worker processes: the same runs in the process of the node and in workers, interleaved.
//! The guest reads its slice through its memory.

#[allow(dead_code, reason = "each bench uses a part of it")]
mod common;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, Instant};

use compute_base::key::{NodeKey, Signer};
use compute_benches::Options;
use compute_jobs::job::{RunRequest, Slice, transcode_streaming};
use compute_jobs::modules::Modules;
use compute_runner::{Capacity, WorkloadRunner};
use compute_sandbox::digest::HashThreads;
use compute_sandbox::isolation::{Isolation, WorkerPool};
use compute_sandbox::limits::Limits;
use compute_sandbox::{Admitted, CodeTier, Compiler, Invocation, Outcome, Program, Sandbox};
use compute_test_support::plain_node;
use futures_util::{StreamExt as _, stream};
use tokio::runtime::Runtime;

/// Number of concurrent slices where the load is measured.
const IN_PROGRESS: usize = 64;

fn runner(isolation: Isolation) -> WorkloadRunner {
    let capacity = Capacity { jobs: 2, ..Capacity::of_this_machine() };
    let sandbox = Arc::new(Sandbox::new(capacity.guests()).unwrap());
    let mut modules = Modules::in_process(sandbox.clone()).unwrap();
    if isolation != Isolation::None {
        let program = plain_node();
        let workers = WorkerPool::new(program, sandbox.settings_digest(), isolation);
        workers.fill_stock().unwrap();
        modules = modules.with_workers(Arc::new(workers));
    }
    let signer = Arc::new(Signer::new(NodeKey::from_secret([1; 32])));
    WorkloadRunner::new(sandbox, modules, signer, None, capacity).unwrap()
}

fn request(content: &[u8]) -> RunRequest {
    RunRequest::new(transcode_streaming(), Slice::from_bytes(content)).without_reuse()
}

/// Returns the time of a slice when `count` run one after another.
fn alone(runtime: &Runtime, runner: &WorkloadRunner, bytes: usize, count: u32) -> Duration {
    let request = request(&common::noise(bytes));
    let start = Instant::now();
    for _ in 0..count {
        runtime.block_on(runner.run(request.clone())).unwrap();
    }
    start.elapsed() / count
}

/// Returns the time of a short slice after a pause, in which spare workers are started.
fn after_a_pause(runtime: &Runtime, runner: &WorkloadRunner, count: u32) -> Duration {
    let request = request(&common::noise(64));
    let mut time = Duration::ZERO;
    for _ in 0..count {
        std::thread::sleep(Duration::from_millis(5));
        let start = Instant::now();
        runtime.block_on(runner.run(request.clone())).unwrap();
        time += start.elapsed();
    }
    time / count
}

/// Returns the time of a slice when [`IN_PROGRESS`] are in progress.
fn loaded(runtime: &Runtime, runner: &WorkloadRunner, count: u32) -> Duration {
    let requests: Vec<RunRequest> = (0..count).map(|i| request(&i.to_le_bytes())).collect();
    let start = Instant::now();
    let results =
        stream::iter(requests).map(|request| runner.run(request)).buffer_unordered(IN_PROGRESS);
    runtime.block_on(results.for_each(async |result| drop(result.unwrap())));
    start.elapsed() / count
}

/// Fills 64 MiB in `_initialize`. `run` reads all of it as often as the slice has bytes, as a model
/// reads its weights.
const MODEL: &str = r#"(module
    (import "compute" "input_len" (func $len (result i64)))
    (import "compute" "output_write" (func $write (param i32 i32)))
    (memory (export "memory") 1025)
    (func (export "_initialize") (local $at i32)
      (loop $more
        (f64.store offset=65536 (local.get $at) (f64.convert_i32_u (local.get $at)))
        (local.set $at (i32.add (local.get $at) (i32.const 8)))
        (br_if $more (i32.lt_u (local.get $at) (i32.const 0x4000000)))))
    (func (export "run") (result i32) (local $at i32) (local $passes i64) (local $sum v128)
      (local.set $passes (call $len))
      (loop $pass
        (local.set $at (i32.const 0))
        (loop $more
          (local.set $sum (f64x2.add (local.get $sum) (f64x2.add
            (f64x2.add (v128.load offset=65536 (local.get $at))
              (v128.load offset=65552 (local.get $at)))
            (f64x2.add (v128.load offset=65568 (local.get $at))
              (v128.load offset=65584 (local.get $at))))))
          (local.set $at (i32.add (local.get $at) (i32.const 64)))
          (br_if $more (i32.lt_u (local.get $at) (i32.const 0x4000000))))
        (br_if $pass
          (i64.ne (local.tee $passes (i64.sub (local.get $passes) (i64.const 1))) (i64.const 0))))
      (v128.store (i32.const 0) (local.get $sum))
      (call $write (i32.const 0) (i32.const 16))
      (i32.const 0)))"#;

/// Prints how much longer a run takes that begins from a snapshot of 64 MiB than its own work. That
/// work is one pass over the memory, which has been mapped before.
fn from_a_snapshot(rounds: usize) {
    let sandbox = Sandbox::new(1).unwrap();
    let program = plain_node();
    let workers = WorkerPool::new(program, sandbox.settings_digest(), Isolation::Tenant);
    let workers = Arc::new(workers);
    let module = Admitted::new(wat::parse_str(MODEL).unwrap()).unwrap();
    let code = Compiler::in_process().unwrap().compile(&module).unwrap();
    let program =
        Program::isolated(workers.clone(), module.digest(), &code, CodeTier::Optimised).unwrap();
    let time = |passes: usize| {
        let slice = Slice::from_bytes(vec![0; passes]);
        let input = slice.open(&HashThreads::new(1), &AtomicU64::new(0)).unwrap();
        let run = Invocation::new(Box::new(input), Limits::DEFAULT);
        let start = Instant::now();
        assert_eq!(sandbox.run(&program, run).unwrap().outcome, Outcome::Done);
        start.elapsed()
    };
    println!("\n{:24}{:12.1}", "64 MiB to prepare, us", median(vec![time(1)]));
    let [one, eleven] =
        [1, 11].map(|passes| median((0..rounds).map(|_| time(passes)).collect::<Vec<_>>()));
    assert_eq!(workers.counts().restored, 2 * rounds as u64);
    let work = (eleven - one) / 10.0;
    println!("{:24}{one:12.1}\n{:24}{work:12.1}", "from a snapshot", "its work alone");
    println!("{:24}{:12.2}", "ratio for 1 pass", one / work);
    println!("{:24}{:12.2}", "ratio for 11 passes", eleven / (11.0 * work));
}

fn median(mut times: Vec<Duration>) -> f64 {
    times.sort();
    times[times.len() / 2].as_secs_f64() * 1e6
}

fn main() {
    let options = Options::parse();
    let is_test = options.is_test;
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).build().unwrap();
    let rounds = if is_test { 1 } else { 21 };
    if options.selects("snapshot") {
        from_a_snapshot(rounds);
    }
    let modes = [("none", Isolation::None), ("tenant", Isolation::Tenant), ("run", Isolation::Run)];
    let runners: Vec<(&str, WorkloadRunner)> = modes
        .into_iter()
        .filter(|(name, _)| options.selects(name))
        .map(|(name, isolation)| (name, runner(isolation)))
        .collect();
    if runners.is_empty() {
        return;
    }
    let names = runners.iter().map(|(name, _)| format!("{name:>12}")).collect::<String>();
    println!("{:24}{names}", "us a slice");
    let compare = |name: &str, measure: &dyn Fn(&WorkloadRunner) -> Duration| {
        let mut times = vec![Vec::new(); runners.len()];
        for round in 0..=rounds {
            for ((_, runner), times) in runners.iter().zip(&mut times) {
                let time = measure(runner);
                if round > 0 {
                    times.push(time);
                }
            }
        }
        let medians = times.into_iter().map(|times| format!("{:12.1}", median(times)));
        println!("{name:24}{}", medians.collect::<String>());
    };
    let count = |count: u32| if is_test { 1 } else { count };
    compare("64 bytes, alone", &|runner| alone(&runtime, runner, 64, count(200)));
    compare("64 bytes, 64 at once", &|runner| loaded(&runtime, runner, count(2_000)));
    compare("64 bytes, after a pause", &|runner| after_a_pause(&runtime, runner, count(10)));
    compare("1 MiB, alone", &|runner| alone(&runtime, runner, 1 << 20, count(50)));
    compare("64 MiB, alone", &|runner| alone(&runtime, runner, 64 << 20, count(2)));
}
