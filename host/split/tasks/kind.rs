//! `PartsKind`: a kind of task that runs many jobs, and stores one output and one proof.

use std::fmt::Debug;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::files::{TaskDirectory, check_file};
use super::progress::PartsProgress;
use super::quota::PartsQuota;
use super::store::PartsStore;
use super::task::{PartsOutcome, PartsResult, PartsTask};
use crate::driver::{PartEvent, ResultTooLarge};
use compute_base::blocking::blocking;
use compute_base::digest::Digest;
use compute_base::semaphore::PermitRule;
use compute_base::storage::{StagedFile, StorageError};
use compute_base::tenant::Tenant;
use compute_base::time::system_clock;
use compute_interface::disk::of_storage;
use compute_interface::negotiate::BYTES;
use compute_interface::problem::HttpProblem;
use compute_interface::response::{ContentLocation, ImmutableContent};
use compute_jobs::job::{LimitsChoice, Slice, Workload};
use compute_proof::{Blob, SliceProof};
use compute_runner::batch::{BatchError, Failure};
use compute_runner::{RecordedResult, TenantEvidence, WorkloadRunner};
use compute_tasks::queue::{
    ActiveTask, AttemptError, InfoOf, InputLimit, NewTask, Queue, QueueCapacity, QueueError,
    RetryError, TaskId, TaskKind, TaskStoreError,
};
use compute_tasks::runs::{ListedEnd, ListedKind, TaskFile};

/// Tasks of one token that run at once: while one is in its last step, the parts of the next keep
/// all cores busy.
const TASKS_AT_ONCE: usize = 2;
/// The same for all tokens together. Each task has several files open.
const TASKS_OF_ALL: usize = 20;
/// Most further tasks in a cluster. They are few, because each may have parts for all its cores.
const CLUSTER_TASKS_MAX: usize = 6;

/// Parts of a task that run or wait for each job at once, so that no core waits for the next slice.
const PARTS_FOR_JOB: usize = 2;

/// Most such parts, besides those for the cores of a cluster. Each has its slice on disk.
const PARTS_AHEAD_MAX: usize = 64;

/// Bytes by which the media type of an output is recognised.
const HEAD_BYTES: usize = 16;

/// The part of a kind that differs between videos and split jobs. See [`TaskKind`] for the items
/// of the same names.
pub trait PartsWork: Send + Sync + 'static {
    const NAME: &str;
    const TABLE: &str;
    /// The key in the config that limits an input.
    const BYTES_KEY: &str;
    /// Code of the error for a result above its quota.
    const TOO_LARGE: &str;
    /// Name of the output in the directory of a task.
    const OUTPUT_NAME: &str;

    type Job;
    /// The job in the record of a task, which has at most 4 KiB.
    type Request: Clone + Debug + Serialize + DeserializeOwned + Send + Sync;

    fn admit(_job: &Self::Job) -> Result<u64, QueueError> {
        Ok(0)
    }

    /// Makes those parts of a job durable that its record has no room for.
    fn save(job: Self::Job, source: Digest, files: &TaskDirectory) -> io::Result<Self::Request>;

    /// Returns the job for a retry.
    fn restore(
        id: &TaskId,
        request: Self::Request,
        files: &TaskDirectory,
        limits: LimitsChoice,
    ) -> Result<Self::Job, RetryError>;

    fn workload(request: &Self::Request) -> Workload;

    /// Returns the media type of a result by its first bytes, if the node knows what it is.
    fn media_type(_head: &[u8]) -> Option<&'static str> {
        None
    }

    /// Returns a stored proof with the node's signature in place of those of members, which
    /// releases up to 0.4.0 stored. Returns `None` if it has none, or is unreadable.
    fn signed_for_members(_path: &Path, _runner: &WorkloadRunner) -> Option<Vec<u8>> {
        None
    }

    /// Returns the proofs of all jobs in a stored proof.
    fn job_proofs(path: &Path) -> anyhow::Result<Vec<SliceProof>>;

    /// Runs a task, and makes its files durable.
    fn run(
        &self,
        request: Self::Request,
        attempt: &PartsAttempt<'_>,
    ) -> impl Future<Output = anyhow::Result<PartsOutcome>> + Send;
}

pub struct PartsAttempt<'a> {
    task: &'a ActiveTask<Arc<PartsProgress>>,
    pub files: TaskDirectory,
    pub parts_ahead: usize,
    /// Most bytes of the result.
    pub bytes_max: u64,
}

impl PartsAttempt<'_> {
    pub const fn tenant(&self) -> &Tenant {
        &self.task.tenant
    }

    /// Shows progress to clients, and counts temporary files for the tenant.
    pub fn report(&self, event: PartEvent) {
        self.task.progress.report(event);
        if let PartEvent::Stored { bytes } = event {
            self.task.set_scratch_bytes(bytes);
        }
    }
}

pub struct PartsKind<W: PartsWork> {
    pub work: W,
    pub store: PartsStore<W::Request>,
    /// Parts of one task that run or wait.
    pub(crate) parts_ahead: usize,
}

impl<W: PartsWork> PartsKind<W> {
    /// Opens or creates a queue in `directory`. No other process may have it open. `jobs` run at
    /// once, here or on other machines.
    pub fn open_queue(
        work: W,
        directory: PathBuf,
        runner: WorkloadRunner,
        jobs: usize,
        quota: PartsQuota,
    ) -> Result<Arc<Queue<Self>>, StorageError> {
        let (store, waiting) = PartsStore::open(directory, W::OUTPUT_NAME, quota)?;
        let capacity = QueueCapacity {
            entries_max: quota.entries_max,
            bytes_max: quota.bytes_max,
            active: PermitRule::PerOwner { permits: TASKS_AT_ONCE, total: TASKS_OF_ALL },
            cluster_max: CLUSTER_TASKS_MAX,
        };
        let parts_ahead = jobs.saturating_mul(PARTS_FOR_JOB).min(PARTS_AHEAD_MAX);
        Ok(Queue::new(Self { work, store, parts_ahead }, waiting, capacity, runner, system_clock))
    }

    /// Stops a task of `tenant` and deletes all its files, even if the caller leaves.
    pub async fn remove(
        queue: Arc<Queue<Self>>,
        tenant: Tenant,
        id: TaskId,
    ) -> Result<(), HttpProblem> {
        let remove = async move {
            queue.kind().store.forget_unfinished(&id);
            queue.cancel(&tenant, &id).await?;
            let removed = blocking(move || queue.kind().store.remove(&id)).await?;
            removed.map_err(|error| of_storage("store", &error))
        };
        tokio::spawn(remove).await?
    }

    /// Opens the joined outputs of the parts, if the task has ended with them.
    pub fn open_part_outputs(&self, id: &TaskId) -> Result<Option<ImmutableContent>, HttpProblem> {
        let ending = self.store.task(id).and_then(|task| task.ending);
        let Some(PartsOutcome::Done(result)) = ending else { return Ok(None) };
        let path = self.store.files(id).part_outputs();
        result.part_outputs.map(|blob| open_content::<W>(&path, blob)).transpose()
    }

    /// Returns the message for a result above the quota.
    pub(crate) fn too_large(&self) -> String {
        format!(
            "the result has more than the {} bytes that `{}.finished_bytes_max` in config.toml \
            allows; ask for a smaller one",
            self.store.quota.finished_bytes_max,
            W::TABLE
        )
    }

    /// Tells a failure of the host from one of the task.
    fn attempt_error(&self, id: &TaskId, error: &anyhow::Error) -> AttemptError {
        if error.is::<ResultTooLarge>() {
            return AttemptError::of_task(W::TOO_LARGE, self.too_large());
        }
        if let Some(error) = error.downcast_ref() {
            return AttemptError::of_run(id, error);
        }
        let is_of_host = error.chain().any(|cause| {
            cause.is::<io::Error>()
                || cause.is::<StorageError>()
                || cause.is::<BatchError>()
                || cause.is::<Failure>()
        });
        match is_of_host {
            true => AttemptError::of_host("store", format!("{error:#}")),
            false => AttemptError::of_task("guest_failed", format!("{error:#}")),
        }
    }
}

impl<W: PartsWork> TaskKind for PartsKind<W> {
    const NAME: &'static str = W::NAME;
    const TABLE: &'static str = W::TABLE;
    const RESUMES: bool = true;

    type Job = W::Job;
    type Staged = StagedFile;
    type Task = PartsTask<W::Request>;
    type Progress = Arc<PartsProgress>;
    type Outcome = PartsOutcome;
    /// An attempt writes the output itself.
    type Output = ();

    fn input_limit(&self, share: u64) -> InputLimit {
        InputLimit { bytes: share, key: W::BYTES_KEY, code: "too_large" }
    }

    fn admit(job: &W::Job) -> Result<u64, QueueError> {
        W::admit(job)
    }

    fn stage(&self) -> Result<StagedFile, TaskStoreError> {
        Ok(self.store.staging.stage()?)
    }

    fn write(&self, staged: &mut StagedFile, bytes: &[u8]) -> Result<(), TaskStoreError> {
        Ok(staged.write(bytes)?)
    }

    fn accept(&self, new: &NewTask, job: W::Job, input: StagedFile) -> Result<u64, TaskStoreError> {
        let source = input.finish()?;
        let digest = source.digest();
        Ok(self.store.accept(new, source, |files| W::save(job, digest, files))?)
    }

    fn read(&self, tenant: &Tenant, id: &TaskId) -> Result<Option<InfoOf<Self>>, TaskStoreError> {
        Ok(self.store.task(id).filter(|known| known.task.tenant() == *tenant))
    }

    async fn attempt(
        &self,
        task: &ActiveTask<Arc<PartsProgress>>,
    ) -> Result<(PartsOutcome, ()), AttemptError> {
        let known = self.store.task(&task.id).ok_or_else(|| AttemptError::damaged(&task.id))?;
        let bytes_max = self.store.quota.finished_bytes_max;
        let files = self.store.files(&task.id);
        let (source, digest) = (files.source(), known.task.source);
        match blocking(move || check_file(&source, digest)).await {
            Ok(Ok(())) => {}
            Ok(Err(StorageError::Failed { .. })) => return Err(AttemptError::damaged(&task.id)),
            Ok(Err(error)) => return Err(AttemptError::of_host("store", error.to_string())),
            Err(error) => return Err(AttemptError::of_host("store", error.to_string())),
        }
        let attempt = PartsAttempt { task, files, parts_ahead: self.parts_ahead, bytes_max };
        match self.work.run(known.task.request, &attempt).await {
            Ok(outcome) if outcome.bytes() <= bytes_max => Ok((outcome, ())),
            Ok(_) => Err(AttemptError::of_task(W::TOO_LARGE, self.too_large())),
            Err(error) => Err(self.attempt_error(&task.id, &error)),
        }
    }

    fn failure(code: &str, message: &str) -> PartsOutcome {
        PartsOutcome::failed(code, message, "")
    }

    fn finish(
        &self,
        id: &TaskId,
        outcome: &PartsOutcome,
        _: Option<&()>,
    ) -> Result<PartsOutcome, TaskStoreError> {
        self.store.finish(id, outcome)?;
        match outcome {
            PartsOutcome::Done(PartsResult { output, .. }) => {
                tracing::debug!(task = %id, kind = W::NAME, bytes = output.bytes, "task ended");
            }
            PartsOutcome::Failed { code, message, .. } => {
                tracing::debug!(task = %id, kind = W::NAME, code, reason = ?message, "task failed");
            }
        }
        Ok(outcome.clone())
    }

    /// Nothing of the task stays.
    fn abandon(&self, id: &TaskId) {
        self.store.forget_unfinished(id);
    }

    fn kept_input(&self, id: &TaskId, limits: LimitsChoice) -> Result<(W::Job, Slice), RetryError> {
        let known = self.store.task(id).ok_or(RetryError::NoSuchTask(*id))?;
        let files = self.store.files(id);
        check_file(&files.source(), known.task.source).map_err(TaskStoreError::from)?;
        let job = W::restore(id, known.task.request, &files, limits)?;
        Ok((job, Slice::from_file(files.source(), u64::MAX)?))
    }

    fn held_bytes(&self) -> u64 {
        self.store.held_bytes()
    }
}

impl<W: PartsWork> ListedKind for PartsKind<W> {
    fn ended(&self, tenant: &Tenant, before: u64, max: usize) -> Vec<(u64, TaskId)> {
        self.store.ended(tenant, before, max)
    }

    fn count_ended(&self, tenant: &Tenant) -> usize {
        self.ended(tenant, u64::MAX, usize::MAX).len()
    }

    fn forget_ended(&self, tenant: &Tenant) -> Result<(), TaskStoreError> {
        let ended = self.ended(tenant, u64::MAX, usize::MAX);
        Ok(ended.iter().try_for_each(|(_, id)| self.store.remove(id))?)
    }

    fn workload(task: &PartsTask<W::Request>) -> Workload {
        W::workload(&task.request)
    }

    fn is_withdrawn(
        &self,
        id: &TaskId,
        outcome: &PartsOutcome,
        evidence: &TenantEvidence,
    ) -> Result<bool, StorageError> {
        let PartsOutcome::Done(_) = outcome else { return Ok(false) };
        let path = self.store.files(id).proof();
        let proofs =
            W::job_proofs(&path).map_err(io::Error::other).map_err(StorageError::at(&path))?;
        proofs.iter().try_fold(false, |has, it| Ok(has || evidence.has(RecordedResult::of(it))?))
    }

    fn end(outcome: &PartsOutcome) -> ListedEnd<'_> {
        match outcome {
            PartsOutcome::Done(PartsResult { output, notes, .. }) => {
                ListedEnd::Files { output_bytes: output.bytes, log: notes }
            }
            PartsOutcome::Failed { code, message, log } => ListedEnd::Failed { code, message, log },
        }
    }

    fn open(
        &self,
        runner: &WorkloadRunner,
        id: &TaskId,
        outcome: &PartsOutcome,
        which: TaskFile,
    ) -> Option<Result<ImmutableContent, HttpProblem>> {
        let PartsOutcome::Done(result) = outcome else { return None };
        let files = self.store.files(id);
        Some(match which {
            TaskFile::Output | TaskFile::AnyOutput => {
                open_content::<W>(&files.output(), result.output)
            }
            TaskFile::Proof => match W::signed_for_members(&files.proof(), runner) {
                Some(proof) => Ok(ImmutableContent {
                    media_type: BYTES,
                    digest: Digest::of(&proof),
                    bytes: ContentLocation::Memory(proof.into()),
                }),
                None => open_content::<W>(&files.proof(), result.proof),
            },
        })
    }
}

fn open_content<W: PartsWork>(path: &Path, blob: Blob) -> Result<ImmutableContent, HttpProblem> {
    check_file(path, Some(blob.blake3)).map_err(|error| match error {
        StorageError::Failed { .. } => {
            tracing::warn!("{error}");
            HttpProblem::new(
                410,
                "output_gone",
                "this node's copy is damaged; submit the task again",
            )
        }
        other => of_storage("store", &other),
    })?;
    let file =
        File::open(path).map_err(|error| of_storage("store", &StorageError::at(path)(error)));
    let bytes = ContentLocation::File { file: file?, bytes: blob.bytes };
    let head = bytes.first(HEAD_BYTES).unwrap_or_default();
    let media_type = W::media_type(&head).unwrap_or(BYTES);
    Ok(ImmutableContent { media_type, digest: blob.blake3, bytes })
}
