//! Withdrawal of the results of members. A withdrawn result answers no further request, and its
//! output is not served. Its proof stays readable for a dispute.

use std::sync::{Arc, Weak};

use compute_base::storage::StorageError;
use compute_jobs::job::{OwnerName, SliceId, Tenant};
use compute_proof::SliceProof;

use super::evidence::{
    DIRECTORY, MemberResult, RecordedResult, TenantEvidence, keep_evidence, revoke_confirmations,
};
use super::ledger_search::LedgerSearch;
use crate::billing::Billing;
use crate::{RunMark, RunResult, RunnerCore, WorkloadRunner};

/// Results that share a sync.
const AT_ONCE: usize = 4_096;

/// A cluster's access to the results of its runner, which owns that cluster.
pub struct StoredResults(Weak<RunnerCore>);

impl WorkloadRunner {
    pub fn stored_results(&self) -> StoredResults {
        StoredResults(Arc::downgrade(&self.0))
    }
}

impl StoredResults {
    /// Withdraws the unchecked results of these owners, and returns their number. Reads all proofs.
    pub fn withdraw(&self, expelled: &[OwnerName]) -> Result<usize, StorageError> {
        let Some(core) = self.0.upgrade().filter(|_| !expelled.is_empty()) else { return Ok(0) };
        let Some(store) = &core.store else { return Ok(0) };
        let mut count = 0;
        for tenant in store.tenants()? {
            let mut stored = store.newest(&tenant, u64::MAX).peekable();
            while stored.peek().is_some() {
                let mut suspects = Vec::new();
                for numbered in stored.by_ref().take(AT_ONCE) {
                    suspects.extend(core.member_result(&tenant, numbered?.1.slice_id())?);
                }
                suspects.retain(|result| result.is_suspect(|owner| expelled.contains(owner)));
                count += suspects.len();
                core.withdraw(&tenant, suspects)?;
            }
        }
        store.check().map(|()| count)
    }

    /// Withdraws the evicted results that `owner` has computed or confirmed. Call it after
    /// [`Self::withdraw`]. Reads the whole ledger.
    pub fn withdraw_evicted(
        &self,
        owner: &OwnerName,
        expelled: &[OwnerName],
    ) -> Result<usize, StorageError> {
        let Some(core) = self.0.upgrade() else { return Ok(0) };
        let Some(store) = &core.store else { return Ok(0) };
        let top = store.directory().join(DIRECTORY);
        revoke_confirmations(&top, owner).map_err(StorageError::at(&top))?;
        let Some(Billing { market, .. }) = core.billing.get() else { return Ok(0) };
        LedgerSearch { core: &core, store, market, top, owner, expelled }.withdraw()
    }
}

impl RunnerCore {
    fn has_expelled(&self, owner: &OwnerName) -> bool {
        self.cluster.get().is_some_and(|cluster| cluster.has_expelled(owner))
    }

    /// Returns whether a result is withdrawn: earlier, or now because its owners are expelled.
    pub fn withdraw_if_suspect(&self, tenant: &Tenant, id: &SliceId) -> Result<bool, StorageError> {
        let Some(store) = &self.store else { return Ok(false) };
        let note = store.note(tenant, id)?;
        let is_expelled = |owner: &OwnerName| self.has_expelled(owner);
        if note.author.as_ref().is_some_and(is_expelled)
            && let Some(result) = self.member_result(tenant, id)?
            && result.is_suspect(is_expelled)
        {
            return self.withdraw(tenant, vec![result]).map(|()| true);
        }
        Ok(store.note(tenant, id)?.mark == Some(RunMark::Withdrawn))
    }

    /// Returns a stored result if members have run it, and it is not withdrawn.
    pub fn member_result(
        &self,
        tenant: &Tenant,
        id: &SliceId,
    ) -> Result<Option<MemberResult>, StorageError> {
        let (Some(store), Some(record)) = (&self.store, self.stored(tenant, id)?) else {
            return Ok(None);
        };
        let Some(proof) = record.member_proof else { return Ok(None) };
        let note = store.note(tenant, id)?;
        let in_ledger = || self.billing.get()?.market.authors(&proof.claim_digest()).pop();
        let owner = note.author.or_else(|| in_ledger()?.parse().ok());
        let result = MemberResult::new(*proof, record.agreement.as_ref(), owner);
        let is_offered = note.mark != Some(RunMark::Withdrawn);
        Ok(is_offered.then_some(MemberResult { is_audited: note.is_audited, ..result }))
    }

    /// The evidence is durable before a new run can replace a result.
    pub fn withdraw(
        &self,
        tenant: &Tenant,
        results: Vec<MemberResult>,
    ) -> Result<(), StorageError> {
        let Some(store) = self.store.as_ref().filter(|_| !results.is_empty()) else {
            return Ok(());
        };
        let top = store.directory().join(DIRECTORY);
        keep_evidence(&top, tenant, &results).map_err(StorageError::at(&top))?;
        let proofs = Vec::from_iter(results.into_iter().map(|result| result.proof));
        store.mark(tenant, &proofs, RunMark::Withdrawn)?;
        for proof in proofs {
            self.results.invalidate(&(tenant.clone(), proof.slice_id().clone()));
        }
        Ok(())
    }

    /// Lets a new run vouch for an equal result of members: a withdrawn one, or the stored one.
    pub fn confirm(&self, tenant: &Tenant, new: &RunResult) -> Result<(), StorageError> {
        let Some(store) = &self.store else { return Ok(()) };
        if new.is_audited && !store.note(tenant, new.proof.slice_id())?.is_audited {
            store
                .edit_notes(tenant, std::slice::from_ref(&new.proof), |it| it.is_audited = true)?;
        }
        let owners = new.pay.iter().filter(|_| !new.is_audited).map(|pay| &pay.owner);
        self.vouch(tenant, &new.proof, &Vec::from_iter(owners))
    }

    /// Confirms a withdrawn result by a run of these owners; without any, by one of this node.
    pub fn vouch(
        &self,
        tenant: &Tenant,
        proof: &SliceProof,
        owners: &[&OwnerName],
    ) -> Result<(), StorageError> {
        let Some(evidence) = TenantEvidence::open(self.store.as_ref(), tenant)? else {
            return Ok(());
        };
        let result = RecordedResult::of(proof);
        if owners.is_empty() {
            return evidence.confirm(result, None);
        }
        let mut trusted = owners.iter().filter(|owner| !self.has_expelled(owner));
        trusted.try_for_each(|owner| evidence.confirm(result, Some(owner)))
    }
}
