//! `CodeCaches`: finds native code for the verifying engines. The caches hold no results.
//!
//! Code for runs comes first: from the node's cache, or from the program's file. A verifier stores
//! only what it had to compile itself, and in a cache of its own. So checking a stranger's module
//! evicts no code that runs need.

use std::io::Read;
use std::sync::{Arc, LazyLock};

use super::module::{CodePurpose, GuestModule, OpenCode};
use crate::digest::Digest;
use crate::job::{Tenant, built_in};
use crate::modules::{CompiledCode, code_name, read_shipped, settings_of, verifier_code_name};
use crate::sandbox::isolation::CodeFile;
use crate::sandbox::{CodeTier, EngineKind};

/// Modules from this length on, in bytes, are worth a file and threads. A shorter one compiles in a
/// tenth of a second.
pub const LONG_BYTES_MIN: usize = 32 << 10;

/// Opens the cache of code, if there can be one.
pub type CodeOpener = Box<dyn FnOnce() -> Option<CompiledCode> + Send>;

pub struct CodeCaches {
    of_runs: Option<CompiledCode>,
    own: LazyLock<Option<CompiledCode>, CodeOpener>,
}

/// The way in which long code gets from a cache to a child.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum CodeAccess {
    InPlace,
    /// A sealed copy, which later changes of the cache do not affect.
    Copied,
}

impl CodeCaches {
    /// `open_own` opens the verifier's cache, and is called only when a module is worth it.
    pub fn new(
        of_runs: Option<CompiledCode>,
        open_own: impl FnOnce() -> Option<CompiledCode> + Send + 'static,
    ) -> Self {
        Self { of_runs, own: LazyLock::new(Box::new(open_own)) }
    }

    /// Returns the fastest compiler whose code for `module` is here.
    pub(super) fn best_engine(&self, module: &GuestModule) -> Option<EngineKind> {
        let mut engines = [EngineKind::Cranelift, EngineKind::Winch].into_iter();
        engines.find(|engine| self.find(module, *engine, CodeAccess::InPlace).is_some())
    }

    /// Returns the code that `engine` has compiled for `module`.
    pub(super) fn find(
        &self,
        module: &GuestModule,
        engine: EngineKind,
        access: CodeAccess,
    ) -> Option<Arc<OpenCode>> {
        let mut opened = module.code.lock();
        if let Some(code) = opened.get(&engine) {
            return Some(code.clone());
        }
        let code = match engine.tier().and_then(|tier| self.open_for_runs(module, tier, access)) {
            Some(file) => OpenCode { file, purpose: CodePurpose::Runs },
            None => {
                let (cache, name) = self.own_entry(module, engine)?;
                let tier = engine.tier().unwrap_or(CodeTier::Optimised);
                let file = open(cache, &name, tier, access)?;
                OpenCode { file, purpose: CodePurpose::Verification }
            }
        };
        Some(opened.entry(engine).or_insert(Arc::new(code)).clone())
    }

    fn open_for_runs(
        &self,
        module: &GuestModule,
        tier: CodeTier,
        access: CodeAccess,
    ) -> Option<CodeFile> {
        let gate = &module.metering.as_ref()?.gate;
        let name = code_name(&module.digest, &settings_of(tier)?, gate);
        let cached = self.of_runs.as_ref().and_then(|cache| open(cache, &name, tier, access));
        cached.or_else(|| {
            let module = built_in(&module.digest).filter(|_| tier == CodeTier::Optimised)?;
            read_shipped(module, gate, |code: &mut dyn Read, _| CodeFile::new(code, tier))
        })
    }

    /// Returns the verifier's cache and the name of the code in it, if that code is worth a file.
    pub(super) fn own_entry(
        &self,
        module: &GuestModule,
        engine: EngineKind,
    ) -> Option<(&CompiledCode, Digest)> {
        if module.wasm.len() < LONG_BYTES_MIN || engine == EngineKind::Wasmi {
            return None;
        }
        let settings = settings_of(CodeTier::Optimised)?;
        let gate = module.metering.as_ref().map(|metering| &metering.gate);
        Some((self.own.as_ref()?, verifier_code_name(&module.digest, engine, &settings, gate)))
    }
}

/// Opens the code under `name`, if its MAC is right.
fn open(
    cache: &CompiledCode,
    name: &Digest,
    tier: CodeTier,
    access: CodeAccess,
) -> Option<CodeFile> {
    if access == CodeAccess::InPlace
        && let Some((file, stamp)) = cache.map(name, &Tenant::OWNER)
    {
        return Some(CodeFile::in_place(file, stamp, tier));
    }
    cache.read_by(name, &Tenant::OWNER, |code, _| CodeFile::new(code, tier))
}
