//! Comparison of engines: the results of one module must be the same on every engine.

use std::any::Any;
use std::cell::Cell;
use std::panic::{self, AssertUnwindSafe};
use std::sync::{Arc, Once, OnceLock};

use compute_sandbox::digest::Digest;
use compute_sandbox::isolation::{Isolation, WorkerPool};
use compute_sandbox::limits::{Limits, Usage};
use compute_sandbox::{
    Admitted, Asset, Checkpoint, CodeTier, Compiler, EngineKind, Execution, InputBytes, Invocation,
    Outcome, Program, ReferenceEngine, Refusal, RunControl, Sandbox, SandboxError, TraceWindow,
    TracedCall, meter,
};

use super::scramble::scrambled;

/// Gas of a run. It is enough for most modules, and is soon spent.
pub const GAS: u64 = 400_000;

/// Most gas for the start of any of these modules.
const START_GAS_MAX: u64 = 24_000;

const LIMITS: Limits =
    Limits { gas: GAS, memory_bytes: 20 << 16, output_bytes: 8 << 10, log_bytes: 200 };

/// Threshold of the gas that a run uses besides its start. A run that does not end well forfeits a
/// whole grant. The first grants are as small as this, so usage above it is still recognisable.
pub const LITTLE_GAS: u64 = 1_000;

const WINDOW: TraceWindow = TraceWindow {
    from: 0,
    to: START_GAS_MAX + 6 * LITTLE_GAS,
    stride: LITTLE_GAS,
    memory_at: None,
    is_paid_by_gas: true,
};

/// Length of the input: more than the offsets and lengths in generated modules add up to.
const INPUT_BYTES: usize = 4_096;

/// The engines, and one more on which each NaN that arithmetic makes is replaced by another one
/// before the meter's code sees it.
pub struct Engines(Vec<(&'static str, bool, ReferenceEngine)>);

/// Facts that must be the same on every engine.
#[derive(Debug, PartialEq)]
pub struct Facts {
    pub outcome: Outcome,
    proof: Option<Digest>,
    pub usage: Usage,
    /// Gas that the host charged before the guest ran, as part of the usage.
    pub start_gas: u64,
    output: Vec<u8>,
    log: Vec<u8>,
    checkpoints: Vec<Checkpoint>,
    calls: Vec<TracedCall>,
    memory: Option<Digest>,
}

/// Verdict on a module.
pub enum Verdict {
    Refused(Refusal),
    Agree(Facts),
    Differ(String),
}

impl Engines {
    pub fn new() -> Self {
        let engine = |kind| ReferenceEngine::new(kind).expect("an engine can be created");
        let mut engines: Vec<_> =
            EngineKind::ALL.into_iter().map(|kind| (kind.name(), false, engine(kind))).collect();
        engines.push(("winch with other NaNs", true, engine(EngineKind::Winch)));
        Self(engines)
    }

    /// Runs `wasm` with `gas` on every engine, and compares the results.
    pub fn judge(&self, wasm: &[u8], gas: u64) -> Verdict {
        let admitted = match Admitted::new(wasm) {
            Ok(admitted) => admitted,
            Err(refusal) => return Verdict::Refused(refusal),
        };
        let mut ran = self.run(admitted.wasm(), gas);
        if ran.iter().all(|(_, facts)| facts.is_ok() && *facts == ran[0].1) {
            ran.swap_remove(0).1.map_or_else(Verdict::Differ, Verdict::Agree)
        } else {
            Verdict::Differ(difference(&ran))
        }
    }

    fn run(&self, wasm: &[u8], gas: u64) -> Vec<(&'static str, Result<Facts, String>)> {
        let metered = meter::rewrite(wasm)
            .unwrap_or_else(|error| panic!("an admitted module cannot be metered: {error}"));
        let other = scrambled(&metered);
        let run = |(name, is_scrambled, engine): &(&'static str, bool, ReferenceEngine)| {
            let wasm = if *is_scrambled { &other } else { &metered };
            let ran = tried(|| engine.compile(wasm)?.run(work(gas)).map(Facts::of));
            (
                *name,
                ran.and_then(|ran: Result<_, SandboxError>| ran.map_err(|error| error.to_string())),
            )
        };
        self.0.iter().map(run).collect()
    }
}

thread_local! {
    static IS_TRYING: Cell<bool> = const { Cell::new(false) };
}

/// Runs `work`, which may panic. Returns the panic message as the error, and does not print it.
fn tried<T>(work: impl FnOnce() -> T) -> Result<T, String> {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let usual = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            if !IS_TRYING.get() {
                usual(info);
            }
        }));
    });
    IS_TRYING.set(true);
    let tried = panic::catch_unwind(AssertUnwindSafe(work));
    IS_TRYING.set(false);
    let message = |panic: Box<dyn Any + Send>| {
        panic.downcast::<&str>().map_or_else(|_| String::new(), |it| it.to_string())
    };
    tried.map_err(|panic| format!("a panic: {}", message(panic)))
}

impl Facts {
    fn of(execution: Execution) -> Self {
        let trace = execution.trace.expect("the run has a trace");
        Self {
            outcome: execution.outcome,
            proof: execution.proof,
            usage: execution.usage,
            start_gas: trace.host.get("(start)").map_or(0, |(_, gas)| *gas),
            output: execution.output,
            log: execution.log,
            checkpoints: trace.checkpoints,
            calls: trace.calls,
            memory: trace.end,
        }
    }
}

/// Compares a run in a worker process of `program` with one in this process. Returns the
/// difference.
pub fn differs_in_a_worker(program: &str, wasm: &[u8], gas: u64) -> Option<String> {
    static LAB: OnceLock<(Sandbox, Arc<WorkerPool>)> = OnceLock::new();
    let (sandbox, pool) = LAB.get_or_init(|| {
        let sandbox = Sandbox::new(64).expect("address space is left");
        let pool = WorkerPool::new(program, sandbox.settings_digest(), Isolation::Run);
        (sandbox, Arc::new(pool))
    });
    let admitted = Admitted::new(wasm).ok()?;
    let code = Compiler::in_process().unwrap().compile(&admitted).unwrap();
    let (digest, tier) = (admitted.digest(), CodeTier::Optimised);
    let programs = [
        sandbox.compile(&admitted).unwrap(),
        Program::isolated(pool.clone(), digest, &code, tier).unwrap(),
    ];
    let [here, worker] = programs.map(|program| {
        // As in a worker.
        let control = RunControl { names_calls: true, ..RunControl::default() };
        let run = Invocation { trace: None, control, ..work(gas) };
        let ran = sandbox.run(&program, run).map_err(|error| error.to_string());
        ran.map(|ran| (ran.outcome, ran.proof, ran.usage, ran.output, ran.log))
    });
    (here != worker).then(|| format!("here: {here:?}\nin a worker: {worker:?}"))
}

pub fn work(gas: u64) -> Invocation {
    let bytes: Vec<u8> = (0..INPUT_BYTES).map(|at| (at * at / 7) as u8).collect();
    let input = Box::new(InputBytes(bytes.clone()));
    Invocation {
        args: (*b"arguments").into(),
        assets: Arc::new([Asset::new(bytes)]),
        trace: Some(WINDOW),
        ..Invocation::new(input, Limits { gas, ..LIMITS })
    }
}

/// Returns, for each engine, those facts in which any engine differs.
fn difference(ran: &[(&str, Result<Facts, String>)]) -> String {
    let shown = |facts: &Result<Facts, String>| match facts {
        Ok(facts) => {
            let Facts {
                outcome,
                proof,
                usage,
                output,
                log,
                checkpoints,
                calls,
                memory,
                start_gas: _,
            } = facts;
            let output = (output.len(), Digest::of(output), String::from_utf8_lossy(log));
            let calls = (calls.len(), Digest::of(format!("{calls:?}").as_bytes()));
            format!(
                "{outcome:?} {usage:?}\n  proof {proof:?}, memory {memory:?}\n  output \
                {output:?}\n  calls {calls:?}\n  {checkpoints:?}"
            )
        }
        Err(error) => error.clone(),
    };
    ran.iter().map(|(engine, facts)| format!("{engine}: {}\n", shown(facts))).collect()
}
