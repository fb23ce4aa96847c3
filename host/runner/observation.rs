//! Observation of requests, for metrics and usage accounts.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use compute_jobs::job::{RunRequest, Tenant};
use futures_util::future::BoxFuture;

use super::active_runs::RunProgress;
use super::answer::{CacheSource, RunAnswer, RunError};

/// Number of results since the start, by source.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SourceCounts {
    pub runs: u64,
    pub from_memory: u64,
    pub from_store: u64,
}

/// One finished request.
#[derive(Clone, Copy)]
pub struct Observation<'a> {
    /// `transcode`, `inference` or `module`.
    pub workload: &'static str,
    pub tenant: &'a Tenant,
    pub request: &'a Arc<RunRequest>,
    /// Time from the request to its result, including all waiting.
    pub duration: Duration,
    pub result: Result<&'a RunAnswer, &'a RunError>,
}

/// Resources of this node that one request used, when it ended or its caller left.
#[derive(Clone, Copy, Debug)]
pub struct RequestUsage<'a> {
    pub tenant: &'a Tenant,
    /// Gas granted to a guest; 0 if no guest ran for this request.
    pub gas: u64,
    /// Bytes of the slice that were read and hashed.
    pub bytes: u64,
}

pub type CallRecorder =
    Box<dyn Fn(&Observation<'_>) -> Option<BoxFuture<'static, ()>> + Send + Sync>;
type RunObserver = Box<dyn Fn(&Observation<'_>) + Send + Sync>;
type UsageObserver = Box<dyn Fn(&RequestUsage<'_>) + Send + Sync>;

#[derive(Default)]
pub struct AnswerCounts {
    runs: AtomicU64,
    from_memory: AtomicU64,
    from_store: AtomicU64,
    pub observer: OnceLock<RunObserver>,
    pub recorder: OnceLock<CallRecorder>,
    pub usage_observer: OnceLock<UsageObserver>,
}

/// Guard that reports the usage of a request when it is dropped.
pub struct UsageGuard<'a> {
    pub counts: &'a AnswerCounts,
    pub tenant: Tenant,
    pub progress: &'a RunProgress,
}

impl Drop for UsageGuard<'_> {
    fn drop(&mut self) {
        let (gas, bytes) = (self.progress.gas_granted(), self.progress.bytes_read());
        if let Some(observer) = self.counts.usage_observer.get() {
            observer(&RequestUsage { tenant: &self.tenant, gas, bytes });
        }
    }
}

impl AnswerCounts {
    pub fn count(&self, source: CacheSource) {
        let counter = match source {
            CacheSource::Run => &self.runs,
            CacheSource::Memory => &self.from_memory,
            CacheSource::Store => &self.from_store,
        };
        counter.fetch_add(1, Ordering::Relaxed);
    }

    pub fn counts(&self) -> SourceCounts {
        let count = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        SourceCounts {
            runs: count(&self.runs),
            from_memory: count(&self.from_memory),
            from_store: count(&self.from_store),
        }
    }

    pub async fn report(&self, observation: &Observation<'_>) {
        if let Some(observer) = self.observer.get() {
            observer(observation);
        }
        if let Some(recording) = self.recorder.get().and_then(|record| record(observation)) {
            recording.await;
        }
    }
}
