//! Reasons why a task has not ended, for the owner of the node.

use std::sync::Arc;
use std::time::{Instant, SystemTime};

use super::Coordinator;
use crate::job::Tenant;
use crate::runner::{RunProgress, WorkloadRunner};
use crate::sent_run::SentRun;
use crate::tasks::SliceQueue;
use compute_tasks::queue::{TaskId, TaskPhase, TaskStoreError};

impl Coordinator {
    /// Returns a sentence for each reason; `None` if there is no such task. Reads the disk.
    pub fn why(
        &self,
        id: &TaskId,
        queue: &SliceQueue,
        runner: &WorkloadRunner,
    ) -> Result<Option<Vec<String>>, TaskStoreError> {
        let Some(known) = queue.store().task(id)? else { return Ok(None) };
        let tenant = &known.task.options.tenant;
        let status = queue.status(tenant, id)?;
        Ok(status.map(|status| match status.phase {
            TaskPhase::Ended(_) => vec!["it has ended".to_owned()],
            TaskPhase::Running { progress } => self.locations(tenant, &progress, runner),
            TaskPhase::Waiting { ahead, .. } => match queue.last_failure(id) {
                Some(why) => {
                    vec![format!("it waits for its next attempt; the last one failed: {why}")]
                }
                None => vec![format!("it waits for its turn: {ahead} tasks are before it")],
            },
        }))
    }

    /// Says where the run of a task is.
    fn locations(
        &self,
        tenant: &Tenant,
        progress: &RunProgress,
        runner: &WorkloadRunner,
    ) -> Vec<String> {
        let Some(id) = progress.slice_id() else {
            return vec!["this node reads its slice".to_owned()];
        };
        let is_meant = |run: &Arc<SentRun>| {
            run.contents.id == *id && run.contents.request.options.tenant == *tenant
        };
        let locations = self.fleet.lock().locations(is_meant, Instant::now());
        let here = runner.running().into_iter();
        let here = here.filter(|run| run.id.as_ref() == Some(id) && run.tenant == *tenant);
        let here = here.map(|run| {
            let time = SystemTime::now().duration_since(run.since).unwrap_or_default();
            format!("this node has run it for {} s", time.as_secs())
        });
        let reasons: Vec<_> = locations.iter().map(ToString::to_string).chain(here).collect();
        match reasons.is_empty() {
            true => vec!["this node checks or stores its result".to_owned()],
            false => reasons,
        }
    }
}
