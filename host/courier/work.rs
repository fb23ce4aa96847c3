//! Work of a serving node: it forwards bundles as they become due, and retries the inbox.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::{Courier, CourierError, FlushMode};

/// Retry delay after a flush fails for a reason other than a bundle.
const FLUSH_RETRY: Duration = Duration::from_secs(5);

/// Longest sleep between flushes. New work wakes the loop earlier, but a clock may be set.
const FLUSH_EVERY: Duration = Duration::from_secs(60);

impl Courier {
    /// Works until `stopping` is true.
    pub async fn work(self: Arc<Self>, stopping: watch::Receiver<bool>) {
        tokio::select! {
            () = self.clone().retry_inbox(stopping.clone()) => {}
            () = self.forward_due(stopping) => {}
        }
    }

    async fn forward_due(self: Arc<Self>, mut stopping: watch::Receiver<bool>) {
        let mut new_work = self.new_work.subscribe();
        loop {
            new_work.mark_unchanged();
            let wait = match self.flush_due(stopping.clone()).await {
                Ok(wait) => wait,
                Err(error) => {
                    self.count_storage_failure();
                    tracing::error!("cannot forward bundles: {error}");
                    FLUSH_RETRY
                }
            };
            tokio::select! {
                _ = stopping.wait_for(|stopping| *stopping) => return,
                _ = new_work.changed() => {}
                () = tokio::time::sleep(wait) => {}
            }
        }
    }

    /// Flushes once, and returns the time until the next bundle is due.
    async fn flush_due(
        self: &Arc<Self>,
        mut stopping: watch::Receiver<bool>,
    ) -> Result<Duration, CourierError> {
        let forwarder = self.http()?;
        let route = |destination: Option<&_>| self.peer_over_http(destination).map(Some);
        let stop = async { drop(stopping.wait_for(|stopping| *stopping).await) };
        let summary = self.flush(forwarder, FlushMode::Due, route, drop, stop).await?;
        let wait = summary.next_due_ms.map_or(FLUSH_EVERY, |due_ms| {
            Duration::from_millis(due_ms.saturating_sub(self.now_ms()))
        });
        Ok(wait.clamp(Duration::from_millis(1), FLUSH_EVERY))
    }
}
