//! Referee: finds out which members tell the truth, by running their jobs on this node.

use std::path::PathBuf;
use std::sync::Arc;

use tokio::sync::Semaphore;

use super::sent_run::RunContents;
use crate::base::blocking::blocking;
use crate::job::{Placement, Policy, Reuse, RunOptions, RunRequest};
use crate::proof::SliceProof;
use crate::runner::WorkloadRunner;
use compute_rerun::{
    Finding, GuestReader, JobInputs, NamedGuest, Scrutiny, SliceSource, Verifier, judge,
};

/// Disputes that are decided at once. Each starts a process for each proof and engine.
const DISPUTES_MAX: usize = 2;

pub struct Referee {
    /// Runs audited jobs as the node runs its own, and stores nothing.
    auditor: WorkloadRunner,
    reader: GuestReader,
    verifier: Verifier,
    permits: Semaphore,
}

impl Referee {
    pub fn new(auditor: WorkloadRunner, reader: GuestReader, verifier: Verifier) -> Self {
        // No owner: a dispute ends with the expulsion of its cause.
        let permits = Semaphore::new(DISPUTES_MAX);
        Self { auditor, reader, verifier, permits }
    }

    /// Runs a job again. Returns whether the proof's claim is that of the run; `None` if it fails.
    pub async fn audit(&self, contents: &RunContents, proof: &SliceProof) -> Option<bool> {
        let options = RunOptions {
            id: Some(contents.id.clone()),
            reuse: Reuse::Never,
            policy: Policy { placement: Placement::Here, ..Policy::default() },
            ..contents.request.options.clone()
        };
        let request = RunRequest { options, ..(*contents.request).clone() };
        match self.auditor.run(request).await {
            Ok(own) => Some(own.result.proof.claim() == proof.claim()),
            Err(error) => {
                tracing::warn!("cannot audit a slice: {error}");
                None
            }
        }
    }

    /// Runs a job again on several engines, and compares each proof with the results.
    pub async fn judge(
        self: &Arc<Self>,
        contents: Arc<RunContents>,
        proofs: Vec<SliceProof>,
    ) -> Vec<Finding> {
        let _permit = self.permits.acquire().await;
        let (referee, count) = (self.clone(), proofs.len());
        let findings = blocking(move || {
            let prepared = referee.prepare(&contents);
            let find = |proof: &SliceProof| match &prepared {
                Ok((guest, case)) => judge(&referee.verifier, proof, guest, case, Scrutiny::Both),
                Err(why) => Finding::Unknown(why.clone()),
            };
            proofs.iter().map(find).collect()
        });
        let stopped = |_| vec![Finding::Unknown("the node is stopping".to_owned()); count];
        findings.await.unwrap_or_else(stopped)
    }

    fn prepare(&self, contents: &RunContents) -> Result<(NamedGuest, JobInputs), String> {
        let RunRequest { job, slice, options } = &*contents.request;
        let guest =
            self.reader.guest_of_workload(&job.workload).map_err(|error| error.to_string())?;
        let slice = match slice.path().map(PathBuf::from) {
            Some(path) => SliceSource::File(path),
            None => SliceSource::Bytes(
                contents.slice_up_to(u64::MAX).ok_or("the slice cannot be read")?.into(),
            ),
        };
        let case = JobInputs {
            slice,
            settings: job.settings.clone(),
            timeout_ms: options.timeout.map(crate::base::time::millis),
        };
        Ok((guest, case))
    }
}
