//! Cluster runs: a node can let other machines run a guest. Everything else of a request stays
//! here: the cache, the single flight, and the store of proofs.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use compute_base::semaphore::FairSemaphore;
use compute_jobs::job::{OpenSlice, OwnerName, Placement, RunRequest, SliceId, Tenant};
use compute_layout::Verdict;
use compute_proof::{Job, SliceProof};
use futures_util::future::BoxFuture;
use tokio::sync::watch;

use crate::answer::RunResult;
use crate::threads::SliceThreads;
use crate::{Capacity, ThreadsError, WAITING_MAX, WorkloadRunner};

/// A run that another machine can do.
pub struct ClusterRun {
    pub request: Arc<RunRequest>,
    pub id: SliceId,
    pub job: Job,
    pub slice: OpenSlice,
    /// The gas for which the buyer can pay, if that is below the limit. A run that needs more is
    /// declined.
    pub gas_allowed: Option<u64>,
}

/// The result of a run on other machines.
pub enum ClusterAnswer {
    /// The result. Its proof has been checked: it is signed, and it is for this slice and this job.
    Ran(Box<RunResult>),
    /// The guest's time limit has passed.
    Deadline,
    /// No machine could run it, so this one runs it.
    Declined,
    /// The caller wants the agreement of more owners than there are.
    TooFewOwners,
}

/// Other machines that run guests for this node.
pub trait ClusterRunner: Send + Sync {
    /// Returns whether a machine is there that the policy of `request` allows.
    fn is_ready_for(&self, request: &RunRequest) -> bool;

    /// Watches the number of guests that the machines run at once. Each new machine is a change.
    fn cores(&self) -> watch::Receiver<usize>;

    /// Returns the number of runs that wait for a machine.
    fn waiting(&self) -> u64;

    /// Runs a guest elsewhere. A caller that drops the future cancels the run.
    fn run(&self, run: ClusterRun) -> BoxFuture<'_, ClusterAnswer>;

    /// Gives no more work to the machines of an owner, because one has signed a false proof.
    fn blame(&self, owner: &OwnerName, proof: &SliceProof, why: &str);

    fn has_expelled(&self, owner: &OwnerName) -> bool;

    /// Returns the verdict of independent engines on the proof of a run.
    fn verdict(&self, run: ClusterRun, proof: SliceProof) -> BoxFuture<'_, Verdict>;
}

/// Threads that open the slices for other machines, so that these wait for no guest of this one.
pub struct DispatchThreads {
    pub permits: FairSemaphore<Tenant>,
    pub threads: SliceThreads,
}

impl DispatchThreads {
    pub fn start(capacity: Capacity) -> Result<Self, ThreadsError> {
        let count = capacity.guests() as usize;
        let permits = FairSemaphore::with_rule(capacity.permits(count), WAITING_MAX);
        Ok(Self { permits, threads: SliceThreads::start(count, count)? })
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum RunPlace {
    Here,
    Elsewhere,
    /// This node runs a job of a quorum only to count its gas for the bill.
    Count,
    /// The run needs other machines, and there are none.
    Nowhere,
}

/// The state of this node's own count of the gas of a paid quorum.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum GasCount {
    NotNeeded,
    /// The run has exceeded its allowance or its timeout, as its members say.
    Needed,
    /// The run stays within both, and the bill holds all its gas.
    Done,
}

impl RunPlace {
    /// `has_others` says whether other machines are there.
    pub const fn of(placement: Placement, has_others: bool) -> Self {
        match placement {
            Placement::Anywhere | Placement::Quorum(_) if has_others => Self::Elsewhere,
            Placement::Quorum(_) => Self::Nowhere,
            Placement::Anywhere | Placement::Here => Self::Here,
        }
    }
}

impl WorkloadRunner {
    /// Lets results wait up to 2 ms while others are in progress, so that they share a signature.
    /// This spares the machine that checks them much work.
    pub fn gather_results(&self) {
        self.0.gathers.store(true, Ordering::Relaxed);
    }

    /// Calls [`ClusterRunner::blame`], if there are other machines.
    pub fn blame(&self, owner: &OwnerName, proof: &SliceProof, why: &str) {
        self.0.cluster.get().into_iter().for_each(|cluster| cluster.blame(owner, proof, why));
    }

    /// Creates a runner for audits: it runs one guest at a time, and keeps nothing.
    pub fn auditor(&self) -> Result<Self, ThreadsError> {
        let capacity = Capacity { jobs: 1, is_shared: false, results_max: 1, results_bytes_max: 1 };
        let core = &self.0;
        Self::new(core.sandbox.clone(), core.modules.clone(), core.signer.clone(), None, capacity)
    }
}
