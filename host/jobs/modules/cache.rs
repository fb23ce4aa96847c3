//! `CacheContents`: the code of runs and of verifiers by module, and its removal.
//!
//! The name of a file is a digest, which does not reveal its module. So the names of each known
//! module are computed, and all other code is *unused*.

use std::collections::HashMap;
use std::io;
use std::path::{Path, PathBuf};

use compute_base::digest::Digest;
use compute_sandbox::{CodeTier, CompileEngine, EngineKind, GateLimits};

use super::code_files::{self, CONTENTS, CachedCode, SNAPSHOTS, VERIFIER, bytes_of, path_in};
use super::{Modules, code_name};
use crate::job::{built_in, is_reference};

const VERIFIER_DOMAIN: &str = "compute-host verifier code v1";

/// Returns the digest of a compiler's settings, if this CPU has that compiler.
pub fn settings_of(tier: CodeTier) -> Option<Digest> {
    Some(CompileEngine::new(tier).ok()?.settings_digest())
}

/// Returns the name of a verifier's code. `settings` are those of the optimising compiler, which
/// cover the version of the meter. A module that came metered has no gate.
pub fn verifier_code_name(
    module: &Digest,
    engine: EngineKind,
    settings: &Digest,
    gate: Option<&GateLimits>,
) -> Digest {
    let mut parts = vec![Digest::of(engine.full_name().as_bytes()), *settings, *module];
    parts.extend(gate.map(|gate| gate.digest()));
    let parts: Vec<u8> = parts.iter().flat_map(|part| *part.as_bytes()).collect();
    Digest::in_domain(VERIFIER_DOMAIN, &parts)
}

/// The places of code in a cache, for this program and one gate.
struct CodePaths<'a> {
    cache: &'a Path,
    gate: &'a GateLimits,
    optimised: Option<Digest>,
    baseline: Option<Digest>,
}

impl<'a> CodePaths<'a> {
    fn new(cache: &'a Path, gate: &'a GateLimits) -> Self {
        let optimised = settings_of(CodeTier::Optimised);
        let baseline = settings_of(CodeTier::Baseline);
        Self { cache, gate, optimised, baseline }
    }

    fn of_runs(&self, module: &Digest, settings: Option<Digest>) -> Option<PathBuf> {
        Some(path_in(self.cache, &code_name(module, &settings?, self.gate)))
    }

    fn all(&self, module: &Digest) -> impl Iterator<Item = PathBuf> {
        let of_runs = [self.optimised, self.baseline].map(|it| self.of_runs(module, it));
        let of_verifiers = EngineKind::ALL.map(|engine| {
            let name = verifier_code_name(module, engine, &self.optimised?, Some(self.gate));
            Some(path_in(&self.cache.join(VERIFIER), &name))
        });
        of_runs.into_iter().chain(of_verifiers).flatten()
    }

    /// Returns the path of baseline code that optimised code has replaced.
    fn superseded(&self, module: &Digest) -> Option<PathBuf> {
        self.of_runs(module, self.optimised).filter(|path| path.exists())?;
        self.of_runs(module, self.baseline)
    }
}

/// The code in the cache of a data directory at one moment.
pub struct CacheContents<'a> {
    paths: CodePaths<'a>,
    /// In the order of eviction: the code of verifiers first.
    files: Vec<CachedCode>,
    /// The module of each file that is not unused.
    modules: HashMap<PathBuf, Digest>,
    snapshots: Vec<CachedCode>,
    fetched: Vec<CachedCode>,
}

/// Result of a removal, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RemovedCode {
    pub freed_bytes: u64,
    /// Code that stays, because a running command maps it.
    pub in_use_bytes: u64,
}

impl<'a> CacheContents<'a> {
    /// Lists `cache`. The code of other modules than the `known` ones is unused.
    pub fn open(
        cache: &'a Path,
        gate: &'a GateLimits,
        known: impl IntoIterator<Item = Digest>,
    ) -> io::Result<Self> {
        let files = [code_files::list(&cache.join(VERIFIER))?, code_files::list(cache)?].concat();
        let paths = CodePaths::new(cache, gate);
        let mut modules = HashMap::new();
        for module in known {
            modules.extend(paths.all(&module).map(|path| (path, module)));
            if let Some(path) = paths.superseded(&module) {
                modules.remove(&path);
            }
        }
        let snapshots = code_files::list(&cache.join(SNAPSHOTS))?;
        let fetched = code_files::list(&cache.join(CONTENTS))?;
        Ok(Self { paths, files, modules, snapshots, fetched })
    }

    /// Returns the bytes of all code.
    pub fn bytes(&self) -> u64 {
        bytes_of(&self.files)
    }

    /// Returns the bytes of all stored snapshots.
    pub fn snapshot_bytes(&self) -> u64 {
        bytes_of(&self.snapshots)
    }

    /// Returns the bytes of the modules and assets that a member has fetched.
    pub fn fetched_bytes(&self) -> u64 {
        bytes_of(&self.fetched)
    }

    /// Returns the bytes of each known module that has code.
    pub fn bytes_by_module(&self) -> HashMap<Digest, u64> {
        let mut bytes = HashMap::<Digest, u64>::new();
        for code in &self.files {
            if let Some(module) = self.modules.get(&code.path) {
                let sum = bytes.entry(*module).or_default();
                *sum = sum.saturating_add(code.bytes);
            }
        }
        bytes
    }

    /// Removes unused code, and then evicts contents and code, and snapshots, above `bytes_max`.
    pub fn prune(self, bytes_max: u64) -> io::Result<RemovedCode> {
        let (used, unused): (Vec<_>, Vec<_>) =
            self.files.into_iter().partition(|code| self.modules.contains_key(&code.path));
        let used = [self.fetched, used].concat();
        let surplus = [&used, &self.snapshots].map(|files| code_files::surplus(files, bytes_max));
        let mut removed = remove(unused.iter().chain(surplus.into_iter().flatten()))?;
        for directory in ["", VERIFIER, SNAPSHOTS, CONTENTS] {
            removed.freed_bytes += code_files::remove_abandoned(&self.paths.cache.join(directory));
        }
        Ok(removed)
    }

    /// Removes the code of some modules.
    pub fn clean(self, modules: &[Digest]) -> io::Result<RemovedCode> {
        let paths: Vec<PathBuf> = modules.iter().flat_map(|it| self.paths.all(it)).collect();
        remove(self.files.iter().filter(|code| paths.contains(&code.path)))
    }
}

fn remove<'a>(files: impl Iterator<Item = &'a CachedCode>) -> io::Result<RemovedCode> {
    let mut removed = RemovedCode::default();
    for code in files {
        let sum = match code_files::remove(&code.path)? {
            true => &mut removed.freed_bytes,
            false => &mut removed.in_use_bytes,
        };
        *sum = sum.saturating_add(code.bytes);
    }
    Ok(removed)
}

impl Modules {
    /// Frees the code of a module that was removed from the store. A running guest is not affected.
    pub fn remove_code(&self, module: &Digest) {
        if built_in(module).is_some() || is_reference(module) {
            return;
        }
        self.programs.invalidate(module);
        let Some(code) = &self.code else { return };
        for path in CodePaths::new(code.cache(), &self.gate).all(module) {
            // A file that stays is unused, and `cache prune` reports why it cannot be removed.
            let _ = code_files::remove(&path);
        }
    }

    /// Returns the bytes of all code on disk. Lists the cache.
    pub fn cache_bytes(&self) -> u64 {
        let bytes = |directory: &Path| code_files::list(directory).map_or(0, |it| bytes_of(&it));
        let Some(code) = &self.code else { return 0 };
        bytes(code.cache()).saturating_add(bytes(&code.cache().join(VERIFIER)))
    }
}
