//! `RerunBatch`: consecutive jobs that one core runs again, with a process for each module.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tempfile::{NamedTempFile, TempPath};

use crate::evidence::HeldSlice;
use crate::outputs::TreeFiles;
use crate::report::fault;
use crate::v8::{V8, recheck_in_v8};
use compute_jobs::job::{Asset, RunSettings};
use compute_layout::Verdict;
use compute_proof::SliceProof;
use compute_rerun::{JobInputs, NamedGuest, RerunResult, SliceSource, Verifier, rerun_series};
use compute_sandbox::EngineKind;

/// Most jobs of a batch. With so many, the start of their process costs little.
const JOBS_MAX: usize = 256;

/// Most processes of a batch.
const SERIES_MAX: usize = 16;

/// Most claimed gas of a batch of several jobs: about a tenth of a second. So the cores share the
/// long jobs, and none of these delays an earlier verdict. No rerun goes far beyond its claim.
const GAS_MAX: u64 = 1 << 28;

/// Most bytes that the slices, arguments and outputs of several jobs have. A process opens all its
/// slices at its start, and keeps the short ones in memory.
const BYTES_MAX: u64 = 16 << 20;

/// Engines that check a proof.
#[derive(Clone)]
pub struct ProofEngines {
    pub own: Vec<EngineKind>,
    pub v8: bool,
}

impl ProofEngines {
    pub(crate) fn names(&self) -> impl Iterator<Item = &'static str> {
        self.own.iter().map(|engine| engine.name()).chain(self.v8.then_some(V8))
    }
}

/// All that a job reads.
pub struct HeldInputs {
    pub slice: HeldSlice,
    pub settings: RunSettings,
    pub timeout_ms: Option<u64>,
}

impl HeldInputs {
    /// Also returns the temporary file of the slice, if it needs one.
    pub fn open(&self) -> Result<(JobInputs, Option<TempPath>), Verdict> {
        let (path, copy) = match &self.slice {
            HeldSlice::File(path) => (path.clone(), None),
            HeldSlice::Made(write, _) => {
                let mut copy = NamedTempFile::new().map_err(fault)?;
                write(&mut copy).map_err(fault)?;
                (copy.path().to_owned(), Some(copy.into_temp_path()))
            }
        };
        let (slice, settings) = (SliceSource::File(path), self.settings.clone());
        Ok((JobInputs { slice, settings, timeout_ms: self.timeout_ms }, copy))
    }
}

pub struct BatchedJob {
    pub proof: SliceProof,
    pub guest: NamedGuest,
    /// The same for all jobs of a guest.
    pub engines: ProofEngines,
    pub inputs: HeldInputs,
    /// Set when an earlier job of the same proof has an objection.
    pub is_needless: Arc<AtomicBool>,
}

/// The files of the resulting tree if a job agrees with its proof.
pub type JobRerun = Result<Option<TreeFiles>, Verdict>;

#[derive(Default)]
pub struct RerunBatch {
    /// The jobs of each process, with their positions in the batch. No series is empty.
    series: Vec<Vec<(usize, BatchedJob)>>,
    jobs: usize,
    gas: u64,
    bytes: u64,
}

impl RerunBatch {
    pub const fn is_empty(&self) -> bool {
        self.jobs == 0
    }

    /// Returns whether the batch has reached a limit.
    pub const fn is_full(&self) -> bool {
        self.jobs >= JOBS_MAX || self.gas >= GAS_MAX || self.bytes >= BYTES_MAX
    }

    /// Returns whether a batch that is not full stays within its limits with `job`.
    pub fn has_room_for(&self, job: &BatchedJob) -> bool {
        self.gas.saturating_add(job.proof.claim().gas()) <= GAS_MAX
            && self.bytes.saturating_add(job.bytes()) <= BYTES_MAX
            && (self.series.len() < SERIES_MAX || self.series_of(job).is_some())
    }

    pub fn add(&mut self, mut job: BatchedJob) {
        self.gas = self.gas.saturating_add(job.proof.claim().gas());
        self.bytes = self.bytes.saturating_add(job.bytes());
        match self.series_of(&job).map(|index| &mut self.series[index]) {
            Some(series) => {
                // Each job may have its own copy of them.
                job.inputs.settings.assets.clone_from(&series[0].1.inputs.settings.assets);
                series.push((self.jobs, job));
            }
            None => self.series.push(vec![(self.jobs, job)]),
        }
        self.jobs += 1;
    }

    /// Jobs with other assets get another process, because a changed asset fails a whole process.
    fn series_of(&self, job: &BatchedJob) -> Option<usize> {
        self.series.iter().map(|series| &series[0].1).position(|first| {
            first.guest.digest == job.guest.digest && first.assets().eq(job.assets())
        })
    }

    /// Returns the result of each job, in the order in which they were added.
    pub fn run(self, verifier: &Verifier) -> Vec<JobRerun> {
        let left_out = Verdict::Unverifiable("the job did not run again".into());
        let mut results = vec![Err(left_out); self.jobs];
        for series in &self.series {
            let mut opened = Vec::new();
            for (position, job) in series.iter().filter(|(_, job)| job.is_needed()) {
                match job.inputs.open() {
                    Ok((inputs, copy)) => opened.push((*position, job, inputs, copy)),
                    Err(verdict) => results[*position] = Err(verdict),
                }
            }
            let BatchedJob { guest, engines, .. } = &series[0].1;
            let proofs = opened.iter().map(|(_, job, inputs, _)| (&job.proof, inputs));
            let reruns = rerun_series(verifier, guest, &Vec::from_iter(proofs), &engines.own);
            for ((position, job, inputs, _), rerun) in opened.iter().zip(reruns) {
                results[*position] = job.conclude(inputs, rerun);
            }
        }
        results
    }
}

impl BatchedJob {
    fn is_needed(&self) -> bool {
        !self.is_needless.load(Ordering::Relaxed)
    }

    fn assets(&self) -> impl Iterator<Item = impl PartialEq> {
        self.inputs.settings.assets.iter().map(|it: &Asset| (it.digest(), it.name()))
    }

    fn bytes(&self) -> u64 {
        let RunSettings { args, world, .. } = &self.inputs.settings;
        let texts = (args.len() + world.environment.len()) as u64;
        texts.saturating_add(self.proof.job().input.bytes).saturating_add(self.proof.output().bytes)
    }

    /// Runs the job in V8 too, if that is among the engines and the others agree.
    fn conclude(&self, inputs: &JobInputs, rerun: RerunResult) -> JobRerun {
        let path = |(name, digest)| (OsString::from_vec(name).into(), digest);
        let tree = rerun?.map(|run| run.files.into_iter().map(path).collect());
        if !self.engines.v8 {
            return Ok(tree);
        }
        match recheck_in_v8(&self.proof, self.guest.wasm(), inputs).unwrap_or_else(fault) {
            Verdict::Agree => Ok(tree),
            verdict => Err(verdict),
        }
    }
}
