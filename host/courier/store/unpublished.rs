//! Received bundles that are meant for the inbox directory, and are not there yet.

use serde::{Deserialize, Serialize};

use super::{CourierStore, CourierStoreError, keys};
use crate::key::{KeyName, PublicKey};
use crate::wire::ReceiptId;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnpublishedBundle {
    /// Name of the carrier when the bundle arrived. It outlasts a rotation of the carrier's key.
    pub peer: KeyName,
    /// Reason why the last attempt has failed.
    pub problem: Option<String>,
    /// True if the cause is in the bundle.
    pub is_final: bool,
}

impl CourierStore {
    pub(crate) fn unpublished(
        &self,
        carrier: &PublicKey,
        id: &ReceiptId,
    ) -> Result<Option<UnpublishedBundle>, CourierStoreError> {
        self.get(&keys::unpublished(carrier, id))
    }

    pub(crate) fn count_unpublished(&self) -> Result<u64, CourierStoreError> {
        let records = self.database.prefixed(&[keys::UNPUBLISHED]);
        Ok(records.map(|pair| pair.map(|_| 1)).sum::<Result<_, _>>()?)
    }

    pub(crate) fn next_unpublished(
        &self,
        after: Option<(PublicKey, ReceiptId)>,
    ) -> Result<Option<(PublicKey, ReceiptId)>, CourierStoreError> {
        let from = match after {
            Some((carrier, id)) => [keys::unpublished(&carrier, &id), vec![0]].concat(),
            None => vec![keys::UNPUBLISHED],
        };
        let next = self.database.between(&from, &keys::after(keys::UNPUBLISHED)).next();
        Ok(next.transpose()?.and_then(|(key, _)| keys::carrier_and_id_in(&key)))
    }

    /// Removes the records of bundles that are in the inbox now.
    pub(crate) fn mark_published(
        &self,
        carrier: &PublicKey,
        ids: impl IntoIterator<Item = ReceiptId>,
    ) -> Result<(), CourierStoreError> {
        self.change(|change| {
            ids.into_iter().for_each(|id| change.remove(keys::unpublished(carrier, &id)));
            Ok(())
        })
    }

    /// Replaces or removes the record, unless the bundle was dropped meanwhile.
    pub(crate) fn update_unpublished(
        &self,
        carrier: &PublicKey,
        id: &ReceiptId,
        record: Option<&UnpublishedBundle>,
    ) -> Result<(), CourierStoreError> {
        let key = keys::unpublished(carrier, id);
        self.change(|change| {
            match record {
                Some(record) if change.database.get(&key)?.is_some() => change.put(key, record),
                _ => change.remove(key),
            }
            Ok(())
        })
    }
}
