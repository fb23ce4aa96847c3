//! Failed compilations that are remembered and not tried again. Until they are forgotten, no client
//! can use up a core with the module.

use std::sync::Arc;
use std::time::Duration;

use compute_base::digest::Digest;
use compute_sandbox::{NotAModule, SandboxError};
use moka::sync::Cache;

use super::ModulesError;

/// Maximum number of modules of each kind.
const FAILURES_MAX: u64 = 10_000;
const EXPIRES_AFTER: Duration = Duration::from_secs(60);

pub struct KnownFailures {
    /// Verdicts of the compiler, which do not expire.
    verdicts: Cache<Digest, Arc<ModulesError>>,
    /// Failures of the host.
    of_host: Cache<Digest, Arc<ModulesError>>,
}

impl Default for KnownFailures {
    fn default() -> Self {
        // No owner: what is displaced costs another compilation, in its tenant's turn.
        let of_host = Cache::builder().max_capacity(FAILURES_MAX).time_to_live(EXPIRES_AFTER);
        Self { verdicts: Cache::new(FAILURES_MAX), of_host: of_host.build() }
    }
}

impl KnownFailures {
    pub fn check(&self, module: &Digest) -> Result<(), Arc<ModulesError>> {
        self.verdicts.get(module).or_else(|| self.of_host.get(module)).map_or(Ok(()), Err)
    }

    /// Remembers the error of a compilation, unless another attempt may succeed at once.
    pub fn note(&self, module: Digest, error: Arc<ModulesError>) -> Arc<ModulesError> {
        let failures = match *error {
            ModulesError::Sandbox(SandboxError::Compile(_)) => &self.verdicts,
            ModulesError::Sandbox(
                SandboxError::Compiler(_) | SandboxError::CompileLimit { .. },
            )
            | ModulesError::NotAModule(NotAModule::TextLimit(_)) => &self.of_host,
            _ => return error,
        };
        failures.insert(module, error.clone());
        error
    }
}
