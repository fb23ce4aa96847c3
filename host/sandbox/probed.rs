//! Runs of a metered module with probes, which write to a second memory. The gate admits no module
//! that names such a memory, so the guest cannot reach it.

use std::fs::File;

use super::engine::Engine;
use super::error::SandboxError;
use super::guest_engine::{GuestEngine, LoadedProgram, no_such_export};
use compute_world::invocation::Invocation;
use compute_world::run::GuestEnd;

/// Export name of the second memory.
pub const PROBE_MEMORY: &str = "compute_probes";

/// An engine with a pool for one instance.
pub struct ProbeEngine(GuestEngine);

/// A module with probes, in an engine of its own.
pub struct ProbedProgram {
    engine: GuestEngine,
    program: LoadedProgram,
}

impl ProbeEngine {
    /// Reserves the pool. Call it before the process is confined.
    pub fn new() -> Result<Self, SandboxError> {
        GuestEngine::new(Engine::for_probes()?).map(Self)
    }

    /// # Safety
    ///
    /// `code` must be an output of `CompileEngine::for_probes`, and stay unchanged.
    pub unsafe fn load(self, code: File) -> Result<ProbedProgram, SandboxError> {
        // SAFETY: the caller's promise is the condition.
        let program = unsafe { self.0.load_file(code) }?;
        Ok(ProbedProgram { engine: self.0, program })
    }
}

impl ProbedProgram {
    /// Runs a fresh instance, and passes its second memory to `read` if it has begun. This thread
    /// must have the stack that guests need.
    pub fn run(
        &self,
        invocation: Invocation,
        read: &mut dyn FnMut(&[u8]),
    ) -> Result<GuestEnd, SandboxError> {
        self.engine.begin(&self.program, invocation, |guest| {
            let returned = guest.start_and_run(|_| {});
            let probes = guest.instance.get_memory(&mut *guest.store, PROBE_MEMORY);
            read(probes.ok_or_else(no_such_export)?.data(&*guest.store));
            returned
        })
    }
}
