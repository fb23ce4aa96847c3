//! The cores that a run may use: all if it is alone, and one under load.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use compute_world::decoder_run::DecoderResources;

/// The cores of a pool, and the runs that share them.
#[derive(Clone)]
pub struct CoreShare {
    pub cores: u64,
    pub running: Arc<AtomicU64>,
}

impl CoreShare {
    /// Shares the machine's cores, but no more than `limit`.
    pub fn new(limit: usize) -> Self {
        let cores = compute_primitives::cores::cores().min(limit);
        Self {
            cores: cores.clamp(1, DecoderResources::THREADS_MAX) as u64,
            running: Arc::default(),
        }
    }

    /// Returns the share of a worker that has no helper threads.
    pub fn single() -> Self {
        Self { cores: 1, running: Arc::default() }
    }

    /// Returns the threads that each run may use now.
    pub fn threads(&self) -> u64 {
        (self.cores / self.running.load(Ordering::Relaxed).max(1)).max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_share_the_cores_equally() {
        let threads =
            |running: u64| CoreShare { cores: 8, running: Arc::new(running.into()) }.threads();
        assert_eq!([0, 1, 2, 3, 8, 20].map(threads), [8, 8, 4, 2, 1, 1]);
    }
}
