//! Error responses of an S3 server: what is wrong, and what to do. "Error responses"
//! and "Request redirection" in the documentation of S3 have the codes.

use std::time::Duration;

use futures_util::StreamExt as _;
use reqwest::Response;
use reqwest::header::{DATE, HeaderMap, LOCATION};
use rusty_s3::Bucket;

use crate::base::time::unix_ms;

/// Longest text of a response that is read. Those of S3 have some hundred bytes.
const TEXT_BYTES_MAX: usize = 16 << 10;

/// Difference between two clocks from which on S3 refuses signatures.
const CLOCKS_DIFFER: Duration = Duration::from_secs(15 * 60);

/// The reason why a content is not stored.
#[derive(Debug, thiserror::Error)]
pub enum StoreFailure {
    #[error("the bucket is in the region `{region}`, and not in `{own}`; {remedy}")]
    Region { region: String, own: String, remedy: String },
    #[error("the store sends on to `{0}`; name that server in `cluster.store`")]
    Moved(String),
    #[error("the credentials have expired; start the node again with new ones")]
    Expired,
    #[error("this machine's clock is {minutes} minutes {direction} that of the store; set it")]
    Clock { minutes: u64, direction: &'static str },
    #[error(
        "the store does not accept the credentials ({0}); check AWS_ACCESS_KEY_ID, \
    AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN"
    )]
    Credentials(String),
    #[error("the bucket does not exist")]
    NoBucket,
    #[error("the store responds with {0}")]
    Other(String),
    #[error("the store has accepted it, but does not have it")]
    Lost,
    #[error(transparent)]
    Http(reqwest::Error),
}

impl From<reqwest::Error> for StoreFailure {
    /// Drops the address, because it has a signature.
    fn from(error: reqwest::Error) -> Self {
        Self::Http(error.without_url())
    }
}

/// An error response.
pub struct S3Response {
    status: u16,
    headers: HeaderMap,
    text: String,
}

impl S3Response {
    pub async fn read(response: Response) -> Self {
        let (status, headers) = (response.status().as_u16(), response.headers().clone());
        let (mut pieces, mut text) = (response.bytes_stream(), Vec::new());
        // Half a response can still have the code.
        while let Some(Ok(piece)) = pieces.next().await
            && text.len() < TEXT_BYTES_MAX
        {
            text.extend_from_slice(&piece);
        }
        text.truncate(TEXT_BYTES_MAX);
        Self { status, headers, text: String::from_utf8_lossy(&text).into_owned() }
    }

    /// Returns the text of an element. The responses have no attributes, and no element twice.
    fn element(&self, name: &str) -> Option<&str> {
        let (_, rest) = self.text.split_once(&format!("<{name}>"))?;
        rest.split_once("</").map(|(text, _)| text.trim())
    }

    fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// Returns whether there is no such object, as far as the user may know.
    pub fn is_missing(&self) -> bool {
        let code = self.element("Code");
        self.status == 404 && code != Some("NoSuchBucket")
            || self.status == 403
                && code == Some("AccessDenied")
                && self.element("Expires").is_none()
    }

    /// Says what is wrong with a request to this bucket.
    pub fn failure(&self, bucket: &Bucket, now_ms: u64) -> StoreFailure {
        let code = self.element("Code").unwrap_or_default();
        let region = self.element("Region").or_else(|| self.header("x-amz-bucket-region"));
        if let Some(region) = region.filter(|region| *region != bucket.region()) {
            return self.other_region(region, bucket);
        }
        if (300..400).contains(&self.status) {
            let to = self.element("Endpoint").or_else(|| self.header(LOCATION.as_str()));
            // The address may have a signature.
            let server = |to: &str| to.split('?').next().unwrap_or_default().to_owned();
            return StoreFailure::Moved(to.map_or_else(|| "another server".to_owned(), server));
        }
        if matches!(code, "ExpiredToken" | "ExpiredTokenException" | "TokenRefreshRequired") {
            return StoreFailure::Expired;
        }
        let date = self.header(DATE.as_str()).and_then(|date| httpdate::parse_http_date(date).ok());
        let differ = date.map_or(0, |date| now_ms.abs_diff(unix_ms(date)));
        if (400..404).contains(&self.status) && differ >= CLOCKS_DIFFER.as_millis() as u64 {
            let is_ahead = date.is_some_and(|date| unix_ms(date) < now_ms);
            let direction = if is_ahead { "ahead of" } else { "behind" };
            return StoreFailure::Clock { minutes: differ / 60_000, direction };
        }
        match code {
            "InvalidAccessKeyId" | "SignatureDoesNotMatch" | "InvalidToken" => {
                StoreFailure::Credentials(code.to_owned())
            }
            "NoSuchBucket" => StoreFailure::NoBucket,
            "" => StoreFailure::Other(self.status.to_string()),
            _ => {
                let message = self.element("Message").unwrap_or_default();
                StoreFailure::Other(format!("{} ({code}: {message})", self.status))
            }
        }
    }

    fn other_region(&self, region: &str, bucket: &Bucket) -> StoreFailure {
        let url = bucket.base_url();
        let is_aws = url.host_str().is_some_and(|host| host.contains(".amazonaws.com"));
        let remedy = match is_aws {
            true => format!(
                "set `cluster.store` to `https://s3.{region}.amazonaws.com/{}`",
                bucket.name()
            ),
            false => format!("set AWS_REGION to `{region}`"),
        };
        let own = bucket.region().to_owned();
        StoreFailure::Region { region: region.to_owned(), own, remedy }
    }
}
