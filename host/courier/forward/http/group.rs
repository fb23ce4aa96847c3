//! Groups: one request for several small bundles. Its headers are those of the first delivery, by
//! which the peer knows the carrier before it reads the body.

use reqwest::Method;

use super::body::BodyProgress;
use super::peer::PeerName;
use super::{Exchange, HttpForwarder, response};
use crate::digest::Digest;
use crate::forward::{BundleContent, ForwardOutcome, GroupedReply, OutboundBundle};
use crate::wire::HeldBundle;
use crate::wire::group::{GROUP_RESPONSE_BYTES_MAX, GROUP_TYPE, GroupedDelivery};

impl HttpForwarder {
    /// Returns `None` after any failure. The attempts for the single bundles then report it.
    pub(super) async fn send_group(
        &self,
        group: &[OutboundBundle],
    ) -> Option<Vec<Option<ForwardOutcome>>> {
        let members = Vec::from_iter(group.iter().map(member_of));
        let mut body = Vec::new();
        members.iter().flatten().for_each(|member| member.write(&mut body));
        let (first, to) = (members.iter().flatten().next()?, &group.first()?.to);
        let exchange = Exchange {
            forwarder: self,
            client: self.clients.of(to).ok()?,
            peer: PeerName { name: to.name.to_string(), address: to.address.as_ref()? },
            delivery: first.delivery.clone(),
            signature: first.signature,
            version: None,
        };
        let bytes = body.len() as u64;
        let request = exchange
            .request(Method::POST)
            .header("content-type", GROUP_TYPE)
            .header("upload-length", first.delivery.bundle.bytes)
            .body(body);
        let read = async {
            let mut response = request.send().await?.error_for_status()?;
            response::read(&mut response, GROUP_RESPONSE_BYTES_MAX).await
        };
        let read = async { read.await.map_err(|error| exchange.peer.unreachable(error)) };
        let body = exchange.complete(&BodyProgress::default(), bytes, read).await.ok()?;
        let mut replies = GroupedReply::read_all(&body)?.into_iter();
        let outcome = |member: &Option<_>| outcome_of(member.as_ref()?, replies.next()?);
        Some(members.iter().map(outcome).collect())
    }
}

/// Leaves out a damaged bundle.
fn member_of(outbound: &OutboundBundle) -> Option<GroupedDelivery<'_>> {
    let OutboundBundle { delivery, signature, version, repeated, content, .. } = outbound;
    let bundle: &[u8] = match content {
        _ if repeated.is_some() => &[],
        BundleContent::Bytes(bundle) if Digest::of(bundle) == delivery.bundle.blake3 => bundle,
        _ => return None,
    };
    Some(GroupedDelivery {
        delivery: delivery.clone(),
        signature: *signature,
        version: version.as_deref(),
        repeated: *repeated,
        bundle,
    })
}

fn outcome_of(member: &GroupedDelivery<'_>, reply: GroupedReply) -> Option<ForwardOutcome> {
    match (reply, member.repeated) {
        (GroupedReply::Stored(reply), _) => Some(ForwardOutcome::Acknowledged(reply)),
        (GroupedReply::Held(answer), Some(repeated))
            if HeldBundle(repeated).is_stated(&answer, &member.delivery) =>
        {
            Some(ForwardOutcome::Held { repeated })
        }
        _ => None,
    }
}
