//! `RemoteNode`: another node, which the owner's commands use with a token.

mod certificate;
mod record;
mod invitation;

use std::time::{Duration, Instant};

use anyhow::Context as _;
use axum::body::{Body, HttpBody as _};
use axum::http::header::{AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE};
use axum::http::{HeaderValue, Request, Response, StatusCode};
use parking_lot::Mutex;

pub use self::invitation::{Invitation, Invitee};
pub use self::record::{RemoteName, RemoteRecord, Remotes};
use super::interim::{self, ACCEPT_INTERIM, InterimListener};
use super::problem::PROBLEM;
use super::retry_after;
use crate::base::http_client;
use crate::base::key::PublicKey;

/// Idle time after which a connection is probed, to find a dead one.
const KEEPALIVE: Duration = Duration::from_secs(15);

/// Longest `Retry-After` that is honoured.
const PAUSE_MAX: Duration = Duration::from_secs(300);

/// A client for another node. `BlockingClient::remote` sends operations with it.
pub struct RemoteNode {
    pub name: RemoteName,
    /// The pinned key, which must sign all that the node states.
    pub key: PublicKey,
    url: String,
    authorization: Option<HeaderValue>,
    client: reqwest::Client,
    /// The end of the last `Retry-After`, which holds for all requests.
    paused_until: Mutex<Instant>,
}

/// A request got no complete response.
#[derive(Debug, thiserror::Error)]
#[error("cannot reach the remote `{name}` at {url}: {cause}")]
pub struct Unreachable {
    name: RemoteName,
    url: String,
    cause: String,
    /// Whether the request may have arrived.
    pub was_connected: bool,
}

impl RemoteNode {
    pub fn new(name: RemoteName, record: &RemoteRecord) -> anyhow::Result<Self> {
        let mut client = http_client::builder()?.tcp_keepalive(KEEPALIVE);
        if let Some(pem) = &record.certificate {
            client = client.tls_backend_preconfigured(certificate::trusting(pem)?);
        }
        let bearer = |secret| HeaderValue::try_from(format!("Bearer {secret}"));
        let authorization = record.token.as_ref().map(bearer).transpose();
        let authorization = authorization.context("the token is not one line of text")?;
        let (key, url) = (record.key, record.url.clone());
        let paused_until = Mutex::new(Instant::now());
        Ok(Self { name, key, url, authorization, client: client.build()?, paused_until })
    }

    /// Sends a request with the token, and returns the response, whatever its status.
    pub async fn send(&self, request: Request<Body>) -> Result<Response<Body>, Unreachable> {
        let paused_until = *self.paused_until.lock();
        if paused_until > Instant::now() {
            tokio::time::sleep_until(paused_until.into()).await;
        }
        let (mut head, body) = request.into_parts();
        let listener = head.extensions.remove::<InterimListener>();
        let wanted = if listener.is_some() { "output" } else { "heartbeat" };
        head.headers.insert(ACCEPT_INTERIM, HeaderValue::from_static(wanted));
        head.headers.extend(self.authorization.clone().map(|value| (AUTHORIZATION, value)));
        let mut request = self.client.request(head.method, format!("{}{}", self.url, head.uri));
        if !body.is_end_stream() {
            head.headers
                .extend(body.size_hint().exact().map(|bytes| (CONTENT_LENGTH, bytes.into())));
            request = request.body(reqwest::Body::wrap_stream(body.into_data_stream()));
        }
        let response = request.headers(head.headers).send().await;
        let response = response.map_err(|error| Unreachable {
            was_connected: !error.is_connect(),
            ..self.unreachable(&error)
        })?;
        let response = interim::unwrapped(Response::from(response).map(Body::new), listener).await;
        let response = response.map_err(|error| self.unreachable(&error))?;
        if let Some(pause) = pause_after(&response) {
            *self.paused_until.lock() = Instant::now() + pause.min(PAUSE_MAX);
        }
        Ok(response)
    }

    /// Describes a failed connection by its innermost cause.
    pub fn unreachable(&self, error: &dyn std::error::Error) -> Unreachable {
        let mut cause = error;
        while let Some(source) = cause.source() {
            cause = source;
        }
        Unreachable {
            name: self.name.clone(),
            url: self.url.clone(),
            cause: cause.to_string(),
            was_connected: true,
        }
    }
}

/// Returns the `Retry-After` of a 429, or of a proxy's 503. A node's own 503 concerns one request.
fn pause_after(response: &Response<Body>) -> Option<Duration> {
    let headers = response.headers();
    let is_of_proxy = headers.get(CONTENT_TYPE).is_none_or(|kind| kind != PROBLEM);
    let is_for_all = response.status() == StatusCode::TOO_MANY_REQUESTS
        || response.status() == StatusCode::SERVICE_UNAVAILABLE && is_of_proxy;
    retry_after::pause(headers).filter(|_| is_for_all)
}
