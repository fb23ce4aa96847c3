//! The stores of the node: which of them cannot be written, and how they are opened again.

use compute_base::storage::{StorageError, StoreHealth};
use compute_interface::problem::{HOST_RETRY, HttpProblem};

use super::AppState;

impl AppState {
    /// Returns the health of each store by its name, and never waits for the disk.
    pub fn store_health(&self) -> [(&'static str, StoreHealth); 4] {
        [
            ("proofs", self.slices.runner.store().map(|store| store.health()).unwrap_or_default()),
            ("queue", self.slices.queue.store().health()),
            ("courier", self.courier.store().health()),
            ("ledger", self.market.market.health()),
        ]
    }

    /// Does the same, with the free space as the store `disk`.
    pub fn check_stores(&self) -> Vec<(&'static str, StoreHealth)> {
        let disk = StoreHealth { problem: self.reserve.check(0).err(), rebuilds: 0 };
        self.store_health().into_iter().chain([("disk", disk)]).collect()
    }

    /// Returns the stores that cannot be written now, each with the cause.
    pub fn failed_stores(&self) -> Vec<(&'static str, StorageError)> {
        let all = self.check_stores().into_iter();
        all.filter_map(|(name, health)| Some((name, health.problem?))).collect()
    }

    /// Reopens stores that have failed, and returns the names of those that work again.
    pub fn reopen_failed(&self) -> Vec<&'static str> {
        self.reserve.try_disks();
        let proofs = self.slices.runner.store().map(|store| store.reopen());
        let all = [
            ("proofs", proofs.is_some_and(|reopened| reopened.unwrap_or(false))),
            ("queue", self.slices.queue.store().reopen().unwrap_or(false)),
            ("courier", self.courier.store().reopen().unwrap_or(false)),
            ("ledger", self.market.market.reopen().unwrap_or(false)),
        ];
        all.into_iter().filter_map(|(name, is_reopened)| is_reopened.then_some(name)).collect()
    }
}

/// Returns the response of a probe while some stores cannot be written.
pub fn not_ready(failed: &[(&'static str, StorageError)]) -> HttpProblem {
    let names: Vec<&'static str> = failed.iter().map(|(name, _)| *name).collect();
    let detail = format!(
        "these stores cannot be written now: {}; the log of this node has the cause",
        names.join(", ")
    );
    HttpProblem::new(503, "not_ready", detail)
        .with(|body| body.stores = Some(names))
        .after(Some(HOST_RETRY))
}
