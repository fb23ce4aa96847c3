//! Guests for the verifying engines. They are untrusted: a confined child parses and meters the
//! modules, and this process handles only the result.

use std::path::Path;
use std::sync::{Arc, LazyLock};

use crate::digest::Digest;
use crate::job::{Tenant, Workload, WorkloadGuest};
use crate::modules::{CompiledCode, ProofParts, StoredError, StoredModules};
use crate::proof::Job;
use crate::sandbox::{
    Admitted, CodeTier, CompileEngine, Compiler, GateLimits, GateReport, MeterFor, MeteredModule,
    PrepareError, SandboxError,
};

/// Bytes of a module from which its metered form is worth a file.
const CACHED_BYTES_MIN: usize = 1 << 20;
const METERED_DOMAIN: &str = "compute-host metered module v1";

/// Opens the cache of code, if there can be one.
pub type CodeOpener = Box<dyn FnOnce() -> Option<CompiledCode> + Send>;

/// A guest, with the name that its user knows.
#[derive(Clone)]
pub struct NamedGuest {
    pub name: String,
    /// Digest of the module before it was metered.
    pub digest: Digest,
    /// The metered module.
    pub module: Arc<[u8]>,
    admitted: Option<Admitted>,
}

impl NamedGuest {
    pub fn new(name: impl Into<String>, module: MeteredModule) -> Self {
        let MeteredModule { admitted, metered } = module;
        let digest = admitted.digest();
        Self { name: name.into(), digest, module: metered, admitted: Some(admitted) }
    }

    /// Creates a guest of which only the metered form is known.
    pub fn metered(name: &str, module: Arc<[u8]>) -> Self {
        Self { name: name.to_owned(), digest: Digest::of(&module), module, admitted: None }
    }

    /// Returns the admitted module, in binary format.
    pub fn wasm(&self) -> &[u8] {
        self.admitted.as_ref().map_or(&[], Admitted::wasm)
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
    compiler: Compiler,
    cache: LazyLock<Option<CompiledCode>, CodeOpener>,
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
        Ok(Self { stored, parts: None, gate, compiler, cache: LazyLock::new(Box::new(|| None)) })
    }

    /// Keeps the metered form of long modules.
    pub fn with_cache(self, open: CodeOpener) -> Self {
        Self { cache: LazyLock::new(open), ..self }
    }

    /// Adds the modules of earlier programs, whose proofs are still checked.
    pub fn with_parts(self, parts: ProofParts) -> Self {
        Self { parts: Some(parts), ..self }
    }

    pub const fn stored(&self) -> &StoredModules {
        &self.stored
    }

    pub const fn compiler(&self) -> &Compiler {
        &self.compiler
    }

    /// Checks a module in binary or text format against all rules of the gate.
    pub fn report(&self, wasm: &[u8]) -> Result<GateReport, PrepareError> {
        self.compiler.report(&self.gate, wasm)
    }

    /// Admits a module in any format.
    pub fn guest(&self, name: &str, wasm: Vec<u8>) -> Result<NamedGuest, GuestError> {
        Ok(NamedGuest::new(name, self.meter(MeterFor::Runs, wasm)?))
    }

    /// Meters a module in binary or text format.
    pub fn meter(&self, purpose: MeterFor, wasm: Vec<u8>) -> Result<MeteredModule, PrepareError> {
        self.meter_within(purpose, &self.gate, wasm.into())
    }

    fn meter_within(
        &self,
        purpose: MeterFor,
        gate: &GateLimits,
        wasm: Arc<[u8]>,
    ) -> Result<MeteredModule, PrepareError> {
        let is_cached = matches!(purpose, MeterFor::Runs) && wasm.len() >= CACHED_BYTES_MIN;
        let Some(cache) = is_cached.then(|| self.cache.as_ref()).flatten() else {
            return self.compiler.meter(purpose, gate, wasm);
        };
        let digest = Digest::of(&wasm);
        let parts = [digest, self.compiler.settings_digest(), gate.digest()];
        let name = Digest::in_domain(METERED_DOMAIN, parts.map(|it| *it.as_bytes()).as_flattened());
        if let Some(metered) = cache.read(&name, &Tenant::OWNER) {
            let admitted = Admitted::passed(gate, wasm);
            return Ok(MeteredModule { admitted, metered: metered.bytes().into() });
        }
        let module = self.compiler.meter(purpose, gate, wasm)?;
        // A text or a component is admitted as another module, which only the child can make.
        if module.admitted.digest() == digest {
            cache.store(&name, &module.metered, &Tenant::OWNER);
        }
        Ok(module)
    }

    pub fn workload(
        &self,
        purpose: MeterFor,
        workload: &Workload,
    ) -> Result<MeteredModule, GuestError> {
        Ok(match workload.module() {
            WorkloadGuest::Admitted(module) => {
                self.meter_within(purpose, module.limits(), module.wasm()[..].into())?
            }
            WorkloadGuest::Stored(digest) => self.stored_module(purpose, &digest)?,
        })
    }

    pub fn stored_module(
        &self,
        purpose: MeterFor,
        digest: &Digest,
    ) -> Result<MeteredModule, GuestError> {
        Ok(self.meter(purpose, self.stored.read(digest)?)?)
    }

    /// Returns whether an earlier program of this node had this module built in, and has run it.
    pub fn was_built_in(&self, module: &Digest) -> bool {
        self.parts.as_ref().is_some_and(|parts| parts.has_module(module))
    }

    /// Meters the guest that a proof names, which must be stored here.
    pub fn of_job(&self, job: &Job) -> Result<MeteredModule, GuestError> {
        let workload = Workload::named(&job.workload).unwrap_or(Workload::Stored(job.module));
        match self.workload(MeterFor::Runs, &workload) {
            Err(GuestError::Stored(StoredError::NotFound(key))) => {
                let former = self.parts.as_ref().and_then(|parts| parts.module(&job.module));
                let (wasm, _) = former.ok_or(StoredError::NotFound(key))?;
                Ok(self.meter(MeterFor::Runs, wasm)?)
            }
            found => found,
        }
    }
}
