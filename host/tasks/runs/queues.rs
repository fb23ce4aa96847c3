//! The queues of all kinds behind one interface, so that the list of runs needs to know no kind.

use std::collections::HashSet;
use std::sync::Arc;

use compute_base::digest::Digest;
use compute_base::storage::StorageError;
use compute_interface::pools::ServicePools;
use compute_interface::problem::HttpProblem;
use compute_interface::response::ImmutableContent;
use compute_jobs::job::{LimitsChoice, RunNames, SliceId, Tenant, Workload};
use compute_runner::{RecordedResult, RunMark, TenantEvidence, WorkloadRunner};
use compute_sandbox::Outcome;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;

use super::summary::{RunState, RunSummary};
use crate::queue::{Queue, RetryError, TaskId, TaskKind, TaskPhase, TaskStatus, TaskStoreError};
use crate::slice_tasks::{SliceKind, Task, TaskOutcome};

/// A kind of task, as the list of runs shows it.
pub trait ListedKind: TaskKind {
    /// Returns the numbers and ids of the tasks of `tenant` that have ended without a run of their
    /// own, newest first. The numbers are below `before`.
    fn ended(&self, tenant: &Tenant, before: u64, max: usize) -> Vec<(u64, TaskId)>;

    /// Also counts those with a run of their own.
    fn count_ended(&self, tenant: &Tenant) -> usize;

    /// Removes all ended tasks of `tenant`, also from the files.
    fn forget_ended(&self, tenant: &Tenant) -> Result<(), TaskStoreError>;

    fn workload(task: &Self::Task) -> Workload;

    fn names(_task: &Self::Task) -> RunNames {
        RunNames::default()
    }

    fn end(outcome: &Self::Outcome) -> ListedEnd<'_>;

    /// Returns whether the task has ended with a withdrawn result, or with such a part.
    fn is_withdrawn(
        &self,
        id: &TaskId,
        outcome: &Self::Outcome,
        evidence: &TenantEvidence,
    ) -> Result<bool, StorageError>;

    /// Opens a file of a task that has ended as [`ListedEnd::Files`].
    fn open(
        &self,
        _runner: &WorkloadRunner,
        _id: &TaskId,
        _outcome: &Self::Outcome,
        _file: TaskFile,
    ) -> Option<Result<ImmutableContent, HttpProblem>> {
        None
    }
}

/// The end of a task.
pub enum ListedEnd<'a> {
    /// The result is one run, which has the proof and the log.
    Run {
        id: &'a SliceId,
        outcome: Outcome,
    },
    /// The kind stores the output and the proof.
    Files {
        output_bytes: u64,
        log: &'a [String],
    },
    Failed {
        code: &'a str,
        message: &'a str,
        log: &'a [String],
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TaskFile {
    Output,
    /// The output, even if it is withdrawn. The dispute of a video needs it.
    AnyOutput,
    Proof,
}

/// A task of any kind.
pub struct ListedTask {
    pub queue: Arc<dyn AnyQueue>,
    pub id: TaskId,
    pub summary: RunSummary,
    pub module: Digest,
    /// The run that is its result.
    pub run: Option<SliceId>,
    /// The log, if the task has one of its own.
    pub log: Option<String>,
    pub can_retry: bool,
}

/// A [`Queue`] of any kind. The methods that return no future may read the disk.
pub trait AnyQueue: Send + Sync {
    fn name(&self) -> &'static str;

    /// Returns the tenants of the tasks that have not ended.
    fn tenants(&self) -> HashSet<Tenant>;

    /// Returns the numbers and ids of the tasks that have not ended, like [`ListedKind::ended`].
    fn unfinished(&self, tenant: &Tenant, before: u64) -> Vec<(u64, TaskId)>;

    fn ended(&self, tenant: &Tenant, before: u64, max: usize) -> Vec<(u64, TaskId)>;

    fn find(
        self: Arc<Self>,
        tenant: &Tenant,
        id: &TaskId,
    ) -> Result<Option<ListedTask>, TaskStoreError>;

    /// Opens a file of a task, if the task has ended with files.
    fn open(
        &self,
        tenant: &Tenant,
        id: &TaskId,
        file: TaskFile,
    ) -> Result<Option<ImmutableContent>, HttpProblem>;

    fn retry(
        self: Arc<Self>,
        tenant: &Tenant,
        id: &TaskId,
        limits: LimitsChoice,
    ) -> Result<TaskId, RetryError>;

    fn cancel_task(self: Arc<Self>, tenant: Tenant, id: TaskId) -> StoreFuture<()>;

    /// See [`Queue::cancel_all_but`].
    fn cancel_others(self: Arc<Self>, kept: HashSet<Tenant>) -> StoreFuture<usize>;

    /// Counts the tasks in any state.
    fn count(&self, tenant: &Tenant) -> usize;

    /// See [`ListedKind::forget_ended`].
    fn forget_ended(&self, tenant: &Tenant) -> Result<(), TaskStoreError>;

    /// See [`Queue::work`].
    fn work_until(self: Arc<Self>, stop: BoxFuture<'static, ()>) -> BoxFuture<'static, ()>;
}

type StoreFuture<T> = BoxFuture<'static, Result<T, TaskStoreError>>;

impl<K: ListedKind> Queue<K> {
    /// Returns the `reason` in the status of a task whose result is withdrawn.
    pub async fn withdrawal(
        self: &Arc<Self>,
        pools: &ServicePools,
        tenant: &Tenant,
        status: &TaskStatus<K>,
    ) -> Result<Option<String>, HttpProblem> {
        let (queue, owner, id) = (self.clone(), tenant.clone(), status.id);
        let is_withdrawn = matches!(status.phase, TaskPhase::Ended(_))
            && pools.on_disk(tenant, move || queue.is_withdrawn(&owner, &id)).await??;
        Ok(is_withdrawn.then(|| RunMark::Withdrawn.reason().to_owned()))
    }

    fn is_withdrawn(&self, tenant: &Tenant, id: &TaskId) -> Result<bool, TaskStoreError> {
        let Some(evidence) = TenantEvidence::open(self.runner().store(), tenant)? else {
            return Ok(false);
        };
        let outcome = self.kind().read(tenant, id)?.and_then(|known| known.ending);
        Ok(outcome.map_or(Ok(false), |it| self.kind().is_withdrawn(id, &it, &evidence))?)
    }
}

pub fn withdrawn_output() -> HttpProblem {
    let reason = RunMark::Withdrawn.reason();
    let detail = format!(
        "the result is withdrawn: {reason}, without its `Idempotency-Key`. For a dispute, \
        request the file of a task with `?withdrawn=true`"
    );
    HttpProblem::new(410, "output_gone", detail)
}

impl<K: ListedKind> AnyQueue for Queue<K> {
    fn name(&self) -> &'static str {
        K::NAME
    }

    fn tenants(&self) -> HashSet<Tenant> {
        self.live(|_| true).into_iter().map(|task| task.tenant).collect()
    }

    fn unfinished(&self, tenant: &Tenant, before: u64) -> Vec<(u64, TaskId)> {
        let live = self.live(|owner| owner == tenant).into_iter();
        live.filter(|task| task.number < before).map(|task| (task.number, task.id)).collect()
    }

    fn ended(&self, tenant: &Tenant, before: u64, max: usize) -> Vec<(u64, TaskId)> {
        self.kind().ended(tenant, before, max)
    }

    fn find(
        self: Arc<Self>,
        tenant: &Tenant,
        id: &TaskId,
    ) -> Result<Option<ListedTask>, TaskStoreError> {
        let Some(status) = self.status(tenant, id)? else { return Ok(None) };
        let workload = K::workload(&status.known.task);
        let module = workload.digest();
        // One damaged task must not fail a list. A request for its output gets the error.
        let mark = self.is_withdrawn(tenant, id).unwrap_or(false).then_some(RunMark::Withdrawn);
        let names = K::names(&status.known.task);
        let modules = self.runner().modules();
        let [file_name, called] = [names.file, names.module].map(|it| Some(it?.to_string()));
        let summary = RunSummary {
            module_digest: Some(module),
            is_called_by_name: called.is_some(),
            kind: K::NAME.to_owned(),
            task: Some(id.to_string()),
            module: called.unwrap_or_else(|| modules.name_of(&module, workload.name())),
            file_name,
            token: tenant.token().map(str::to_owned),
            mark,
            reason: status.shortfall.or(mark.map(|mark| mark.reason().to_owned())),
            cost: status.cost,
            input_bytes: status.known.input_bytes,
            started_unix_ms: status.known.accepted_ms,
            ..RunSummary::default()
        };
        let can_retry = status.known.keeps_input;
        let mut task =
            ListedTask { queue: self, id: *id, summary, module, run: None, log: None, can_retry };
        match &status.phase {
            TaskPhase::Waiting { .. } => task.summary.state = RunState::Waiting,
            TaskPhase::Running { .. } => task.summary.state = RunState::Running,
            TaskPhase::Ended(outcome) => task.set_end(K::end(outcome)),
        }
        Ok(Some(task))
    }

    fn open(
        &self,
        tenant: &Tenant,
        id: &TaskId,
        file: TaskFile,
    ) -> Result<Option<ImmutableContent>, HttpProblem> {
        if file == TaskFile::Output && self.is_withdrawn(tenant, id)? {
            return Err(withdrawn_output());
        }
        let outcome = self.kind().read(tenant, id)?.and_then(|known| known.ending);
        outcome.and_then(|outcome| self.kind().open(self.runner(), id, &outcome, file)).transpose()
    }

    fn retry(
        self: Arc<Self>,
        tenant: &Tenant,
        id: &TaskId,
        limits: LimitsChoice,
    ) -> Result<TaskId, RetryError> {
        self.resubmit(tenant, id, limits)
    }

    fn cancel_task(self: Arc<Self>, tenant: Tenant, id: TaskId) -> StoreFuture<()> {
        async move { self.cancel(&tenant, &id).await.map(drop) }.boxed()
    }

    fn cancel_others(self: Arc<Self>, kept: HashSet<Tenant>) -> StoreFuture<usize> {
        async move { self.cancel_all_but(&kept).await }.boxed()
    }

    fn count(&self, tenant: &Tenant) -> usize {
        self.live(|owner| owner == tenant).len() + self.kind().count_ended(tenant)
    }

    fn forget_ended(&self, tenant: &Tenant) -> Result<(), TaskStoreError> {
        self.kind().forget_ended(tenant)
    }

    fn work_until(self: Arc<Self>, stop: BoxFuture<'static, ()>) -> BoxFuture<'static, ()> {
        async move { self.work(stop).await }.boxed()
    }
}

impl ListedTask {
    fn set_end(&mut self, end: ListedEnd<'_>) {
        let summary = &mut self.summary;
        summary.state = RunState::Done;
        let text = |log: &[String]| log.iter().map(|line| line.clone() + "\n").collect();
        let code = match end {
            ListedEnd::Run { id, outcome } => {
                self.run = Some(id.clone());
                outcome.code().0
            }
            ListedEnd::Files { output_bytes, log } => {
                summary.output_bytes = Some(output_bytes);
                self.log = Some(text(log));
                Outcome::Done.code().0
            }
            ListedEnd::Failed { code, message, log } => {
                self.log = (!log.is_empty()).then(|| text(log));
                summary.state = RunState::Failed;
                summary.reason = Some(message.to_owned());
                code
            }
        };
        summary.outcome = Some(code.to_owned());
    }
}

impl ListedKind for SliceKind {
    fn ended(&self, tenant: &Tenant, before: u64, max: usize) -> Vec<(u64, TaskId)> {
        self.store.failed(tenant, before, max)
    }

    fn count_ended(&self, tenant: &Tenant) -> usize {
        self.store.count_ended(tenant)
    }

    fn forget_ended(&self, tenant: &Tenant) -> Result<(), TaskStoreError> {
        self.store.forget_ended(tenant)
    }

    fn workload(task: &Task) -> Workload {
        task.workload.into()
    }

    fn names(task: &Task) -> RunNames {
        task.names.clone()
    }

    fn is_withdrawn(
        &self,
        _: &TaskId,
        outcome: &TaskOutcome,
        evidence: &TenantEvidence,
    ) -> Result<bool, StorageError> {
        let &TaskOutcome::Done { ref slice_id, outcome, output } = outcome else {
            return Ok(false);
        };
        evidence.has(RecordedResult { slice_id, outcome, output: output.blake3 })
    }

    fn end(outcome: &TaskOutcome) -> ListedEnd<'_> {
        match outcome {
            TaskOutcome::Done { slice_id, outcome, .. } => {
                ListedEnd::Run { id: slice_id, outcome: *outcome }
            }
            TaskOutcome::Failed { code, message } => ListedEnd::Failed { code, message, log: &[] },
        }
    }
}
