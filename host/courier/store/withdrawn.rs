//! Versions whose receipts were dropped. They may have arrived, so a version before them is no
//! repeat. A file in `withdrawn/` has the greatest such order for one file and destination, and
//! survives a rebuild of the database.

use std::path::PathBuf;

use data_encoding::HEXLOWER;

use super::{CourierStore, CourierStoreError, keys};
use crate::base::private_file;
use crate::key::PublicKey;
use crate::storage::{decode, encode, if_exists};
use crate::wire::{CourierFileId, SentVersion};

const DIRECTORY: &str = "withdrawn";

impl CourierStore {
    pub(crate) fn add_withdrawn(
        &self,
        destination: &PublicKey,
        version: &SentVersion,
    ) -> Result<(), CourierStoreError> {
        let order = self.withdrawn_order(destination, &version.file)?.max(version.order);
        let path = self.withdrawn_path(destination, &version.file);
        private_file::make_directory(&self.directory.join(DIRECTORY))
            .and_then(|()| private_file::replace(&path, &encode(&order)))
            .map_err(CourierStoreError::at(&path))
    }

    /// Returns 0 if no version was dropped. After damage to the record, nothing is a repeat.
    pub(crate) fn withdrawn_order(
        &self,
        destination: &PublicKey,
        file: &CourierFileId,
    ) -> Result<u64, CourierStoreError> {
        let path = self.withdrawn_path(destination, file);
        let record = if_exists(std::fs::read(&path)).map_err(CourierStoreError::at(&path))?;
        Ok(record.map_or(0, |record| decode(&record).unwrap_or(u64::MAX)))
    }

    fn withdrawn_path(&self, destination: &PublicKey, file: &CourierFileId) -> PathBuf {
        let name = HEXLOWER.encode(&keys::delivered_file(destination, file));
        self.directory.join(DIRECTORY).join(name)
    }
}
