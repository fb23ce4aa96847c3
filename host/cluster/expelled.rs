//! Owners that were expelled from a cluster: because one of their machines signed a false result,
//! or because the node's owner said so. Each has a directory with the evidence.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;

use crate::base::private_file;
use crate::job::OwnerName;
use crate::proof::SliceProof;

/// File with the reason. An owner without it was readmitted.
const REASON: &str = "reason";
const REASON_BYTES_MAX: u64 = 4 << 10;

/// The directory of a node's evidence against owners.
pub struct ExpelledOwners(PathBuf);

impl ExpelledOwners {
    pub const fn new(directory: PathBuf) -> Self {
        Self(directory)
    }

    /// Returns the expelled owners with the reasons.
    pub fn read(&self) -> io::Result<BTreeMap<OwnerName, String>> {
        let mut owners = BTreeMap::new();
        let entries = match std::fs::read_dir(&self.0) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(owners),
            entries => entries?,
        };
        for entry in entries {
            let entry = entry?;
            let owner = entry.file_name().to_str().and_then(|name| name.parse().ok());
            let reason = private_file::read(&entry.path().join(REASON), REASON_BYTES_MAX);
            if let (Some(owner), Ok(reason)) = (owner, reason) {
                owners.insert(owner, String::from_utf8_lossy(&reason).trim_end().to_owned());
            }
        }
        Ok(owners)
    }

    /// Expels an owner. A false proof is kept as the evidence: anyone can run its job again.
    pub fn add(
        &self,
        owner: &OwnerName,
        reason: &str,
        evidence: Option<&SliceProof>,
    ) -> io::Result<()> {
        let directory = self.0.join(owner.to_string());
        private_file::make_directory(&directory)?;
        if let Some(proof) = evidence {
            let file = directory.join(format!("{}.proof", proof.claim_digest()));
            // A later dispute may have only the node's signature of this claim.
            if !file.exists() {
                private_file::replace(&file, &proof.to_bytes())?;
            }
        }
        private_file::replace(&directory.join(REASON), format!("{reason}\n").as_bytes())
    }

    /// Readmits an owner. The evidence stays.
    pub fn remove(&self, owner: &OwnerName) -> io::Result<()> {
        match std::fs::remove_file(self.0.join(owner.to_string()).join(REASON)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }
}
