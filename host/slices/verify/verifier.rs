//! `Verifier`: runs jobs in child processes, and keeps the code that they compiled.

use std::path::PathBuf;
use std::sync::LazyLock;

use super::child::{self, JobAnswer};
use super::guest::{CodeOpener, NamedGuest};
use super::job::{EngineJob, JobSeries};
use crate::base::process::cores;
use crate::digest::{Digest, Hasher};
use crate::job::Tenant;
use crate::modules::CompiledCode;
use crate::sandbox::{DecoderResources, EngineKind};

/// Metered modules from this length on, in bytes, are worth a file and threads. A shorter one
/// compiles in a tenth of a second.
const KEPT_BYTES_MIN: usize = 64 << 10;

/// Bytes of a module from which optimising it takes many times as long as a usual run.
const BASELINE_BYTES_MIN: usize = 64 << 20;

/// Runs jobs on each engine, in confined processes.
pub struct Verifier {
    program: PathBuf,
    code: LazyLock<Option<CompiledCode>, CodeOpener>,
    threads: usize,
}

impl Verifier {
    /// `program` must be the same binary as this `node`. Without `code`, each job compiles its
    /// module.
    pub fn new(program: impl Into<PathBuf>, code: Option<CompiledCode>) -> Self {
        Self::opening(program, Box::new(|| code))
    }

    /// Does the same, but opens the cache only when a module is worth it.
    pub fn opening(program: impl Into<PathBuf>, open: CodeOpener) -> Self {
        Self { program: program.into(), code: LazyLock::new(open), threads: 1 }
    }

    /// Lets each job compile, and evaluate a language model, on all cores.
    pub fn on_all_cores(self) -> Self {
        Self { threads: cores().min(DecoderResources::THREADS_MAX), ..self }
    }

    /// Returns the default engine for the proofs of `guest`.
    pub fn engine_for(&self, guest: &NamedGuest) -> EngineKind {
        match guest.wasm().len() {
            BASELINE_BYTES_MIN.. => EngineKind::Winch,
            _ => EngineKind::Cranelift,
        }
    }

    /// Returns the result of each run, with the memory if it was requested.
    pub(super) fn run(&self, job: &EngineJob) -> Vec<JobAnswer> {
        self.run_series(std::slice::from_ref(job))
    }

    /// Runs jobs of one module and engine in one process. If that fails, there is only one result.
    pub(super) fn run_series(&self, jobs: &[EngineJob]) -> Vec<JobAnswer> {
        let Some(job) = jobs.first() else { return Vec::new() };
        let is_long = job.module.len() >= KEPT_BYTES_MIN;
        let threads = if is_long { self.threads } else { 1 };
        let series = JobSeries { jobs: jobs.into(), code: None, returns_code: false, threads };
        let is_kept = is_long && job.engine != EngineKind::Wasmi;
        let Some(files) = is_kept.then(|| self.code.as_ref()).flatten() else {
            return child::run(&self.program, &series).0;
        };
        let name = code_name(job);
        let kept = files.read(&name, &Tenant::OWNER);
        let code = kept.as_ref().map(|code| code.bytes().into());
        let (answers, compiled) =
            child::run(&self.program, &JobSeries { code, returns_code: true, ..series });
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
