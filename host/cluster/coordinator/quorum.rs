//! Quorum: members run a slice, and this node decides whether their results are believed.

use std::collections::BTreeMap;
use std::num::{NonZeroU8, NonZeroU64};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures_util::future::{BoxFuture, join_all};
use tokio::sync::{oneshot, watch};
use tokio::task::block_in_place;

use super::Coordinator;
use crate::base::random::random_below;
use crate::fleet::{SliceCopy, WaitingRun};
use crate::job::{OwnerName, Placement, RunRequest};
use crate::proof::{Agreement, OwnersProof, SliceProof};
use crate::runner::{ClusterAnswer, ClusterRun, ClusterRunner, Pay, RunResult};
use crate::sent_run::{MemberEnd, RunContents, SHORT_BYTES, SentRun};
use compute_layout::Verdict;
use compute_rerun::Finding;

/// Rounds in which members that were wrong or failed are replaced by others.
const ROUNDS_MAX: usize = 4;

/// The results of a slice, by owner.
type Results = BTreeMap<OwnerName, Box<RunResult>>;

/// The copies of one slice. The fleet forgets them on drop.
struct Copies<'a> {
    coordinator: &'a Coordinator,
    slice: u64,
}

impl Drop for Copies<'_> {
    fn drop(&mut self) {
        self.coordinator.fleet.lock().forget(self.slice);
    }
}

impl Coordinator {
    /// Lets as many members run a slice as its caller wants.
    async fn run_on_members(&self, contents: Arc<RunContents>) -> ClusterAnswer {
        match contents.request.options.policy.placement {
            Placement::Quorum(count) => self.run_at_owners(contents, count).await,
            Placement::Anywhere | Placement::Here => self.run_at_one(contents).await,
        }
    }

    async fn run_at_one(&self, contents: Arc<RunContents>) -> ClusterAnswer {
        let (owner, mut result) = match self.run_copy(contents.clone(), None).await {
            MemberEnd::Ran { owner, result } => (owner, result),
            // A member's clock is not trusted. If this node runs the slice, its own clock decides.
            MemberEnd::Deadline | MemberEnd::Unpaid | MemberEnd::Declined => {
                return ClusterAnswer::Declined;
            }
        };
        if !self.passes_audit(&contents, &mut result).await {
            self.judge(&contents, Results::from([(owner, result)])).await;
            // This node's own result counts.
            return ClusterAnswer::Declined;
        }
        ClusterAnswer::Ran(result)
    }

    async fn run_at_owners(&self, contents: Arc<RunContents>, count: NonZeroU8) -> ClusterAnswer {
        let slice = self.next_slice.fetch_add(1, Ordering::Relaxed);
        let _copies = Copies { coordinator: self, slice };
        let (mut results, mut was_late) = (Results::new(), false);
        for _ in 0..ROUNDS_MAX {
            let missing = results.len() as u8..count.get();
            let copy = |number| self.run_copy(contents.clone(), Some(SliceCopy { slice, number }));
            for end in join_all(missing.map(copy)).await {
                match end {
                    MemberEnd::Ran { owner, result } => drop(results.insert(owner, result)),
                    // Members of other owners may be faster, or more honest.
                    MemberEnd::Deadline => was_late = true,
                    MemberEnd::Unpaid => return ClusterAnswer::Declined,
                    MemberEnd::Declined if was_late => return ClusterAnswer::Deadline,
                    MemberEnd::Declined => return ClusterAnswer::TooFewOwners,
                }
            }
            let mut claims = results.values().map(|result| result.proof.claim());
            let first = claims.next();
            let agree = claims.all(|claim| Some(claim) == first);
            let is_believed = match results.values_mut().next() {
                Some(result) if agree => self.passes_audit(&contents, result).await,
                first => first.is_none(),
            };
            if !is_believed {
                results = self.judge(&contents, results).await;
            } else if results.len() >= usize::from(count.get()) {
                if self.wages.note_quorum(&contents.request.options.tenant, count.get()) {
                    let losses = block_in_place(|| self.status().warnings);
                    losses.iter().for_each(|loss| tracing::warn!("{loss}"));
                }
                return self.agreed(results);
            }
        }
        if was_late { ClusterAnswer::Deadline } else { ClusterAnswer::TooFewOwners }
    }

    async fn run_copy(&self, contents: Arc<RunContents>, copy: Option<SliceCopy>) -> MemberEnd {
        let (reply, end) = oneshot::channel();
        let bytes = contents.job.input.bytes;
        let run = WaitingRun {
            tenant: contents.request.options.tenant.clone(),
            module: contents.job.module,
            contents: contents.fetched_digests(),
            is_long: false,
            group: contents.group(),
            inline_bytes: if bytes <= SHORT_BYTES { bytes } else { 0 },
            fetched_bytes: if bytes <= SHORT_BYTES { 0 } else { bytes },
            copy,
            owners: contents.request.options.policy.owners.clone(),
            price_max: contents.request.options.policy.price_max.unwrap_or(u64::MAX),
            failed_at: Vec::new(),
            time_max: contents.request.options.timeout,
            run: Arc::new(SentRun::new(contents, reply)),
        };
        self.fleet.lock().add(run);
        self.changed.notify_one();
        end.await.unwrap_or(MemberEnd::Declined)
    }

    /// Audits some results. Returns false if this node has another result.
    async fn passes_audit(&self, contents: &RunContents, result: &mut RunResult) -> bool {
        // A client can have more results audited than the config says, and not fewer.
        let wanted = contents.request.options.policy.audit_one_in.map(NonZeroU64::get);
        let one_in = wanted.into_iter().chain([self.audit_one_in]).filter(|one_in| *one_in > 0);
        let Some(one_in) = one_in.min() else { return true };
        if random_below(usize::try_from(one_in).unwrap_or(usize::MAX)) != 0 {
            return true;
        }
        let Some(is_true) = self.referee.audit(contents, &result.proof).await else { return true };
        result.is_audited = is_true;
        let mut counts = self.counts.lock();
        match is_true {
            true => counts.audited_true += 1,
            false => counts.audited_false += 1,
        }
        is_true
    }

    /// Finds out which results are true, and returns these. Expels the owners of the others.
    async fn judge(&self, contents: &Arc<RunContents>, results: Results) -> Results {
        let proofs = results.values().map(|result| result.proof.clone()).collect();
        let findings = self.referee.judge(contents.clone(), proofs).await;
        let mut believed = Results::new();
        for ((owner, result), finding) in results.into_iter().zip(findings) {
            match finding {
                Finding::True => drop(believed.insert(owner, result)),
                Finding::False(why) => block_in_place(|| self.blame(&owner, &result.proof, &why)),
                Finding::Unknown(why) => {
                    tracing::error!(%owner, "members disagree, and nobody is to blame: {why}");
                }
            }
        }
        believed
    }

    /// Returns a result on which several owners agree.
    fn agreed(&self, results: Results) -> ClusterAnswer {
        let pay: Vec<Pay> = results.values().flat_map(|result| result.pay.clone()).collect();
        let proofs = results.iter().zip(&pay).map(|((owner, result), pay)| OwnersProof {
            owner: owner.clone(),
            pay: pay.amount,
            proof: result.proof.clone(),
        });
        match (Agreement::new(proofs.collect()), results.into_values().next()) {
            (Some(agreement), Some(mut result)) => {
                result.agreement = Some(agreement);
                result.pay = pay;
                ClusterAnswer::Ran(result)
            }
            _ => ClusterAnswer::TooFewOwners,
        }
    }
}

impl ClusterRunner for Coordinator {
    fn is_ready_for(&self, request: &RunRequest) -> bool {
        let policy = &request.options.policy;
        let price_max = policy.price_max.unwrap_or(u64::MAX);
        self.connection.is_open() && self.fleet.lock().has_member_for(&policy.owners, price_max)
    }

    fn cores(&self) -> watch::Receiver<usize> {
        self.cores.subscribe()
    }

    fn waiting(&self) -> u64 {
        self.fleet.lock().waiting_jobs()
    }

    fn run(&self, run: ClusterRun) -> BoxFuture<'_, ClusterAnswer> {
        Box::pin(self.run_on_members(Arc::new(run.into())))
    }

    fn blame(&self, owner: &OwnerName, proof: &SliceProof, why: &str) {
        let reason = format!("its member signed a false result of `{}`: {why}", proof.slice_id());
        // Many disputes may follow an expulsion, and each withdrawal reads all proofs.
        let is_first = !self.has_expelled(owner);
        self.expel(owner, &reason, Some(proof));
        if is_first {
            // The log has the error.
            let _ = self.withdraw_results();
        }
    }

    fn has_expelled(&self, owner: &OwnerName) -> bool {
        self.fleet.lock().expelled().contains_key(owner)
    }

    fn verdict(&self, run: ClusterRun, proof: SliceProof) -> BoxFuture<'_, Verdict> {
        Box::pin(async {
            match self.referee.judge(Arc::new(run.into()), vec![proof]).await.remove(0) {
                Finding::True => Verdict::Agree,
                Finding::False(why) => Verdict::Disagree(why),
                Finding::Unknown(why) => Verdict::Unverifiable(why),
            }
        })
    }
}
