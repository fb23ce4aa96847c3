//! `GuestModule`: a module, and the forms of it that the verifying engines have needed so far.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};

use super::varied_code::VARIED_CODE_DOMAIN;
use crate::digest::Digest;
use crate::sandbox::examine::adapter_end;
use crate::sandbox::isolation::CodeFile;
use crate::sandbox::{Compiler, EngineKind, GateLimits, MeterFor, PrepareError};

/// A module that is metered only when an engine has no code for it.
pub struct GuestModule {
    /// Digest of `wasm`.
    pub(super) digest: Digest,
    pub(super) wasm: Vec<u8>,
    /// `None` if the child gets `wasm` as it is.
    pub(super) metering: Option<Metering>,
    /// Code that has been opened, so that many jobs check its MAC once.
    pub(super) code: Mutex<HashMap<EngineKind, Arc<OpenCode>>>,
    /// For each engine, locked while a child compiles code that the cache will get.
    compiling: [Mutex<()>; EngineKind::ALL.len()],
    varied: OnceLock<Box<Self>>,
    is_component: OnceLock<bool>,
}

/// The gate that admits a module, and the source of its metered form.
pub(super) struct Metering {
    pub gate: GateLimits,
    compiler: Arc<Compiler>,
    metered: Mutex<Option<Arc<[u8]>>>,
}

/// Native code that a child can map.
pub(super) struct OpenCode {
    pub file: CodeFile,
    pub purpose: CodePurpose,
}

/// The purpose for which code was compiled. It decides the settings of the engine that loads it.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum CodePurpose {
    Runs,
    Verification,
}

impl GuestModule {
    /// Wraps a module in binary format.
    pub(super) fn new(wasm: Vec<u8>, gate: GateLimits, compiler: Arc<Compiler>) -> Self {
        let metering = Some(Metering { gate, compiler, metered: Mutex::default() });
        Self::of(Digest::of(&wasm), wasm, metering)
    }

    fn of(digest: Digest, wasm: Vec<u8>, metering: Option<Metering>) -> Self {
        let (varied, is_component) = (OnceLock::new(), OnceLock::new());
        let (code, compiling) = Default::default();
        Self { digest, wasm, metering, code, compiling, varied, is_component }
    }

    /// Waits until no other thread compiles this module for `engine`.
    pub(super) fn turn_to_compile(&self, engine: EngineKind) -> MutexGuard<'_, ()> {
        self.compiling[engine as usize].lock()
    }

    /// Returns the module of the runs that vary code. Its child meters it, and its code has a name
    /// of its own, so no other run gets that.
    pub(super) fn varied(&self) -> &Self {
        let digest = || Digest::in_domain(VARIED_CODE_DOMAIN, self.digest.as_bytes());
        self.varied.get_or_init(|| Box::new(Self::of(digest(), self.wasm.clone(), None)))
    }

    /// Returns whether the linker has made it of a component.
    pub fn is_component(&self) -> bool {
        *self.is_component.get_or_init(|| adapter_end(&self.wasm).is_some())
    }

    /// Wraps an output of the meter. It never uses the code of runs.
    pub fn from_metered(metered: &[u8]) -> Arc<Self> {
        Arc::new(Self::of(Digest::of(metered), metered.to_vec(), None))
    }

    /// Returns the metered form. The first call gets it from a confined child.
    pub fn metered(&self) -> Result<Arc<[u8]>, PrepareError> {
        let Some(Metering { gate, compiler, metered }) = &self.metering else {
            return Ok(self.wasm[..].into());
        };
        let mut metered = metered.lock();
        if let Some(metered) = &*metered {
            return Ok(metered.clone());
        }
        let module = compiler.meter(MeterFor::Runs, gate, &*self.wasm)?;
        Ok(metered.insert(module.metered).clone())
    }
}
