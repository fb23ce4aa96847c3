//! The notes of runs, beside their proofs.

use super::super::RunNote;
use super::{ProofTable, numbered_key};
use crate::job::{SliceId, Tenant};
use crate::proof::SliceProof;
use crate::storage::{StorageError, WriteBatch};

/// `m` + u64 sequence number, big-endian -> [`RunNote`] as JSON.
pub const NOTE_PREFIX: u8 = b'm';

pub fn insert(batch: &mut WriteBatch, sequence: u64, note: &RunNote) {
    let json = serde_json::to_vec(note).expect("a note has only names and flags");
    batch.insert(numbered_key(NOTE_PREFIX, sequence), json);
}

impl ProofTable {
    pub fn note(&self, tenant: &Tenant, id: &SliceId) -> Result<RunNote, StorageError> {
        let Some(sequence) = self.sequence_of(tenant, id)? else { return Ok(RunNote::default()) };
        let json = self.database.get(&numbered_key(NOTE_PREFIX, sequence))?;
        Ok(json.and_then(|json| serde_json::from_slice(&json).ok()).unwrap_or_default())
    }

    /// Edits the notes of these claims durably, as far as they are still stored.
    pub fn edit_notes(
        &self,
        tenant: &Tenant,
        proofs: &[SliceProof],
        edit: impl Fn(&mut RunNote),
    ) -> Result<(), StorageError> {
        let writing = self.next.lock();
        let mut batch = WriteBatch::default();
        for proof in proofs {
            let id = proof.slice_id();
            if self.proof(tenant, id)?.is_some_and(|stored| stored.claim() == proof.claim())
                && let Some(sequence) = self.sequence_of(tenant, id)?
            {
                let mut note = self.note(tenant, id)?;
                edit(&mut note);
                insert(&mut batch, sequence, &note);
            }
        }
        let change = self.database.apply(batch)?;
        drop(writing);
        self.database.flush(change)
    }
}
