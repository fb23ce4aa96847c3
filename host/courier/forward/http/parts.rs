//! Long bundles: the peer tells how much of a bundle it has, and gets the rest in parts.
//!
//! 1. `HEAD` returns the number of bytes that are on the peer's disk. A node that cannot tell gets
//!    the whole bundle.
//! 2. `PATCH` sends the next part. Parts grow, so that a proxy with a limit on bodies lets the
//!    first ones pass, and a long bundle needs few of them.
//! 3. After a broken connection, the first step follows at once, as long as the bundle makes
//!    progress.

use std::collections::HashMap;
use std::fs::File;
use std::sync::Arc;

use parking_lot::Mutex;
use reqwest::Method;

use super::super::checked::CheckedPieces;
use super::peer::PeerReply;
use super::{BodyProgress, Exchange};
use crate::base::blocking::blocking;
use crate::forward::{BundleContent, ForwardError, ForwardOutcome, Message};
use crate::wire::ReceiptId;

/// Longest bundle that is sent without asking first. At the minimum rate of a delivery it takes two
/// minutes.
pub const WHOLE_BYTES_MAX: u64 = 256 << 10;

/// First part of a bundle. The next ones double.
const FIRST_PART_BYTES: u64 = 256 << 10;

/// Smallest part. A proxy with a lower limit lets no bundle pass.
const PART_BYTES_MIN: u64 = 64 << 10;

/// Least progress that counts. With less, the bundle costs more than it moves.
const PROGRESS_BYTES_MIN: u64 = 4 << 10;

/// Maximum number of interrupted bundles whose progress is known. Above it, all are forgotten, and
/// the next interruption of each counts as progress.
const KNOWN_MAX: usize = 4_096;

/// Number of bytes that the peers have of interrupted bundles.
#[derive(Debug, Default)]
pub struct KnownOffsets(Mutex<HashMap<ReceiptId, u64>>);

impl KnownOffsets {
    /// Records what a peer has. Returns whether that is progress since the last time.
    fn record(&self, receipt: ReceiptId, offset: u64) -> bool {
        let mut known = self.0.lock();
        if known.len() >= KNOWN_MAX && !known.contains_key(&receipt) {
            known.clear();
        }
        let former = known.entry(receipt).or_default();
        let is_progress = offset >= former.saturating_add(PROGRESS_BYTES_MIN);
        if is_progress || offset < *former {
            *former = offset;
        }
        is_progress
    }

    fn forget(&self, receipt: &ReceiptId) {
        self.0.lock().remove(receipt);
    }
}

/// Lengths of the parts.
struct PartSizes {
    next: u64,
    max: u64,
}

impl PartSizes {
    const fn new() -> Self {
        Self { next: FIRST_PART_BYTES, max: u64::MAX }
    }

    fn grow(&mut self) {
        self.next = self.next.saturating_mul(2).min(self.max);
    }

    /// Stays below the limit of a proxy that has refused `bytes`. Returns false if parts cannot be
    /// that small.
    const fn shrink(&mut self, bytes: u64) -> bool {
        (self.max, self.next) = (bytes / 2, bytes / 2);
        self.next >= PART_BYTES_MIN
    }
}

impl Exchange<'_> {
    /// Sends a bundle of more than [`WHOLE_BYTES_MAX`].
    pub async fn send_long(&self, file: File) -> Result<ForwardOutcome, ForwardError> {
        // A file of the wrong length costs no request.
        drop(self.read_from(&file, 0).await?);
        let (receipt, known) = (self.delivery.receipt, &self.forwarder.offsets);
        let (mut sizes, mut has_moved) = (PartSizes::new(), false);
        let mut interruption: Option<ForwardError> = None;
        let error = loop {
            let offset = match (self.arrived_bytes().await, interruption.take()) {
                (Ok(Some(offset)), interruption) => {
                    let is_progress = known.record(receipt, offset);
                    has_moved |= is_progress;
                    match interruption {
                        Some(error) if !is_progress => break error,
                        _ => offset,
                    }
                }
                (Ok(None), None) => return self.send_whole(BundleContent::File(file)).await,
                (Ok(None) | Err(_), Some(error)) | (Err(error), None) => break error,
            };
            match self.send_from(&file, offset, &mut sizes, &mut has_moved).await {
                Err(error) if is_interruption(&error) => interruption = Some(error),
                Err(error) if is_refused_method(&error) => {
                    return self.send_whole(BundleContent::File(file)).await;
                }
                sent => {
                    known.forget(&receipt);
                    return sent;
                }
            }
        };
        if !has_moved {
            return Err(error);
        }
        let text = format!("{error}; a part of the bundle has arrived, and the rest follows");
        Err(ForwardError::Interrupted { message: Message::new(&text) })
    }

    /// Returns the number of bytes that the peer has on disk, or `None` if it cannot tell.
    async fn arrived_bytes(&self) -> Result<Option<u64>, ForwardError> {
        let response = self.head(self.request(Method::HEAD), 0).await?;
        let offset = super::response::offset(response.headers());
        Ok(offset.filter(|offset| {
            response.status().is_success() && *offset <= self.delivery.bundle.bytes
        }))
    }

    /// Sends the bundle from byte `offset` on, in parts. Sets `has_moved` when one has arrived.
    async fn send_from(
        &self,
        file: &File,
        mut offset: u64,
        sizes: &mut PartSizes,
        has_moved: &mut bool,
    ) -> Result<ForwardOutcome, ForwardError> {
        let bundle_bytes = self.delivery.bundle.bytes;
        let mut rest = None;
        loop {
            let checked = match rest.take() {
                Some(checked) => checked,
                None => self.read_from(file, offset).await?,
            };
            let end = offset.saturating_add(sizes.next).min(bundle_bytes);
            let progress = Arc::new(BodyProgress::default());
            let request = self
                .request(Method::PATCH)
                .header("upload-length", bundle_bytes)
                .header("upload-offset", offset)
                .header("content-length", end - offset)
                .body(progress.body(checked, end));
            match self.reply(request, &progress, end - offset).await {
                Ok(PeerReply::Arrived(arrived)) if arrived == end && end < bundle_bytes => {
                    *has_moved = true;
                    sizes.grow();
                    (offset, rest) = (end, progress.rest());
                }
                Ok(reply) => return self.peer.outcome(reply),
                Err(ForwardError::Refused { status: 413, code: None, .. })
                    if sizes.shrink(end - offset) => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Returns the pieces of the bundle after byte `offset`. Reads those before it, because the
    /// digest covers them, too.
    async fn read_from(&self, file: &File, offset: u64) -> Result<CheckedPieces, ForwardError> {
        let (file, bundle) = (file.try_clone(), self.delivery.bundle);
        let read = blocking(move || {
            let content = BundleContent::File(file?);
            let mut checked = CheckedPieces::new(content, bundle)?;
            checked.skip_to(offset)?;
            Ok(checked)
        });
        let read = read.await.unwrap_or_else(|error| Err(std::io::Error::other(error).into()));
        read.map_err(|fault| self.peer.unread(&fault, &self.delivery))
    }
}

/// Returns whether the peer may have received a part before this error.
fn is_interruption(error: &ForwardError) -> bool {
    match error {
        ForwardError::Unreachable { .. } => true,
        ForwardError::Refused { status, signed: None, retry_after: None, .. } => {
            matches!(*status, 408 | 409 | 500 | 502..=504)
        }
        _ => false,
    }
}

/// Returns whether a proxy lets no `PATCH` pass. It may still pass the `POST` of a whole bundle.
const fn is_refused_method(error: &ForwardError) -> bool {
    matches!(error, ForwardError::Refused { status: 403 | 405 | 501, code: None, .. })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_double_up_to_the_limit_of_a_proxy() {
        let (mut sizes, mut sent) = (PartSizes::new(), Vec::new());
        for _ in 0..6 {
            // The default of nginx.
            while sizes.next > 1 << 20 {
                assert!(sizes.shrink(sizes.next));
            }
            sent.push(sizes.next >> 10);
            sizes.grow();
        }
        assert_eq!(sent, [256, 512, 1024, 1024, 1024, 1024]);
        assert!(!sizes.shrink(100 << 10));
    }

    #[test]
    fn only_what_is_new_counts_as_progress() {
        let (known, receipt) = (KnownOffsets::default(), ReceiptId::from([7; 16]));
        let step = PROGRESS_BYTES_MIN;
        let offsets = [0, step, step, 2 * step - 1, 2 * step, 0, step];
        let progress = offsets.map(|offset| known.record(receipt, offset));
        assert_eq!(progress, [false, true, false, false, true, false, true]);
        known.forget(&receipt);
        assert!(known.record(receipt, step), "nothing is known about it");
    }
}
