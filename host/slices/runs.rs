//! Tasks and runs of a tenant, as people see them: in one list, newest first, with the reason of
//! each failure.

mod position;
mod operations;
mod page;
mod routes;

use std::sync::Arc;

use clap::ValueEnum;
use compute_interface::schema::{SliceIdSchema, TaskIdSchema};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

pub use self::operations::{
    CancelRun, ListRuns, PAGE_RUNS_MAX, RetryRun, RunPage, ShowRun, ShownRun,
};
pub use self::position::{NotAPosition, RunPosition};
pub use self::routes::{RunApi, check_limits, routes};
use crate::digest::Digest;
use crate::job::{LimitsChoice, NotATokenName, SliceId, Tenant, Workload};
use crate::modules::{ModuleKey, ModuleView, NotAName, StoredError};
use crate::proof::SliceProof;
use crate::runner::{WorkloadRunner, reason_of};
use crate::storage::StorageError;
use crate::tasks::{RetryError, Status, TaskId, TaskOutcome, TaskPhase, TaskQueue, TaskStoreError};

/// Task, or run that has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RunSummary {
    /// Absent for a task without a run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<SliceIdSchema>, nullable = false)]
    pub slice_id: Option<String>,
    /// Absent for a run that no task has requested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<TaskIdSchema>, nullable = false)]
    pub task: Option<String>,
    /// A run is `done` even if its guest has failed; `outcome` tells the two apart.
    pub state: RunState,
    /// Name of the module, or its digest if it has none.
    pub module: String,
    /// Code of the outcome, or of the error if there was no run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub outcome: Option<String>,
    /// Why the guest or the task failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub reason: Option<String>,
    pub input_bytes: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub output_bytes: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub gas: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub duration_us: Option<u64>,
    /// Start of the run, or acceptance of the task.
    pub started_unix_ms: u64,
}

/// State of a task.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema, ValueEnum,
)]
#[serde(rename_all = "snake_case")]
#[schema(as = TaskState)]
pub enum RunState {
    #[default]
    Waiting,
    Running,
    Done,
    Failed,
}

impl RunState {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Running => "running",
            Self::Done => "done",
            Self::Failed => "failed",
        }
    }
}

impl RunSummary {
    /// Returns whether it ended otherwise than with the outcome `done`.
    pub fn has_failed(&self) -> bool {
        self.outcome.as_ref().is_some_and(|outcome| outcome != "done")
    }

    fn of_task(runner: &WorkloadRunner, id: &TaskId, status: &Status) -> Self {
        let task = &status.known.task;
        let (state, outcome) = state_of(&status.phase);
        let reason = match &status.phase {
            TaskPhase::Ended(TaskOutcome::Failed { message, .. }) => Some(message.clone()),
            _ => status.shortfall.clone(),
        };
        let workload = Workload::from(task.workload);
        Self {
            slice_id: None,
            task: Some(id.to_string()),
            state,
            module: runner.modules().name_of(&workload.digest(), workload.name()),
            outcome: outcome.map(str::to_owned),
            reason,
            input_bytes: status.known.slice_bytes,
            output_bytes: None,
            gas: None,
            duration_us: None,
            started_unix_ms: task.accepted_ms,
        }
    }

    fn of_run(runner: &WorkloadRunner, proof: &SliceProof, log: &[u8]) -> Self {
        let (job, observed, outcome) = (proof.job(), proof.observed(), proof.outcome());
        Self {
            slice_id: Some(proof.slice_id().as_str().to_owned()),
            task: None,
            state: RunState::Done,
            module: runner.modules().name_of(&job.module, &job.workload),
            outcome: Some(outcome.code().0.to_owned()),
            reason: (!outcome.is_done()).then(|| reason_of(outcome, log)),
            input_bytes: job.input.bytes,
            output_bytes: Some(proof.output().bytes),
            gas: Some(proof.claim().gas()),
            duration_us: Some(observed.duration_us),
            started_unix_ms: observed.started_unix_ms,
        }
    }
}

/// Returns the state of a task, and the code of its outcome or error.
fn state_of(phase: &TaskPhase) -> (RunState, Option<&str>) {
    match phase {
        TaskPhase::Waiting { .. } => (RunState::Waiting, None),
        TaskPhase::Running { .. } => (RunState::Running, None),
        TaskPhase::Ended(TaskOutcome::Done { outcome, .. }) => {
            (RunState::Done, Some(outcome.code().0))
        }
        TaskPhase::Ended(TaskOutcome::Failed { code, .. }) => (RunState::Failed, Some(code)),
    }
}

#[derive(Debug, thiserror::Error)]
pub enum RunsError {
    #[error(transparent)]
    Token(#[from] NotATokenName),
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(transparent)]
    Tasks(#[from] TaskStoreError),
    #[error(transparent)]
    Module(#[from] StoredError),
    #[error(transparent)]
    ModuleName(#[from] NotAName),
    #[error("no run or task has the id `{0}`; `node list` shows the last ones")]
    NoSuchRun(String),
    #[error("several runs have ids that begin with `{0}`; write more of it")]
    SeveralRuns(String),
    #[error("`{0}` has ended; only a task that waits or runs can be cancelled")]
    HasEnded(String),
    #[error(
        "`{0}` was no task, so the node has no copy of its input; run the file again, with \
        --no-cache if its result is known"
    )]
    NoTask(String),
    #[error(transparent)]
    Retry(#[from] RetryError),
}

/// Cancels the task whose id is `id` or begins with it.
pub async fn cancel(
    queue: &Arc<TaskQueue>,
    tenant: &Tenant,
    id: &str,
) -> Result<ShownRun, RunsError> {
    let summary = find(queue, tenant, id)?;
    let task = match (summary.state, summary.task.as_ref().map(|task| task.parse())) {
        (RunState::Waiting | RunState::Running, Some(Ok(task))) => task,
        _ => return Err(RunsError::HasEnded(id.to_owned())),
    };
    queue.cancel(tenant, &task).await?;
    show(queue, tenant, &task.to_string())
}

/// Submits the failed task whose id is `id`, or begins with it, once more. `check` may refuse other
/// limits for its workload. Reads the disk.
pub fn repeat<E: From<RunsError>>(
    queue: &Arc<TaskQueue>,
    tenant: &Tenant,
    id: &str,
    limits: impl FnOnce(&Workload) -> Result<LimitsChoice, E>,
) -> Result<ShownRun, E> {
    let task = find(queue, tenant, id)?.task.and_then(|task| task.parse().ok());
    let task = task.ok_or_else(|| RunsError::NoTask(id.to_owned()))?;
    let status = queue.status(tenant, &task).map_err(RunsError::from)?;
    let workload = status.map_or(Workload::Transcode, |status| status.known.task.workload.into());
    let new = queue.resubmit(tenant, &task, limits(&workload)?).map_err(RunsError::from)?;
    Ok(show(queue, tenant, &new.to_string())?)
}

/// Finds the task or run whose id is `id`, or the only one whose id begins with it.
pub fn find(queue: &TaskQueue, tenant: &Tenant, id: &str) -> Result<RunSummary, RunsError> {
    let runner = queue.runner();
    if let Ok(task) = id.parse::<TaskId>()
        && let Some(status) = queue.status(tenant, &task)?
    {
        if let TaskPhase::Ended(TaskOutcome::Done { slice_id, .. }) = &status.phase
            && let Some((proof, log)) = runner.logged(tenant, slice_id)?
        {
            let task = Some(task.to_string());
            return Ok(RunSummary { task, ..RunSummary::of_run(runner, &proof, &log) });
        }
        return Ok(RunSummary::of_task(runner, &task, &status));
    }
    if let Ok(whole) = id.parse::<SliceId>()
        && let Some((proof, log)) = runner.logged(tenant, &whole)?
    {
        let task = queue.store().task_of_run(tenant, &whole).map(|task| task.to_string());
        return Ok(RunSummary { task, ..RunSummary::of_run(runner, &proof, &log) });
    }
    let mut list = ListRuns { id: Some(id.to_owned()), max: Some(2), ..ListRuns::default() };
    let mut found = Vec::new();
    loop {
        let page = RunPage::read(queue, tenant, &list)?;
        found.extend(page.runs);
        list.after = page.next;
        if list.after.is_none() || found.len() > 1 {
            break;
        }
    }
    match (found.pop(), found.pop()) {
        (Some(summary), None) => Ok(summary),
        (None, _) => Err(RunsError::NoSuchRun(id.to_owned())),
        (Some(_), Some(_)) => Err(RunsError::SeveralRuns(id.to_owned())),
    }
}

/// Returns the task or run whose id is `id` or begins with it, and its log.
pub fn show(queue: &TaskQueue, tenant: &Tenant, id: &str) -> Result<ShownRun, RunsError> {
    let summary = find(queue, tenant, id)?;
    let slice_id = summary.slice_id.as_ref().and_then(|id| id.parse().ok());
    let logged = match slice_id {
        Some(id) => queue.runner().logged(tenant, &id)?,
        None => None,
    };
    let log = logged.map(|(_, log)| String::from_utf8_lossy(&log).into_owned());
    Ok(ShownRun { summary, log })
}

/// Returns the digest of the module that a person has named in the runs of `tenant`.
pub fn module_digest(
    runner: &WorkloadRunner,
    tenant: &Tenant,
    name: &str,
) -> Result<Digest, RunsError> {
    if let Some(workload) = Workload::named(name) {
        return Ok(workload.digest());
    }
    match name.parse()? {
        // The module of a run need not be stored.
        ModuleKey::Digest(digest) => Ok(digest),
        // The response must not reveal the private names of other tokens.
        ModuleKey::Name(name) if name.token().is_some() => Err(NotAName.into()),
        name => {
            let stored = runner.modules().store()?;
            Ok(ModuleView { stored, tenant, is_isolated: false }.find(&name)?)
        }
    }
}
