//! Log lines for the node's owner about guests that failed.

use std::sync::Arc;
use std::time::Instant;

use compute_interface::line_limit::{AdmittedLine, LineLimit};
use compute_jobs::modules::Modules;
use compute_runner::{CacheSource, Observation};

/// Longest reason of a failure in the log, in characters. The log of the run has all of it.
const REASON_CHARS_MAX: usize = 256;

/// Logs a run whose guest failed. Results from a cache are not logged.
pub fn log_failed_guest(limit: &LineLimit, modules: &Arc<Modules>, observation: &Observation<'_>) {
    let Ok(answer) = observation.result else { return };
    let has_failed = !answer.result.outcome.is_done() && !answer.result.proof.asks_for_input();
    if answer.source != CacheSource::Run || !has_failed {
        return;
    }
    let Some(AdmittedLine { left_out }) = limit.admit(Instant::now()) else { return };
    let (result, modules) = (answer.result.clone(), modules.clone());
    let (token, span) =
        (observation.tenant.token().map(ToString::to_string), tracing::Span::current());
    // The name may be on the disk.
    tokio::task::spawn_blocking(move || {
        let job = result.proof.job();
        let reason: String = result.reason().chars().take(REASON_CHARS_MAX).collect();
        span.in_scope(|| {
            tracing::info!(
                module = modules.name_of(&job.module, &job.workload),
                outcome = result.outcome.code().0,
                reason,
                slice_id = %result.proof.slice_id(),
                token,
                left_out,
                "a guest failed"
            );
        });
    });
}
