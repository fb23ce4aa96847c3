//! `SliceKind`: a task that runs one job on one slice.

use std::sync::Arc;
use std::time::Duration;

use compute_base::blocking::blocking;
use compute_jobs::job::{
    JobSpec, LimitsChoice, Reuse, RunNames, RunOptions, RunRequest, Slice, Tenant,
};
use compute_runner::{RunAnswer, RunError, RunProgress, RunResult, WorkloadRunner};

use super::store::{BlobWriter, TaskStore, job_bytes};
use super::task::{Task, TaskOutcome, TaskWorkload};
use crate::queue::{
    ActiveTask, AttemptError, InputLimit, NewTask, QueueError, RetryError, TaskId, TaskInfo,
    TaskKind, TaskStoreError,
};

pub struct SliceKind {
    pub(crate) store: Arc<TaskStore>,
    pub(super) runner: WorkloadRunner,
    pub(super) slice_bytes_max: u64,
    pub(super) outputs_bytes_max: u64,
}

/// The request of a task, without its slice. The tenant is that of the upload.
pub struct SliceJob {
    pub job: JobSpec,
    pub options: RunOptions,
    pub names: RunNames,
}

impl TaskKind for SliceKind {
    const NAME: &str = "slice";
    const TABLE: &str = "queue";
    const RESUMES: bool = false;

    type Job = SliceJob;
    type Staged = BlobWriter;
    type Task = Task;
    type Progress = RunProgress;
    type Outcome = TaskOutcome;
    type Output = Arc<RunResult>;

    fn input_limit(&self, _: u64) -> InputLimit {
        let bytes = self.slice_bytes_max;
        InputLimit { bytes, key: "serve.slice_bytes_max", code: "slice_too_large" }
    }

    fn admit(SliceJob { job, .. }: &SliceJob) -> Result<u64, QueueError> {
        job.settings.check().map_err(QueueError::Job)?;
        Ok(job_bytes(&job.settings))
    }

    fn stage(&self) -> Result<BlobWriter, TaskStoreError> {
        Ok(BlobWriter::default())
    }

    fn write(&self, staged: &mut BlobWriter, bytes: &[u8]) -> Result<(), TaskStoreError> {
        self.store.write(staged, bytes)
    }

    fn accept(
        &self,
        new: &NewTask,
        SliceJob { job, options, names }: SliceJob,
        slice: BlobWriter,
    ) -> Result<u64, TaskStoreError> {
        let task = Task {
            id: new.id,
            workload: TaskWorkload::from(&job.workload),
            limits: job.settings.limits,
            options: RunOptions { tenant: new.tenant.clone(), ..options },
            accepted_ms: new.accepted_ms,
            names,
        };
        self.store.accept(&task, &job.settings, slice)
    }

    fn read(
        &self,
        tenant: &Tenant,
        id: &TaskId,
    ) -> Result<Option<TaskInfo<Task, TaskOutcome>>, TaskStoreError> {
        Ok(self.store.task(id)?.filter(|known| known.task.options.tenant == *tenant))
    }

    async fn attempt(
        &self,
        task: &ActiveTask<RunProgress>,
    ) -> Result<(TaskOutcome, Arc<RunResult>), AttemptError> {
        let id = task.id;
        let store = self.store.clone();
        let of_run = |error: RunError| AttemptError::of_run(&id, &error);
        let request = match blocking(move || store.request(&id)).await {
            Ok(Ok(request)) => request,
            Ok(Err(TaskStoreError::TaskDamaged { .. })) => return Err(AttemptError::damaged(&id)),
            Ok(Err(error)) => return Err(of_run(RunError::Store(error.into()))),
            Err(_) => return Err(of_run(RunError::Lost)),
        };
        let answer = self.runner.run_watched(request.clone(), &task.progress).await;
        let RunAnswer { mut result, .. } = answer.map_err(of_run)?;
        // Only the proof of a known job is stored, although its output would fit the quota.
        if result.output.is_none() && result.proof.output().bytes <= self.outputs_bytes_max {
            result = self.run_for_output(task, request, &result).await?.unwrap_or(result);
        }
        let slice_id = result.proof.slice_id().clone();
        let output = result.proof.output();
        Ok((TaskOutcome::Done { slice_id, outcome: result.outcome, output }, result))
    }

    fn failure(code: &str, message: &str) -> TaskOutcome {
        TaskOutcome::failed(code, message)
    }

    fn finish(
        &self,
        id: &TaskId,
        outcome: &TaskOutcome,
        result: Option<&Arc<RunResult>>,
    ) -> Result<TaskOutcome, TaskStoreError> {
        let output = result.and_then(|result| result.output.as_deref());
        let first = self.store.finish(id, outcome, output)?;
        // The HTTP layer has already logged the task's id with that of the request.
        match outcome {
            TaskOutcome::Done { slice_id, outcome, .. } => {
                let claim = result.map(|it| tracing::field::display(it.proof.claim_digest()));
                let outcome = outcome.code().0;
                tracing::debug!(task = %id, %slice_id, outcome, claim, "task ended");
            }
            TaskOutcome::Failed { code, .. } => tracing::debug!(task = %id, code, "task failed"),
        }
        Ok(first)
    }

    /// The new task runs even if the result is known.
    fn kept_input(
        &self,
        id: &TaskId,
        limits: LimitsChoice,
    ) -> Result<(SliceJob, Slice), RetryError> {
        let RunRequest { mut job, slice, options } = self.store.request(id)?;
        let former = job.settings.limits;
        job.settings.limits = limits.limits_or(former);
        let options = RunOptions {
            // A slice's id belongs to one job, and the limits are a part of that.
            id: options.id.filter(|_| job.settings.limits == former),
            timeout: limits.timeout_ms.map(Duration::from_millis).or(options.timeout),
            reuse: Reuse::Never,
            ..options
        };
        Ok((SliceJob { job, options, names: slice.names().clone() }, slice))
    }

    fn held_bytes(&self) -> u64 {
        self.store.output_bytes()
    }
}

impl SliceKind {
    /// Gets the output of a known job. Returns `None` if that is impossible, for example
    /// because its module is gone. The known proof is then still the result.
    async fn run_for_output(
        &self,
        task: &ActiveTask<RunProgress>,
        request: RunRequest,
        known: &RunResult,
    ) -> Result<Option<Arc<RunResult>>, AttemptError> {
        let error = match self.runner.restore_output(request, known, &task.progress).await {
            Ok(answer) => return Ok(Some(answer.result)),
            Err(error) => error,
        };
        let failure = AttemptError::of_run(&task.id, &error);
        if task.is_retried_after(&failure) || matches!(error, RunError::NotReproduced(_)) {
            return Err(failure);
        }
        tracing::warn!(task = %task.id, "cannot produce the guest's output again: {error}");
        Ok(None)
    }
}
