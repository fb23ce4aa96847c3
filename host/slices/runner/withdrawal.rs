//! Withdrawal of the results of members. A withdrawn result answers no further request. Its proof
//! stays readable for a dispute, until a new run replaces it.
//!
//! The member's own proof is kept as evidence, in `withdrawn/OWNER/TOKEN/CLAIM.proof`.

use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use super::{RunMark, RunnerCore, WorkloadRunner};
use crate::base::private_file;
use crate::job::{OwnerName, SliceId, Tenant};
use crate::proof::{Agreement, SliceProof};
use crate::storage::{StorageError, if_exists};

const DIRECTORY: &str = "withdrawn";

/// Stands for no token, and for an owner that release 0.5.0 has not recorded.
const NO_NAME: &str = "_";

/// Results that share a sync.
const AT_ONCE: usize = 4_096;

/// A result of members.
pub struct MemberResult {
    pub proof: SliceProof,
    /// Each owner with the proof that its member has signed; empty if none is known.
    pub authors: Vec<(OwnerName, SliceProof)>,
    pub is_audited: bool,
}

impl MemberResult {
    pub fn new(proof: SliceProof, agreement: Option<&Agreement>, owner: Option<OwnerName>) -> Self {
        let authors = match agreement.map(Agreement::proofs) {
            Some(all) => all.iter().map(|it| (it.owner.clone(), it.proof.clone())).collect(),
            None => Vec::from_iter(owner.map(|owner| (owner, proof.clone()))),
        };
        Self { proof, authors, is_audited: false }
    }

    /// Returns whether nobody but expelled owners is known to vouch for it.
    pub fn is_suspect(&self, is_expelled: impl Fn(&OwnerName) -> bool) -> bool {
        !self.is_audited && self.authors.iter().all(|(owner, _)| is_expelled(owner))
    }
}

/// A cluster's access to the results of its runner, which owns that cluster.
pub struct StoredResults(Weak<RunnerCore>);

impl WorkloadRunner {
    #[doc(hidden)]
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
        // A write that fails meanwhile ends a list early.
        store.check().map(|()| count)
    }
}

impl RunnerCore {
    /// Returns whether a result is withdrawn: earlier, or now because its owners are expelled.
    pub fn withdraw_if_suspect(&self, tenant: &Tenant, id: &SliceId) -> Result<bool, StorageError> {
        let Some(store) = &self.store else { return Ok(false) };
        let note = store.note(tenant, id)?;
        let is_expelled = |it: &OwnerName| self.cluster.get().is_some_and(|of| of.has_expelled(it));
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
        store.mark(tenant, &proofs, RunMark::Withdrawn)
    }
}

fn keep_evidence(top: &Path, tenant: &Tenant, results: &[MemberResult]) -> io::Result<()> {
    let keep = |owner: &str, proof: &SliceProof| {
        let directory = top.join(owner).join(tenant.token().unwrap_or(NO_NAME));
        DirBuilder::new().recursive(true).mode(0o700).create(&directory)?;
        let path = directory.join(format!("{}.proof", proof.claim_digest()));
        let mut options = OpenOptions::new();
        private_file::open(&path, options.write(true).create(true).truncate(true))?
            .write_all(&proof.to_bytes())
    };
    for MemberResult { proof, authors, .. } in results {
        authors.iter().try_for_each(|(owner, proof)| keep(&owner.to_string(), proof))?;
        if authors.is_empty() {
            keep(NO_NAME, proof)?;
        }
    }
    private_file::sync_file_system(top)
}

/// The evidence of one withdrawn result.
pub struct WithdrawnResult {
    pub owner: Option<String>,
    pub token: Option<String>,
    pub file: PathBuf,
}

impl WithdrawnResult {
    /// Lists those in a state directory, by owner and token.
    pub fn all_in(state: &Path) -> io::Result<Vec<Self>> {
        let name =
            |path: &Path| Some(path.file_name()?.to_str().filter(|it| *it != NO_NAME)?.into());
        let mut all = Vec::new();
        for of_owner in sorted_entries(&state.join(DIRECTORY))? {
            for of_token in sorted_entries(&of_owner)? {
                let result = |file| Self { owner: name(&of_owner), token: name(&of_token), file };
                all.extend(sorted_entries(&of_token)?.into_iter().map(result));
            }
        }
        Ok(all)
    }
}

fn sorted_entries(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = if_exists(fs::read_dir(directory))?.into_iter().flatten();
    let mut paths = entries.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    paths.sort();
    Ok(paths)
}
