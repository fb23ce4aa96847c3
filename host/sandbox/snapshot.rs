//! Snapshot: the state of a guest when its start functions have returned. A worker keeps one, and
//! may share it with others. A run that differs in nothing but its input then begins from it, and
//! does not call these functions again. Result, gas and log are the same.
//!
//! A guest that has learned anything about its input gives no snapshot, nor does one that has read
//! random bytes of its job, or an unpinned seed or time. The script of a runtime counts as input,
//! and so does a name of the input other than the default.

mod memory;
mod shared;
mod stored;

use std::io;
use std::sync::Arc;

use compute_meter::{MeterState, QUANTUM};
use serde::{Deserialize, Serialize};
use wasmtime::{Memory, Val, format_err};

pub use self::memory::{SnapshotMemory, has_pagemap_scan};
pub use self::shared::snapshot_file;
pub use self::stored::{SnapshotStore, StoredSnapshot};
use super::error::SandboxError;
use super::guest_engine::{GuestEngine, GuestInstance, LoadedProgram, watch_thread};
use crate::digest::{Digest, Hasher};
use compute_world::abi::HostState;
use compute_world::asset::Asset;
use compute_world::invocation::Invocation;
use compute_world::limits::Limits;
use compute_world::remarks::{MetLimits, SnapshotObstacle};
use compute_world::run::{GuestEnd, MemoryLimiter, StoreData};
use compute_world::world::{DEFAULT_INPUT_NAME, JobInput, SeedAndTime, World, WorldSettings};

/// Largest memory of a guest whose state is kept, in bytes.
pub const SNAPSHOT_BYTES_MAX: u64 = Limits::MEMORY_BYTES_MAX;

/// Gas of the start functions from which a snapshot saves time. Less than this takes a tenth of a
/// millisecond, and so does mapping a snapshot.
const START_GAS_MIN: u64 = QUANTUM;

/// Bytes of memory for each unit of that gas, at most. To keep them takes a fraction of the time
/// that the start functions took, even if no other run follows.
const BYTES_PER_GAS_MAX: u64 = 8;

/// Gas of the start functions from which the author of a module is told to rebuild it: some 10 ms.
const NOTED_GAS_MIN: u64 = 100 * QUANTUM;

/// Everything that decides the state after the start functions of a module.
#[derive(Clone, PartialEq, Eq)]
pub struct SnapshotKey {
    args: Arc<[u8]>,
    /// The name of each asset, and its digest unless it is the script.
    assets: Vec<(Option<String>, Option<Digest>)>,
    /// Without the name of the input, unless that is the default or selects another world. What is
    /// unpinned is zero.
    settings: Arc<WorldSettings>,
    unpinned: SeedAndTime,
    limits: Limits,
}

impl SnapshotKey {
    pub fn of(invocation: &Invocation) -> Self {
        let key_of = |asset: &Asset| {
            (asset.name().map(str::to_owned), (!asset.is_script()).then(|| asset.digest()))
        };
        let mut settings = invocation.world.settings.clone();
        if matches!(&settings.input, JobInput::File { name, .. } if name != DEFAULT_INPUT_NAME) {
            Arc::make_mut(&mut settings).input = settings.input.renamed("");
        }
        let unpinned = invocation.world.unpinned;
        if !unpinned.is_empty() {
            unpinned.replace(Arc::make_mut(&mut settings), 0, 0);
        }
        Self {
            args: invocation.args.clone(),
            assets: invocation.assets.iter().map(key_of).collect(),
            settings,
            unpinned,
            limits: invocation.limits,
        }
    }

    /// Returns what the guest has learned in `world` that differs among the runs of this key.
    fn obstacle_in(&self, world: &World) -> Option<SnapshotObstacle> {
        let has_read = world.has_read().and(self.unpinned);
        if self.settings.input.name().is_empty() && world.knows_input_name {
            Some(SnapshotObstacle::InputName)
        } else if has_read.seed || world.knows_job() {
            Some(SnapshotObstacle::Random)
        } else {
            has_read.time.then_some(SnapshotObstacle::Time)
        }
    }

    /// Returns the key as bytes.
    pub fn to_bytes(&self) -> Option<Vec<u8>> {
        let Self { args, assets, settings, unpinned, limits } = self;
        postcard::to_vec(&(&**args, assets, &**settings, unpinned, limits)).ok()
    }
}

/// The snapshot that a run may leave.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotWanted {
    /// Largest memory of the guest that may be kept.
    pub bytes_max: u64,
    /// Whether other workers wait for it.
    pub is_for_others: bool,
}

struct Snapshot {
    /// `None` before the first run from a shared snapshot. The host sends only runs that fit.
    key: Option<SnapshotKey>,
    /// Bytes that the snapshot takes.
    bytes: u64,
    /// The meter's state.
    state: i64,
    memory_bytes: usize,
    globals: Vec<Val>,
    limiter: MemoryLimiter,
    gas_granted: u64,
    output: Vec<u8>,
    log: Vec<u8>,
    committed: Option<Digest>,
    met: MetLimits,
    hasher: Option<Box<Hasher>>,
    world: Option<Box<World>>,
}

/// A program that can begin from a snapshot, and its last snapshot.
pub struct SnapshotProgram<'a> {
    /// An engine without a pool: a pool would give the mapped memory to another instance.
    engine: &'a GuestEngine,
    program: LoadedProgram,
    memory: SnapshotMemory,
    snapshot: Option<Snapshot>,
    /// Whether other workers may use the snapshot. Then it is never replaced.
    is_shared: bool,
}

impl<'a> SnapshotProgram<'a> {
    /// `program` must export its whole state, and belong to `engine`, which must have no pool.
    pub const fn new(
        engine: &'a GuestEngine,
        program: LoadedProgram,
        memory: SnapshotMemory,
    ) -> Self {
        Self { engine, program, memory, snapshot: None, is_shared: false }
    }

    /// Takes over the snapshot that another worker has shared in the file of the memory.
    pub fn adopt(&mut self) -> io::Result<()> {
        let snapshot = Snapshot::shared(self.memory.file())?;
        self.memory.adopt(snapshot.memory_bytes);
        (self.snapshot, self.is_shared) = (Some(snapshot), true);
        Ok(())
    }

    /// Returns the memory that the snapshot takes; 0 if there is none.
    pub fn bytes(&self) -> u64 {
        self.snapshot.as_ref().map_or(0, |snapshot| snapshot.bytes)
    }

    /// Prepares the memory for the next run. Call this after each run, once its result is sent.
    pub fn reset(&mut self) {
        if self.memory.reset().is_err() {
            self.snapshot = None;
        }
    }

    /// Runs the program from the snapshot if that is possible. Otherwise runs `program`, the same
    /// one in `engine`, and keeps a snapshot as `wanted` says. Then calls `started` with its bytes,
    /// and whether others can use it. The second value says whether the run began from one.
    pub fn run(
        &mut self,
        engine: &GuestEngine,
        program: &LoadedProgram,
        invocation: Invocation,
        wanted: SnapshotWanted,
        started: impl FnOnce(u64, bool),
    ) -> (Result<GuestEnd, SandboxError>, bool) {
        let key = SnapshotKey::of(&invocation);
        if let Some(adopted) = self.snapshot.as_mut().filter(|snapshot| snapshot.key.is_none()) {
            adopted.key = Some(key.clone());
            if let Some(world) = &mut adopted.world {
                world.attach(&invocation.assets);
            }
        }
        let fits = |snapshot: &&Snapshot| snapshot.key.as_ref() == Some(&key);
        if let Some(snapshot) = self.snapshot.as_ref().filter(fits) {
            let (data, state) = (snapshot.data(invocation), snapshot.state);
            let result = self.engine.execute(&self.program, data, state, |guest| {
                snapshot.restore(guest)?;
                let start = guest.memory.data_ptr(&*guest.store);
                // SAFETY: the memory has the size of the snapshot, and nothing refers to it between
                // two calls of the guest. The engine has no pool, so it unmaps the whole memory
                // after the run.
                unsafe { self.memory.lend(start) }?;
                let returned = guest.run();
                // SAFETY: the memory never moves, and the guest no longer runs.
                unsafe { self.memory.take_back(start) }?;
                returned
            });
            return (result, true);
        }
        if self.is_shared {
            return (engine.run(program, invocation), false);
        }
        let result = engine.run_watched(program, invocation, |guest| {
            if self.snapshot.take().is_some() {
                // A failure is ignored: the next snapshot clears the memory again.
                drop(self.memory.clear());
            }
            self.snapshot = Snapshot::of(key, guest, &mut self.memory, wanted.bytes_max);
            let (snapshot, file) = (self.snapshot.as_ref(), self.memory.file());
            self.is_shared =
                wanted.is_for_others && snapshot.is_some_and(|snapshot| snapshot.share(file));
            started(snapshot.map_or(0, |snapshot| snapshot.bytes), self.is_shared);
        });
        (result, false)
    }
}

/// Runs a program whose state no snapshot can hold, and says so if its start is expensive.
pub fn run_with_hidden_state(
    engine: &GuestEngine,
    program: &LoadedProgram,
    invocation: Invocation,
) -> Result<GuestEnd, SandboxError> {
    engine.run_watched(program, invocation, |guest| {
        let (state, run) = (MeterState::from_i64(guest.state), &mut guest.store.data_mut().run);
        let gas = run.gas_meter.charged(state).saturating_sub(program.start_gas);
        run.met.no_snapshot = (gas >= NOTED_GAS_MIN).then_some(SnapshotObstacle::HiddenState);
    })
}

impl Snapshot {
    /// Takes a snapshot, if it is worth its memory and fits other inputs.
    fn of(
        key: SnapshotKey,
        guest: &mut GuestInstance<'_>,
        copy: &mut SnapshotMemory,
        bytes_max: u64,
    ) -> Option<Self> {
        let globals = guest.globals();
        let globals = globals.into_iter().map(|global| global.get(&mut *guest.store)).collect();
        let StoreData { run, limiter, .. } = &**guest.store.data();
        // The key has the fields that are ignored here.
        let HostState {
            input,
            args: _,
            assets: _,
            limits: _,
            gas_meter,
            output,
            log,
            committed,
            tracer,
            world_start: _,
            world,
            met,
            hasher,
            convolution: _,
            double_sums: _,
            decoder,
            knows_script,
            stream: _,
            // Only a process has these, and it has no snapshot.
            long_streams: _,
            answers: _,
            observed_tree: _,
        } = run;
        let memory = guest.memory.data(&*guest.store);
        let gas = gas_meter.charged(MeterState::from_i64(guest.state));
        let is_worth =
            gas >= START_GAS_MIN && memory.len() as u64 <= gas.saturating_mul(BYTES_PER_GAS_MAX);
        if !is_worth || tracer.is_some() || decoder.is_some() {
            return None;
        }
        let obstacle = if input.is_known() {
            Some(SnapshotObstacle::Slice)
        } else if *knows_script {
            Some(SnapshotObstacle::Script)
        } else {
            let is_too_large = memory.len() as u64 > bytes_max;
            let of_world = world.as_ref().and_then(|world| key.obstacle_in(world));
            of_world.or(is_too_large.then_some(SnapshotObstacle::Memory))
        };
        if obstacle.is_some() {
            guest.store.data_mut().run.met.no_snapshot = obstacle;
            return None;
        }
        let file_bytes = world.as_ref().map_or(0, |world| world.files.bytes());
        copy.write(memory).ok()?;
        // A page of zeros takes memory once a guest has read it.
        let bytes = (memory.len() + output.len() + log.len()) as u64 + file_bytes;
        Some(Self {
            key: Some(key),
            bytes,
            state: guest.state,
            memory_bytes: memory.len(),
            globals,
            limiter: limiter.clone(),
            gas_granted: gas_meter.granted(),
            output: output.clone(),
            log: log.clone(),
            committed: *committed,
            met: met.clone(),
            hasher: hasher.clone(),
            world: world.clone(),
        })
    }

    /// Returns the host's state of a run that begins from this snapshot.
    fn data(&self, mut invocation: Invocation) -> StoreData<Memory> {
        watch_thread(&mut invocation.control);
        let mut run = HostState::new(invocation);
        run.gas_meter.continue_from(self.gas_granted);
        run.output.clone_from(&self.output);
        run.log.clone_from(&self.log);
        run.committed = self.committed;
        run.met = self.met.clone();
        run.hasher.clone_from(&self.hasher);
        let job = &run.world_start;
        run.world = self.world.as_ref().map(|world| Box::new(world.of_job(job.clone())));
        // The guest's limiter would count the growth of the memory to its former size.
        let limiter = MemoryLimiter::new(&run.limits);
        StoreData { run, memory: None, interrupt: None, limiter }
    }

    /// Writes the guest's state to a new instance, except for the content of its memory.
    fn restore(&self, guest: &mut GuestInstance<'_>) -> wasmtime::Result<()> {
        if let Err(interrupt) = guest.store.data().run.gas_meter.check_interrupt() {
            guest.store.data_mut().interrupt = Some(interrupt);
            return Err(format_err!("the run ended before it began"));
        }
        let memory = guest.memory;
        let more_bytes = (self.memory_bytes - memory.data_size(&*guest.store)) as u64;
        let more_pages = more_bytes / memory.page_size(&*guest.store);
        memory.grow(&mut *guest.store, more_pages)?;
        for (global, value) in guest.globals().into_iter().zip(&self.globals) {
            global.set(&mut *guest.store, *value)?;
        }
        guest.store.data_mut().limiter = self.limiter.clone();
        Ok(())
    }
}
