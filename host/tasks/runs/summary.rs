//! `RunSummary`: one entry in the list of tasks and runs.

use clap::ValueEnum;
use compute_base::digest::Digest;
use compute_interface::schema::{SliceIdSchema, TaskIdSchema};
use compute_market::Money;
use compute_proof::SliceProof;
use compute_runner::{RunMark, WorkloadRunner, reason_of};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::queue::TaskKind as _;
use crate::slice_tasks::SliceKind;

/// Task, or run that has ended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RunSummary {
    /// `slice`, `video` or `split`.
    pub kind: String,
    /// Absent for a video, a split job, and a task without a run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<SliceIdSchema>, nullable = false)]
    pub slice_id: Option<String>,
    /// Absent for a run that no task has requested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<TaskIdSchema>, nullable = false)]
    pub task: Option<String>,
    /// A run is `done` even if its guest has failed; `outcome` tells the two apart.
    pub state: RunState,
    /// The name by which the module was called; or else its present name, or its digest. Equal
    /// jobs share one run, which has the name of the first.
    pub module: String,
    /// The digest of `module`; only the node itself knows.
    #[serde(skip)]
    pub module_digest: Option<Digest>,
    /// Whether `module` is the name of the call; only the node itself knows.
    #[serde(skip)]
    pub is_called_by_name: bool,
    /// Name of the input's file. Equal files share one run, which has the name of the first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub file_name: Option<String>,
    /// The token that has requested it; only the node itself knows.
    #[serde(skip)]
    pub token: Option<String>,
    /// Code of the outcome, or of the error if there was no run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub outcome: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub mark: Option<RunMark>,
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
    /// The charges of a task so far; absent if it is free.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub cost: Option<Money>,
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
    /// Returns the id by which it is found: its slice id, or that of its task.
    pub fn id(&self) -> &str {
        self.slice_id.as_deref().or(self.task.as_deref()).unwrap_or_default()
    }

    /// Returns whether it ended otherwise than with the outcome `done`.
    pub fn has_failed(&self) -> bool {
        self.outcome.as_ref().is_some_and(|outcome| outcome != "done")
    }

    /// Returns the word for how it ended.
    pub fn ending(&self) -> Option<&str> {
        self.mark.map(RunMark::name).or(self.outcome.as_deref())
    }

    pub fn is_unsuccessful(&self) -> bool {
        self.has_failed() || self.mark.is_some()
    }

    pub(super) fn of_run(
        runner: &WorkloadRunner,
        proof: &SliceProof,
        log: &[u8],
        called: Option<String>,
    ) -> Self {
        let job = proof.job();
        let outcome = proof.outcome();
        Self {
            kind: SliceKind::NAME.to_owned(),
            slice_id: Some(proof.slice_id().as_str().to_owned()),
            task: None,
            file_name: None,
            token: None,
            state: RunState::Done,
            module_digest: Some(job.module),
            is_called_by_name: called.is_some(),
            module: called.unwrap_or_else(|| runner.modules().name_of(&job.module, &job.workload)),
            outcome: Some(outcome.code().0.to_owned()),
            mark: None,
            reason: (!outcome.is_done()).then(|| reason_of(outcome, log)),
            input_bytes: job.input.bytes,
            output_bytes: Some(proof.output().bytes),
            gas: Some(proof.claim().gas()),
            duration_us: Some(proof.observed().duration_us),
            cost: None,
            started_unix_ms: proof.observed().started_unix_ms,
        }
    }
}
