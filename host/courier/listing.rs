//! The courier for the web UI: its peers and bundles, and the owner's actions on them.

use std::io::Write;
use std::sync::Arc;
use std::time::Duration;

use super::events::{PeerLine, ReceivedBundle, peer_line, received_bundle};
use super::store::{CourierStoreError, Received};
use super::wire::{BundleName, IdPrefix, Receipt, ReceiptId, ReceiptState};
use super::{Courier, CourierError, FlushMode, Summary, commands};
use crate::key::KeyName;

pub struct CourierListing {
    pub peers: Vec<PeerLine>,
    /// Pending receipts without a failed attempt, the oldest first.
    pub waiting: Vec<Receipt>,
    /// Dead letters, and then pending receipts whose last attempt failed.
    pub failed: Vec<Receipt>,
    /// The newest first.
    pub received: Vec<ReceivedBundle>,
}

impl Courier {
    /// Lists the bundles whose names contain `text` in any case, among `max` of each state.
    pub fn listing(&self, text: &str, max: usize) -> Result<CourierListing, CourierStoreError> {
        let text = text.to_lowercase();
        let matches = |name: Option<&BundleName>| {
            name.map_or("", BundleName::as_str).to_lowercase().contains(&text)
        };
        let mut receipts = self.store.receipts_in(ReceiptState::Dead, None, max)?;
        receipts.extend(self.store.receipts_in(ReceiptState::Pending, None, max)?);
        let (failed, waiting) = receipts
            .into_iter()
            .filter(|receipt| matches(receipt.name.as_ref()))
            .partition(|it| it.state == ReceiptState::Dead || it.last_error.is_some());
        let received = self.store.received_last(max)?.into_iter();
        let received = received
            .filter(|(.., received)| received.is_stored && matches(received.name.as_ref()))
            .map(|(carrier, id, received)| received_bundle(self, carrier, id, received))
            .collect::<Result<_, _>>()?;
        let peers = self.peers().list().iter().map(|peer| peer_line(self, peer)).collect();
        Ok(CourierListing { peers, waiting, failed, received })
    }

    /// Returns the reason why a pending receipt cannot be attempted, if there is one.
    pub fn missing_route(&self, receipt: &Receipt) -> Option<String> {
        self.peer_over_http(receipt.destination.as_ref()).err()
    }

    /// Attempts all pending receipts. Also returns the last reason why one was not delivered.
    pub async fn flush_pending(
        self: &Arc<Self>,
        interrupted: impl Future<Output = ()>,
    ) -> Result<(Summary, Option<String>), CourierError> {
        use super::FlushEvent::{DeadLettered, Failed, NoRoute};
        let mode = FlushMode::All { retry_for: Duration::ZERO };
        let route = |destination: Option<&KeyName>| self.peer_over_http(destination).map(Some);
        let mut reason = None;
        let on_event = |event| match event {
            Failed { error, .. } | DeadLettered { error, .. } | NoRoute { reason: error, .. } => {
                reason = Some(error);
            }
            _ => {}
        };
        let summary = self.flush(self.http()?, mode, route, on_event, interrupted).await?;
        Ok((summary, reason))
    }

    /// Makes a receipt due now, or else all dead letters. Returns their number.
    pub fn retry(&self, id: Option<ReceiptId>) -> anyhow::Result<u64> {
        let mut count = 0;
        let prefix = id.map(IdPrefix::from);
        commands::retry(self, prefix.as_slice(), id.is_none(), &mut |_| count += 1)?;
        Ok(count)
    }

    /// Writes the checked and decrypted content of a bundle, and returns a name for the copy. A
    /// folder stays an archive.
    pub fn copy_received(
        &self,
        id: &ReceiptId,
        received: &Received,
        copy: &mut dyn Write,
    ) -> anyhow::Result<String> {
        anyhow::ensure!(
            received.increment.is_none(),
            "it has only the changes of a folder; `node courier save {id}` writes the folder"
        );
        let mut file = self.open_received(received)?;
        std::io::copy(&mut file.content, copy)?;
        Ok(file.file_name(id) + if file.is_folder() { ".tar" } else { "" })
    }
}
