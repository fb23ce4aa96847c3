//! `GuestEngine`: loads native code into this process, and runs guests on the calling thread.

use std::fs::File;
use std::ops::ControlFlow;
use std::sync::Arc;

use compute_meter::{ATOMIC_TRAP, EXCEPTION, STARTS, WHOLE_STATE, global_names, start_gas};
use memmap2::Mmap;
use wasmtime::{
    Func, Global, Instance, InstancePre, Linker, Memory, Module, ModuleExport, Store, WasmBacktrace,
};

use super::engine::{Engine, outcome_of};
use super::engine_data::EngineData;
use super::error::SandboxError;
use super::huge_pages;
use super::link;
use super::native::NativeCode;
use super::priority::lower_long_run;
use super::worker::thread_time;
use crate::digest::Digest;
use compute_world::choice::{Choice, Choices};
use compute_world::gas_meter::RunControl;
use compute_world::interface::{COMMAND_START, RUN};
use compute_world::invocation::Invocation;
use compute_world::run::{GuestEnd, MeteredFrame, RunFailure, StoreData};

/// Lets a run that begins on the calling thread lower the thread's priority when it is long, and
/// count its CPU time.
pub fn watch_thread(control: &mut RunControl) {
    control.when_long = Some(lower_long_run);
    control.processor_time = Some(thread_time);
}

/// An engine of wasmtime, with the host functions.
pub struct GuestEngine {
    engine: Engine,
    linker: Linker<EngineData<Memory>>,
}

/// A module whose native code this process has loaded.
#[derive(Clone)]
pub struct LoadedProgram {
    instance: InstancePre<EngineData<Memory>>,
    /// `run`, or `_start` of a WASI command.
    run: ModuleExport,
    is_command: bool,
    /// Exports that the host calls before `run`: the guest's start function, and `_initialize` of a
    /// reactor.
    starts: Vec<ModuleExport>,
    /// The pending exception, in a module that can throw.
    exception: Option<ModuleExport>,
    /// The global that names a trap, in a module with atomic operators.
    atomic_trap: Option<ModuleExport>,
    /// Gas for the host's own work before any of these functions, such as instantiation.
    pub(crate) start_gas: u64,
    memory: ModuleExport,
    memory_bytes_min: u64,
    /// Must be the last field. Fields are dropped in order, and the module inside `instance` must
    /// be dropped before its code.
    code: Option<Arc<Mmap>>,
}

impl LoadedProgram {
    pub fn code_bytes(&self) -> u64 {
        self.code.as_ref().map_or(0, |code| code.len() as u64)
    }

    /// Returns whether memory and globals are the whole state after the start functions.
    pub fn exports_whole_state(&self) -> bool {
        self.instance.module().get_export_index(WHOLE_STATE).is_some()
    }

    /// Returns a copy of the native code.
    pub fn code(&self) -> wasmtime::Result<Vec<u8>> {
        self.instance.module().serialize()
    }
}

impl GuestEngine {
    pub fn new(engine: Engine) -> Result<Self, SandboxError> {
        let linker = link::linker(engine.inner()).map_err(SandboxError::engine)?;
        Ok(Self { engine, linker })
    }

    /// Creates an engine for the same code, with a pool for one instance.
    pub fn with_pool(&self) -> Result<Self, SandboxError> {
        Self::new(self.engine.with_pool()?)
    }

    /// Returns the same digest as [`Sandbox::settings_digest`](crate::Sandbox::settings_digest).
    pub fn settings_digest(&self) -> Digest {
        self.engine.settings_digest()
    }

    /// Makes a program from native code.
    ///
    /// # Safety
    ///
    /// The same as for [`Sandbox::load`](crate::Sandbox::load).
    pub unsafe fn load(&self, code: NativeCode) -> Result<LoadedProgram, SandboxError> {
        // SAFETY: the caller's promise is the condition of `NativeCode::load`.
        let (module, code) =
            unsafe { code.load(self.engine.inner()) }.map_err(SandboxError::engine)?;
        self.program(&module, Some(code))
    }

    /// Makes a program from a copy of native code, also for an engine without memory of its own for
    /// code.
    ///
    /// # Safety
    ///
    /// The same as for [`GuestEngine::load`].
    pub unsafe fn load_copy(&self, code: &[u8]) -> Result<LoadedProgram, SandboxError> {
        // SAFETY: the caller's promise is the condition.
        let module = unsafe { Module::deserialize(self.engine.inner(), code) };
        self.program(&module.map_err(SandboxError::engine)?, None)
    }

    /// Maps native code from a file, whose pages all processes share.
    ///
    /// # Safety
    ///
    /// The same as for [`GuestEngine::load`]. Nobody may change the file any more.
    pub unsafe fn load_file(&self, file: File) -> Result<LoadedProgram, SandboxError> {
        // SAFETY: the caller guarantees the bytes, and that they do not change.
        let loaded = unsafe { Module::deserialize_open_file(self.engine.inner(), file) };
        let module = loaded.map_err(SandboxError::engine)?;
        // The first instance would create the image, and may be too late for that.
        module.initialize_copy_on_write_image().map_err(SandboxError::engine)?;
        self.program(&module, None)
    }

    /// Compiles a metered module in this process.
    pub fn compile(&self, metered: &[u8]) -> Result<LoadedProgram, SandboxError> {
        let module =
            Module::from_binary(self.engine.inner(), metered).map_err(SandboxError::compile)?;
        self.program(&module, None)
    }

    fn program(
        &self,
        module: &Module,
        code: Option<Arc<Mmap>>,
    ) -> Result<LoadedProgram, SandboxError> {
        let export = |name: &str| {
            let index = module.get_export_index(name).zip(module.get_export(name));
            index.ok_or_else(|| {
                SandboxError::Engine(format!("the compiled module does not export `{name}`"))
            })
        };
        let command = module.get_export_index(COMMAND_START);
        let is_command = command.is_some();
        let run = match command {
            Some(start) => start,
            None => export(RUN)?.0,
        };
        let (memory, memory_type) = export("memory")?;
        let memory_type = memory_type.memory().map(|memory| memory.minimum() * memory.page_size());
        Ok(LoadedProgram {
            run,
            is_command,
            starts: STARTS.iter().filter_map(|name| module.get_export_index(name)).collect(),
            exception: module.get_export_index(EXCEPTION),
            atomic_trap: module.get_export_index(ATOMIC_TRAP),
            start_gas: start_gas(module.exports().map(|export| export.name())),
            memory,
            memory_bytes_min: memory_type.unwrap_or(0),
            instance: self.linker.instantiate_pre(module).map_err(SandboxError::engine)?,
            code,
        })
    }

    /// Runs `program` to its end in an instance of its own. This thread must have the stack that
    /// guests need.
    pub fn run(
        &self,
        program: &LoadedProgram,
        invocation: Invocation,
    ) -> Result<GuestEnd, SandboxError> {
        self.run_watched(program, invocation, |_| {})
    }

    /// Does the same as [`GuestEngine::run`]. Passes the guest to `started` when its start
    /// functions have returned.
    pub fn run_watched(
        &self,
        program: &LoadedProgram,
        invocation: Invocation,
        started: impl FnOnce(&mut GuestInstance<'_>),
    ) -> Result<GuestEnd, SandboxError> {
        self.begin(program, invocation, |guest| guest.start_and_run(started))
    }

    /// Charges the start of a run, and then does [`GuestEngine::execute`].
    pub fn begin(
        &self,
        program: &LoadedProgram,
        mut invocation: Invocation,
        steps: impl FnOnce(&mut GuestInstance<'_>) -> wasmtime::Result<i32>,
    ) -> Result<GuestEnd, SandboxError> {
        watch_thread(&mut invocation.control);
        let data = StoreData::start(invocation, program.memory_bytes_min, program.start_gas);
        let (data, state) = match data {
            ControlFlow::Continue(begun) => begun,
            ControlFlow::Break(ended) => return Ok(ended?),
        };
        self.execute(program, data, state, steps)
    }

    /// Creates an instance, and lets `steps` call it. `state` is the meter's state at the start.
    pub fn execute(
        &self,
        program: &LoadedProgram,
        data: StoreData<Memory>,
        state: i64,
        steps: impl FnOnce(&mut GuestInstance<'_>) -> wasmtime::Result<i32>,
    ) -> Result<GuestEnd, SandboxError> {
        let mut store = Store::new(self.engine.inner(), EngineData::new(data));
        store.limiter(|data| data);
        let mut code_events = Vec::new();
        let returned = GuestInstance::new(&mut store, program, state).and_then(|mut guest| {
            let counters = guest.vary_code()?;
            let returned = steps(&mut guest);
            for (choice, counter) in counters {
                let events = counter.get(&mut *guest.store).i64().unwrap_or(0);
                code_events.push((choice, events.cast_unsigned()));
            }
            guest.end(returned.is_err());
            Ok((returned?, guest.state))
        });
        let stack = returned.as_ref().err().map(stack_of).unwrap_or_default();
        let returned = returned.map_err(|error| failure_of(&error));
        let mut end = store.into_data().data.conclude(returned)?;
        end.last_state.stack = stack;
        end.last_state.code_events = code_events;
        Ok(end)
    }
}

/// An instance of a program during its run.
pub struct GuestInstance<'a> {
    pub store: &'a mut Store<EngineData<Memory>>,
    program: &'a LoadedProgram,
    pub instance: Instance,
    pub memory: Memory,
    /// The meter's state between two calls.
    pub state: i64,
}

impl<'a> GuestInstance<'a> {
    fn new(
        store: &'a mut Store<EngineData<Memory>>,
        program: &'a LoadedProgram,
        state: i64,
    ) -> wasmtime::Result<Self> {
        let instance = program.instance.instantiate(&mut *store)?;
        let memory = instance
            .get_module_export(&mut *store, &program.memory)
            .and_then(|export| export.into_memory())
            .ok_or_else(no_such_export)?;
        store.data_mut().memory = Some(memory);
        // SAFETY: each engine reserves the longest memory (`MEMORY_RESERVATION_BYTES`).
        unsafe { huge_pages::request(memory.data_ptr(&*store), memory.data_size(&*store)) };
        Ok(Self { store, program, instance, memory, state })
    }

    /// Passes the run's variation to the code. Returns the counter of each choice that it can vary.
    fn vary_code(&mut self) -> wasmtime::Result<Vec<(Choice, Global)>> {
        let variation = self.store.data().run.world_start.variation;
        let mut counters = Vec::new();
        if !variation.varies_code() {
            return Ok(counters);
        }
        for choice in Choices::OF_CODE.iter() {
            let global = |name: String| self.instance.get_global(&mut *self.store, &name);
            if let [Some(counter), Some(first), Some(stop)] = choice.global_names().map(global) {
                first.set(&mut *self.store, variation.first_event(choice).cast_signed().into())?;
                stop.set(&mut *self.store, variation.stop_event(choice).cast_signed().into())?;
                counters.push((choice, counter));
            }
        }
        Ok(counters)
    }

    /// Calls the start functions, `started`, and then [`GuestInstance::run`].
    pub fn start_and_run(&mut self, started: impl FnOnce(&mut Self)) -> wasmtime::Result<i32> {
        if self.start()? {
            return Ok(0);
        }
        started(self);
        self.run()
    }

    /// Calls the start functions. Returns whether an exception left one of them.
    fn start(&mut self) -> wasmtime::Result<bool> {
        for start in &self.program.starts {
            let start = self.function(start)?.typed::<i64, i64>(&*self.store)?;
            self.state = start.call(&mut *self.store, self.state)?;
            if self.threw() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Calls `run` or `_start`, and returns its code.
    pub fn run(&mut self) -> wasmtime::Result<i32> {
        let run = self.function(&self.program.run)?;
        let code = if self.program.is_command {
            self.state = run.typed::<i64, i64>(&*self.store)?.call(&mut *self.store, self.state)?;
            0
        } else {
            let run = run.typed::<i64, (i32, i64)>(&*self.store)?;
            let (code, state) = run.call(&mut *self.store, self.state)?;
            self.state = state;
            code
        };
        self.threw();
        Ok(code)
    }

    /// Records what the last call left in the instance.
    fn end(&mut self, has_failed: bool) {
        if has_failed {
            let trap = self.number(self.program.atomic_trap.as_ref());
            self.store.data_mut().trapped(trap);
        }
        if self.store.data().run.tracer.is_some() {
            let counters = link::counters(&mut *self.store, self.instance);
            let (memory, data) = self.memory.data_and_store_mut(&mut *self.store);
            data.run.end(memory, counters);
        }
    }

    /// Ends the run if an exception left the last call. Returns whether one did.
    fn threw(&mut self) -> bool {
        let pending = self.number(self.program.exception.as_ref());
        self.store.data_mut().is_uncaught(pending)
    }

    fn function(&mut self, export: &ModuleExport) -> wasmtime::Result<Func> {
        let export = self.instance.get_module_export(&mut *self.store, export);
        export.and_then(|export| export.into_func()).ok_or_else(no_such_export)
    }

    /// Returns the value of an exported global; 0 if the module has no such global.
    fn number(&mut self, export: Option<&ModuleExport>) -> i64 {
        let store = &mut *self.store;
        let global = export.and_then(|export| self.instance.get_module_export(&mut *store, export));
        global.and_then(|export| export.into_global()?.get(&mut *store).i64()).unwrap_or(0)
    }

    /// Returns all mutable globals of a program that [has its whole state
    /// exported](LoadedProgram::exports_whole_state).
    pub fn globals(&mut self) -> Vec<Global> {
        let global = |name: String| self.instance.get_global(&mut *self.store, &name);
        global_names().map_while(global).collect()
    }
}

pub fn no_such_export() -> wasmtime::Error {
    wasmtime::format_err!("the instance lacks an export that its module has")
}

fn stack_of(error: &wasmtime::Error) -> Vec<MeteredFrame> {
    let Some(backtrace) = error.downcast_ref::<WasmBacktrace>() else { return Vec::new() };
    let frames = backtrace.frames().iter().map(|frame| MeteredFrame {
        function: frame.func_index(),
        module_offset: frame.module_offset(),
    });
    frames.collect()
}

fn failure_of(error: &wasmtime::Error) -> RunFailure {
    let outcome = error.downcast_ref::<wasmtime::Trap>().and_then(|trap| outcome_of(*trap));
    outcome.map_or_else(|| RunFailure::Engine(format!("{error:#}")), RunFailure::Trap)
}
