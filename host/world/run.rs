//! One run, on any engine: the data in the engine's store, the limits, the start and the end.

use std::ops::ControlFlow;

use compute_meter::{MeterState, UNALIGNED_ATOMIC, UNSHARED_WAIT};
use serde::{Deserialize, Serialize};

use super::abi::HostState;
use super::choice::Choice;
use super::interrupt::{HostFailure, HostInterrupt};
use super::invocation::Invocation;
use super::outcome::{Outcome, Trap};
use super::remarks::{self, MetLimits};
use super::trace::{Trace, Tracer};
use super::world::{OutputSource, SeedAndTime, World};
use crate::digest::Digest;
use crate::limits::{Limits, TABLE_GROWTH_MAX, Usage};

pub use compute_primitives::execution::Execution;

/// The end of a run that the guest caused, before its output is hashed.
pub struct GuestEnd {
    pub outcome: Outcome,
    /// The digest that the guest committed.
    pub committed: Option<Digest>,
    pub output: Vec<u8>,
    pub log: Vec<u8>,
    pub usage: Usage,
    pub has_read: SeedAndTime,
    pub trace: Option<Trace>,
    pub last_state: LastState,
}

/// The state in which a run ended. Only the process that ran the guest has it.
#[derive(Default)]
pub struct LastState {
    pub world: Option<Box<World>>,
    pub met: MetLimits,
    /// The calls that had not returned, the last one first, if the engine records them.
    pub stack: Vec<MeteredFrame>,
    /// The number of events of each choice that the module's code can vary, if the run varies any.
    pub code_events: Vec<(Choice, u64)>,
}

/// A place in a metered module.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct MeteredFrame {
    pub function: u32,
    pub module_offset: Option<usize>,
}

impl GuestEnd {
    fn new(outcome: Outcome, run: HostState, usage: Usage) -> Self {
        let HostState {
            committed,
            output,
            mut log,
            tracer,
            limits,
            met,
            world,
            gas_meter,
            assets,
            ..
        } = run;
        let mut unkept = None;
        // The remark on a missing output names the same files.
        if gas_meter.names_calls() && met.written.is_none() {
            unkept =
                world.as_ref().and_then(|world| remarks::on_unkept_files(world, &assets, outcome));
        }
        remarks::append(&mut log, outcome, &limits, &met, unkept);
        let trace = tracer.map(Tracer::finish);
        let has_read = world.as_deref().map(World::has_read).unwrap_or_default();
        let last_state = LastState { world, met, ..LastState::default() };
        Self { outcome, committed, output, log, usage, has_read, trace, last_state }
    }

    pub fn into_execution(self) -> Execution {
        let Self { outcome, committed, output, log, usage, has_read, trace, last_state: _ } = self;
        let proof =
            (outcome == Outcome::Done).then(|| committed.unwrap_or_else(|| Digest::of(&output)));
        Execution { outcome, proof, output, log, usage, has_read, trace }
    }
}

/// The data in the store of an engine. `M` is the engine's handle of a memory.
pub struct StoreData<M> {
    pub run: HostState,
    /// The guest's memory, after instantiation.
    pub memory: Option<M>,
    /// The reason why a host call ended the run.
    pub interrupt: Option<HostInterrupt>,
    pub limiter: MemoryLimiter,
}

/// The result of calling `run`: its return value and the final state, or the reason why the engine
/// ended the run.
pub type RunReturn = Result<(i32, i64), RunFailure>;

pub enum RunFailure {
    /// The guest caused it.
    Trap(Outcome),
    /// A host call caused it, or the engine itself failed.
    Engine(String),
}

impl<M> StoreData<M> {
    /// Checks the limits of a run, and charges its start. `memory_bytes_min` is the initial size of
    /// the module's memory, and `start_gas` the cost of its start.
    ///
    /// Returns the guest's first meter state; or the result, if the run ends before it begins.
    pub fn start(
        invocation: Invocation,
        memory_bytes_min: u64,
        start_gas: u64,
    ) -> ControlFlow<Result<GuestEnd, HostFailure>, (Self, i64)> {
        let limits = invocation.limits;
        if limits.memory_bytes > Limits::MEMORY_BYTES_MAX {
            return ControlFlow::Break(Err(HostFailure::MemoryLimitTooHigh(limits.memory_bytes)));
        }
        let run = HostState::new(invocation);
        if memory_bytes_min > limits.memory_bytes {
            return ControlFlow::Break(Ok(GuestEnd::new(
                Outcome::MemoryLimit,
                run,
                Usage::default(),
            )));
        }
        let limiter = MemoryLimiter::new(&limits);
        let mut data = Self { run, memory: None, interrupt: None, limiter };
        match data.run.start(start_gas) {
            Ok(state) => ControlFlow::Continue((data, state)),
            Err(interrupt) => ControlFlow::Break(data.end(Err(interrupt))),
        }
    }

    /// Ends the run if `pending`, the module's pending exception after a call, is one. Returns
    /// whether it is.
    pub fn is_uncaught(&mut self, pending: i64) -> bool {
        if pending != 0 {
            self.interrupt = Some(Outcome::UncaughtException.into());
        }
        pending != 0
    }

    /// Records the trap that `code`, the global of the module's atomic operators, stands for. Call
    /// this after a run that the engine ended.
    pub fn trapped(&mut self, code: i64) {
        let trap = match code {
            UNALIGNED_ATOMIC => Trap::UnalignedAtomic,
            UNSHARED_WAIT => Trap::UnsharedWait,
            _ => return,
        };
        self.interrupt = Some(Outcome::Trap(trap).into());
    }

    /// Returns the result of a run, from what its last call returned. Separates terminations that
    /// the guest caused from failures of the host, and computes the gas used.
    pub fn conclude(mut self, returned: RunReturn) -> Result<GuestEnd, HostFailure> {
        if self.limiter.host_failed {
            return Err(HostFailure::HostMemory);
        }
        let end = match (self.interrupt.take(), returned) {
            (Some(HostInterrupt::Exit(code, state)), _) => {
                self.run.finish(code, state).map(|gas| (code, gas))
            }
            (Some(interrupt), _) => Err(interrupt),
            (None, Ok((code, state))) => {
                self.run.finish(code, MeterState::from_i64(state)).map(|gas| (code, gas))
            }
            (None, Err(RunFailure::Trap(outcome))) => Err(outcome.into()),
            (None, Err(RunFailure::Engine(message))) => return Err(HostFailure::Engine(message)),
        };
        self.end(end)
    }

    /// Returns the result of a run that returned a code and used so much gas, or was interrupted.
    fn end(mut self, end: Result<(i32, u64), HostInterrupt>) -> Result<GuestEnd, HostFailure> {
        let is_stopped = matches!(end, Err(HostInterrupt::Guest(_)));
        if is_stopped && self.run.world_start.settings.output == OutputSource::Changes {
            self.run.keep_only_streams().map_err(|_| HostFailure::HostMemory)?;
        }
        let (outcome, gas) = match end {
            Ok((0, gas)) => (Outcome::Done, gas),
            Ok((code, gas)) => (Outcome::Failed(code), gas),
            Err(HostInterrupt::Guest(outcome)) => (outcome, self.run.gas_meter.forfeit()),
            // `conclude` has collected the end of such a run.
            Err(HostInterrupt::Exit(code, _)) => {
                (Outcome::Failed(code), self.run.gas_meter.forfeit())
            }
            Err(HostInterrupt::Input(error)) => return Err(HostFailure::Input(error)),
            Err(HostInterrupt::HostMemory) => return Err(HostFailure::HostMemory),
            Err(early @ (HostInterrupt::Deadline | HostInterrupt::Cancelled)) => {
                let HostState { log, limits, met, .. } = self.run;
                let log = remarks::at_timeout(log, &limits, &met);
                return Err(match early {
                    HostInterrupt::Deadline => HostFailure::Deadline { log },
                    _ => HostFailure::Cancelled { log },
                });
            }
            Err(HostInterrupt::BeyondClaim(amount)) => {
                return Err(HostFailure::BeyondClaim(amount));
            }
        };
        let MemoryLimiter { has_met_limit, has_met_table, .. } = self.limiter;
        let met = &mut self.run.met;
        (met.memory, met.table) = (has_met_limit, has_met_table);
        let usage = Usage { gas, memory_bytes: self.limiter.memory_bytes };
        Ok(GuestEnd::new(outcome, self.run, usage))
    }
}

/// Largest size of a memory in bytes, and of a table in elements, that 32-bit WebAssembly can have.
const ADDRESSABLE_BYTES: u64 = Limits::MEMORY_BYTES_MAX;

/// Resource limiter for the growth of memory and tables. Growth beyond the limits is refused before
/// the host tries, and the guest reads -1. So a failed attempt to grow is always the host's
/// failure, and must not appear to the guest as the job's limit.
#[derive(Clone, Serialize, Deserialize)]
pub struct MemoryLimiter {
    memory_bytes_max: u64,
    /// The largest size that the memory has had.
    memory_bytes: u64,
    /// Whether the host could not provide memory that the limits allow.
    pub host_failed: bool,
    /// Whether a possible growth was refused: of the memory at the job's limit, or of a table.
    has_met_limit: bool,
    has_met_table: bool,
}

impl MemoryLimiter {
    pub const fn new(limits: &Limits) -> Self {
        Self {
            memory_bytes_max: limits.memory_bytes,
            memory_bytes: 0,
            host_failed: false,
            has_met_limit: false,
            has_met_table: false,
        }
    }

    /// Returns whether the memory may grow to `desired` bytes.
    pub fn admits_memory(&mut self, desired: usize, maximum: Option<usize>) -> bool {
        let is_possible =
            maximum.is_none_or(|maximum| desired <= maximum) && desired as u64 <= ADDRESSABLE_BYTES;
        let is_within_limit = desired as u64 <= self.memory_bytes_max;
        // wasmi refuses an impossible size itself, and the log is the same on each engine.
        self.has_met_limit |= is_possible && !is_within_limit;
        let admitted = is_possible && is_within_limit;
        if admitted {
            self.memory_bytes = self.memory_bytes.max(desired as u64);
        }
        admitted
    }

    /// Returns whether a table of `current` elements may grow to `desired` elements.
    pub fn admits_table(&mut self, current: usize, desired: usize, maximum: Option<usize>) -> bool {
        let desired_elements = desired as u64;
        let admitted = desired_elements <= TABLE_GROWTH_MAX.max(current as u64)
            && maximum.is_none_or(|maximum| desired <= maximum);
        self.has_met_table |= !admitted && desired_elements < ADDRESSABLE_BYTES;
        admitted
    }
}

/// Implements the checks before growth for data that leads to [`StoreData`], as the
/// `ResourceLimiter` traits of wasmtime and wasmi need them. `$error` is the trait's error.
#[macro_export]
macro_rules! check_growth {
    ($error:ty) => {
        fn memory_growing(
            &mut self,
            _current: usize,
            desired: usize,
            maximum: Option<usize>,
        ) -> Result<bool, $error> {
            Ok(self.limiter.admits_memory(desired, maximum))
        }

        fn table_growing(
            &mut self,
            current: usize,
            desired: usize,
            maximum: Option<usize>,
        ) -> Result<bool, $error> {
            // The gate has checked the initial tables, which instantiation creates.
            let is_initial = self.memory.is_none();
            Ok(is_initial || self.limiter.admits_table(current, desired, maximum))
        }
    };
}
