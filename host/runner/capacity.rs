//! The runner's share of the machine.

use compute_base::process::{cores, files_max, workers_max};
use compute_base::semaphore::PermitRule;

/// Limits on the runner's use of the machine.
#[derive(Clone, Copy, Debug)]
pub struct Capacity {
    /// Number of guests of one tenant at once. Up to the number of cores, also the number of long
    /// runs that have a core at once, and of threads that hash long slices.
    pub jobs: usize,
    /// Whether several tenants send requests, none of which may wait for the runs of another.
    pub is_shared: bool,
    /// Maximum results in memory, by number and by bytes.
    pub results_max: u64,
    pub results_bytes_max: u64,
}

impl Capacity {
    /// Minimum of [`Capacity::guests`] in a shared runner.
    const SHARED_GUESTS_MIN: usize = 6;

    /// Returns this capacity for several tenants.
    #[must_use]
    pub const fn for_several(self) -> Self {
        Self { is_shared: true, ..self }
    }

    /// About one KiB each, for results without output.
    pub const RESULTS_MAX: u64 = 100_000;
    pub const RESULTS_BYTES_MAX: u64 = 128 << 20;

    /// Returns the number of guests that can run in this process, and not in workers. The sandbox
    /// needs threads and address space for them.
    pub fn guests(&self) -> u32 {
        let jobs = self.jobs.max(1);
        let shared = jobs.saturating_mul(2).max(Self::SHARED_GUESTS_MIN);
        u32::try_from(if self.is_shared { shared } else { jobs }).unwrap_or(u32::MAX)
    }

    /// Returns the most runs of all tenants together. Memory may allow fewer.
    pub fn runs_max(&self) -> usize {
        let workers = if self.is_shared { workers_max(files_max()) as usize } else { 0 };
        workers.max(self.guests() as usize)
    }

    /// Returns the rule by which each tenant gets its jobs, until there are `total` runs.
    pub(crate) fn permits(&self, total: usize) -> PermitRule {
        PermitRule::PerOwner { permits: self.jobs.max(1), total }
    }

    /// Returns as many jobs as the system reports cores. One more job would use the time in which a
    /// job waits for its worker. But then long runs of one token delay another one twice as much
    /// (`runs` in `benches/fairness.rs`).
    pub fn of_this_machine() -> Self {
        Self {
            jobs: cores(),
            is_shared: false,
            results_max: Self::RESULTS_MAX,
            results_bytes_max: Self::RESULTS_BYTES_MAX,
        }
    }
}
