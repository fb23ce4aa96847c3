//! The peer: its replies, and messages about it.

use compute_interface::retry_after;
use reqwest::{Response, StatusCode};
use rustls::{CertificateError, InvalidMessage};

use super::super::checked::ReadFault;
use super::super::{ForwardError, ForwardOutcome, Message, SignedReply, printable};
use super::response::{self, PROBLEM_BYTES_MAX};
use super::{intermediary, offline};
use crate::Address;
use crate::tls::NOT_VOUCHED;
use crate::wire::{ACKNOWLEDGEMENT_BYTES_MAX, Delivery, statement_in};

/// Maximum length of a peer's address in a message, so that the peer's reply fits, too.
const ADDRESS_SHOWN_BYTES_MAX: usize = 128;

/// The peer, for messages.
pub struct PeerName<'a> {
    pub name: String,
    pub address: &'a Address,
}

/// Reply of a peer that has refused nothing.
#[derive(Debug)]
pub enum PeerReply {
    Acknowledgement(SignedReply),
    /// So many bytes of the bundle are on the peer's disk.
    Arrived(u64),
}

impl PeerName<'_> {
    /// Returns a message that begins with the peer.
    pub fn message(&self, text: &str) -> Message {
        let address = printable(&self.address.to_string(), ADDRESS_SHOWN_BYTES_MAX);
        Message::new(&format!("`{}` at {address} {text}", self.name))
    }

    /// Returns the error of a bundle that this node could not read.
    pub fn unread(&self, fault: &ReadFault, delivery: &Delivery) -> ForwardError {
        let receipt = delivery.receipt;
        match fault {
            ReadFault::Damaged => {
                let text = format!(
                    "did not get the bundle of the receipt {receipt}: this node's copy is damaged; \
                    `node courier fsck` checks all bundles"
                );
                ForwardError::Damaged { message: self.message(&text) }
            }
            ReadFault::Io(cause) => {
                let text = format!(
                    "did not get the bundle of the receipt {receipt}: this node cannot read it: \
                    {cause}"
                );
                ForwardError::Io { message: self.message(&text) }
            }
        }
    }

    pub fn unreachable(&self, error: reqwest::Error) -> ForwardError {
        let error = error.without_url();
        let cause = innermost(&error);
        if offline::is(&error, error.is_dns(), self.address.is_named(), offline::has_route) {
            return ForwardError::Offline {
                message: self.message(&format!("cannot be reached without a network: {cause}")),
            };
        }
        let cause = explain_tls(cause);
        let what = if error.is_connect() { "cannot be reached" } else { "closed the connection" };
        ForwardError::Unreachable { message: self.message(&format!("{what}: {cause}")) }
    }

    /// Returns the outcome of a delivery whose last byte was sent.
    pub fn outcome(&self, reply: PeerReply) -> Result<ForwardOutcome, ForwardError> {
        match reply {
            PeerReply::Acknowledgement(reply) => Ok(ForwardOutcome::Acknowledged(reply)),
            PeerReply::Arrived(bytes) => {
                let text = format!(
                    "reports {bytes} bytes of the bundle, but a node reports those that were sent, \
                    and acknowledges the last ones"
                );
                Err(ForwardError::InvalidResponse { message: self.message(&text) })
            }
        }
    }

    pub async fn reply(&self, mut response: Response) -> Result<PeerReply, ForwardError> {
        let status = response.status();
        if !status.is_success() {
            return Err(self.refusal(response).await);
        }
        let invalid = |reason: &str| ForwardError::InvalidResponse {
            message: self.message(&format!("responds with {status}, {reason}")),
        };
        let signed = SignedReply {
            acknowledgement: Vec::new(),
            confirmation: statement_in(response.headers(), "courier-confirmation"),
            status: statement_in(response.headers(), "courier-status"),
        };
        match (status, response::offset(response.headers())) {
            (StatusCode::NO_CONTENT, Some(offset)) => return Ok(PeerReply::Arrived(offset)),
            (StatusCode::ACCEPTED, _) if signed.status.is_some() => {
                return Ok(PeerReply::Acknowledgement(signed));
            }
            (StatusCode::OK | StatusCode::CREATED, _) => {}
            _ => return Err(invalid("but a node responds with 200 or 201")),
        }
        let is_page = intermediary::is_page(response.headers());
        let bytes = response::read(&mut response, ACKNOWLEDGEMENT_BYTES_MAX)
            .await
            .map_err(|error| self.unreachable(error))?;
        match bytes.len() {
            _ if is_page => Err(invalid(intermediary::PAGE)),
            0 => Err(invalid("without an acknowledgement")),
            1..=ACKNOWLEDGEMENT_BYTES_MAX => {
                Ok(PeerReply::Acknowledgement(SignedReply { acknowledgement: bytes, ..signed }))
            }
            _ => Err(invalid("with more bytes than an acknowledgement has")),
        }
    }

    pub async fn refusal(&self, mut response: Response) -> ForwardError {
        let status = response.status();
        let retry_after = retry_after::pause(response.headers());
        let location = response.headers().get("location").map(|url| {
            let url = String::from_utf8_lossy(url.as_bytes()).into_owned();
            format!(" with a redirect to {url}, which is not followed")
        });
        // The status alone makes it a refusal, even if the reason cannot be read.
        let bytes = response::read(&mut response, PROBLEM_BYTES_MAX).await.unwrap_or_default();
        let response::RefusalContent { code, text, signed } = response::problem(&bytes);
        let redirect = location.filter(|_| status.is_redirection()).unwrap_or_default();
        let in_brackets = code.as_deref().map(|code| format!(" ({code})")).unwrap_or_default();
        // A node always gives a code and a reason.
        let text = text.or_else(|| intermediary::explanation(status).map(str::to_owned));
        let reason = text.map(|text| format!(": {text}")).unwrap_or_default();
        ForwardError::Refused {
            message: self
                .message(&format!("responds with {status}{in_brackets}{redirect}{reason}")),
            status: status.as_u16(),
            code,
            signed,
            retry_after,
        }
    }
}

/// Adds the remedy to a failure of TLS. The layers above rustls pass on only its text.
fn explain_tls(cause: String) -> String {
    let is = |error: rustls::Error| cause == error.to_string();
    if is(NOT_VOUCHED) {
        "the peer's pinned key does not vouch for the certificate there; check that the address is \
        that of its --courier-listen, and compare `node courier peer list` with its `node key show`"
            .to_owned()
    } else if is(CertificateError::UnknownIssuer.into()) {
        format!("{cause}; if this is the peer's --courier-listen, its address needs `courier://`")
    } else if is(InvalidMessage::InvalidContentType.into()) {
        format!("{cause}; the server there has no TLS, so check the address and its port")
    } else {
        cause
    }
}

/// Returns the innermost cause. The outer errors only say that a request has failed.
fn innermost(error: &dyn std::error::Error) -> String {
    std::iter::successors(Some(error), |error| error.source())
        .last()
        .map(ToString::to_string)
        .unwrap_or_default()
}
