//! `ClusterStep`: hands a run over to members, and bills and stores their result.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use compute_base::blocking::blocking;
use compute_base::digest::Digest;
use compute_jobs::job::Placement;
use compute_market::{Bill, PaymentError};
use compute_sandbox::SandboxError;
use tokio::sync::oneshot;

use super::active_runs::RunProgress;
use super::answer::{RunAnswer, RunError};
use super::members::cluster::{ClusterAnswer, ClusterRun, ClusterRunner, GasCount};
use super::proof_writer::PendingReply;
use super::single_flight::Leader;
use super::{ResultKey, RunStep, RunnerCore};

impl PendingReply {
    /// Leaves the run to another machine. The caller's task waits for it, without a thread.
    pub fn hand_over(self, run: ClusterRun, known: Option<RunAnswer>, is_replacement: bool) {
        let Self { core, leader, reply, pins, .. } = self;
        drop(core);
        let step = ClusterStep { run, leader, known, is_replacement, pins };
        drop(reply.send(RunStep::Cluster(Box::new(step))));
    }
}

/// A run that is handed to another machine by the leader of its single flight.
pub struct ClusterStep {
    pub run: ClusterRun,
    pub leader: Leader<ResultKey, RunAnswer>,
    /// The earlier result, if the caller wants another run.
    pub known: Option<RunAnswer>,
    /// Whether a buyer's earlier result is withdrawn, which is not that buyer's fault.
    is_replacement: bool,
    pins: Vec<Arc<Digest>>,
}

impl ClusterStep {
    /// Lets `cluster` do the run. Returns `None` if this node must do it.
    pub async fn finish(
        self,
        core: Arc<RunnerCore>,
        cluster: &dyn ClusterRunner,
        progress: &RunProgress,
        bill: Option<&Bill>,
        count: GasCount,
    ) -> Option<RunStep> {
        let is_counted = count == GasCount::Done;
        let Self { run, leader, known, is_replacement, pins } = self;
        let failed = |error| Some(RunStep::Done(Err(error)));
        let names = run.request.slice.names().clone();
        // This node cannot take over the run of a quorum.
        let is_single = run.request.options.policy.placement == Placement::Anywhere;
        let (tenant, id) = leader.key().clone();
        if let Some(bill) = bill {
            bill.identify(id.as_str());
            match known {
                _ if !bill.is_prepaid() => {}
                _ if is_single => return None,
                // The key's earlier request was content with less.
                Some(_) => bill.require_funds(),
                None if is_replacement => {}
                // A buyer could evict its proofs in a cycle, and members would earn for each turn.
                None => return failed(PaymentError::ProofGone.into()),
            }
        }
        // A stopped run has no proof to dispute, so only this node's own count may charge for it.
        let uncounted = bill.filter(|_| !is_counted);
        let count_here = || (!is_single).then_some(RunStep::Count(GasCount::Needed));
        let gas_allowed = uncounted.map(Bill::gas_allowed).filter(|gas| *gas < run.job.limits.gas);
        let result = match cluster.run(ClusterRun { gas_allowed, ..run }).await {
            ClusterAnswer::Ran(result) => result,
            ClusterAnswer::TooFewOwners => return failed(RunError::TooFewOwners),
            _ if uncounted.is_some() => return count_here(),
            ClusterAnswer::Deadline => return failed(SandboxError::DEADLINE.into()),
            ClusterAnswer::Declined => return None,
        };
        let gas = result.proof.claim().gas();
        if uncounted.is_some_and(|bill| gas > bill.gas_allowed() || bill.extend(gas).is_err()) {
            return count_here();
        }
        let owners = Vec::from_iter(result.pay.iter().map(|pay| pay.owner.clone()));
        let is_suspect = || !owners.is_empty() && owners.iter().all(|it| cluster.has_expelled(it));
        if is_suspect() {
            return None;
        }
        // Members earn for each run.
        if let Some(bill) = bill.filter(|_| !is_replacement) {
            bill.require_rerun(&result.proof.claim_digest());
        }
        let (reply, step) = oneshot::channel();
        let reply = PendingReply { core: core.clone(), leader, reply, pins, names };
        reply.persist_and_send(result.into(), known, bill);
        let Ok(step) = step.await else { return failed(RunError::Lost) };
        if matches!(step, RunStep::Done(_)) && !is_counted {
            progress.gas_counter().store(gas, Ordering::Relaxed);
        }
        // An expulsion has missed a result that was not stored yet.
        if is_suspect()
            && let Ok(Err(error)) = blocking(move || core.withdraw_if_suspect(&tenant, &id)).await
        {
            return failed(error.into());
        }
        Some(step)
    }
}
