//! Guests for the verifying engines. They are untrusted: a confined child parses and meters the
//! modules, and this process handles only the result.

use std::path::Path;
use std::sync::Arc;

use super::caches::CodeCaches;
use super::module::GuestModule;
use crate::digest::Digest;
use crate::job::{Workload, WorkloadGuest};
use crate::modules::{ProofParts, StoredError, StoredModules};
use crate::proof::Job;
use crate::sandbox::library::{LinkOrder, NotLinked};
use crate::sandbox::{
    CodeTier, CompileEngine, Compiler, GateLimits, GateReport, MeterFor, MeteredModule,
    ModuleFormat, PrepareError, SandboxError, format_of,
};

/// A guest, with the name that its user knows.
#[derive(Clone)]
pub struct NamedGuest {
    pub name: String,
    /// Digest of the module before it was metered.
    pub digest: Digest,
    pub module: Arc<GuestModule>,
}

impl NamedGuest {
    pub fn of_module(name: impl Into<String>, module: Arc<GuestModule>) -> Self {
        Self { name: name.into(), digest: module.digest, module }
    }

    /// Returns the admitted module, in binary format.
    pub fn wasm(&self) -> &[u8] {
        &self.module.wasm
    }
}

/// Error of a guest that cannot be metered.
#[derive(Debug, thiserror::Error)]
pub enum GuestError {
    #[error(transparent)]
    Prepare(#[from] PrepareError),
    #[error(transparent)]
    Stored(#[from] StoredError),
}

/// Meters modules in a confined child.
pub struct GuestReader {
    stored: StoredModules,
    parts: Option<ProofParts>,
    gate: GateLimits,
    compiler: Arc<Compiler>,
    caches: CodeCaches,
}

impl GuestReader {
    /// `program` must be the same binary as this `node`. `gate` limits modules from files and from
    /// `stored`.
    pub fn new(
        program: &Path,
        stored: StoredModules,
        gate: GateLimits,
    ) -> Result<Self, SandboxError> {
        let compiler =
            Compiler::child(program, CompileEngine::new(CodeTier::Optimised)?.settings_digest());
        let caches = CodeCaches::new(None, || None);
        Ok(Self { stored, parts: None, gate, compiler: Arc::new(compiler), caches })
    }

    /// Skips the gate and the meter for guests that have code in `caches`.
    pub fn with_caches(self, caches: CodeCaches) -> Self {
        Self { caches, ..self }
    }

    /// Adds the modules of earlier programs, whose proofs are still checked.
    pub fn with_parts(self, parts: ProofParts) -> Self {
        Self { parts: Some(parts), ..self }
    }

    pub const fn stored(&self) -> &StoredModules {
        &self.stored
    }

    pub fn compiler(&self) -> &Compiler {
        &self.compiler
    }

    /// Checks a module in binary or text format against all rules of the gate.
    pub fn report(&self, wasm: &[u8]) -> Result<GateReport, PrepareError> {
        self.compiler.report(&self.gate, wasm)
    }

    /// Links a library in any format with its driver.
    pub fn link(
        &self,
        library: &[u8],
        order: &LinkOrder,
    ) -> Result<Result<Vec<u8>, NotLinked>, PrepareError> {
        self.compiler.link(&self.gate, library, order)
    }

    /// Admits a module in any format.
    pub fn guest(&self, name: &str, wasm: Vec<u8>) -> Result<NamedGuest, GuestError> {
        self.guest_within(name, self.gate, wasm)
    }

    fn guest_within(
        &self,
        name: &str,
        gate: GateLimits,
        bytes: Vec<u8>,
    ) -> Result<NamedGuest, GuestError> {
        let wasm = match format_of(&bytes) {
            Ok(ModuleFormat::Binary) => bytes,
            _ => self.compiler.to_binary(&gate, &bytes)?,
        };
        let module = GuestModule::new(wasm, gate, self.compiler.clone());
        // The name of code covers the gate, so a module with code has passed it.
        if self.caches.best_engine(&module).is_none() {
            module.metered()?;
        }
        Ok(NamedGuest::of_module(name, Arc::new(module)))
    }

    /// Meters a module in binary or text format.
    pub fn meter(&self, purpose: MeterFor, wasm: Vec<u8>) -> Result<MeteredModule, PrepareError> {
        self.compiler.meter(purpose, &self.gate, wasm)
    }

    pub fn guest_of_workload(&self, workload: &Workload) -> Result<NamedGuest, GuestError> {
        let name = workload.name();
        match workload.module() {
            WorkloadGuest::Admitted(module) => {
                self.guest_within(name, *module.limits(), module.wasm().to_vec())
            }
            WorkloadGuest::Stored(digest) => self.guest(name, self.stored.read(&digest)?),
        }
    }

    /// Returns whether an earlier program of this node had this module built in, and has run it.
    pub fn was_built_in(&self, module: &Digest) -> bool {
        self.parts.as_ref().is_some_and(|parts| parts.has_module(module))
    }

    /// Returns the guest that a proof names, which must be stored here.
    pub fn guest_of_job(&self, job: &Job) -> Result<NamedGuest, GuestError> {
        let workload = Workload::named(&job.workload).unwrap_or(Workload::Stored(job.module));
        match self.guest_of_workload(&workload) {
            Err(GuestError::Stored(StoredError::NotFound(key))) => {
                let former = self.parts.as_ref().and_then(|parts| parts.module(&job.module));
                let (wasm, _) = former.ok_or(StoredError::NotFound(key))?;
                self.guest(&job.workload, wasm)
            }
            found => found,
        }
    }
}
