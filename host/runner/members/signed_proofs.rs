//! The node's signature on the known results of members.
//!
//! Such a result always leaves with the current key, which also signs its certificate. If it has
//! another signature, it is signed on reading, and the store stays as it is. The proof of a run on
//! the node itself keeps its signature after a key rotation, until a client repeats the run.

use std::sync::Arc;

use compute_base::key::Keyring;
use compute_base::storage::StorageError;
use compute_jobs::job::{SliceId, Tenant};
use compute_proof::{SliceProof, UnsignedProof};

use crate::proof_store::ProofRecord;
use crate::{ResultKey, RunAnswer, RunResult, RunnerCore, WorkloadRunner};

pub fn without_signature(proof: &SliceProof) -> UnsignedProof {
    UnsignedProof::new(proof.claim().clone(), proof.observed().clone())
        .expect("a signed proof does not contradict itself")
}

impl RunnerCore {
    pub fn in_memory(&self, key: &ResultKey) -> Option<Arc<RunResult>> {
        let mut result = self.results.get(key)?;
        if result.member_proof.is_some() && !self.has_current_key(&result.proof) {
            self.sign_again(&mut Arc::make_mut(&mut result).proof);
            self.results.insert(key.clone(), result.clone());
        }
        Some(result)
    }

    pub fn stored(
        &self,
        tenant: &Tenant,
        id: &SliceId,
    ) -> Result<Option<ProofRecord>, StorageError> {
        let Some(store) = &self.store else { return Ok(None) };
        let Some(mut record) = store.record(tenant, id)? else { return Ok(None) };
        if record.member_proof.is_none() && self.is_of_member(&record.proof) {
            record.member_proof = Some(record.proof.clone().into());
        }
        if record.member_proof.is_some() && !self.has_current_key(&record.proof) {
            self.sign_again(&mut record.proof);
        }
        Ok(Some(record))
    }

    /// In a node that serves, signs a known result with the current key, which clients have pinned.
    pub fn for_clients(&self, mut answer: RunAnswer) -> RunAnswer {
        let is_serving = self.billing.get().is_some();
        if is_serving && !self.has_current_key(&answer.result.proof) {
            self.sign_again(&mut Arc::make_mut(&mut answer.result).proof);
        }
        answer
    }

    fn has_current_key(&self, proof: &SliceProof) -> bool {
        proof.signer() == self.signer.public()
    }

    /// Returns whether the signer is neither the node's key nor a former one.
    fn is_of_member(&self, proof: &SliceProof) -> bool {
        let is_unknown = |keyring: &Keyring| !keyring.statement(&proof.signer()).exists();
        !self.has_current_key(proof)
            && self.keyring.get().map_or_else(|| self.cluster.get().is_some(), is_unknown)
    }

    /// Signatures are deterministic, so each reading gives the same bytes.
    fn sign_again(&self, proof: &mut SliceProof) {
        *proof = SliceProof::sign_all(vec![without_signature(proof)], &self.signer.key()).remove(0);
    }
}

impl WorkloadRunner {
    /// Lets the runner tell the node's former keys from those of members.
    pub fn set_keyring(&self, keyring: Keyring) {
        let _ = self.0.keyring.set(keyring);
    }

    /// Returns the proof of the member that ran the slice; of a quorum, that of its first owner.
    /// May wait for the disk.
    pub fn member_proof(
        &self,
        tenant: &Tenant,
        id: &SliceId,
    ) -> Result<Option<SliceProof>, StorageError> {
        let stored = self.0.stored(tenant, id)?.and_then(|record| record.member_proof);
        Ok(stored.or_else(|| self.cached(tenant, id)?.member_proof.clone()).map(|proof| *proof))
    }

    /// Signs the proofs of members among `stored`, which must come from the node's own state.
    /// Returns whether there were any.
    pub fn sign_for_members<'a>(&self, stored: impl Iterator<Item = &'a mut SliceProof>) -> bool {
        let mut has_signed = false;
        for proof in stored.filter(|proof| self.0.is_of_member(proof)) {
            self.0.sign_again(proof);
            has_signed = true;
        }
        has_signed
    }
}
