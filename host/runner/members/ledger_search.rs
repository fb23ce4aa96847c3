//! `LedgerSearch`: withdraws those results of an expelled owner that only the ledger still knows.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::path::PathBuf;

use compute_base::storage::StorageError;
use compute_jobs::job::{OwnerName, Tenant};
use compute_market::{Market, SoldResult, UnsoldResults};

use super::evicted::EvictedSale;
use super::evidence::{EvidenceFile, RecordedResult, TenantEvidence, keep_sales, keep_unsold};
use crate::{ProofStore, RunMark, RunnerCore};

pub struct LedgerSearch<'a> {
    pub core: &'a RunnerCore,
    pub store: &'a ProofStore,
    pub market: &'a Market,
    /// The directory of all evidence.
    pub top: PathBuf,
    pub owner: &'a OwnerName,
    pub expelled: &'a [OwnerName],
}

impl LedgerSearch<'_> {
    /// Returns the number of the withdrawn results.
    pub fn withdraw(&self) -> Result<usize, StorageError> {
        let mut unsold = HashMap::<Tenant, BTreeSet<u64>>::new();
        let add_unsold = |UnsoldResults { token, owners, keys }| {
            let tenant = token.map_or(Ok(Tenant::OWNER), |token| token.parse());
            if let Ok(tenant) = tenant
                && self.are_expelled(&owners)
            {
                unsold.entry(tenant).or_default().extend(keys);
            }
        };
        let sales = self.market.sales_of(&self.owner.to_string(), add_unsold)?;
        let mut count = self.withdraw_sales(sales)?;
        for (tenant, keys) in unsold {
            count += self.withdraw_unsold(&tenant, keys)?;
        }
        self.invalidate_withdrawn().map(|()| count)
    }

    /// Only a new run can confirm a withdrawn result, so the cache must not replace that run.
    fn invalidate_withdrawn(&self) -> Result<(), StorageError> {
        for (key, result) in &self.core.results {
            if let Some(evidence) = TenantEvidence::open(Some(self.store), &key.0)?
                && evidence.has(RecordedResult::of(&result.proof))?
            {
                self.core.results.invalidate(&*key);
            }
        }
        Ok(())
    }

    fn are_expelled(&self, owners: &[String]) -> bool {
        owners.iter().all(|name| name.parse().is_ok_and(|owner| self.expelled.contains(&owner)))
    }

    /// The ledger does not tell which sales were audited, so those are withdrawn too.
    fn withdraw_sales(&self, sales: HashSet<SoldResult>) -> Result<usize, StorageError> {
        let Self { core, store, top, .. } = self;
        let files = EvidenceFile::all_in(store.directory()).map_err(StorageError::at(top))?;
        let proven: HashSet<_> = files.into_iter().filter_map(EvidenceFile::into_claim).collect();
        let mut evicted = HashMap::<Tenant, Vec<_>>::new();
        let mut later = Vec::new();
        for SoldResult { token, slice_id, claim } in sales {
            let (Ok(tenant), Ok(id)) = (token.parse(), slice_id.parse()) else { continue };
            let stored = store.proof(&tenant, &id)?;
            if stored.as_ref().is_some_and(|it| it.claim_digest() == claim)
                || proven.contains(&(token, claim))
                || !self.are_expelled(&self.market.authors(&claim))
            {
                continue;
            }
            if store.note(&tenant, &id)?.mark != Some(RunMark::Withdrawn) {
                later.extend(stored.map(|proof| (tenant.clone(), proof)));
            }
            evicted.entry(tenant).or_default().push(EvictedSale { slice_id, claim });
        }
        let count = evicted.values().flatten().count();
        for (tenant, sales) in evicted {
            keep_sales(top, self.owner, &tenant, sales).map_err(StorageError::at(top))?;
        }
        for (tenant, proof) in later {
            let unaudited =
                core.member_result(&tenant, proof.slice_id())?.filter(|it| !it.is_audited);
            let owners = unaudited.iter().flat_map(|it| &it.authors).map(|(owner, _)| owner);
            core.vouch(&tenant, &proof, &Vec::from_iter(owners))?;
        }
        Ok(count)
    }

    fn withdraw_unsold(
        &self,
        tenant: &Tenant,
        mut keys: BTreeSet<u64>,
    ) -> Result<usize, StorageError> {
        // A stored result is withdrawn already, or somebody else vouches for it.
        for numbered in self.store.newest(tenant, u64::MAX) {
            keys.remove(&RecordedResult::of(&numbered?.1).key());
        }
        // A write that fails meanwhile ends the list early.
        self.store.check()?;
        keep_unsold(&self.top, self.owner, tenant, keys).map_err(StorageError::at(&self.top))
    }
}
