//! `UnfinishedSlices`: the slices of a batch that have begun, for their logs after an interruption.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::RunProgress;

/// Time for cancelled guests to stop. Each does so at its next poll point.
const STOP_TIME_MAX: Duration = Duration::from_millis(500);
const POLL_EVERY: Duration = Duration::from_millis(5);

/// The files and their runs, by their indices in the batch. `in_order` bounds their number.
#[derive(Clone, Default)]
pub struct UnfinishedSlices(Arc<Mutex<BTreeMap<usize, (PathBuf, RunProgress)>>>);

impl UnfinishedSlices {
    pub(super) fn begin(&self, index: usize, file: PathBuf) -> RunProgress {
        let progress = RunProgress::default();
        self.0.lock().insert(index, (file, progress.clone()));
        progress
    }

    pub(super) fn end(&self, index: usize) {
        self.0.lock().remove(&index);
    }

    /// Waits for the guests of a batch that was dropped, and returns what each has logged.
    pub async fn logs(self) -> Vec<(PathBuf, String)> {
        let (slices, began) = (std::mem::take(&mut *self.0.lock()), Instant::now());
        while began.elapsed() < STOP_TIME_MAX && slices.values().any(|(_, run)| run.is_shared()) {
            tokio::time::sleep(POLL_EVERY).await;
        }
        slices.into_values().map(|(file, run)| (file, run.timeout_log())).collect()
    }
}
