//! `SliceService`: what the routes of slices and modules need, and their parts of the web UI.

use std::sync::Arc;

use compute_base::time::system_clock;
use compute_interface::access::Permission;
use compute_interface::auth::Caller;
use compute_interface::pools::ServicePools;
use compute_interface::problem::HttpProblem;
use compute_jobs::job::Tenant;
use compute_jobs::modules::{ModuleView, StoredError};
use compute_runner::WorkloadRunner;
use compute_runner::batch::StoredAssets;
use compute_runner::defaults::RunDefaults;
use tokio::sync::watch;

use crate::assets::UploadedAssets;
use crate::handlers::HandlerStore;
use crate::recordings::RecordingStore;
use crate::runs::NodeRuns;
use crate::slice_tasks::SliceQueue;

/// The slices of a node.
#[derive(Clone)]
pub struct SliceService {
    pub runner: WorkloadRunner,
    pub stored_assets: Arc<dyn StoredAssets>,
    pub uploaded_assets: Arc<UploadedAssets>,
    pub handlers: Arc<HandlerStore>,
    pub recordings: Arc<RecordingStore>,
    pub queue: Arc<SliceQueue>,
    pub runs: NodeRuns,
    pub defaults: Arc<RunDefaults>,
    /// Longest slice that a request can upload.
    pub upload_bytes_max: u64,
    pub pools: ServicePools,
    /// True when the node is to shut down.
    pub stopping: watch::Receiver<bool>,
}

impl SliceService {
    pub fn now_ms(&self) -> u64 {
        system_clock()
    }

    /// From now on, the runner adds its calls to the recordings.
    pub fn record_calls(&self) {
        let (recordings, pools) = (self.recordings.clone(), self.pools.clone());
        self.runner.set_recorder(recordings.recorder(self.runner.modules().clone(), pools));
    }

    /// Returns the stored modules that `caller` may see.
    pub fn modules_of<'a>(&'a self, caller: &'a Caller) -> Result<ModuleView<'a>, StoredError> {
        let stored = self.runner.modules().store()?;
        Ok(ModuleView { stored, tenant: &caller.tenant, is_isolated: caller.is_isolated() })
    }

    /// Requires the permission `run`, then calls `read`, which may wait for a disk, with the
    /// caller's tenant.
    pub async fn read_for<T: Send + 'static>(
        self,
        caller: &Caller,
        read: impl FnOnce(&Self, &Tenant) -> T + Send + 'static,
    ) -> Result<T, HttpProblem> {
        caller.require(Permission::Run)?;
        let (pools, tenant) = (self.pools.clone(), caller.tenant.clone());
        pools.on_disk(&caller.tenant, move || read(&self, &tenant)).await
    }
}
