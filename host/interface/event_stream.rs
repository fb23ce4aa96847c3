//! Event streams: requests of the node's owner that take long, or send a file. The response has one
//! line of JSON for each event. The last line can be a failure. [`RawBytes`] follow their line.
//!
//! A body has the length of the request as a `u32`, little-endian, that many bytes of JSON, and
//! then the bytes of the file, if the request sends one.

use std::io;

use axum::body::{Body, Bytes};
use axum::http::header::CONTENT_TYPE;
use axum::http::{Request, StatusCode};
use axum::response::{IntoResponse, Response};
use futures_util::{StreamExt as _, stream};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _};
use tokio::sync::{mpsc, oneshot};
use tokio_util::io::{ReaderStream, StreamReader};
use tracing::Instrument as _;

use super::client::{ApiError, NodeClient};
use super::problem::HttpProblem;

/// Longest request without its file: a module as text, or the names of very many files.
const REQUEST_BYTES_MAX: usize = 256 << 20;

/// Longest event: the damage report of a store, with a thousand paths of up to 4 KiB twice.
const EVENT_BYTES_MAX: usize = 16 << 20;

/// Bytes of a file for each piece of a body: each read of a file is a task for another thread.
const PIECE_BYTES: usize = 256 << 10;

/// A request whose response is a stream of events.
pub trait LongOperation: Serialize + DeserializeOwned {
    type Event: Serialize + DeserializeOwned + Send + 'static;

    const PATH: &'static str;

    /// Capacity of the channel of events to one client.
    const EVENTS_MAX: usize;

    /// Returns the part of an event that follows its line.
    fn raw_bytes(_event: &mut Self::Event) -> Option<&mut RawBytes> {
        None
    }
}

/// Bytes of an event that need no encoding. Its JSON has only their length.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RawBytes {
    bytes: usize,
    #[serde(skip)]
    content: Vec<u8>,
}

impl RawBytes {
    pub const fn new(content: Vec<u8>) -> Self {
        Self { bytes: content.len(), content }
    }

    pub fn content(&self) -> &[u8] {
        &self.content
    }
}

/// The reason why a request or a part of it failed: a stable code for programs, and a sentence. The
/// effects of earlier events stay.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct Failure {
    pub code: String,
    pub message: String,
    /// The log of a guest that reached its time limit, and so has no result.
    pub timeout_log: String,
}

impl Failure {
    pub fn new(code: &str, error: &impl std::fmt::Display) -> Self {
        Self { code: code.to_owned(), message: error.to_string(), timeout_log: String::new() }
    }
}

/// The file that follows a request.
pub type FollowingFile = Box<dyn AsyncRead + Send + Unpin>;

/// Responds to a request with the events that `work` sends, in a task of its own.
pub async fn respond<O: LongOperation, F>(
    request: Request<Body>,
    work: impl FnOnce(O, FollowingFile, mpsc::Sender<O::Event>) -> F,
) -> Response
where
    F: Future<Output = Result<(), Failure>> + Send + 'static,
{
    let pieces = request.into_body().into_data_stream();
    let mut body = StreamReader::new(pieces.map(|piece| piece.map_err(io::Error::other)));
    let operation = match read(&mut body).await {
        Ok(operation) => operation,
        Err(error) => {
            let detail = format!("the body is not a request of this version: {error}");
            return HttpProblem::malformed(detail).into_response();
        }
    };
    // No owner: the channel belongs to one request.
    let (events, sent) = mpsc::channel(O::EVENTS_MAX);
    let (failure, failed) = oneshot::channel();
    let work = work(operation, Box::new(body), events);
    let work = async move {
        if let Err(error) = work.await {
            let _ = failure.send(error);
        }
    };
    tokio::spawn(work.in_current_span());
    let events = stream::unfold(sent, |mut sent| async { Some((Ok(sent.recv().await?), sent)) });
    let failure = stream::once(failed).filter_map(async |failure| failure.ok().map(Err));
    let lines = events.chain(failure).map(|mut event: Result<O::Event, Failure>| {
        let mut line = serde_json::to_vec(&event)?;
        line.push(b'\n');
        if let Some(raw) = event.as_mut().ok().and_then(O::raw_bytes) {
            line.append(&mut raw.content);
        }
        io::Result::Ok(line)
    });
    (StatusCode::OK, [(CONTENT_TYPE, "application/x-ndjson")], Body::from_stream(lines))
        .into_response()
}

async fn read<O: DeserializeOwned>(body: &mut (impl AsyncRead + Unpin)) -> io::Result<O> {
    let len = body.read_u32_le().await? as usize;
    if len > REQUEST_BYTES_MAX {
        return Err(io::Error::other("it is too long"));
    }
    let mut request = vec![0; len];
    body.read_exact(&mut request).await?;
    serde_json::from_slice(&request).map_err(io::Error::other)
}

impl NodeClient {
    /// Sends `operation` and then `file`, and passes each event to `on_event`.
    pub async fn follow<O: LongOperation>(
        &self,
        operation: &O,
        file: impl AsyncRead + Send + 'static,
        mut on_event: impl FnMut(O::Event),
    ) -> Result<(), ApiError> {
        let broken = |error: io::Error| ApiError::Connection(error);
        let text = serde_json::to_vec(operation).map_err(|error| broken(error.into()))?;
        let len = u32::try_from(text.len()).unwrap_or(u32::MAX).to_le_bytes();
        let head = Bytes::from([&len[..], &text].concat());
        let pieces =
            stream::once(async { Ok(head) }).chain(ReaderStream::with_capacity(file, PIECE_BYTES));
        let request = Request::post(O::PATH).body(Body::from_stream(pieces));
        let request = request.map_err(|error| broken(io::Error::other(error)))?;
        let pieces = self.send(request).await?.into_body().into_data_stream();
        let mut body = StreamReader::new(pieces.map(|piece| piece.map_err(io::Error::other)));
        let mut line = Vec::new();
        loop {
            line.clear();
            let mut bounded = (&mut body).take(EVENT_BYTES_MAX as u64 + 1);
            if bounded.read_until(b'\n', &mut line).await.map_err(broken)? > EVENT_BYTES_MAX {
                return Err(ApiError::NotUnderstood);
            }
            if !line.ends_with(b"\n") {
                return Ok(());
            }
            let event: Result<O::Event, Failure> =
                serde_json::from_slice(&line).map_err(|_| ApiError::NotUnderstood)?;
            let failed = |Failure { code, message, .. }| ApiError::Failed { code, message };
            let mut event = event.map_err(failed)?;
            if let Some(raw) = O::raw_bytes(&mut event) {
                if raw.bytes > EVENT_BYTES_MAX {
                    return Err(ApiError::NotUnderstood);
                }
                raw.content = vec![0; raw.bytes];
                body.read_exact(&mut raw.content).await.map_err(broken)?;
            }
            on_event(event);
        }
    }
}
