//! Runs the slices of a batch, as many at once as the node and its cluster can take.

use futures_util::stream::{self, FuturesOrdered};
use futures_util::{Stream, StreamExt as _};

use crate::JobBacklog;

/// Slices that run or wait for earlier results, without a cluster. Enough for the proofs of many
/// small slices to share one write to disk. Each costs one handle.
const AHEAD: usize = 256;

/// Returns the results of `runs` in their order.
pub fn in_order<F: Future>(
    runs: impl ExactSizeIterator<Item = F>,
    backlog: JobBacklog,
) -> impl Stream<Item = F::Output> {
    let state = (runs, FuturesOrdered::new(), backlog);
    stream::unfold(state, |(mut runs, mut started, mut backlog)| async move {
        loop {
            let free = (AHEAD + backlog.cluster_jobs()).saturating_sub(started.len());
            started.extend(runs.by_ref().take(free));
            backlog.set(runs.len());
            tokio::select! {
                result = started.next() => return Some((result?, (runs, started, backlog))),
                () = backlog.resized() => {}
            }
        }
    })
}
