//! Conflicts: files that the receiver had written, and that an increment has moved to `.kept`.

use serde::{Deserialize, Serialize};

use super::{CourierStore, CourierStoreError, keys};
use crate::key::PublicKey;
use crate::wire::ReceiptId;

/// The conflicts of one bundle.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InboxConflicts {
    pub count: u64,
    /// The path in the inbox that the first of these files now has. The log names all.
    pub first: String,
}

impl std::fmt::Display for InboxConflicts {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "your edit is now `{}`", self.first)?;
        match self.count {
            0 | 1 => Ok(()),
            count => write!(formatter, ", with {} more", count - 1),
        }
    }
}

impl CourierStore {
    pub(crate) fn conflicts(
        &self,
        carrier: &PublicKey,
        id: &ReceiptId,
    ) -> Result<Option<InboxConflicts>, CourierStoreError> {
        self.get(&keys::conflicts(carrier, id))
    }

    /// Returns the number of all conflicts so far.
    pub(crate) fn count_conflicts(&self) -> Result<u64, CourierStoreError> {
        Ok(self.get(keys::CONFLICT_COUNT)?.unwrap_or(0))
    }

    pub(crate) fn add_conflicts(
        &self,
        carrier: &PublicKey,
        id: &ReceiptId,
        mut conflicts: InboxConflicts,
    ) -> Result<(), CourierStoreError> {
        let key = keys::conflicts(carrier, id);
        self.change(|change| {
            let total: u64 = change.get(keys::CONFLICT_COUNT)?.unwrap_or(0);
            change.put(keys::CONFLICT_COUNT.to_vec(), &(total + conflicts.count));
            conflicts.count += change.get::<InboxConflicts>(&key)?.map_or(0, |it| it.count);
            change.put(key, &conflicts);
            Ok(())
        })
    }
}
