//! A new run that contradicts the stored result. If members have made either, the referee decides.

use std::sync::Arc;

use compute_jobs::job::{RunRequest, SliceId};
use compute_layout::Verdict;
use tokio::runtime::Handle;

use super::evidence::MemberResult;
use crate::{ClusterRun, RunError, RunProgress, RunResult, RunnerCore};

impl RunnerCore {
    /// Takes back a false result and expels its owners, so that another attempt can succeed; or
    /// fails. `new` is `None` for a run of this node. Blocks the thread.
    pub fn settle_contradiction(
        &self,
        request: &Arc<RunRequest>,
        id: SliceId,
        new: Option<Box<RunResult>>,
    ) -> Result<(), RunError> {
        let tenant = &request.options.tenant;
        let mut is_settled = false;
        if let Some(stored) = self.member_result(tenant, &id)? {
            // Without a verdict, this node trusts itself more than one unchecked member.
            let is_doubtful = new.is_none() && !stored.is_audited && stored.authors.len() < 2;
            if self.is_false(request, &stored)?.unwrap_or(is_doubtful) {
                tracing::warn!(
                    "a run of `{id}` contradicts a member; see `node cluster withdrawn`"
                );
                self.withdraw(tenant, vec![stored])?;
                is_settled = true;
            }
        }
        if let Some(new) = new {
            let owner = new.pay.first().map(|pay| pay.owner.clone());
            let new = MemberResult::new(new.proof, new.agreement.as_ref(), owner);
            is_settled |= self.is_false(request, &new)? == Some(true);
        }
        // Another contradiction may have expelled the owner meanwhile.
        if is_settled || self.withdraw_if_suspect(tenant, &id)? {
            self.results.invalidate(&(tenant.clone(), id));
            return Ok(());
        }
        Err(RunError::NotReproduced(id))
    }

    /// Asks the referee, and expels the owners of a false result. Returns `None` without a verdict.
    fn is_false(
        &self,
        request: &Arc<RunRequest>,
        MemberResult { proof, authors, .. }: &MemberResult,
    ) -> Result<Option<bool>, RunError> {
        let Some(cluster) = self.cluster.get() else { return Ok(None) };
        let (id, job) = (proof.slice_id().clone(), proof.job().clone());
        let slice = self.open(request, &RunProgress::default())?.slice;
        let run = ClusterRun { request: request.clone(), id, job, slice, gas_allowed: None };
        Ok(match Handle::current().block_on(cluster.verdict(run, proof.clone())) {
            Verdict::Agree => Some(false),
            Verdict::Disagree(why) => {
                authors.iter().for_each(|(owner, proof)| cluster.blame(owner, proof, &why));
                Some(true)
            }
            Verdict::NotComparable(why) | Verdict::Unverifiable(why) => {
                tracing::error!("two runs disagree, and nobody is to blame: {why}");
                None
            }
        })
    }
}
