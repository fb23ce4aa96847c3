//! The stored proofs of one result.
//!
//! A record is a proof or an agreement. If members ran the slice, `SLCNODE1`, a `u32` length and
//! the node's proof come before theirs. Releases up to 0.4.0 stored only theirs.

use compute_base::digest::Digest;
use compute_jobs::job::{OwnerName, Tenant};
use compute_proof::{Agreement, Job, SliceProof};

const MAGIC: &[u8; 8] = b"SLCNODE1";

/// A proof to store, with all that belongs to it.
#[derive(Clone, Copy)]
pub struct NewProof<'a> {
    pub tenant: &'a Tenant,
    pub proof: &'a SliceProof,
    /// Proofs of several owners, which make the claim of `proof`.
    pub agreement: Option<&'a Agreement>,
    /// Log of the run, whose end is stored.
    pub log: &'a [u8],
    pub member_proof: Option<&'a SliceProof>,
    pub file_name: Option<&'a str>,
    pub module_name: Option<&'a str>,
    pub author: Option<&'a OwnerName>,
    pub is_audited: bool,
    pub replay_key: Option<Digest>,
}

impl<'a> From<(&'a Tenant, &'a SliceProof)> for NewProof<'a> {
    fn from(owned: (&'a Tenant, &'a SliceProof)) -> Self {
        let (tenant, proof) = owned;
        Self {
            tenant,
            proof,
            agreement: None,
            log: &[],
            member_proof: None,
            file_name: None,
            module_name: None,
            author: None,
            is_audited: false,
            replay_key: None,
        }
    }
}

impl NewProof<'_> {
    pub(super) fn write(&self, to: &mut Vec<u8>) {
        let proof = self.proof.to_bytes();
        let agreement = self.agreement.map(Agreement::to_bytes);
        let of_members = agreement.or_else(|| self.member_proof.map(SliceProof::to_bytes));
        if of_members.is_some() {
            to.extend(MAGIC);
            to.extend((proof.len() as u32).to_le_bytes());
        }
        to.extend(proof);
        to.extend(of_members.unwrap_or_default());
    }
}

pub struct ProofRecord {
    pub proof: SliceProof,
    /// Of an agreement, this is the first proof.
    pub member_proof: Option<Box<SliceProof>>,
    pub agreement: Option<Agreement>,
}

impl From<SliceProof> for ProofRecord {
    fn from(proof: SliceProof) -> Self {
        Self { proof, member_proof: None, agreement: None }
    }
}

impl ProofRecord {
    /// Returns `None` if the record is damaged.
    pub fn read(bytes: &[u8]) -> Option<Self> {
        let Some(bytes) = bytes.strip_prefix(MAGIC) else { return Self::read_plain(bytes) };
        let (length, bytes) = bytes.split_first_chunk()?;
        let (proof, of_members) = bytes.split_at_checked(u32::from_le_bytes(*length) as usize)?;
        let of_members = Self::read_plain(of_members)?;
        Some(Self {
            proof: SliceProof::from_stored_bytes(proof).ok()?,
            member_proof: Some(of_members.proof.into()),
            agreement: of_members.agreement,
        })
    }

    /// Returns whether a result of `job` may replace this one. The result of a member frees its id
    /// when it is withdrawn, which the runner has checked before the run.
    pub fn yields_to(&self, job: &Job) -> bool {
        let own = self.proof.job();
        own == job || own.is_same_in_another_world(job) || self.member_proof.is_some()
    }

    fn read_plain(bytes: &[u8]) -> Option<Self> {
        if !Agreement::is_begun_by(bytes) {
            return SliceProof::from_stored_bytes(bytes).ok().map(Self::from);
        }
        let agreement = Agreement::from_stored_bytes(bytes).ok()?;
        let proof = agreement.proofs()[0].proof.clone();
        Some(Self { member_proof: Some(proof.clone().into()), proof, agreement: Some(agreement) })
    }
}
