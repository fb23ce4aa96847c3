//! All that the stores of slices have of one tenant, and its removal.

use compute_jobs::job::Tenant;
use compute_jobs::modules::ModuleKey;
use serde::{Deserialize, Serialize};

use crate::runs::RunsError;
use crate::service::SliceService;

#[derive(Serialize, Deserialize)]
pub struct TenantData {
    pub tasks: usize,
    pub proofs: usize,
    pub modules: usize,
    /// Modules with settings of `module configure`.
    pub handlers: usize,
    pub recordings: usize,
}

impl SliceService {
    /// Reads the disk.
    pub fn data_of(&self, tenant: &Tenant) -> Result<TenantData, RunsError> {
        Ok(TenantData {
            tasks: self.runs.queues.iter().map(|queue| queue.count(tenant)).sum(),
            proofs: self.runner.store().map_or(Ok(0), |store| store.count(tenant))?,
            modules: self.runner.modules().store()?.added_by(tenant)?.len(),
            handlers: self.handlers.count(tenant)?,
            recordings: self.recordings.count(tenant)?,
        })
    }

    /// Returns whether a request of the tenant is in progress, which may store more.
    pub fn works_for(&self, tenant: &Tenant) -> bool {
        self.pools.runs.held_by(tenant) + self.pools.memory.held_by(tenant) > 0
            || self.runner.running().iter().any(|run| run.tenant == *tenant)
    }

    pub async fn cancel_tasks_of(&self, tenant: &Tenant) -> Result<(), RunsError> {
        for queue in self.runs.queues.iter() {
            for (_, id) in queue.unfinished(tenant, u64::MAX) {
                queue.clone().cancel_task(tenant.clone(), id).await?;
            }
        }
        Ok(())
    }

    /// Removes all but unfinished tasks, and modules that others have added too. After an error,
    /// another call does the rest.
    pub fn forget(&self, tenant: &Tenant) -> Result<(), RunsError> {
        let modules = self.runner.modules();
        self.uploaded_assets.forget(tenant);
        self.handlers.forget(tenant)?;
        self.recordings.forget(tenant)?;
        modules.parts().map_or(Ok(()), |parts| parts.forget(tenant))?;
        for digest in modules.store()?.added_by(tenant)? {
            if modules.store()?.remove(&ModuleKey::Digest(digest), Some(tenant))? {
                modules.remove_code(&digest);
            }
        }
        self.runs.queues.iter().try_for_each(|queue| queue.forget_ended(tenant))?;
        Ok(self.runner.forget(tenant)?)
    }
}
