//! Figures that are read from the parts of a node at each scrape.

use compute_base::storage::{Reserve, StoreHealth};
use compute_base::time::system_clock;
use compute_cluster::Coordinator;
use compute_courier::{Courier, CourierError};
use compute_interface::metrics::register;
use compute_jobs::modules::StoredError;
use compute_media::VideoQueue;
use compute_prices::SharedBoard;
use compute_split::SplitQueue;
use compute_tasks::service::SliceService;
use prometheus::Registry;

use super::table;

/// The parts of a node whose figures are exported.
#[derive(Clone, Copy)]
pub struct ScrapeSources<'a> {
    pub slices: &'a SliceService,
    pub videos: &'a VideoQueue,
    pub splits: &'a SplitQueue,
    pub prices: &'a SharedBoard,
    pub courier: &'a Courier,
    pub cluster: Option<&'a Coordinator>,
    pub stores: &'a [(&'static str, StoreHealth)],
    pub reserve: &'a Reserve,
}

/// Error of a scrape: a store cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum ScrapeError {
    #[error(transparent)]
    Courier(#[from] CourierError),
    #[error(transparent)]
    Modules(#[from] StoredError),
}

impl ScrapeError {
    /// Returns a stable code for programs.
    pub const fn code(&self) -> &'static str {
        match self {
            Self::Courier(_) => "storage_failed",
            Self::Modules(error) => error.code(),
        }
    }
}

impl ScrapeSources<'_> {
    pub(super) fn read(&self, registry: &Registry) -> Result<(), ScrapeError> {
        self.read_disks(registry);
        if let Some(cluster) = self.cluster {
            cluster.read_metrics(registry);
        }
        compute_media::read_metrics(self.videos, registry);
        compute_split::read_metrics(self.splits, registry);
        self.prices.read_metrics(system_clock(), registry);
        Ok(self.courier.read_metrics(registry)?)
    }

    fn read_disks(&self, registry: &Registry) {
        let (ready, rebuilds) = (table::STORE_READY.gauge(), table::STORE_REBUILDS.counter());
        for (store, health) in self.stores {
            ready.with_label_values(&[store]).set(f64::from(u8::from(health.problem.is_none())));
            rebuilds.with_label_values(&[store]).inc_by(health.rebuilds);
        }
        register(registry, ready);
        register(registry, rebuilds);
        let (free, reserved) = (table::DISK_FREE.gauge(), table::DISK_RESERVED.gauge());
        for disk in self.reserve.spaces() {
            // Only the last part: paths of this machine are for its owner.
            let name = disk.directory.file_name().unwrap_or_default().to_string_lossy();
            free.with_label_values(&[&*name]).set(disk.free_bytes as f64);
            reserved.with_label_values(&[&*name]).set(disk.reserved_bytes as f64);
        }
        register(registry, free);
        register(registry, reserved);
    }
}
