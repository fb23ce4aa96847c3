//! Replay of jobs with an unpinned seed or time.
//!
//! Each such request is another job, so its id finds no result. But a guest that has read neither
//! value gives the same result with any other. The store keeps the values of such a run under a
//! *replay key*, and a later request with that key takes them over, which makes it the known job.

use std::sync::Arc;

use compute_base::digest::Digest;
use compute_base::storage::StorageError;
use compute_jobs::job::{RunOptions, RunRequest};
use compute_proof::{Blob, Job};
use compute_sandbox::SeedAndTime;

use super::RunnerCore;

/// Returns the digest of a job without its unpinned values.
pub fn replay_key(job: &Job, unpinned: SeedAndTime) -> Digest {
    let mut job = job.clone();
    if unpinned.seed {
        job.world.seed = Some(0);
    }
    if unpinned.time {
        job.world.time_unix_ms = 0;
    }
    let selection = [unpinned.seed, unpinned.time].map(u8::from);
    let parts = [&job.digest().as_bytes()[..], &selection].concat();
    Digest::in_domain("compute-host replay key v1", &parts)
}

impl RunnerCore {
    /// Returns the request for `input`, with the seed and time of a result that can be replayed.
    pub fn for_replay(
        &self,
        request: &Arc<RunRequest>,
        input: Blob,
    ) -> Result<Arc<RunRequest>, StorageError> {
        let RunOptions { tenant, id, unpinned, .. } = &request.options;
        // An id stands for one job, such as the one that a member is to run.
        let (Some(store), None, false) = (&self.store, id, unpinned.is_empty()) else {
            return Ok(request.clone());
        };
        let key = replay_key(&request.job.on(input), *unpinned);
        let Some((seed, time_unix_ms)) = store.replayable(tenant, &key)? else {
            return Ok(request.clone());
        };
        let mut known = RunRequest::clone(request);
        unpinned.replace(Arc::make_mut(&mut known.job.settings.world), seed, time_unix_ms);
        Ok(Arc::new(known))
    }
}
