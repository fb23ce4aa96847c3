//! The carrier's decision whether a destination's reply settles a receipt.

use compute_folders::{FolderReport, IncrementSpan};

use super::Courier;
use super::forward::SignedReply;
use super::store::{CourierStoreError, VerifiedReply};
use super::wire::{Acknowledgement, BundleStatus, BundleVersion, CourierFileId, Delivery, Receipt};

/// The reason why a receipt stays. The name of the peer precedes its message.
#[derive(Debug, thiserror::Error)]
pub enum ReplyObjection {
    #[error("sent no valid acknowledgement: {0}")]
    Invalid(String),
    #[error(
        "does not confirm this version of the file: its node is older than 0.7.0 or has rotated \
        its key, or a proxy removes headers; have that fixed, and if this error stays, drop the \
        receipt and send the file again"
    )]
    Unconfirmed,
    #[error("does not have all content of this increment yet")]
    Early,
    #[error(
        "lacks earlier files of this folder, or has other versions of them; send it again with \
        --incremental, which repairs that"
    )]
    Diverged,
}

impl Courier {
    /// Verifies the reply to `sent`, and records its report.
    pub(crate) fn judge(
        &self,
        receipt: &Receipt,
        sent: &Delivery,
        version: Option<&BundleVersion>,
        reply: &SignedReply,
    ) -> Result<Result<VerifiedReply, ReplyObjection>, CourierStoreError> {
        let status = reply.status.as_ref().map(|bytes| BundleStatus::read_signed(bytes, sent));
        let BundleStatus { is_unpublished, report } = match status.transpose() {
            Ok(status) => status.unwrap_or_default(),
            Err(reason) => return Ok(Err(ReplyObjection::Invalid(reason))),
        };
        let verified = verify(reply, sent, version);
        let verified = verified.map(|verified| VerifiedReply { is_unpublished, ..verified });
        let Some((span, version)) = receipt.increment.zip(receipt.version) else {
            return Ok(verified);
        };
        Ok(match report {
            Some(report) => self.take_report(sent, &version.file, span, report)?.and(verified),
            None => verified.and(Err(ReplyObjection::Unconfirmed)),
        })
    }

    /// The last receipt of a folder stays until the destination has all of it. So each flush fails
    /// until then.
    fn take_report(
        &self,
        sent: &Delivery,
        folder: &CourierFileId,
        span: IncrementSpan,
        report: FolderReport,
    ) -> Result<Result<(), ReplyObjection>, CourierStoreError> {
        let _one_at_a_time = self.lock_file(folder);
        let to = sent.destination;
        let known = self.store.update_sent_folder(&to, folder, |known| known.report = report)?;
        if !known.report.holds(span) {
            return Ok(Err(ReplyObjection::Early));
        }
        let is_complete = !known.report.is_incomplete(span);
        for undelivered in self.undelivered_increments(folder, to) {
            let (other, other_span) = undelivered?;
            if is_complete && other.id != sent.receipt {
                return Ok(Ok(()));
            }
            if other_span.last < span.last && !known.report.holds(other_span) {
                return Ok(Err(ReplyObjection::Early));
            }
        }
        Ok(if is_complete && known.is_current() { Ok(()) } else { Err(ReplyObjection::Diverged) })
    }
}

/// Checks that a reply matches what was sent, and is signed by the pinned key, which `sent` names.
fn verify(
    reply: &SignedReply,
    sent: &Delivery,
    version: Option<&BundleVersion>,
) -> Result<VerifiedReply, ReplyObjection> {
    let invalid = |reason: &str| ReplyObjection::Invalid(reason.to_owned());
    let acknowledgement = Acknowledgement::from_bytes(&reply.acknowledgement)
        .map_err(|error| invalid(&format!("in its reply, {error}")))?;
    if acknowledgement.delivery().destination != sent.destination {
        return Err(invalid("its reply is signed with a key that is not the pinned one"));
    }
    if !acknowledgement.answers(sent) {
        return Err(invalid("its reply acknowledges a different delivery"));
    }
    let Some(version) = version else { return Ok(acknowledgement.into()) };
    let confirmation = reply.confirmation.as_ref().ok_or(ReplyObjection::Unconfirmed)?;
    let newest = version.read_confirmation(confirmation, sent).map_err(ReplyObjection::Invalid)?;
    Ok(VerifiedReply {
        newest: Some(newest),
        is_as_stated: newest == version.newest,
        ..acknowledgement.into()
    })
}
