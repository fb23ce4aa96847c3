//! Linker of wasmtime: the host functions, and the access to a guest.

use compute_meter::{REFILL, counter_names, original_index};
use wasmtime::{
    Caller, Engine, Error, FrameInfo, Instance, Linker, Memory, ResourceLimiter, Result, Store,
    Val, WasmBacktrace,
};

use super::demangle::demangle;
use super::engine_data::EngineData;
use compute_world::abi::HostState;
use compute_world::host_functions::{GuestAccess, host_call, refill};
use compute_world::interface::{ABI_MODULE, C_MODULE, WASI_MODULE};
use compute_world::interrupt::HostInterrupt;
use compute_world::outcome::Outcome;
use compute_world::world::{errno_of, no_result};
use compute_world::{
    bind_compute_functions, bind_host_functions, bind_wasi_functions, check_growth,
    with_compute_functions, with_wasi_functions,
};

/// Returns a linker with all functions that a metered guest can import.
pub fn linker(engine: &Engine) -> Result<Linker<EngineData<Memory>>> {
    let mut linker = Linker::new(engine);
    bind_host_functions!(linker, Caller<'_, EngineData<Memory>>, WasmtimeGuest);
    Ok(linker)
}

/// The guest that calls a host function.
struct WasmtimeGuest<'a>(Caller<'a, EngineData<Memory>>);

impl GuestAccess for WasmtimeGuest<'_> {
    type Error = Error;
    type Memory = [u8];

    fn parts(&mut self) -> Result<(&mut [u8], &mut HostState)> {
        let memory = self.0.data().memory;
        let memory = memory.ok_or_else(|| wasmtime::format_err!("a host call before `run`"))?;
        let (memory, data) = memory.data_and_store_mut(&mut self.0);
        data.run.stream_output();
        Ok((memory, &mut data.run))
    }

    fn global(&mut self, name: &str) -> Option<[u8; 16]> {
        let global = self.0.get_export(name)?.into_global()?;
        Some(bits(&global.get(&mut self.0)))
    }

    fn interrupt(&mut self, interrupt: HostInterrupt) -> Error {
        if matches!(interrupt, HostInterrupt::Guest(Outcome::OutOfStack))
            && self.0.data().run.gas_meter.names_calls()
        {
            self.0.data_mut().run.met.calls = last_calls(&self.0);
        }
        self.0.data_mut().interrupt = Some(interrupt);
        wasmtime::format_err!("a host call ended the run")
    }
}

/// Longest name of a function in a remark, in characters.
const NAME_CHARS_MAX: usize = 80;

/// Returns the functions that run now, the last one first, each by its name or its index.
fn last_calls(guest: &Caller<'_, EngineData<Memory>>) -> Vec<String> {
    let trace = WasmBacktrace::force_capture(guest);
    let name = |frame: &FrameInfo| match frame.func_name().map(demangle) {
        Some(name) => format!("`{}`", name.chars().take(NAME_CHARS_MAX).collect::<String>()),
        None => format!("function {}", original_index(frame.func_index())),
    };
    trace.frames().iter().map(name).collect()
}

/// Returns the counters of a module that was compiled for a profile; empty for any other module.
pub fn counters(store: &mut Store<EngineData<Memory>>, instance: Instance) -> Vec<u64> {
    let count = |name: String| match instance.get_global(&mut *store, &name)?.get(&mut *store) {
        Val::I64(count) => Some(count.cast_unsigned()),
        _ => None,
    };
    counter_names().map_while(count).collect()
}

fn bits(value: &Val) -> [u8; 16] {
    let number = match value {
        Val::I32(number) => u128::from(number.cast_unsigned()),
        Val::I64(number) => u128::from(number.cast_unsigned()),
        Val::F32(bits) => u128::from(*bits),
        Val::F64(bits) => u128::from(*bits),
        Val::V128(bits) => bits.as_u128(),
        _ => 0,
    };
    number.to_le_bytes()
}

impl ResourceLimiter for EngineData<Memory> {
    check_growth!(Error);

    fn memory_grow_failed(&mut self, error: Error) -> Result<()> {
        self.limiter.host_failed = true;
        Err(error)
    }

    fn table_grow_failed(&mut self, error: Error) -> Result<()> {
        self.limiter.host_failed = true;
        Err(error)
    }
}
