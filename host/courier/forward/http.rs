//! Transport over HTTP: `POST /v1/courier/bundles` at the peer's address. The body is the bundle,
//! and the headers contain the delivery's fields. A long bundle is sent in parts, which a later
//! attempt continues. Small bundles share a request.
//!
//! The client follows no redirect and uses no proxy, because either would give the bundle to a node
//! that its owner did not name. The peer cannot extend an attempt: each request ends when nothing
//! moves for the time that [`Pace::sender_wait`] gives. The attempt reads at most an
//! acknowledgement or [`PROBLEM_BYTES_MAX`](response::PROBLEM_BYTES_MAX) of a reply.

mod clients;
mod response;
mod offline;
mod intermediary;
mod peer;
mod body;
mod parts;
mod group;
#[cfg(test)]
mod tests;

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use data_encoding::BASE64;
use parking_lot::Mutex;
use reqwest::{Client, Method, RequestBuilder, Response};

use self::body::BodyProgress;
pub use self::clients::HttpSetupError;
use self::clients::PeerClients;
use self::parts::{KnownOffsets, WHOLE_BYTES_MAX};
use self::peer::{PeerName, PeerReply};
use super::super::Peer;
use super::checked::CheckedPieces;
use super::{BundleContent, ForwardError, ForwardOutcome, Forwarder, Message, OutboundBundle};
use crate::base::pace::Pace;
use crate::key::{NodeKey, PublicKey, Signature};
use crate::wire::group::GROUPS_HEADER;
use crate::wire::{
    Delivery, HELD_HEADER, HeldBundle, JoinRequest, REPEATS_HEADER, ReceiptId, statement_in,
};

/// Forwarder for peers that have an address. It reuses connections for a while, so share one
/// instance.
#[derive(Clone, Debug)]
pub struct HttpForwarder {
    clients: Arc<PeerClients>,
    timeout: Duration,
    offsets: Arc<KnownOffsets>,
    /// The peers that have announced that they take groups.
    group_takers: Arc<Mutex<HashSet<PublicKey>>>,
}

impl HttpForwarder {
    /// Creates a forwarder. `timeout` is the limit for a response, in addition to the time that the
    /// bytes in flight take at the rate of [`Pace::DELIVERY`]. Reads the system's root certificates
    /// once; without any, `https` addresses cannot be reached.
    pub fn new(timeout: Duration) -> Result<Self, HttpSetupError> {
        Ok(Self {
            clients: Arc::new(PeerClients::new()?),
            timeout,
            offsets: Arc::default(),
            group_takers: Arc::default(),
        })
    }

    /// Redeems an invitation of `to` for `carrier`. The pinned key must confirm it.
    pub(crate) async fn join(
        &self,
        to: &Peer,
        carrier: PublicKey,
        invitation: &NodeKey,
    ) -> Result<(), ForwardError> {
        let address = to.address.as_ref().ok_or_else(|| no_address(to))?;
        let peer = PeerName { name: to.name.to_string(), address };
        let join =
            JoinRequest { invitation: invitation.public(), destination: to.public_key, carrier };
        let request = self
            .clients
            .of(to)?
            .post(address.url_of(JoinRequest::PATH))
            .header("content-length", 0)
            .header("courier-invitation", join.invitation.to_string())
            .header("courier-destination", join.destination.to_string())
            .header("courier-carrier", carrier.to_string())
            .header("courier-signature", join.sign(invitation).to_string())
            .timeout(self.timeout);
        let response = request.send().await.map_err(|error| peer.unreachable(error))?;
        if !response.status().is_success() {
            return Err(peer.refusal(response).await);
        }
        let header = response.headers().get("courier-signature");
        let signature = header.and_then(|value| value.to_str().ok()?.parse().ok());
        if signature.is_some_and(|signature| join.is_confirmed(&signature)) {
            return Ok(());
        }
        let message = peer.message("did not sign its response with the key in the invitation");
        Err(ForwardError::InvalidResponse { message })
    }
}

impl Forwarder for HttpForwarder {
    async fn forward(&self, outbound: OutboundBundle) -> Result<ForwardOutcome, ForwardError> {
        let OutboundBundle { to, delivery, signature, version, repeated, content } = outbound;
        let Some(address) = &to.address else { return Err(no_address(&to)) };
        let peer = PeerName { name: to.name.to_string(), address };
        let client = self.clients.of(&to)?;
        let exchange = Exchange { forwarder: self, client, peer, delivery, signature, version };
        if let Some(repeated) = repeated
            && exchange.is_held(repeated).await?
        {
            return Ok(ForwardOutcome::Held { repeated });
        }
        match content {
            BundleContent::File(file) if exchange.delivery.bundle.bytes > WHOLE_BYTES_MAX => {
                exchange.send_long(file).await
            }
            content => exchange.send_whole(content).await,
        }
    }

    fn takes_groups(&self, to: &Peer) -> bool {
        self.group_takers.lock().contains(&to.public_key)
    }

    async fn forward_group(&self, group: Vec<OutboundBundle>) -> Vec<Option<ForwardOutcome>> {
        self.send_group(&group).await.unwrap_or_default()
    }
}

/// A delivery to a peer, by one or more requests.
struct Exchange<'a> {
    forwarder: &'a HttpForwarder,
    client: Client,
    peer: PeerName<'a>,
    delivery: Delivery,
    signature: Signature,
    version: Option<Vec<u8>>,
}

impl Exchange<'_> {
    /// Asks whether the peer still has the bundle of an earlier receipt. A node of 0.7.0 ignores
    /// the question.
    async fn is_held(&self, repeated: ReceiptId) -> Result<bool, ForwardError> {
        let request = self.request(Method::HEAD).header(REPEATS_HEADER, repeated.to_string());
        // The peer reads its copy first, so it gets as much time as for a delivery.
        let response = self.head(request, self.delivery.bundle.bytes).await?;
        self.note_groups(&response);
        let answer = statement_in(response.headers(), HELD_HEADER);
        Ok(answer.is_some_and(|answer| HeldBundle(repeated).is_stated(&answer, &self.delivery)))
    }

    /// Remembers a peer whose response says that it takes groups.
    fn note_groups(&self, response: &Response) {
        if response.headers().contains_key(GROUPS_HEADER) {
            self.forwarder.group_takers.lock().insert(self.delivery.destination);
        }
    }

    /// Sends a request without a body, and waits as long as for one with `bytes` bytes.
    async fn head(&self, request: RequestBuilder, bytes: u64) -> Result<Response, ForwardError> {
        let request = request.header("upload-length", self.delivery.bundle.bytes);
        let response = async { request.send().await.map_err(|error| self.peer.unreachable(error)) };
        let response = self.complete(&BodyProgress::default(), bytes, response).await?;
        // A node or a proxy that is busy or fails now: the whole bundle would change nothing.
        if matches!(response.status().as_u16(), 429 | 500 | 502..=504) {
            return Err(self.peer.refusal(response).await);
        }
        Ok(response)
    }

    /// Sends the whole bundle in one request.
    async fn send_whole(&self, content: BundleContent) -> Result<ForwardOutcome, ForwardError> {
        let bundle = self.delivery.bundle;
        let checked = CheckedPieces::new(content, bundle)
            .map_err(|fault| self.peer.unread(&fault, &self.delivery))?;
        let progress = Arc::new(BodyProgress::default());
        let request = self
            .request(Method::POST)
            .header("content-length", bundle.bytes)
            .body(progress.body(checked, bundle.bytes));
        self.peer.outcome(self.reply(request, &progress, bundle.bytes).await?)
    }

    /// Returns a request with the headers of the delivery, except the length.
    fn request(&self, method: Method) -> RequestBuilder {
        let Delivery { receipt, bundle, sender, destination, carrier, hops, expires_ms } =
            &self.delivery;
        let digest = format!("blake3=:{}:", BASE64.encode(bundle.blake3.as_bytes()));
        let mut request = self
            .client
            .request(method, self.peer.address.bundles_url().clone())
            .header("idempotency-key", receipt.to_string())
            .header("content-digest", digest)
            .header("courier-sender", sender.as_str())
            .header("courier-destination", destination.to_string())
            .header("courier-carrier", carrier.to_string())
            .header("courier-hops", u64::from(*hops))
            .header("courier-expires", *expires_ms)
            .header("courier-signature", self.signature.to_string());
        if let Some(signed) = &self.version {
            request = request.header("courier-version", BASE64.encode(signed));
        }
        request
    }

    /// Sends a request with a body of `bytes` bytes, and reads the reply.
    async fn reply(
        &self,
        request: RequestBuilder,
        progress: &BodyProgress,
        bytes: u64,
    ) -> Result<PeerReply, ForwardError> {
        let reply = self.complete(progress, bytes, async {
            match request.send().await {
                Ok(response) => {
                    self.note_groups(&response);
                    self.peer.reply(response).await
                }
                Err(error) => Err(self.peer.unreachable(error)),
            }
        });
        let reply = reply.await;
        // Local damage decides the result, whatever the peer has replied. An acknowledgement before
        // the end of the bundle is valid: a peer that has the bundle from an earlier attempt may
        // reply at once.
        match progress.fault() {
            Some(fault) => Err(self.peer.unread(fault, &self.delivery)),
            None => reply,
        }
    }

    /// Completes an exchange whose request has a body of `bytes` bytes, as long as something moves.
    async fn complete<T>(
        &self,
        progress: &BodyProgress,
        bytes: u64,
        exchange: impl Future<Output = Result<T, ForwardError>>,
    ) -> Result<T, ForwardError> {
        let wait = Pace::DELIVERY.sender_wait(self.forwarder.timeout, bytes);
        progress.complete(exchange, wait).await.unwrap_or_else(|| {
            let text = format!("did not complete its reply within {:.1} s", wait.as_secs_f32());
            Err(ForwardError::Unreachable { message: self.peer.message(&text) })
        })
    }
}

fn no_address(peer: &Peer) -> ForwardError {
    let name = &peer.name;
    let text = format!(
        "the peer `{name}` has no address: export its bundles with `node courier export`, \
        or add an address with `node courier peer add {name} {} ADDRESS`",
        peer.public_key
    );
    ForwardError::NoRoute { message: Message::new(&text) }
}
