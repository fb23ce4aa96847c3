//! Content store: modules and assets in an S3 bucket, so that the members of a cluster need not all
//! get them from the node. Only this file names `rusty-s3`.
//!
//! A server of S3 promises that an object can be read as soon as its PUT has a status of success
//! ("Amazon S3 data consistency model"). Proxies and wrong addresses promise nothing, so a content
//! counts as stored when the store says that it has all its bytes.

mod response;

use std::fmt;
use std::io;
use std::str::FromStr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt as _;
use reqwest::header::CONTENT_LENGTH;
use reqwest::{Client, StatusCode, Url};
use rusty_s3::{Bucket, Credentials, S3Action as _, UrlStyle};

use self::response::{S3Response, StoreFailure};
use super::connection::ClusterAddress;
use super::message::BYTES_PER_SECOND_MIN;
use crate::base::http_client;
use crate::base::text::serde_as_text;
use crate::base::time::{parse_timestamp, system_clock, timestamp};
use crate::digest::Digest;

/// Shortest content that is stored. Shorter ones are with the node as soon as with the store.
const STORED_BYTES_MIN: usize = 8 << 20;

/// Time for which an address of a content is valid. A download that began earlier may go on.
const SIGNED_FOR: Duration = Duration::from_secs(10 * 60);

/// Time after which the node looks again whether a content is in the store.
const KNOWN_FOR: Duration = Duration::from_secs(10 * 60);
/// Contents that the node remembers.
const KNOWN_MAX: u64 = 10_000;

/// Longest time of a request without a content.
const REQUEST_TIME: Duration = Duration::from_secs(10);

const REGION: &str = "us-east-1";

/// The address of a bucket, such as `https://s3.example.org/cluster`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreAddress {
    server: Url,
    bucket: String,
}

serde_as_text!(StoreAddress);

#[derive(Debug, thiserror::Error)]
#[error("`{0}` is not the address of a bucket, such as https://s3.example.org/cluster")]
pub struct NotAStoreAddress(String);

impl FromStr for StoreAddress {
    type Err = NotAStoreAddress;

    fn from_str(text: &str) -> Result<Self, NotAStoreAddress> {
        let parse = || {
            let mut server = text.parse::<Url>().ok()?;
            let bucket = server.path().trim_matches('/').to_owned();
            let is_plain = server.username().is_empty()
                && server.password().is_none()
                && server.query().is_none()
                && matches!(server.scheme(), "http" | "https");
            server.set_path("");
            (is_plain && !bucket.is_empty() && !bucket.contains('/'))
                .then_some(Self { server, bucket })
        };
        parse().ok_or_else(|| NotAStoreAddress(text.to_owned()))
    }
}

impl fmt::Display for StoreAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.server, self.bucket)
    }
}

impl StoreAddress {
    /// Opens the bucket, with the credentials in the environment.
    pub fn open(&self) -> Result<ContentStore, StoreError> {
        ContentStore::new(self)
    }
}

#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    #[error("`cluster.store` needs the variables AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")]
    NoCredentials,
    #[error("cannot use the store `{0}`: {1}")]
    Unusable(String, String),
}

/// The store, as a node uses it.
pub struct ContentStore {
    bucket: Bucket,
    credentials: Credentials,
    client: Client,
    /// Whether a content is in the store. Its upload may be in progress.
    known: moka::sync::Cache<Digest, Arc<AtomicBool>>,
    /// Time since 1970 at which the credentials expire, as far as the tool that made them says so.
    expires_ms: Option<u64>,
}

impl ContentStore {
    /// Takes the credentials and the region from the variables that all tools for S3 use.
    pub fn new(address: &StoreAddress) -> Result<Self, StoreError> {
        let credentials = Credentials::from_env().ok_or(StoreError::NoCredentials)?;
        let variable = |name: &str| std::env::var(name).ok().filter(|it| !it.trim().is_empty());
        // The command `aws configure export-credentials` writes this one.
        let expires = variable("AWS_CREDENTIAL_EXPIRATION");
        let expires_ms = expires.as_deref().and_then(parse_timestamp);
        if let Some(expires_ms) = expires_ms {
            let time = timestamp(expires_ms);
            tracing::warn!(
                "the credentials of the store `{address}` expire at {time}; from then on, members \
                get everything from this node, until it starts with new ones"
            );
        }
        Self::with(address, credentials, region(&address.server, variable), expires_ms)
    }

    fn with(
        address: &StoreAddress,
        credentials: Credentials,
        region: String,
        expires_ms: Option<u64>,
    ) -> Result<Self, StoreError> {
        let unusable = |why: String| StoreError::Unusable(address.to_string(), why);
        let StoreAddress { server, bucket } = address.clone();
        let bucket = Bucket::new(server, UrlStyle::Path, bucket, region);
        let client = http_client::builder().map_err(|error| unusable(error.to_string()))?;
        // No owner: a content that is forgotten is looked for again.
        let known = moka::sync::Cache::builder().max_capacity(KNOWN_MAX).time_to_live(KNOWN_FOR);
        Ok(Self {
            bucket: bucket.map_err(|error| unusable(error.to_string()))?,
            credentials,
            client: client.build().map_err(|error| unusable(error.to_string()))?,
            known: known.build(),
            expires_ms,
        })
    }

    /// Returns an address at which everybody can read the content for some minutes. Returns `None`
    /// if it is short, or not in the store yet. Then its upload begins.
    pub fn address_of(self: &Arc<Self>, digest: &Digest, content: &Arc<[u8]>) -> Option<String> {
        let is_expired = self.expires_ms.is_some_and(|expires_ms| expires_ms <= system_clock());
        if content.len() < STORED_BYTES_MIN || is_expired {
            return None;
        }
        let known = self.known.entry(*digest).or_default();
        let (is_new, is_stored) = (known.is_fresh(), known.into_value());
        if is_new {
            let (store, digest, content) = (self.clone(), *digest, content.clone());
            let is_stored = is_stored.clone();
            tokio::spawn(async move {
                match store.upload(&digest, content).await {
                    Ok(()) => is_stored.store(true, Ordering::Relaxed),
                    Err(why) => {
                        tracing::warn!(
                            "cannot store the content `{digest}`, so members get it from this \
                            node: {why}"
                        );
                    }
                }
            });
        }
        let key = digest.to_string();
        let get = self.bucket.get_object(Some(&self.credentials), &key);
        is_stored.load(Ordering::Relaxed).then(|| get.sign(SIGNED_FOR).into())
    }

    /// Stores a content, unless it is there.
    async fn upload(&self, digest: &Digest, content: Arc<[u8]>) -> Result<(), StoreFailure> {
        let (key, bytes) = (digest.to_string(), content.len() as u64);
        if self.has(&key, bytes).await? {
            return Ok(());
        }
        let put = self.bucket.put_object(Some(&self.credentials), &key).sign(SIGNED_FOR);
        let request =
            self.client.put(put).timeout(time_for(bytes)).body(Bytes::from_owner(content));
        let response = request.send().await?;
        if !response.status().is_success() {
            return Err(S3Response::read(response).await.failure(&self.bucket, system_clock()));
        }
        if self.has(&key, bytes).await? { Ok(()) } else { Err(StoreFailure::Lost) }
    }

    /// Returns whether the store has all of a content.
    async fn has(&self, key: &str, bytes: u64) -> Result<bool, StoreFailure> {
        let credentials = Some(&self.credentials);
        let head = self.bucket.head_object(credentials, key).sign(SIGNED_FOR);
        let found = self.client.head(head).timeout(REQUEST_TIME).send().await?;
        if found.status().is_success() {
            let length = found.headers().get(CONTENT_LENGTH).and_then(|it| it.to_str().ok());
            return Ok(length.and_then(|length| length.parse().ok()) == Some(bytes));
        }
        if found.status() == StatusCode::NOT_FOUND {
            return Ok(false);
        }
        // The response to HEAD has no text. That to GET says what is wrong, before all is sent.
        let get = self.bucket.get_object(credentials, key).sign(SIGNED_FOR);
        let response = self.client.get(get).timeout(REQUEST_TIME).send().await?;
        let response = S3Response::read(response).await;
        // Without the permission to list, a missing object looks like a forbidden one.
        match response.is_missing() {
            true => Ok(false),
            false => Err(response.failure(&self.bucket, system_clock())),
        }
    }
}

/// Returns the region of a store: that in the name of an AWS server, or that of the variables for
/// all tools.
fn region(server: &Url, variable: impl Fn(&str) -> Option<String>) -> String {
    let host = server.host_str().unwrap_or_default();
    let name = host.trim_end_matches(".cn").strip_suffix(".amazonaws.com").unwrap_or_default();
    let named = name.rsplit_once('.').map(|(_, region)| region).filter(|region| *region != "s3");
    let variables = ["AWS_REGION", "AWS_DEFAULT_REGION"].into_iter().find_map(variable);
    named.map(str::to_owned).or(variables).unwrap_or_else(|| REGION.to_owned())
}

/// The longest time for a transfer of so many bytes.
fn time_for(bytes: u64) -> Duration {
    REQUEST_TIME + Duration::from_secs(bytes / BYTES_PER_SECOND_MIN)
}

/// The store, as a member uses it.
pub struct StoreReader {
    client: Client,
    /// Whether addresses without TLS are allowed.
    is_local: bool,
}

#[derive(Debug, thiserror::Error)]
pub enum DownloadError {
    #[error("its address is not one with `https`")]
    Address,
    #[error("it has not the length that the node says")]
    Length,
    #[error("the store responds with {0}")]
    Status(StatusCode),
    #[error(transparent)]
    Http(reqwest::Error),
}

impl From<reqwest::Error> for DownloadError {
    /// Drops the address, because it has a signature.
    fn from(error: reqwest::Error) -> Self {
        Self::Http(error.without_url())
    }
}

impl StoreReader {
    pub fn new(servers: &ClusterAddress) -> io::Result<Self> {
        let client = http_client::builder().map_err(io::Error::other)?.build();
        let client = client.map_err(io::Error::other)?;
        Ok(Self { client, is_local: servers.is_local() })
    }

    /// Reads a content that has `bytes` bytes. The caller checks its digest.
    pub async fn read(&self, address: &str, bytes: u64) -> Result<Vec<u8>, DownloadError> {
        // A node must not make its members send requests to machines of their own network. These
        // rarely have a certificate.
        let address = address.parse::<Url>().map_err(|_| DownloadError::Address)?;
        if address.scheme() != "https" && !self.is_local {
            return Err(DownloadError::Address);
        }
        let response = self.client.get(address).timeout(time_for(bytes)).send().await?;
        if !response.status().is_success() {
            return Err(DownloadError::Status(response.status()));
        }
        let mut pieces = response.bytes_stream();
        let mut content = Vec::new();
        while let Some(piece) = pieces.next().await {
            let piece = piece?;
            if (content.len() + piece.len()) as u64 > bytes {
                return Err(DownloadError::Length);
            }
            content.extend_from_slice(&piece);
        }
        if content.len() as u64 == bytes { Ok(content) } else { Err(DownloadError::Length) }
    }
}

#[cfg(test)]
mod tests;
