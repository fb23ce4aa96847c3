//! Pages of the list of tasks and runs.

use super::{
    ListRuns, RunPage, RunPosition, RunState, RunSummary, RunsError, module_digest, state_of,
};
use crate::digest::Digest;
use crate::job::{Tenant, Workload};
use crate::proof::SliceProof;
use crate::storage::StorageError;
use crate::tasks::{Status, TaskId, TaskPhase, TaskQueue};

/// Default number of entries in a page.
const PAGE_RUNS: usize = 100;

/// Entries that one page may read from disk. A page whose filter admits few of them is short.
const READ_MAX: usize = 1_000;

impl RunPage {
    /// Reads the tasks and runs of `tenant` that `list` asks for.
    pub fn read(queue: &TaskQueue, tenant: &Tenant, list: &ListRuns) -> Result<Self, RunsError> {
        let runner = queue.runner();
        let module =
            list.module.as_deref().map(|name| module_digest(runner, tenant, name)).transpose()?;
        let (mut position, max) =
            (list.after.unwrap_or(RunPosition::FIRST), list.max.unwrap_or(PAGE_RUNS));
        let filter = ResolvedFilter { list, module };
        let mut runs = Vec::new();
        for (number, id) in queue.live(tenant, position.live) {
            if runs.len() == max {
                return Ok(Self { runs, next: Some(position) });
            }
            position.live = number;
            // The task may have ended in the meantime. Then it is listed below.
            let status = queue.status(tenant, &id)?;
            let live = status.filter(|status| !matches!(status.phase, TaskPhase::Ended(_)));
            if let Some(status) = live.filter(|status| filter.admits_task(&id, status)) {
                runs.push(RunSummary::of_task(runner, &id, &status));
            }
        }
        position.live = 0;
        let tasks = queue.store().failed(tenant, position.failed, READ_MAX);
        let mut tasks = tasks.into_iter().filter_map(|(number, id)| {
            let status = queue.status(tenant, &id).transpose()?;
            Some(status.map(|status| (number, id, status)))
        });
        let mut proofs = runner.newest(tenant, position.run);
        let mut task = tasks.next().transpose()?;
        let mut proof = proofs.next().transpose()?;
        for _ in 0..READ_MAX {
            let is_run_next = match (&proof, &task) {
                (None, None) => return Ok(Self { runs, next: None }),
                (Some((_, proof)), Some((_, _, status))) => {
                    proof.observed().started_unix_ms >= status.known.task.accepted_ms
                }
                (proof, _) => proof.is_some(),
            };
            if runs.len() == max {
                break;
            }
            if is_run_next {
                let Some((number, run)) = proof.take() else { break };
                position.run = number;
                let task = queue.store().task_of_run(tenant, run.slice_id());
                if filter.admits_run(&run, task.as_ref()) {
                    let task = task.map(|task| task.to_string());
                    runs.push(RunSummary { task, ..summary(queue, tenant, &run)? });
                }
                proof = proofs.next().transpose()?;
            } else {
                let Some((number, id, status)) = task.take() else { break };
                position.failed = number;
                if filter.admits_task(&id, &status) {
                    runs.push(RunSummary::of_task(runner, &id, &status));
                }
                task = tasks.next().transpose()?;
            }
        }
        Ok(Self { runs, next: Some(position) })
    }
}

/// Describes a run. Reads its log if the guest has failed.
fn summary(
    queue: &TaskQueue,
    tenant: &Tenant,
    run: &SliceProof,
) -> Result<RunSummary, StorageError> {
    let logged = match run.outcome().is_done() {
        true => None,
        false => queue.runner().logged(tenant, run.slice_id())?,
    };
    let log = logged.map(|(_, log)| log).unwrap_or_default();
    Ok(RunSummary::of_run(queue.runner(), run, &log))
}

/// Filter whose module is known by its digest.
struct ResolvedFilter<'a> {
    list: &'a ListRuns,
    module: Option<Digest>,
}

impl ResolvedFilter<'_> {
    fn admits_run(&self, run: &SliceProof, task: Option<&TaskId>) -> bool {
        let ids = [Some(run.slice_id().to_string()), task.map(ToString::to_string)];
        let (outcome, started) = (run.outcome().code().0, run.observed().started_unix_ms);
        self.admits(ids, RunState::Done, Some(outcome), &run.job().module, started)
    }

    fn admits_task(&self, id: &TaskId, status: &Status) -> bool {
        let task = &status.known.task;
        let (state, outcome) = state_of(&status.phase);
        let module = Workload::from(task.workload).digest();
        self.admits([Some(id.to_string()), None], state, outcome, &module, task.accepted_ms)
    }

    fn admits(
        &self,
        ids: [Option<String>; 2],
        state: RunState,
        outcome: Option<&str>,
        module: &Digest,
        started_unix_ms: u64,
    ) -> bool {
        let filter = self.list;
        let has_failed = outcome.is_some_and(|outcome| outcome != "done");
        let begins = |id: &String| ids.iter().flatten().any(|own| own.starts_with(id));
        filter.state.is_none_or(|wanted| wanted == state)
            && filter.failed.is_none_or(|wanted| wanted == has_failed)
            && filter.outcome.as_deref().is_none_or(|wanted| Some(wanted) == outcome)
            && self.module.is_none_or(|wanted| wanted == *module)
            && filter.id.as_ref().is_none_or(begins)
            && filter.since_unix_ms.is_none_or(|since| since <= started_unix_ms)
            && filter.until_unix_ms.is_none_or(|until| started_unix_ms <= until)
    }
}
