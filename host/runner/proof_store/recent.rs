//! The file `proofs.recent`, in which releases up to 0.6.0 kept the proofs of their last commands.
//!
//! A record has the lengths of a name and of a proof, as little-endian `u32`, and then name, proof
//! and log. A record with an empty proof has the file name of the proof before it.

use std::fs::File;
use std::io;
use std::path::Path;

use compute_base::storage::{LogRecord, RecordIter, RecordLog, StorageError};
use compute_jobs::job::Tenant;
use compute_proof::SliceProof;

use super::NewProof;
use super::keys::{tenant_of, token_in};

const RECORD_BYTES_MAX: usize = 64 << 10;

#[derive(Default)]
pub struct RecentProofs {
    proofs: Vec<RecentProof>,
    is_damaged: bool,
}

struct RecentProof {
    name: Vec<u8>,
    tenant: Tenant,
    proof: SliceProof,
    log: Vec<u8>,
    file_name: Option<String>,
}

impl RecentProofs {
    pub fn read(file: &File) -> io::Result<Self> {
        let framing = RecordLog::new("compute-host recent proofs v1", b"", RECORD_BYTES_MAX);
        let mut recent = Self::default();
        for record in RecordIter::new(framing, file.try_clone()?, 0, file.metadata()?.len()) {
            recent.is_damaged |= match record? {
                LogRecord::Whole { payload, .. } => recent.add(&payload).is_none(),
                LogRecord::Damaged { .. } => true,
            };
        }
        Ok(recent)
    }

    fn add(&mut self, record: &[u8]) -> Option<()> {
        let (name_bytes, rest) = record.split_first_chunk()?;
        let (proof_bytes, rest) = rest.split_first_chunk()?;
        let (name, rest) = rest.split_at_checked(u32::from_le_bytes(*name_bytes) as usize)?;
        let (proof, rest) = rest.split_at_checked(u32::from_le_bytes(*proof_bytes) as usize)?;
        if proof.is_empty() {
            let last = self.proofs.last_mut().filter(|last| last.name == name)?;
            last.file_name = Some(String::from_utf8_lossy(rest).into_owned());
        } else {
            self.proofs.push(RecentProof {
                name: name.to_owned(),
                tenant: tenant_of(token_in(name)),
                proof: SliceProof::from_stored_bytes(proof).ok()?,
                log: rest.to_owned(),
                file_name: None,
            });
        }
        Some(())
    }

    /// Fails if a record of the file at `path` was damaged.
    pub fn check(&self, path: &Path) -> Result<(), StorageError> {
        if !self.is_damaged {
            return Ok(());
        }
        let message =
            "a proof in it is damaged or incomplete; its slice runs again when it is sent";
        Err(StorageError::Failed { path: path.to_owned(), message: message.to_owned() })
    }

    /// Returns the whole proofs, the oldest first.
    pub fn records(&self) -> impl Iterator<Item = NewProof<'_>> {
        self.proofs.iter().map(|RecentProof { tenant, proof, log, file_name, .. }| NewProof {
            file_name: file_name.as_deref(),
            log,
            ..(tenant, proof).into()
        })
    }
}
