//! Owners that were expelled from a cluster: because one of their machines signed a false result,
//! or because the node's owner said so. Each has a directory with the evidence.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;

use crate::base::private_file;
use crate::base::storage::{StorageError, if_exists};
use crate::job::OwnerName;
use crate::proof::SliceProof;

/// File with the reason. An owner without it was readmitted.
const REASON: &str = "reason";
const REASON_BYTES_MAX: u64 = 4 << 10;

/// An empty file, once the ledger was searched for the sales of this expulsion.
const SEARCHED: &str = "ledger-searched";

/// The directory of a node's evidence against owners.
pub struct ExpelledOwners(PathBuf);

impl ExpelledOwners {
    pub const fn new(directory: PathBuf) -> Self {
        Self(directory)
    }

    /// Returns the expelled owners with the reasons.
    pub fn read(&self) -> Result<BTreeMap<OwnerName, String>, StorageError> {
        let mut owners = BTreeMap::new();
        let at = StorageError::at(&self.0);
        for entry in if_exists(std::fs::read_dir(&self.0)).map_err(at)?.into_iter().flatten() {
            let entry = entry.map_err(at)?;
            let owner = entry.file_name().to_str().and_then(|name| name.parse().ok());
            let Some(owner) = owner.filter(|_| !entry.path().is_file()) else { continue };
            let file = entry.path().join(REASON);
            let reason = if_exists(private_file::read(&file, REASON_BYTES_MAX));
            if let Some(reason) = reason.map_err(StorageError::at(&file))? {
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

    /// Calls `search`, unless it has succeeded since the owner was expelled.
    pub fn search_once(
        &self,
        owner: &OwnerName,
        search: impl FnOnce() -> Result<usize, StorageError>,
    ) -> Result<usize, StorageError> {
        let marker = self.0.join(owner.to_string()).join(SEARCHED);
        if marker.exists() {
            return Ok(0);
        }
        let count = search()?;
        private_file::replace(&marker, b"").map_err(StorageError::at(&marker))?;
        Ok(count)
    }

    /// Readmits an owner. The evidence stays.
    pub fn remove(&self, owner: &OwnerName) -> io::Result<()> {
        let directory = self.0.join(owner.to_string());
        for name in [SEARCHED, REASON] {
            if_exists(std::fs::remove_file(directory.join(name)))?;
        }
        Ok(())
    }
}
