//! `DisputeJudge`: runs disputed jobs, a few at a time, and records the verdicts.

use std::sync::atomic::AtomicU64;

use compute_base::semaphore::{FairSemaphore, Permit};
use compute_base::shares::ShareRefused;
use compute_interface::problem::HttpProblem;
use compute_jobs::job::{RunSettings, Slice, Tenant};
use compute_jobs::modules::StoredError;
use compute_market::{Dispute, DisputeRuling, DisputeVerdict};
use compute_proof::{Blob, Certificate, SliceProof};
use compute_rerun::{
    Finding, GuestError, GuestReader, JobInputs, Scrutiny, SliceSource, Verifier, judge,
};
use compute_runner::WorkloadRunner;
use compute_sandbox::Input as _;
use compute_sandbox::digest::HashThreads;

/// Disputes that run beside the node's jobs, and further ones for tokens that have none running.
const RUNNING_MAX: usize = 1;
const RUNNING_SPARE: usize = 1;

/// Disputes that wait. Each keeps its files.
const WAITING_MAX: u64 = 64;

pub struct DisputeJudge {
    reader: GuestReader,
    verifier: Verifier,
    permits: FairSemaphore<Tenant>,
}

/// A disputed proof, and the job that its buyer has sent.
pub struct DisputedJob {
    pub tenant: Tenant,
    pub proof: SliceProof,
    pub settings: RunSettings,
    pub slice: Slice,
}

impl DisputeJudge {
    pub fn new(reader: GuestReader, verifier: Verifier) -> Self {
        let permits = FairSemaphore::new(RUNNING_MAX, RUNNING_SPARE, WAITING_MAX);
        Self { reader, verifier, permits }
    }

    /// Returns the means of a rerun, for the holder of a permit.
    pub const fn engines(&self, _permit: &Permit<Tenant>) -> (&GuestReader, &Verifier) {
        (&self.reader, &self.verifier)
    }

    /// Waits for the turn of a tenant to run a job again.
    pub async fn permit(&self, tenant: &Tenant) -> Result<Permit<Tenant>, HttpProblem> {
        Ok(self.permits.acquire(tenant).await.map_err(|_| ShareRefused)?)
    }

    /// Runs the job unless the ledger has a verdict. Blocks until the verdict is on disk.
    pub(super) fn decide(
        &self,
        dispute: Dispute,
        job: &DisputedJob,
        runner: &WorkloadRunner,
    ) -> Result<DisputeRuling, HttpProblem> {
        if let Some(ruling) = dispute.earlier_ruling()? {
            return Ok(ruling);
        }
        let (proof, inputs) = (&job.proof, job.inputs()?);
        let finding = match self.reader.guest_of_job(proof.job()) {
            Ok(guest) => judge(&self.verifier, proof, &guest, &inputs, Scrutiny::First),
            Err(GuestError::Stored(StoredError::NotFound(module))) => {
                let detail = format!(
                    "this node no longer has the module {module} of the proof; add it again"
                );
                return Err(HttpProblem::new(404, "no_such_module", detail));
            }
            Err(error) => Finding::Unknown(error.to_string()),
        };
        let verdict = match finding {
            Finding::True => DisputeVerdict::Confirmed,
            Finding::False(why) => {
                job.blame(&dispute, &why, runner);
                DisputeVerdict::Refuted
            }
            Finding::Unknown(why) => {
                tracing::error!(claim = %proof.claim_digest(), "cannot decide a dispute: {why}");
                // The cause may name the host's files.
                return Err(dispute.abandon("its log has the cause".to_owned()).into());
            }
        };
        Ok(dispute.decide(verdict)?)
    }
}

impl DisputedJob {
    /// Returns the inputs for an engine, if they are those that the proof names. No module is
    /// compiled for others.
    fn inputs(&self) -> Result<JobInputs, HttpProblem> {
        let unreadable =
            |error: &dyn std::fmt::Display| HttpProblem::of_host("storage_failed", error);
        let opened = self.slice.open(&HashThreads::new(1), &AtomicU64::new(0));
        let mut opened = opened.map_err(|error| unreadable(&error))?;
        let slice = match self.slice.path() {
            Some(path) => SliceSource::File(path.to_owned()),
            None => {
                let mut bytes = vec![0; opened.len() as usize];
                opened.read(0, &mut bytes).map_err(|error| unreadable(&error))?;
                SliceSource::Bytes(bytes.into())
            }
        };
        // The claimed gas bounds the run.
        let inputs = JobInputs { slice, settings: self.settings.clone(), timeout_ms: None };
        let (named, input) =
            (self.proof.job(), Blob { blake3: opened.digest(), bytes: opened.len() });
        let sent = self.settings.job(&named.workload, named.module, input);
        match named.difference(&sent) {
            Some(why) => Err(HttpProblem::new(422, "other_job", why)),
            None => Ok(inputs),
        }
    }

    /// Expels the owners who have earned for a false result.
    fn blame(&self, dispute: &Dispute, why: &str, runner: &WorkloadRunner) {
        let claim = self.proof.claim();
        tracing::error!(claim = %claim.digest(), "a dispute has refuted a proof: {why}");
        // The buyer's proof has the node's signature, which is no evidence against an owner.
        let stored = runner.member_proof(&self.tenant, claim.slice_id()).unwrap_or_default();
        let certificate = runner.certificate(&self.tenant, claim.slice_id()).unwrap_or_default();
        for owner in dispute.authors().iter().filter_map(|owner| owner.parse().ok()) {
            let mut certified = certificate.iter().flat_map(Certificate::proofs);
            let own = certified.find(|it| it.owner == owner).map(|it| &it.proof);
            let evidence = own.or(stored.as_ref()).filter(|it| it.claim() == claim);
            runner.blame(&owner, evidence.unwrap_or(&self.proof), why);
        }
    }
}
