//! wasmi: a verification engine by other authors than all the other engines.

use std::ops::ControlFlow;

use compute_meter::{ATOMIC_TRAP, EXCEPTION, FRAMES_MAX, REFILL, STARTS, start_gas};
use wasmi::errors::{MemoryError, TableError};
use wasmi::{
    Caller, CompilationMode, Config, Engine, Error, Instance, Linker, Memory, Module,
    ResourceLimiter, Store, TrapCode, Val,
};
use wasmi_core::LimiterError;

use super::engine::NATIVE_STACK_BYTES;
use super::engine_data::EngineData;
use super::error::SandboxError;
use compute_world::abi::HostState;
use compute_world::gate::GateLimits;
use compute_world::host_functions::{GuestAccess, host_call, refill};
use compute_world::interface::{ABI_MODULE, C_MODULE, COMMAND_START, RUN, WASI_MODULE};
use compute_world::interrupt::HostInterrupt;
use compute_world::invocation::Invocation;
use compute_world::outcome::{Outcome, Trap};
use compute_world::run::{GuestEnd, RunFailure, StoreData};
use compute_world::world::{errno_of, no_result};
use compute_world::{
    bind_compute_functions, bind_host_functions, bind_wasi_functions, check_growth,
    with_compute_functions, with_wasi_functions,
};

/// One module, translated for wasmi.
pub struct Interpreter {
    engine: Engine,
    module: Module,
}

impl Interpreter {
    pub fn new(metered: &[u8]) -> Result<Self, SandboxError> {
        let mut config = Config::default();
        config
            // Report what wasmi cannot translate before the guest runs.
            .compilation_mode(CompilationMode::Eager)
            .set_max_recursion_depth(FRAMES_MAX as usize + 1024)
            .set_max_stack_height(NATIVE_STACK_BYTES)
            .wasm_tail_call(false)
            // The memory64 support is compiled in, but off. Without it, wasmi 2.0.0 misreads large
            // offsets of `v128.store8_lane` and `v128.store16_lane`.
            .wasm_memory64(false)
            .wasm_extended_const(false)
            .wasm_relaxed_simd(false);
        let engine = Engine::new(&config);
        let module = Module::new(&engine, metered)
            .map_err(|error| SandboxError::Compile(error.to_string()))?;
        Ok(Self { engine, module })
    }

    pub fn run(&self, invocation: Invocation) -> Result<GuestEnd, SandboxError> {
        let memory = self.module.exports().find_map(|export| export.ty().memory().copied());
        let memory_bytes_min = memory.map_or(0, |memory| memory.minimum() << 16);
        let start_gas = start_gas(self.module.exports().map(|export| export.name()));
        let (data, state) = match StoreData::start(invocation, memory_bytes_min, start_gas) {
            ControlFlow::Continue(started) => started,
            ControlFlow::Break(ended) => return Ok(ended?),
        };
        let mut store = Store::new(&self.engine, EngineData::new(data));
        store.limiter(|data| data);
        let returned = instantiate_and_run(&mut store, &self.module, state);
        if let (true, Some(memory)) = (store.data().run.tracer.is_some(), store.data().memory) {
            let (memory, data) = memory.data_and_store_mut(&mut store);
            data.run.end(memory, Vec::new());
        }
        Ok(store.into_data().data.conclude(returned.map_err(|error| failure_of(&error)))?)
    }
}

fn instantiate_and_run(
    store: &mut Store<EngineData<Memory>>,
    module: &Module,
    state: i64,
) -> Result<(i32, i64), Error> {
    let instance = linker(store.engine())?.instantiate_and_start(&mut *store, module)?;
    store.data_mut().memory = instance.get_memory(&*store, "memory");
    let returned = call(store, instance, state);
    if returned.is_err() {
        let trap = number(store, instance, ATOMIC_TRAP);
        store.data_mut().trapped(trap);
    }
    returned
}

fn call(
    store: &mut Store<EngineData<Memory>>,
    instance: Instance,
    mut state: i64,
) -> Result<(i32, i64), Error> {
    for name in STARTS {
        if let Some(start) = instance.get_func(&*store, name) {
            state = start.typed::<i64, i64>(&*store)?.call(&mut *store, state)?;
            if threw(store, instance) {
                return Ok((0, state));
            }
        }
    }
    let returned = match instance.get_func(&*store, COMMAND_START) {
        Some(start) => (0, start.typed::<i64, i64>(&*store)?.call(&mut *store, state)?),
        None => {
            instance.get_typed_func::<i64, (i32, i64)>(&*store, RUN)?.call(&mut *store, state)?
        }
    };
    threw(store, instance);
    Ok(returned)
}

/// Ends the run if an exception left the last call. Returns whether one did.
fn threw(store: &mut Store<EngineData<Memory>>, instance: Instance) -> bool {
    let pending = number(store, instance, EXCEPTION);
    store.data_mut().is_uncaught(pending)
}

/// Returns the value of an exported global; 0 if the module has no such global.
fn number(store: &Store<EngineData<Memory>>, instance: Instance, name: &str) -> i64 {
    let global = instance.get_global(store, name);
    global.and_then(|global| global.get(store).i64()).unwrap_or(0)
}

fn linker(engine: &Engine) -> Result<Linker<EngineData<Memory>>, Error> {
    let mut linker = Linker::new(engine);
    bind_host_functions!(linker, Caller<'_, EngineData<Memory>>, WasmiGuest);
    Ok(linker)
}

/// The guest that calls a host function.
struct WasmiGuest<'a>(Caller<'a, EngineData<Memory>>);

impl GuestAccess for WasmiGuest<'_> {
    type Error = Error;
    type Memory = [u8];

    fn parts(&mut self) -> Result<(&mut [u8], &mut HostState), Error> {
        let memory = self.0.data().memory;
        let memory = memory.ok_or_else(|| Error::new("a host call before `run`"))?;
        let (memory, data) = memory.data_and_store_mut(&mut self.0);
        Ok((memory, &mut data.run))
    }

    fn global(&mut self, name: &str) -> Option<[u8; 16]> {
        let global = self.0.get_export(name)?.into_global()?;
        Some(bits(&global.get(&self.0)))
    }

    fn interrupt(&mut self, interrupt: HostInterrupt) -> Error {
        self.0.data_mut().interrupt = Some(interrupt);
        Error::new("a host call ended the run")
    }
}

fn bits(value: &Val) -> [u8; 16] {
    let number = match value {
        Val::I32(number) => u128::from(number.cast_unsigned()),
        Val::I64(number) => u128::from(number.cast_unsigned()),
        Val::F32(number) => u128::from(number.to_bits()),
        Val::F64(number) => u128::from(number.to_bits()),
        Val::V128(number) => number.as_u128(),
        _ => 0,
    };
    number.to_le_bytes()
}

fn failure_of(error: &Error) -> RunFailure {
    let trap = match error.as_trap_code() {
        Some(TrapCode::UnreachableCodeReached) => Trap::Unreachable,
        Some(TrapCode::MemoryOutOfBounds) => Trap::MemoryOutOfBounds,
        Some(TrapCode::TableOutOfBounds) => Trap::TableOutOfBounds,
        Some(TrapCode::IndirectCallToNull) => Trap::IndirectCallToNull,
        Some(TrapCode::BadSignature) => Trap::IndirectCallSignature,
        Some(TrapCode::IntegerOverflow) => Trap::IntegerOverflow,
        Some(TrapCode::IntegerDivisionByZero) => Trap::IntegerDivideByZero,
        Some(TrapCode::BadConversionToInteger) => Trap::InvalidConversionToInteger,
        // Exhaustion of wasmi's own stack, fuel or memory is a failure of the host.
        _ => return RunFailure::Engine(error.to_string()),
    };
    RunFailure::Trap(Outcome::Trap(trap))
}

impl ResourceLimiter for EngineData<Memory> {
    check_growth!(LimiterError);

    fn memory_grow_failed(&mut self, _error: &MemoryError) -> Result<(), LimiterError> {
        self.limiter.host_failed = true;
        Err(LimiterError::ResourceLimiterDeniedAllocation)
    }

    fn table_grow_failed(&mut self, _error: &TableError) -> Result<(), LimiterError> {
        self.limiter.host_failed = true;
        Err(LimiterError::ResourceLimiterDeniedAllocation)
    }

    fn instances(&self) -> usize {
        1
    }

    fn tables(&self) -> usize {
        GateLimits::DEFAULT.tables as usize
    }

    fn memories(&self) -> usize {
        1
    }
}
