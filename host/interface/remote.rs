//! `RemoteNode`: another node, which the owner's commands use with a token.

mod certificate;
mod record;

use std::time::Duration;

use anyhow::Context as _;
use axum::body::{Body, HttpBody as _};
use axum::http::header::{AUTHORIZATION, CONTENT_LENGTH};
use axum::http::{HeaderValue, Request, Response};

pub use self::record::{RemoteName, RemoteRecord, Remotes};
use crate::base::http_client;
use crate::base::key::PublicKey;

/// Idle time after which a connection is probed. A run sends nothing until it ends, so only probes
/// find a dead connection.
const KEEPALIVE: Duration = Duration::from_secs(15);

/// A client for another node. `BlockingClient::remote` sends operations with it.
pub struct RemoteNode {
    pub name: RemoteName,
    /// The pinned key, which must sign all that the node states.
    pub key: PublicKey,
    url: String,
    authorization: Option<HeaderValue>,
    client: reqwest::Client,
}

/// A request got no complete response.
#[derive(Debug, thiserror::Error)]
#[error("cannot reach the remote `{name}` at {url}: {cause}")]
pub struct Unreachable {
    name: RemoteName,
    url: String,
    cause: String,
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
        Ok(Self { name, key, url, authorization, client: client.build()? })
    }

    /// Sends a request with the token, and returns the response, whatever its status.
    pub async fn send(&self, request: Request<Body>) -> Result<Response<Body>, Unreachable> {
        let (mut head, body) = request.into_parts();
        head.headers.extend(self.authorization.clone().map(|value| (AUTHORIZATION, value)));
        let mut request = self.client.request(head.method, format!("{}{}", self.url, head.uri));
        if !body.is_end_stream() {
            head.headers
                .extend(body.size_hint().exact().map(|bytes| (CONTENT_LENGTH, bytes.into())));
            request = request.body(reqwest::Body::wrap_stream(body.into_data_stream()));
        }
        let response = request.headers(head.headers).send().await;
        let response = response.map_err(|error| self.unreachable(&error))?;
        Ok(Response::from(response).map(Body::new))
    }

    /// Describes a failed connection by its innermost cause.
    pub fn unreachable(&self, error: &dyn std::error::Error) -> Unreachable {
        let mut cause = error;
        while let Some(source) = cause.source() {
            cause = source;
        }
        Unreachable { name: self.name.clone(), url: self.url.clone(), cause: cause.to_string() }
    }
}
