//! The health of a store, for the probes and the metrics.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::StorageError;

/// A store is stuck while one of its reads, writes or syncs takes longer.
const STUCK_AFTER: Duration = Duration::from_secs(20);

#[derive(Default)]
pub struct StoreHealth {
    /// The reason why the store takes no work now.
    pub problem: Option<StorageError>,
    /// How often this process has rebuilt one of its copies.
    pub rebuilds: u64,
}

/// The first failure of a store. Linux reports a failed write only once, so all later writes must
/// fail until the store is reopened.
#[derive(Default)]
pub struct FirstFailure(Mutex<Option<Arc<StorageError>>>);

impl FirstFailure {
    /// Returns the first failure, which is `error` unless there was an earlier one.
    pub fn record(&self, error: StorageError) -> StorageError {
        StorageError::Shared(self.0.lock().get_or_insert_with(|| error.into()).clone())
    }

    pub fn check(&self) -> Result<(), StorageError> {
        self.0.lock().clone().map_or(Ok(()), |error| Err(StorageError::Shared(error)))
    }

    /// Replaces the failure by the result of a reopening, and returns that result.
    pub fn reset(&self, reopened: Result<(), StorageError>) -> Result<(), StorageError> {
        *self.0.lock() = reopened.err().map(Arc::new);
        self.check()
    }
}

/// The calls to the disk that have not returned, by their starts.
#[derive(Default)]
pub struct DiskWatch(Mutex<Vec<Instant>>);

impl DiskWatch {
    pub fn during<T>(&self, call: impl FnOnce() -> T) -> T {
        let start = Instant::now();
        self.0.lock().push(start);
        let result = call();
        self.0.lock().extract_if(.., |other| *other == start).next();
        result
    }

    /// Fails while the store at `path` is stuck.
    pub fn check(&self, path: &Path) -> Result<(), StorageError> {
        if self.0.lock().iter().all(|start| start.elapsed() < STUCK_AFTER) {
            return Ok(());
        }
        let message = format!("the disk has not responded for {} s", STUCK_AFTER.as_secs());
        Err(StorageError::Failed { path: path.to_owned(), message })
    }
}
