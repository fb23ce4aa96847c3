//! The wasmtime engine and its settings, in one place. Concepts that only wasmtime has (traps,
//! serialised code) are translated here.

use std::hash::Hash as _;
use std::num::NonZeroUsize;
use std::sync::Arc;

use wasmtime::{
    Config, Enabled, InstanceAllocationStrategy, OptLevel, PoolingAllocationConfig, Strategy,
    WasmBacktraceDetails, WasmFeatures,
};

use super::error::SandboxError;
use super::native::{self, CodePublisher};
use crate::digest::Digest;
use compute_meter::{self as meter, FRAMES_MAX, STACK_BYTES};
use compute_world::gate::{self, GateLimits};
use compute_world::limits::Limits;
use compute_world::outcome::{Outcome, Trap};

/// The compiler that native code comes from. A module can run on code of the baseline compiler
/// while the other one still works.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum CodeTier {
    /// Winch: compiles about eight times faster, to slower code.
    Baseline,
    /// Cranelift.
    Optimised,
}

impl CodeTier {
    /// Returns name and version of the engine, as proofs show it.
    pub const fn engine(self) -> &'static str {
        match self {
            Self::Baseline => "wasmtime 48 winch",
            Self::Optimised => "wasmtime 48 cranelift",
        }
    }

    const fn strategy(self) -> Strategy {
        match self {
            Self::Baseline => Strategy::Winch,
            Self::Optimised => Strategy::Cranelift,
        }
    }
}

/// Address space per run: 4 GiB reserved, with a guard behind it. So no 32-bit access needs a
/// bounds check.
const MEMORY_RESERVATION_BYTES: u64 = Limits::MEMORY_BYTES_MAX;
const MEMORY_GUARD_BYTES: u64 = 32 << 20;

/// A memory image may have this many bytes even if it holds little data. A longer image must be at
/// least half data. Data segments that lie further apart are copied at each start.
pub const IMAGE_BYTES_ALWAYS: u64 = 4 << 20;

/// Bytes of a run's touched memory that are zeroed in place instead of returned to the system. The
/// kernel reports which pages were touched (`PAGEMAP_SCAN`, Linux 6.7). The scan takes 0.8 us more
/// for a guest that touches one page. The whole reset is much faster if the guest's data begins at
/// 1 MiB, where compilers place it. A guest that touches four pages runs a slice of 1 MiB in 133 us
/// instead of 211.
const MEMORY_KEEP_RESIDENT_BYTES: usize = 1 << 20;

/// Native stack for the guest's frames: four times the stack that the meter allows. The meter
/// charges at least what frames take, so no guest reaches its end. Reaching it would be a failure
/// of the host.
pub const NATIVE_STACK_BYTES: usize = 4 * STACK_BYTES as usize;

/// Maximum bytes of an instance's own state: 32 for each function that a table or an export names,
/// and 16 for each global. The limits of the gate allow no more.
const INSTANCE_BYTES_MAX: usize = 32 << 20;

/// Whether an engine records the stack of a guest that does not return.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Backtraces {
    Off,
    Recorded,
}

pub struct Engine(wasmtime::Engine);

impl Engine {
    /// Creates an engine for code of `tier`, with a pool for `concurrent_runs` instances at once.
    pub fn new(tier: CodeTier, concurrent_runs: u32) -> Result<Self, SandboxError> {
        Self::pooled(settings_to_run(tier), concurrent_runs, 1)
    }

    /// Creates an engine for one run at a time of the code of [`CompileEngine::for_probes`].
    pub fn for_probes() -> Result<Self, SandboxError> {
        let mut config = settings_to_run(CodeTier::Optimised);
        config.wasm_multi_memory(true);
        Self::pooled(config, 1, 2)
    }

    /// Creates an engine for the same code, with a pool for one instance.
    pub fn with_pool(&self) -> Result<Self, SandboxError> {
        Self::pooled(self.0.config().clone(), 1, 1)
    }

    fn pooled(
        mut config: Config,
        concurrent_runs: u32,
        memories: u32,
    ) -> Result<Self, SandboxError> {
        let tables = GateLimits::DEFAULT.tables as u32;
        let mut pool = PoolingAllocationConfig::new();
        pool.total_core_instances(concurrent_runs)
            .total_memories(concurrent_runs * memories)
            .total_tables(concurrent_runs.saturating_mul(tables))
            .max_memories_per_module(memories)
            .max_tables_per_module(tables)
            .max_memory_size(Limits::MEMORY_BYTES_MAX as usize)
            .max_core_instance_size(INSTANCE_BYTES_MAX)
            .table_elements(GateLimits::DEFAULT.table_elements as usize)
            .linear_memory_keep_resident(MEMORY_KEEP_RESIDENT_BYTES)
            .table_keep_resident(GateLimits::DEFAULT.table_elements as usize * size_of::<usize>())
            .pagemap_scan(Enabled::Auto);
        config.allocation_strategy(InstanceAllocationStrategy::Pooling(pool));
        // The settings are ours and consistent, so the only possible error is a lack of address
        // space for the pool.
        let refused = |error| SandboxError::AddressSpace {
            runs: concurrent_runs,
            cause: format!("{error:#}"),
        };
        wasmtime::Engine::new(&config).map(Self).map_err(refused)
    }

    /// Creates an engine for code of `tier` that maps new memory for each instance, and unmaps it
    /// afterwards. To create an instance takes it longer than an engine with a pool.
    pub fn without_pool(tier: CodeTier) -> Result<Self, SandboxError> {
        wasmtime::Engine::new(&settings_to_run(tier)).map(Self).map_err(SandboxError::engine)
    }

    /// Returns the same digest as [`CompileEngine::settings_digest`] for code that this engine can
    /// load.
    pub fn settings_digest(&self) -> Digest {
        settings_digest(&self.0)
    }

    pub fn inner(&self) -> &wasmtime::Engine {
        &self.0
    }
}

impl Engine {
    /// Creates a verification engine: one run at a time, compiled and run in this process.
    pub fn to_verify(
        compiler: Strategy,
        target: Option<&str>,
        is_parallel: bool,
        backtraces: Backtraces,
    ) -> Result<Self, SandboxError> {
        let mut config = settings(compiler);
        config.parallel_compilation(is_parallel);
        if backtraces == Backtraces::Recorded {
            config.generate_address_map(true);
            // The last calls and the meter's helpers have no stack charge.
            config.wasm_backtrace_max_frames(NonZeroUsize::new(2 * FRAMES_MAX as usize));
        }
        // A copy-on-write memory image would need a file, and the process may open none.
        config.memory_init_cow(false);
        if let Some(target) = target {
            config.target(target).map_err(SandboxError::engine)?;
            // The target is Pulley, which checks each access itself. With signals, wasmtime would
            // emit Spectre guards that Pulley cannot compile.
            config.signals_based_traps(false);
        }
        wasmtime::Engine::new(&config).map(Self).map_err(SandboxError::engine)
    }
}

/// An engine that only compiles. It reserves no address space for guests.
pub struct CompileEngine(wasmtime::Engine);

impl CompileEngine {
    /// Creates an engine with the settings of [`Sandbox`](crate::Sandbox).
    ///
    /// # Errors
    ///
    /// [`SandboxError::Engine`] if the compiler does not support this machine.
    pub fn new(tier: CodeTier) -> Result<Self, SandboxError> {
        Self::of(&settings(tier.strategy()))
    }

    /// Creates an engine that compiles on the threads of rayon's global pool, to the same code.
    pub fn on_threads(tier: CodeTier) -> Result<Self, SandboxError> {
        Self::of(settings(tier.strategy()).parallel_compilation(true))
    }

    /// Creates an engine that compiles like [`CompileEngine::on_threads`], to code that
    /// [other CPUs](crate::portable_settings) run, too.
    pub fn portable() -> Result<Self, SandboxError> {
        let mut config = settings(CodeTier::Optimised.strategy());
        config.parallel_compilation(true);
        let target = format!("{}-unknown-linux-gnu", std::env::consts::ARCH);
        config.target(&target).map_err(SandboxError::engine)?;
        if cfg!(target_arch = "x86_64") {
            // SAFETY: the code runs only where `runs_portable_code` has found these instructions.
            unsafe { config.cranelift_flag_enable("x86-64-v3") };
        }
        Self::of(&config)
    }

    /// Creates an engine for metered modules that have a second memory, for the search's probes.
    pub fn for_probes() -> Result<Self, SandboxError> {
        Self::of(settings(Strategy::Cranelift).wasm_multi_memory(true))
    }

    fn of(config: &Config) -> Result<Self, SandboxError> {
        wasmtime::Engine::new(config).map(Self).map_err(SandboxError::engine)
    }

    /// Compiles `wasm` to native code in the format of [`wasmtime::Module::serialize`].
    ///
    /// # Errors
    ///
    /// [`SandboxError::Compile`] if the compiler rejects the module.
    pub fn compile(&self, wasm: &[u8]) -> Result<Vec<u8>, SandboxError> {
        self.0.precompile_module(wasm).map_err(SandboxError::compile)
    }

    /// Returns the same digest as [`Sandbox::settings_digest`](crate::Sandbox::settings_digest), if
    /// the code is of [`CodeTier::Optimised`].
    pub fn settings_digest(&self) -> Digest {
        settings_digest(&self.0)
    }
}

/// Returns whether this CPU has all instructions of [`CompileEngine::portable`]. On x86-64,
/// these are the ones of the level `x86-64-v3`, which CPUs have had since 2013.
pub fn runs_portable_code() -> bool {
    #[cfg(target_arch = "x86_64")]
    return is_x86_feature_detected!("avx2")
        && is_x86_feature_detected!("bmi1")
        && is_x86_feature_detected!("bmi2")
        && is_x86_feature_detected!("fma")
        && is_x86_feature_detected!("lzcnt")
        && is_x86_feature_detected!("popcnt");
    #[cfg(not(target_arch = "x86_64"))]
    true
}

/// Opens the file by which a pool finds written pages. A confined process cannot do that.
pub fn prepare_pools() {
    PoolingAllocationConfig::is_pagemap_scan_available();
}

/// Returns the settings of an engine that loads code of `tier`.
fn settings_to_run(tier: CodeTier) -> Config {
    let mut config = settings(tier.strategy());
    if native::IS_PUBLISHED_HERE {
        config.with_custom_code_memory(Some(Arc::new(CodePublisher)));
    }
    config
}

/// Returns the settings that affect compiled code and how it runs, except for the pool.
fn settings(compiler: Strategy) -> Config {
    let mut config = Config::new();
    config
        .strategy(compiler)
        .memory_reservation(MEMORY_RESERVATION_BYTES)
        .memory_guard_size(MEMORY_GUARD_BYTES)
        .memory_may_move(false)
        .memory_guaranteed_dense_image_size(IMAGE_BYTES_ALWAYS)
        .signals_based_traps(true)
        .max_wasm_stack(NATIVE_STACK_BYTES)
        // Nothing here is asynchronous, but wasmtime compares the two stack sizes.
        .async_stack_size(NATIVE_STACK_BYTES)
        // The meter emits branch hints for rare branches. The meter also makes the guest's NaNs
        // canonical, so the engine need not.
        .wasm_branch_hinting(true)
        .cranelift_opt_level(OptLevel::Speed)
        // A confined process cannot start threads.
        .parallel_compilation(false)
        // Data for debuggers and profilers takes a fifth to two fifths of the code's size, and
        // nothing reads it.
        .generate_address_map(false)
        .wasm_backtrace_max_frames(None)
        // The default reads `WASMTIME_BACKTRACE_DETAILS`, which child processes do not inherit.
        .wasm_backtrace_details(WasmBacktraceDetails::Disable)
        .native_unwind_info(false)
        .wasm_features(WasmFeatures::all(), false)
        .wasm_features(gate::features(), true);
    config
}

/// Computes a digest of everything except the module that compiled code depends on. These are the
/// compiler's version and settings, the CPU, and the meter's `OUTPUT_VERSION` and gas
/// schedule. Reason: wasmtime does not compare all of these when it loads code.
fn settings_digest(engine: &wasmtime::Engine) -> Digest {
    let mut hasher = SettingsHasher::default();
    engine.precompile_compatibility_hash().hash(&mut hasher);
    hasher.0.extend(meter::OUTPUT_VERSION.to_le_bytes());
    hasher.0.extend(meter::table().as_bytes());
    Digest::in_domain("compute-host engine settings v2", &hasher.0)
}

/// Hasher that collects the hashed bytes. The key is then a BLAKE3 digest, not a standard hash that
/// may change with the compiler.
#[derive(Default)]
struct SettingsHasher(Vec<u8>);

impl std::hash::Hasher for SettingsHasher {
    // wasmtime hashes hundreds of fields in one function, which would take seconds to compile.
    #[inline(never)]
    fn write(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(bytes);
    }

    fn finish(&self) -> u64 {
        0
    }
}

/// The meaning of a wasmtime trap for a run.
#[derive(Debug, PartialEq, Eq)]
enum TrapMeaning {
    Outcome(Outcome),
    /// The trap belongs to a feature that is off or that the gate refuses.
    Unreachable,
    /// The trap is newer than this list.
    Unknown,
}

fn meaning(trap: wasmtime::Trap) -> TrapMeaning {
    use wasmtime::Trap as Native;
    TrapMeaning::Outcome(match trap {
        Native::UnreachableCodeReached => Outcome::Trap(Trap::Unreachable),
        Native::MemoryOutOfBounds => Outcome::Trap(Trap::MemoryOutOfBounds),
        Native::TableOutOfBounds => Outcome::Trap(Trap::TableOutOfBounds),
        Native::IndirectCallToNull => Outcome::Trap(Trap::IndirectCallToNull),
        Native::BadSignature => Outcome::Trap(Trap::IndirectCallSignature),
        Native::IntegerOverflow => Outcome::Trap(Trap::IntegerOverflow),
        Native::IntegerDivisionByZero => Outcome::Trap(Trap::IntegerDivideByZero),
        Native::BadConversionToInteger => Outcome::Trap(Trap::InvalidConversionToInteger),
        // In order: limits that the meter enforces instead; threads, garbage collection,
        // exceptions, stack switching; epochs; Pulley; components.
        Native::OutOfFuel
        | Native::StackOverflow
        | Native::HeapMisaligned
        | Native::AtomicWaitNonSharedMemory
        | Native::NullReference
        | Native::ArrayOutOfBounds
        | Native::AllocationTooLarge
        | Native::CastFailure
        | Native::UncaughtException
        | Native::UnhandledTag
        | Native::ContinuationAlreadyConsumed
        | Native::Interrupt
        | Native::DisabledOpcode
        | Native::CannotEnterComponent
        | Native::CannotLeaveComponent
        | Native::CannotBlockSyncTask
        | Native::NoAsyncResult
        | Native::AsyncDeadlock
        | Native::InvalidChar
        | Native::DebugAssertStringEncodingFinished
        | Native::DebugAssertEqualCodeUnits
        | Native::DebugAssertPointerAligned
        | Native::DebugAssertUpperBitsUnset
        | Native::StringOutOfBounds
        | Native::ListOutOfBounds
        | Native::InvalidDiscriminant
        | Native::UnalignedPointer
        | Native::TaskCancelNotCancelled
        | Native::TaskCancelOrReturnTwice
        | Native::SubtaskCancelAfterTerminal
        | Native::TaskReturnInvalid
        | Native::WaitableSetDropHasWaiters
        | Native::SubtaskDropNotResolved
        | Native::ThreadNewIndirectInvalidType
        | Native::ThreadNewIndirectUninitialized
        | Native::BackpressureOverflow
        | Native::UnsupportedCallbackCode
        | Native::CannotResumeThread
        | Native::ConcurrentFutureStreamOp
        | Native::ReferenceCountOverflow
        | Native::StreamOpTooBig
        | Native::WaitableSyncAndAsync => return TrapMeaning::Unreachable,
        _ => return TrapMeaning::Unknown,
    })
}

/// Returns the outcome that a trap stands for; `None` if no admitted module can reach the trap.
pub fn outcome_of(trap: wasmtime::Trap) -> Option<Outcome> {
    match meaning(trap) {
        TrapMeaning::Outcome(outcome) => Some(outcome),
        TrapMeaning::Unreachable | TrapMeaning::Unknown => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_wasmtime_trap_has_a_meaning() {
        let all: Vec<wasmtime::Trap> = (0..=u8::MAX).filter_map(wasmtime::Trap::from_u8).collect();
        assert!(all.len() >= 50, "wasmtime has fewer traps than expected");
        for trap in all {
            assert_ne!(
                meaning(trap),
                TrapMeaning::Unknown,
                "{trap:?} is new: decide whether the guest or the host causes it"
            );
        }
    }

    #[test]
    fn both_engines_have_the_same_settings_digest() {
        for tier in [CodeTier::Baseline, CodeTier::Optimised] {
            let (running, compiling) =
                (Engine::new(tier, 1).unwrap(), CompileEngine::new(tier).unwrap());
            assert_eq!(running.settings_digest(), compiling.settings_digest(), "{tier:?}");
        }
    }
}
