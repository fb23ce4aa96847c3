//! Notices: deliveries that fall short of the promise. They wait for the owner's next command,
//! because a serving node delivers while nobody watches.

use serde::{Deserialize, Serialize};

use super::newest::DeliveredFile;
use super::records::VerifiedReply;
use super::{CourierChange, CourierStore, CourierStoreError, decode, keys};
use crate::key::PublicKey;
use crate::wire::{BundleName, CourierFileId, Receipt};

/// Notices per command. The next command reports the others.
const NOTICES_AT_ONCE: usize = 1_000;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeliveryNotice {
    /// A file has arrived without its version, as a release before 0.5.0 has delivered it.
    Unconfirmed { destination: PublicKey },
    /// The newest version on the destination is not the one that was sent last.
    Outdated { destination: PublicKey, file: CourierFileId, name: BundleName },
    /// The destination has stored a bundle, and could not write it to its inbox.
    Unpublished { destination: PublicKey, name: String },
}

impl DeliveryNotice {
    pub const fn destination(&self) -> &PublicKey {
        let (Self::Unconfirmed { destination }
        | Self::Outdated { destination, .. }
        | Self::Unpublished { destination, .. }) = self;
        destination
    }
}

impl CourierStore {
    /// Removes and returns the notices. Those for which `is_early` is true stay.
    pub(crate) fn take_notices(
        &self,
        is_early: impl Fn(&DeliveryNotice) -> Result<bool, CourierStoreError>,
    ) -> Result<Vec<DeliveryNotice>, CourierStoreError> {
        self.change(|change| {
            let mut notices = Vec::new();
            for pair in self.database.prefixed(&[keys::NOTICE]).take(NOTICES_AT_ONCE) {
                let (key, value) = pair?;
                let notice = decode(&self.database, &value)?;
                if !is_early(&notice)? {
                    change.remove(key.to_vec());
                    notices.push(notice);
                }
            }
            Ok(notices)
        })
    }
}

impl CourierChange<'_> {
    /// Adds the notice about the inbox, or withdraws that of an earlier version.
    pub(super) fn update_inbox_notice(&mut self, receipt: &Receipt, reply: &VerifiedReply) {
        let destination = reply.acknowledgement.delivery().destination;
        let file = receipt.version.map_or(CourierFileId::of_sealed(&receipt.bundle), |it| it.file);
        let key = keys::inbox_notice(&destination, &file);
        if reply.is_unpublished {
            let name = receipt.name.as_ref().map_or(receipt.id.to_string(), ToString::to_string);
            self.put(key, &DeliveryNotice::Unpublished { destination, name });
        } else if receipt.version.is_some_and(|sent| reply.newest == Some(sent.order)) {
            self.remove(key);
        }
    }

    /// Adds or withdraws notices after `receipt` has arrived. `delivered` includes it.
    pub(super) fn update_notices(
        &mut self,
        receipt: &Receipt,
        reply: &VerifiedReply,
        delivered: &DeliveredFile,
    ) {
        let (Some(name), Some(sent)) = (receipt.name.clone(), receipt.version) else { return };
        let destination = reply.acknowledgement.delivery().destination;
        if reply.newest.is_none() {
            let notice = DeliveryNotice::Unconfirmed { destination };
            self.put(keys::notice(&destination, None), &notice);
        }
        let key = keys::notice(&destination, Some(&sent.file));
        if !delivered.is_outdated() {
            self.remove(key);
        } else if !reply.is_as_stated && sent.file != CourierFileId::unknown() {
            self.put(key, &DeliveryNotice::Outdated { destination, file: sent.file, name });
        }
    }
}
