//! `GuestModule`: a module, and the forms of it that the verifying engines have needed so far.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::digest::Digest;
use crate::sandbox::isolation::CodeFile;
use crate::sandbox::{Compiler, EngineKind, GateLimits, MeterFor, PrepareError};

/// A module that is metered only when an engine has no code for it.
pub struct GuestModule {
    /// Digest of `wasm`.
    pub(super) digest: Digest,
    pub(super) wasm: Vec<u8>,
    /// `None` if `wasm` is metered already.
    pub(super) metering: Option<Metering>,
    /// Code that has been opened, so that many jobs check its MAC once.
    pub(super) code: Mutex<HashMap<EngineKind, Arc<OpenCode>>>,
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
        Self { digest: Digest::of(&wasm), wasm, metering, code: Mutex::default() }
    }

    /// Wraps an output of the meter. It never uses the code of runs.
    pub fn from_metered(metered: &[u8]) -> Arc<Self> {
        let digest = Digest::of(metered);
        Arc::new(Self { digest, wasm: metered.to_vec(), metering: None, code: Mutex::default() })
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
