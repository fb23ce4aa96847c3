//! Tasks of all kinds and runs of a tenant, as people see them: in one list, newest first, with the
//! reason of each failure.

mod summary;
mod queues;
mod position;
mod operations;
mod module_filter;
mod page;
mod mark;

use std::collections::HashSet;
use std::sync::Arc;

use compute_base::storage::StorageError;
use compute_jobs::job::{SliceId, Tenant};
use compute_jobs::modules::{NotAName, StoredError};
use compute_proof::SliceProof;
use compute_runner::{ProofStore, RunNote};

pub use self::mark::{CellMark, MarkRun};
pub use self::module_filter::MODULE_DIGITS_MIN;
pub use self::operations::{
    CancelRun, ListRuns, PAGE_RUNS_MAX, RetryRun, RunPage, ShowRun, ShownRun,
};
use self::position::NotAPosition;
pub use self::position::RunPosition;
use self::queues::ListedTask;
pub use self::queues::{AnyQueue, ListedEnd, ListedKind, TaskFile, withdrawn_output};
pub use self::summary::{RunState, RunSummary};
use crate::queue::TaskStoreError;
use crate::slice_tasks::SliceQueue;

/// The runs of a node, and its tasks.
#[derive(Clone)]
pub struct NodeRuns {
    slices: Arc<SliceQueue>,
    /// The queues of all kinds, including that of slices.
    pub queues: Arc<[Arc<dyn AnyQueue>]>,
}

#[derive(Debug, thiserror::Error)]
pub enum RunsError {
    #[error("there is no kind `{0}`; the kinds are {1}")]
    NoSuchKind(String, String),
    #[error("`after`: {0}")]
    Position(#[from] NotAPosition),
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(transparent)]
    Tasks(#[from] TaskStoreError),
    #[error(transparent)]
    Module(#[from] StoredError),
    #[error(transparent)]
    ModuleName(#[from] NotAName),
    #[error(
        "no run or task has the id `{0}`; `node list` shows the last ones, and the node's owner \
        selects those of a token with --token"
    )]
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
}

impl NodeRuns {
    pub fn new(
        slices: Arc<SliceQueue>,
        others: impl IntoIterator<Item = Arc<dyn AnyQueue>>,
    ) -> Self {
        let first: Arc<dyn AnyQueue> = slices.clone();
        Self { slices, queues: std::iter::once(first).chain(others).collect() }
    }

    /// Returns the task or run whose id is `id`, or the only one whose id or proof id begins with
    /// it. Reads the disk.
    pub fn show(&self, tenant: &Tenant, id: &str) -> Result<ShownRun, RunsError> {
        if let Some(found) = self.show_exactly(tenant, id)? {
            return Ok(found);
        }
        // `list` prints such prefixes, and the search below reads all proofs.
        if id.len() >= page::PROOF_ID_DIGITS_MIN
            && let (Some(store), Ok(prefix)) = (self.slices.runner().store(), id.parse())
            && let Some(only) = store.only_id_with(tenant, &prefix)?
            && let Some(found) = self.show_exactly(tenant, only.as_str())?
        {
            return Ok(found);
        }
        let mut list = ListRuns { id: Some(id.to_owned()), max: Some(2), ..ListRuns::default() };
        let mut found = Vec::new();
        loop {
            let page = self.page(tenant, &list)?;
            found.extend(page.runs);
            list.after = page.next;
            if list.after.is_none() || found.len() > 1 {
                break;
            }
        }
        let found = match &found[..] {
            [] => None,
            [only] => self.show_exactly(tenant, only.id())?,
            _ => return Err(RunsError::SeveralRuns(id.to_owned())),
        };
        found.ok_or_else(|| RunsError::NoSuchRun(id.to_owned()))
    }

    fn show_exactly(&self, tenant: &Tenant, id: &str) -> Result<Option<ShownRun>, RunsError> {
        if let Some(ListedTask { summary, run, log, .. }) = self.task(tenant, id)? {
            let run = run.map(|run| self.run(tenant, &run, summary.task.clone())).transpose()?;
            // A new run may have replaced a withdrawn one.
            let is_own = |run: &ShownRun| summary.mark.is_none() || run.summary.mark.is_some();
            return Ok(run.flatten().filter(is_own).or(Some(ShownRun { summary, log })));
        }
        let Ok(id) = id.parse() else { return Ok(None) };
        let task = self.slices.store().task_of_run(tenant, &id);
        Ok(self.run(tenant, &id, task.map(|task| task.to_string()))?)
    }

    fn run(
        &self,
        tenant: &Tenant,
        id: &SliceId,
        task: Option<String>,
    ) -> Result<Option<ShownRun>, StorageError> {
        let Some((proof, log)) = self.slices.runner().logged(tenant, id)? else { return Ok(None) };
        let summary = RunSummary { task, ..self.summary(tenant, &proof, &log)? };
        Ok(Some(ShownRun { summary, log: Some(String::from_utf8_lossy(&log).into_owned()) }))
    }

    fn summary(
        &self,
        tenant: &Tenant,
        proof: &SliceProof,
        log: &[u8],
    ) -> Result<RunSummary, StorageError> {
        let runner = self.slices.runner();
        let file_name = runner.store().map(|store| store.file_name(tenant, proof.slice_id()));
        let note = runner.store().map(|store| store.note(tenant, proof.slice_id()));
        let RunNote { mark, module, .. } = note.transpose()?.unwrap_or_default();
        let summary = RunSummary::of_run(runner, proof, log, module);
        Ok(RunSummary {
            mark,
            reason: mark.map(|mark| mark.reason().to_owned()).or(summary.reason),
            file_name: file_name.transpose()?.flatten(),
            token: tenant.token().map(str::to_owned),
            ..summary
        })
    }

    /// Returns the tenants that have runs, or tasks that have not ended.
    pub fn tenants(&self) -> Result<HashSet<Tenant>, StorageError> {
        let stored = self.slices.runner().store().map(ProofStore::tenants).transpose()?;
        let queued = self.queues.iter().flat_map(|queue| queue.tenants());
        Ok(stored.into_iter().flatten().chain(queued).collect())
    }

    /// Returns the task of any kind whose id is `id`. Reads the disk.
    pub fn task(&self, tenant: &Tenant, id: &str) -> Result<Option<ListedTask>, TaskStoreError> {
        let Ok(id) = id.parse() else { return Ok(None) };
        self.queues.iter().find_map(|queue| queue.clone().find(tenant, &id).transpose()).transpose()
    }

    /// Returns the task that `id` names as in [`NodeRuns::show`]; `None` for a run without a task.
    pub fn task_named(&self, tenant: &Tenant, id: &str) -> Result<Option<ListedTask>, RunsError> {
        let task = self.show(tenant, id)?.summary.task;
        Ok(self.task(tenant, &task.unwrap_or_default())?)
    }

    /// Cancels the task whose id is `id` or begins with it.
    pub async fn cancel(&self, tenant: &Tenant, id: &str) -> Result<ShownRun, RunsError> {
        let live = self.task_named(tenant, id)?.filter(|task| task.summary.outcome.is_none());
        let task = live.ok_or_else(|| RunsError::HasEnded(id.to_owned()))?;
        task.queue.cancel_task(tenant.clone(), task.id).await?;
        self.show(tenant, &task.id.to_string())
    }
}
