//! Sending of a bundle: its bytes are staged as they arrive, and the receipt is reported when both
//! are on disk. `group` stores the bundles that are complete.

mod group;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use compute_folders::{IncrementSpan, SentFolder};
use serde::{Deserialize, Serialize};

pub use self::group::UploadGroup;
use super::Courier;
use super::store::{CourierStoreError, Received, SubmitResult};
use super::wire::{
    BundleName, CLOCK_SET_MS, CourierFileId, FileAttributes, Receipt, ReceiptId, ReceiptState,
    Sender,
};
use crate::digest::Digest;
use crate::key::{KeyName, PublicKey};
use crate::storage::{Amount, StagedFile, StorageError};

/// Percentage of the queue's quota up to which tokens may send. The rest is for the owner and for
/// relays. No owner: receipts do not record a tenant, so the tokens share this part.
const TOKENS_QUOTA_PERCENT: u64 = 50;

/// Reason why a bundle is not accepted. Nothing of it is stored then.
#[derive(Debug, thiserror::Error)]
pub enum SendError {
    #[error(
        "no peer has the name `{0}`; add it with `node courier peer add {0} KEY ADDRESS`, \
        or choose one of `node courier peer list`"
    )]
    UnknownPeer(KeyName),
    #[error(
        "the bundle has more than {max} bytes; the limit is `courier.bundle_bytes_max` in \
        config.toml"
    )]
    TooLarge { max: u64 },
    #[error(
        "the queue is full: {receipts} receipts with {bytes} bytes are pending or dead; flush it, \
        drop dead receipts, or raise `courier.pending_max` or `courier.pending_bytes_max` in \
        config.toml"
    )]
    Full { receipts: u64, bytes: u64 },
    #[error("the receipt would expire at once; give it more time")]
    Expired,
    #[error(
        "the bundle has passed through {} nodes, which is the maximum: its path may be a loop",
        Receipt::HOPS_MAX
    )]
    TooManyHops,
    #[error(
        "the bundle is an increment, which only its destination can use; write the folder with \
        `node courier save`, and send that"
    )]
    Increment,
    #[error(transparent)]
    Store(#[from] CourierStoreError),
    #[error(transparent)]
    Storage(#[from] StorageError),
}

/// A bundle that is being accepted. Dropping it discards everything that was staged.
pub struct BundleUpload {
    courier: Arc<Courier>,
    staged: StagedFile,
    terms: UploadTerms,
}

/// All that is known of a bundle before its bytes.
struct UploadTerms {
    sender: Sender,
    to: Option<KeyName>,
    hops: u8,
    expires_ms: u64,
    name: Option<BundleName>,
    file: SentFile,
    quota_percent: u64,
}

/// Facts about a file, besides its name and its bundle.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct SentFile {
    pub attributes: FileAttributes,
    /// Digest of a folder without its times. It replaces that of the bundle in the identity.
    pub content: Option<Digest>,
    /// The name inside a bundle that is sealed for its destination. It does not leave this node.
    pub sealed_name: Option<BundleName>,
    /// True if even a repeat is to be delivered.
    pub again: bool,
    pub increment: Option<IncrementSpan>,
}

/// The receipt of an accepted bundle, and its state before.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SentBundle {
    pub id: ReceiptId,
    pub bytes: u64,
    pub sender: Sender,
    /// Peer that gets the bundle, if a destination is set.
    pub to: Option<KeyName>,
    pub submitted: SubmitResult,
    /// The acknowledged receipt that this one repeats.
    pub repeated: Option<ReceiptId>,
    /// Receipt of the same bundle that waited for a destination, and is removed.
    pub replaces: Option<ReceiptId>,
    /// True if the owner sends a folder whole that was sent before.
    pub repeats_folder: bool,
}

impl Courier {
    /// Starts to accept a bundle from `sender` for the peer `to`, or for the default destination.
    /// Its receipt expires after `expires_in_ms` milliseconds.
    pub fn begin_send(
        self: &Arc<Self>,
        sender: Sender,
        to: Option<KeyName>,
        expires_in_ms: Option<u64>,
    ) -> Result<BundleUpload, SendError> {
        let expires_in_ms = expires_in_ms.unwrap_or(self.settings.owner_expires_ms());
        self.begin(sender, to, 0, self.now_ms().saturating_add(expires_in_ms))
    }

    /// Starts to accept a received bundle for relay to the peer `to`.
    pub(crate) fn begin_relay(
        self: &Arc<Self>,
        received: &Received,
        to: KeyName,
    ) -> Result<BundleUpload, SendError> {
        if received.hops >= Receipt::HOPS_MAX {
            return Err(SendError::TooManyHops);
        }
        if received.increment.is_some() {
            return Err(SendError::Increment);
        }
        // The expiry time of a carrier whose clock was never set means nothing.
        let expires_ms = match received.expires_ms {
            unset if unset < CLOCK_SET_MS => {
                self.now_ms().saturating_add(self.settings.owner_expires_ms())
            }
            expires_ms => expires_ms,
        };
        let upload = self.begin(received.sender.clone(), Some(to), received.hops, expires_ms)?;
        let file = SentFile { attributes: received.attributes(), ..SentFile::default() };
        Ok(upload.with_file(received.name.clone(), file))
    }

    fn begin(
        self: &Arc<Self>,
        sender: Sender,
        to: Option<KeyName>,
        hops: u8,
        expires_ms: u64,
    ) -> Result<BundleUpload, SendError> {
        if let Some(to) = to.as_ref().filter(|to| self.peers().named(to).is_none()) {
            return Err(SendError::UnknownPeer(to.clone()));
        }
        if expires_ms <= self.now_ms() {
            return Err(SendError::Expired);
        }
        self.check_quota(Amount { entries: 1, bytes: 0 }, 100)?;
        let file = SentFile::default();
        Ok(BundleUpload {
            courier: self.clone(),
            staged: self.store.stage()?,
            terms: UploadTerms {
                sender,
                to,
                hops,
                expires_ms,
                name: None,
                file,
                quota_percent: 100,
            },
        })
    }

    /// Checks that `more` receipts, with their bundles, fit into a part of the quota.
    fn check_quota(&self, more: Amount, percent: u64) -> Result<(), SendError> {
        let tally = self.store.tally();
        let (receipts, bytes) =
            (tally.pending + tally.dead, tally.pending_bytes.saturating_add(tally.dead_bytes));
        let part = |max: u64| (u128::from(max) * u128::from(percent) / 100) as u64;
        if receipts + more.entries > part(self.settings.pending_max)
            || bytes.saturating_add(more.bytes) > part(self.settings.pending_bytes_max)
        {
            return Err(SendError::Full { receipts, bytes });
        }
        Ok(())
    }

    /// Prepares the increments of a folder for `to`, and renews those that wait. Returns what the
    /// destination has, or will get.
    pub(crate) fn begin_folder(
        &self,
        name: &BundleName,
        to: PublicKey,
        expires_in_ms: Option<u64>,
    ) -> Result<SentFolder, CourierStoreError> {
        let (folder, now_ms) = (CourierFileId::of_name(name), self.now_ms());
        let lifetime_ms = expires_in_ms.unwrap_or(self.settings.owner_expires_ms());
        let _one_at_a_time = self.lock_file(&folder);
        let report = self.store.sent_folder(&to, &folder)?.unwrap_or_default().report;
        let undelivered: Result<Vec<_>, _> = self.undelivered_increments(&folder, to).collect();
        let (mut spans, mut brings_content) = (Vec::new(), false);
        for (receipt, span) in undelivered?.into_iter().rev() {
            // The destination keeps what it can use of it, and the scan lists the rest again.
            let stays_incomplete =
                report.holds(span) && report.is_incomplete(span) && !brings_content;
            if stays_incomplete || self.store.bundle(&receipt.bundle)?.is_none() {
                self.store.drop_receipt(&receipt.id)?;
                continue;
            }
            let is_aging = receipt.expires_ms < now_ms.saturating_add(lifetime_ms / 2);
            if is_aging || receipt.state == ReceiptState::Dead || receipt.due_ms > now_ms {
                self.store.revive(&receipt.id, now_ms, now_ms.saturating_add(lifetime_ms))?;
            }
            brings_content |= !report.holds(span);
            spans.push(span);
        }
        self.store.update_sent_folder(&to, &folder, |sent| sent.begin(spans))
    }
}

impl BundleUpload {
    /// Sets the name of the bundle's file, and what else is known of it.
    pub fn with_file(self, name: Option<BundleName>, file: SentFile) -> Self {
        Self { terms: UploadTerms { name, file, ..self.terms }, ..self }
    }

    /// Applies the lower quota of tokens.
    pub fn of_token(self) -> Self {
        Self { terms: UploadTerms { quota_percent: TOKENS_QUOTA_PERCENT, ..self.terms }, ..self }
    }

    /// Appends bytes to the bundle. Writes to disk.
    pub fn write(&mut self, bytes: &[u8]) -> Result<(), SendError> {
        let max = self.courier.settings.bundle_bytes_max;
        if self.staged.bytes().saturating_add(bytes.len() as u64) > max {
            return Err(SendError::TooLarge { max });
        }
        Ok(self.staged.write(bytes)?)
    }

    /// Returns when the bundle and its receipt are on disk.
    pub fn finish(self) -> Result<SentBundle, SendError> {
        let (mut group, mut sent) = (UploadGroup::new(self.courier.clone()), Vec::new());
        group.push(self)?;
        group.finish(&mut sent)?;
        Ok(sent.remove(0))
    }
}
