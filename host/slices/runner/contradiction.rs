//! A new run that contradicts the stored result. If members have made either, the referee decides.

use std::sync::Arc;

use tokio::runtime::Handle;

use super::withdrawal::MemberResult;
use super::{ClusterRun, RunError, RunProgress, RunResult, RunnerCore};
use crate::job::{RunRequest, SliceId};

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
        if let Some(stored) = self.member_result(tenant, &id)?
            && self.refutes(request, &stored)?
        {
            self.withdraw(tenant, vec![stored])?;
            is_settled = true;
        }
        if let Some(new) = new {
            let owner = new.pay.first().map(|pay| pay.owner.clone());
            let new = MemberResult::new(new.proof, new.agreement.as_ref(), owner);
            is_settled |= self.refutes(request, &new)?;
        }
        // Another contradiction may have expelled the owner meanwhile.
        if is_settled || self.is_withdrawn(tenant, &id)? {
            self.results.invalidate(&(tenant.clone(), id));
            return Ok(());
        }
        Err(RunError::NotReproduced(id))
    }

    fn refutes(&self, request: &Arc<RunRequest>, result: &MemberResult) -> Result<bool, RunError> {
        let MemberResult { proof, authors, is_audited } = result;
        let (id, job) = (proof.slice_id().clone(), proof.job().clone());
        let Some(cluster) = self.cluster.get() else {
            // Without a referee, this node trusts itself more than one unchecked member.
            tracing::warn!("a run of `{id}` contradicts a member; see `node cluster withdrawn`");
            return Ok(!is_audited && authors.len() < 2);
        };
        let slice = self.open(request, &RunProgress::default())?.slice;
        let run = ClusterRun { request: request.clone(), id, job, slice };
        let Some(why) = Handle::current().block_on(cluster.refute(run, proof.clone())) else {
            return Ok(false);
        };
        authors.iter().for_each(|(owner, proof)| cluster.blame(owner, proof, &why));
        Ok(true)
    }
}
