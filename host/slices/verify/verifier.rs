//! `Verifier`: runs jobs in child processes, and keeps the code that they compiled.

use std::path::PathBuf;
use std::sync::LazyLock;

use super::child::{self, JobAnswer};
use super::job::EngineJob;
use crate::digest::{Digest, Hasher};
use crate::job::Tenant;
use crate::modules::CompiledCode;
use crate::sandbox::EngineKind;

/// Metered modules from this length on, in bytes, are worth a file. A shorter one compiles in a
/// tenth of a second.
const KEPT_BYTES_MIN: usize = 64 << 10;

/// Opens the cache of code, if there can be one.
pub type CodeOpener = Box<dyn FnOnce() -> Option<CompiledCode> + Send>;

/// Runs jobs on each engine, in a confined process for each job.
pub struct Verifier {
    program: PathBuf,
    code: LazyLock<Option<CompiledCode>, CodeOpener>,
}

impl Verifier {
    /// `program` must be the same binary as this `node`. Without `code`, each job compiles its
    /// module.
    pub fn new(program: impl Into<PathBuf>, code: Option<CompiledCode>) -> Self {
        Self::opening(program, Box::new(|| code))
    }

    /// Does the same, but opens the cache only when a module is worth it.
    pub fn opening(program: impl Into<PathBuf>, open: CodeOpener) -> Self {
        Self { program: program.into(), code: LazyLock::new(open) }
    }

    /// Returns the result of each run, with the memory if it was requested.
    pub(super) fn run(&self, job: &EngineJob) -> Vec<JobAnswer> {
        let is_kept = job.engine != EngineKind::Wasmi && job.module.len() >= KEPT_BYTES_MIN;
        let Some(files) = is_kept.then(|| self.code.as_ref()).flatten() else {
            return child::run(&self.program, job).0;
        };
        let name = code_name(job);
        let code = files.read(&name, &Tenant::OWNER).map(|code| code.bytes().into());
        let (answers, compiled) =
            child::run(&self.program, &EngineJob { code, returns_code: true, ..job.clone() });
        if let Some(compiled) = compiled {
            files.store(&name, &compiled, &Tenant::OWNER);
        }
        answers
    }
}

/// Names the code of a module for one engine. An engine refuses code for other settings or another
/// CPU, and then its process compiles the module again.
fn code_name(job: &EngineJob) -> Digest {
    let mut hasher = Hasher::default();
    hasher.update(job.engine.full_name().as_bytes());
    hasher.update(Digest::of(&job.module).as_bytes());
    hasher.finish()
}
