//! The revision of the ABI that each run needs of a member.

use std::sync::Arc;

use tokio::sync::OnceCell;

use crate::digest::Digest;
use crate::job::WorkloadGuest;
use crate::modules::Modules;
use crate::sandbox::{ABI_REVISION, abi_revision_of, abi_revision_of_world};
use crate::sent_run::RunContents;

/// Modules whose revisions are remembered.
const MODULES_MAX: u64 = 10_000;

pub struct ModuleRevisions {
    modules: Arc<Modules>,
    known: moka::sync::Cache<Digest, Arc<OnceCell<u32>>>,
}

impl ModuleRevisions {
    pub fn new(modules: Arc<Modules>) -> Self {
        // No owner: an evicted module is only read again.
        Self { modules, known: moka::sync::Cache::new(MODULES_MAX) }
    }

    /// Returns the revision for a run, or the newest if its module cannot be read.
    pub async fn needed_by(&self, run: &RunContents) -> u32 {
        let known = self.known.get_with(run.job.module, Arc::default);
        let revision = known.get_or_try_init(|| self.read(run)).await;
        let of_world = abi_revision_of_world(&run.request.job.settings.world);
        revision.copied().unwrap_or(ABI_REVISION).max(of_world)
    }

    async fn read(&self, run: &RunContents) -> anyhow::Result<u32> {
        let digest = match run.request.job.workload.module() {
            WorkloadGuest::Admitted(module) => return Ok(abi_revision_of(module.wasm())),
            WorkloadGuest::Stored(digest) => digest,
        };
        let modules = self.modules.clone();
        let read = move || Ok(abi_revision_of(&modules.store()?.read(&digest)?));
        tokio::task::spawn_blocking(read).await?
    }
}
