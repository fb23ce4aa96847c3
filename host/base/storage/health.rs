//! The health of a store, for the probes and the metrics.

use std::path::Path;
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
