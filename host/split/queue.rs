//! Split jobs as a kind of task.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;
use std::time::Duration;

use prometheus::Registry;
use serde::{Deserialize, Serialize};

use crate::checks::digest_of_file;
use crate::driver::PartEvent;
use crate::job::SplitResult;
use crate::part_files::PartFiles;
use crate::proof::SplitProof;
use crate::recipe::{Piece, Recipe};
use crate::request::{CutChoice, FinishedSplit, SplitError, SplitOrder, SplitPlace};
use crate::tasks::{
    PartsAttempt, PartsKind, PartsOutcome, PartsResult, PartsWork, TaskDirectory, bounded_notes,
    write_durably,
};
use compute_base::blocking::blocking;
use compute_base::digest::{Digest, Hasher};
use compute_base::private_file;
use compute_base::storage::{StorageError, if_exists};
use compute_interface::metrics::register_gauge;
use compute_jobs::job::{JobSpec, LimitsChoice, Policy, Reuse, RunOptions, Workload, built_in};
use compute_proof::{Blob, SliceProof};
use compute_runner::WorkloadRunner;
use compute_sandbox::Priority;
use compute_sandbox::limits::Limits;
use compute_tasks::queue::{Queue, QueueError, QueueStats, RetryError, TaskId, TaskStoreError};
use compute_tasks::slice_tasks::{TaskWorkload, encode_arguments, job_bytes, read_arguments};

/// Start of the notes that are warnings. The lines of a guest start with its step.
pub const WARNING: &str = "warning: ";

pub type SplitKind = PartsKind<SplitWork>;
pub type SplitQueue = Queue<SplitKind>;

pub struct SplitWork {
    pub runner: WorkloadRunner,
    /// Longest content of a compressed input.
    pub content_bytes_max: u64,
}

/// A [`SplitOrder`] in the record of a task.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StoredSplit {
    /// Digest of the input as it was sent.
    pub source: Digest,
    cut: CutChoice,
    map: StoredStep,
    reduce: Option<StoredStep>,
    no_cache: bool,
    timeout: Option<Duration>,
    policy: Policy,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct StoredStep {
    workload: TaskWorkload,
    limits: Limits,
    /// The file in `job/` that has the arguments, the assets and the world.
    settings: Blob,
}

impl PartsWork for SplitWork {
    const NAME: &str = "split";
    const TABLE: &str = "splits";
    const BYTES_KEY: &str = "splits.bytes_max";
    const TOO_LARGE: &str = "too_large";
    const OUTPUT_NAME: &str = "output";

    type Job = SplitOrder;
    type Request = StoredSplit;

    fn admit(order: &SplitOrder) -> Result<u64, QueueError> {
        order.steps().try_for_each(|step| step.settings.check()).map_err(QueueError::Job)?;
        Ok(order.steps().map(|step| job_bytes(&step.settings)).sum())
    }

    fn save(order: SplitOrder, source: Digest, files: &TaskDirectory) -> io::Result<StoredSplit> {
        private_file::make_directory(&files.job())?;
        StoredSplit::new(&order, source, |name, step| {
            write_pieces(&files.job().join(name), &encode_arguments(&step.settings))
        })
    }

    /// Parts with known results need no run.
    fn restore(
        id: &TaskId,
        stored: StoredSplit,
        files: &TaskDirectory,
        limits: LimitsChoice,
    ) -> Result<SplitOrder, RetryError> {
        let order = stored.read(files).map_err(StorageError::at(&files.job()));
        let damaged = TaskStoreError::TaskDamaged { id: *id };
        let mut order = order.map_err(TaskStoreError::from)?.ok_or(damaged)?;
        order.map.settings.limits = limits.limits_or(order.map.settings.limits);
        let timeout = limits.timeout_ms.map(Duration::from_millis);
        order.options.timeout = timeout.or(order.options.timeout);
        // The limits were checked for the map step, and a built-in workload may have higher ones.
        if let Some(reduce) = &mut order.reduce
            && built_in(&order.map.workload.digest()).is_none()
        {
            reduce.settings.limits.gas = reduce.settings.limits.gas.max(limits.gas.unwrap_or(0));
        }
        Ok(order)
    }

    fn signed_for_members(path: &Path, runner: &WorkloadRunner) -> Option<Vec<u8>> {
        let mut proof = SplitProof::read(path).ok()?;
        let jobs = proof.parts.iter_mut().chain(&mut proof.reduce);
        runner.sign_for_members(jobs).then(|| proof.to_bytes().ok())?
    }

    fn job_proofs(path: &Path) -> anyhow::Result<Vec<SliceProof>> {
        let proof = SplitProof::read(path)?;
        Ok(proof.parts.into_iter().chain(proof.reduce).collect())
    }

    fn workload(stored: &StoredSplit) -> Workload {
        stored.map.workload.into()
    }

    async fn run(
        &self,
        stored: StoredSplit,
        attempt: &PartsAttempt<'_>,
    ) -> anyhow::Result<PartsOutcome> {
        let files = attempt.files.clone();
        let Some(mut order) = blocking(move || stored.read(&files)).await?? else {
            let message = "the stored input of the task is damaged; submit the job again";
            return Ok(PartsOutcome::failed("task_damaged", message, ""));
        };
        order.options.tenant = attempt.tenant().clone();
        self.run_order(&order, attempt).await.or_else(|error| {
            let error: SplitError = error.downcast()?;
            let (code, log) = match &error {
                SplitError::Refused(problem) => (problem.code(), &[][..]),
                SplitError::Guest { result, .. } => ("guest_failed", &result.log[..]),
            };
            Ok(PartsOutcome::failed(code, &error.to_string(), &String::from_utf8_lossy(log)))
        })
    }
}

impl SplitWork {
    async fn run_order(
        &self,
        order: &SplitOrder,
        attempt: &PartsAttempt<'_>,
    ) -> anyhow::Result<PartsOutcome> {
        let files = attempt.files.clone();
        let choice = order.cut;
        let bytes_max = self.content_bytes_max;
        let prepare = move || {
            // A killed process may have left the content of a compressed input.
            let directory = files.scratch().join("content");
            if_exists(fs::remove_dir_all(&directory))?;
            private_file::make_directory(&directory)?;
            let parts = PartFiles::open(&files.scratch(), &Digest::of(b""))?;
            let mut content_bytes = 0;
            let input = choice.apply(&files.source(), &directory, bytes_max, |bytes| {
                content_bytes = bytes;
                Ok(())
            })?;
            anyhow::Ok((input, content_bytes, parts))
        };
        let (input, content_bytes, files) = blocking(prepare).await??;
        let report = |mut event| {
            if let PartEvent::Stored { bytes } = &mut event {
                *bytes += content_bytes;
            }
            attempt.report(event);
        };
        let place = SplitPlace {
            runner: &self.runner,
            files,
            parts_ahead: attempt.parts_ahead,
            bytes_max: attempt.bytes_max,
            report: &report,
            check_bytes: &|_| Ok(()),
        };
        let finished = order.run(input, place).await?;
        Ok(tokio::task::block_in_place(|| write_result(finished, &attempt.files))?)
    }
}

impl StoredSplit {
    /// Returns the record of a job that is done, and so needs no files of its steps.
    pub(crate) fn of_finished(order: &SplitOrder, source: Digest) -> io::Result<Self> {
        Self::new(order, source, |_, _| Ok(Blob { blake3: Digest::of(b""), bytes: 0 }))
    }

    fn new(
        SplitOrder { cut, map, reduce, options }: &SplitOrder,
        source: Digest,
        write: impl Fn(&str, &JobSpec) -> io::Result<Blob>,
    ) -> io::Result<Self> {
        let step = |name, job: &JobSpec| -> io::Result<_> {
            let workload = TaskWorkload::from(&job.workload);
            Ok(StoredStep { workload, limits: job.settings.limits, settings: write(name, job)? })
        };
        Ok(Self {
            source,
            cut: *cut,
            map: step("map", map)?,
            reduce: reduce.as_ref().map(|job| step("reduce", job)).transpose()?,
            no_cache: options.reuse == Reuse::Never,
            timeout: options.timeout,
            policy: options.policy.clone(),
        })
    }

    /// Returns the order, without its tenant; `None` if a file differs from what was accepted.
    fn read(self, files: &TaskDirectory) -> io::Result<Option<SplitOrder>> {
        let step = |name: &str, step: StoredStep| -> io::Result<_> {
            let settings = read_arguments(&files.job().join(name), step.settings, step.limits)?;
            Ok(settings.map(|settings| JobSpec { workload: step.workload.into(), settings }))
        };
        let map = step("map", self.map)?;
        let reduce = self.reduce.map_or(Ok(None), |reduce| step("reduce", reduce))?;
        let is_whole = reduce.is_some() == self.reduce.is_some()
            && digest_of_file(&File::open(files.source())?)? == self.source;
        let options = RunOptions {
            reuse: if self.no_cache { Reuse::Never } else { Reuse::Allowed },
            timeout: self.timeout,
            policy: self.policy,
            priority: Priority::Background,
            ..RunOptions::default()
        };
        Ok(map.filter(|_| is_whole).map(|map| SplitOrder { cut: self.cut, map, reduce, options }))
    }
}

/// Returns the outcome of a job when its files are on disk.
pub fn write_result(finished: FinishedSplit, files: &TaskDirectory) -> io::Result<PartsOutcome> {
    let SplitResult { proof, joined, reduced } = finished.result;
    let joined = File::open(joined)?;
    let whole = Recipe(vec![Piece::Range { offset: 0, bytes: joined.metadata()?.len() }]);
    let copy = |path: &Path| write_durably(path, |to| whole.write(&joined, to));
    let warnings = finished.warnings.iter().map(|warning| format!("{WARNING}{warning}"));
    Ok(PartsOutcome::Done(PartsResult {
        units: proof.parts.len() as u64,
        part_outputs: reduced.as_ref().map(|_| copy(&files.part_outputs())).transpose()?,
        output: match reduced {
            Some(reduced) => write_pieces(&files.output(), &[reduced])?,
            None => copy(&files.output())?,
        },
        proof: files.write_proof(&proof.to_bytes()?)?,
        notes: bounded_notes(warnings.chain(finished.log)),
    }))
}

fn write_pieces(path: &Path, pieces: &[impl AsRef<[u8]>]) -> io::Result<Blob> {
    write_durably(path, |to| {
        let mut hasher = Hasher::default();
        let mut bytes = 0;
        for piece in pieces.iter().map(AsRef::as_ref) {
            to.write_all(piece)?;
            hasher.update(piece);
            bytes += piece.len() as u64;
        }
        Ok((hasher.finish(), bytes))
    })
}

compute_interface::metrics! {
    SPLITS: Gauge "node_splits" ["state"], "queued split jobs by state: `waiting` or `running`";
    SPLIT_BYTES: Gauge "node_splits_bytes" [],
        "bytes of their inputs, of their parts, and of inputs being sent";
    FINISHED_BYTES: Gauge "node_splits_finished_bytes" [],
        "bytes kept for clients: results of split jobs, and the inputs of failed ones";
}

/// Registers the present figures.
pub fn read_metrics(queue: &SplitQueue, registry: &Registry) {
    let QueueStats { waiting, running, bytes, output_bytes } = queue.depth();
    let jobs = [(&["waiting"][..], waiting as f64), (&["running"], running as f64)];
    register_gauge(registry, &SPLITS, jobs);
    register_gauge(registry, &SPLIT_BYTES, [(&[], bytes as f64)]);
    register_gauge(registry, &FINISHED_BYTES, [(&[], output_bytes as f64)]);
}
