//! `Verifier`: runs jobs in child processes, on code that is here or that they compile.

use std::path::PathBuf;
use std::sync::Arc;

use super::caches::{CodeAccess, CodeCaches, LONG_BYTES_MIN};
use super::child::{self, BrokenSeries, JobAnswer, SeriesEnd};
use super::guest::NamedGuest;
use super::messages::{EngineJob, EngineResult};
use super::series::{CodeSource, JobSeries};
use crate::base::process::cores;
use crate::job::Tenant;
use crate::modules::CompiledCode;
use crate::sandbox::{DecoderResources, EngineKind};

/// Bytes of a module from which optimising it takes many times as long as a usual run.
const BASELINE_BYTES_MIN: usize = 64 << 20;

/// Runs jobs on each engine, in confined processes.
pub struct Verifier {
    program: PathBuf,
    caches: CodeCaches,
    threads: usize,
}

impl Verifier {
    /// `program` must be the same binary as this `node`. Without `code`, each job compiles its
    /// module.
    pub fn new(program: impl Into<PathBuf>, code: Option<CompiledCode>) -> Self {
        Self::with_caches(program, CodeCaches::new(None, || code))
    }

    /// Creates a verifier that can also use the code of runs.
    pub fn with_caches(program: impl Into<PathBuf>, caches: CodeCaches) -> Self {
        Self { program: program.into(), caches, threads: 1 }
    }

    /// Lets each job compile, and evaluate a language model, on all cores.
    pub fn on_all_cores(self) -> Self {
        Self { threads: cores().min(DecoderResources::THREADS_MAX), ..self }
    }

    /// Returns the default engine for the proofs of `guest`: the fastest one whose code is here.
    pub fn engine_for(&self, guest: &NamedGuest) -> EngineKind {
        let to_compile = match guest.wasm().len() {
            BASELINE_BYTES_MIN.. => EngineKind::Winch,
            _ => EngineKind::Cranelift,
        };
        self.caches.best_engine(&guest.module).unwrap_or(to_compile)
    }

    /// Returns the result of each run, with the memory if it was requested. If the process fails,
    /// there is only one result.
    pub fn run(&self, job: &EngineJob) -> Vec<JobAnswer> {
        let end = self.run_in_one_process(std::slice::from_ref(job));
        end.unwrap_or_else(|broken| vec![(broken.failure, None)])
    }

    /// Runs jobs of one module and engine in one process, and returns the result of each. Each job
    /// has one run, and either all vary code, or none does.
    ///
    /// If the process fails, the running job runs again alone, because another job may be the
    /// cause. A new process runs the remaining jobs.
    pub fn run_series(&self, jobs: &[EngineJob]) -> Vec<JobAnswer> {
        let mut answers = Vec::new();
        while let Some(left @ [_, _, ..]) = jobs.get(answers.len()..) {
            match self.run_in_one_process(left) {
                Ok(all) => answers.extend(all),
                Err(broken) => {
                    answers.extend(broken.answers);
                    answers.extend(jobs.get(answers.len()).into_iter().flat_map(|it| self.run(it)));
                }
            }
        }
        answers.extend(jobs.get(answers.len()).into_iter().flat_map(|last| self.run(last)));
        answers
    }

    fn run_in_one_process(&self, jobs: &[EngineJob]) -> SeriesEnd {
        let EngineJob { module, engine, variation, .. } = &jobs[0];
        let module = if variation.varies_code() { module.varied() } else { &**module };
        let series = |source, wasm| self.series(jobs, source, wasm);
        // Of several threads that find no code, one compiles, and the others then find its code.
        let mut turn = Some(module.turn_to_compile(*engine));
        // Another process may replace a mapped file, and its file system may forbid execution.
        for access in [CodeAccess::InPlace, CodeAccess::Copied] {
            let Some(code) = self.caches.find(module, *engine, access) else { break };
            turn = None;
            let series = series(CodeSource::File(code.purpose), [].into());
            let end = child::run(&self.program, &series, Some(&code.file), drop);
            if code.file.check().is_ok() && !child::has_refused_code(&end) {
                return end;
            }
            module.code.lock().remove(engine);
        }
        let metered = module.metered().map_err(|error| BrokenSeries {
            answers: Vec::new(),
            failure: EngineResult::engine_failed(error.to_string()),
        })?;
        let Some((cache, name)) = self.caches.own_entry(module, *engine) else {
            drop(turn);
            let series = series(CodeSource::Module { returns_code: false }, metered);
            return child::run(&self.program, &series, None, drop);
        };
        let series = series(CodeSource::Module { returns_code: true }, metered);
        child::run(&self.program, &series, None, |code| {
            cache.store(&name, &code, &Tenant::OWNER);
            drop(turn);
        })
    }

    /// Runs a job on code that records its stack. No cache has such code.
    pub(super) fn run_for_backtrace(&self, job: &EngineJob) -> Option<EngineResult> {
        let wasm = job.module.wasm[..].into();
        let series = self.series(std::slice::from_ref(job), CodeSource::Unmetered, wasm);
        match child::run(&self.program, &series, None, drop) {
            Ok(mut answers) => answers.pop().map(|(result, _)| result),
            Err(broken) => Some(broken.failure),
        }
    }

    fn series<'a>(
        &self,
        jobs: &'a [EngineJob],
        source: CodeSource,
        wasm: Arc<[u8]>,
    ) -> JobSeries<'a> {
        let threads = if jobs[0].module.wasm.len() >= LONG_BYTES_MIN { self.threads } else { 1 };
        JobSeries { jobs: jobs.into(), source, wasm, threads }
    }
}
